//! An implementation of `NodeProcess` can override pausing under the names of any release.
#![cfg(unix)]

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use conformance::cases;
use conformance::implementation::command::{CommandLine, quote};
use conformance::implementation::node::process::ProcessLauncher;
use conformance::implementation::test_paths::suite_binary;
use conformance::implementation::{
    Implementation, Launcher, NodeProcess, NodeSettings, NotLaunched, SetupClock, Timing,
};
use conformance::run::run_udp_case;
use conformance::udp::Nodes;
use conformance::verdict::Verdict;

/// A process that overrides `stop` and `go_on`. The suite's own processes override `pause` and
/// `resume`, so every run tests those names.
struct FormerNames(Box<dyn NodeProcess>);

impl NodeProcess for FormerNames {
    fn stop(&mut self) -> bool {
        self.0.stop()
    }

    fn go_on(&mut self) {
        self.0.go_on();
    }

    fn address(&self) -> SocketAddr {
        self.0.address()
    }

    fn is_running(&mut self) -> bool {
        self.0.is_running()
    }

    fn terminate(&mut self, deadline: Duration) -> Option<i32> {
        self.0.terminate(deadline)
    }

    fn kill(&mut self) {
        self.0.kill();
    }

    fn log_tail(&self) -> String {
        self.0.log_tail()
    }
}

struct FormerLauncher(ProcessLauncher);

impl Launcher for FormerLauncher {
    fn launch(&self, settings: &NodeSettings) -> Result<Box<dyn NodeProcess>, NotLaunched> {
        Ok(Box::new(FormerNames(self.0.launch(settings)?)))
    }

    fn timing(&self, settings: &NodeSettings) -> Timing {
        self.0.timing(settings)
    }
}

#[test]
fn a_case_pauses_and_resumes_a_process_that_overrides_the_former_names() {
    let command = format!(
        "{} reference-node run --id {{id}} --port {{port}} \
         --gossip-interval-ms {{gossip_interval_ms}} --suspect-timeout-ms {{suspect_timeout_ms}} \
         --failure-timeout-ms {{failure_timeout_ms}} --verify-timeout-ms {{verify_timeout_ms}}",
        quote(&suite_binary())
    );
    let command = CommandLine::parse(&command).unwrap();
    let launcher = ProcessLauncher::new(command, Duration::from_secs(45), SetupClock::default());
    let nodes = Nodes::new(Arc::new(FormerLauncher(launcher.unwrap())));

    let suite = cases::quick(1);
    let case = suite.iter().find(|case| case.id == "MGP1-LIV-013/paused-process").unwrap();
    let outcome = run_udp_case(&Implementation::named("former", String::new()), case, &nodes);
    assert_eq!(outcome.verdict, Verdict::Pass);
}
