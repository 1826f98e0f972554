//! Implementations that do nothing useful pass no case.

mod adapter;
mod node;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use conformance_runner::cases::seed;
use conformance_runner::cases::{self, Procedure};
use conformance_runner::implementation::adapter::preflight;
use conformance_runner::implementation::{
    Launcher, NodeProcess, NodeSettings, NotLaunched, Timing,
};
use conformance_runner::run::{attempt_verdict, in_parallel};
use conformance_runner::udp::{Nodes, UdpHarness};
use conformance_runner::verdict::Verdict;

use crate::assert_none;
pub use adapter::NullAdapter;
use node::{NodeOptions, NullNode};

/// How a null implementation answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Never.
    Silent,
    /// With the request.
    Echo,
    /// Accepts everything.
    Accept,
    /// Rejects everything.
    Reject,
    /// At random.
    Random,
}

impl Kind {
    const ALL: [Self; 5] = [Self::Silent, Self::Echo, Self::Accept, Self::Reject, Self::Random];

    fn name(self) -> &'static str {
        match self {
            Self::Silent => "silent",
            Self::Echo => "echo",
            Self::Accept => "accept",
            Self::Reject => "reject",
            Self::Random => "random",
        }
    }
}

/// Times that each case runs on the adapter that answers at random.
const RANDOM_RUNS: usize = 20;

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn null_adapters_pass_no_case() {
    // This is the longest of the slow tests, so one thread would leave a CPU idle at their end.
    let passed = in_parallel(&cases::all(seed::DEFAULT), 2, |case| {
        let Procedure::Adapter(procedure) = &case.procedure else { return Vec::new() };
        let passes = |kind: &Kind| {
            let runs = if *kind == Kind::Random { RANDOM_RUNS } else { 1 };
            (0..runs).any(|run| {
                let random_seed =
                    seed::Seed(seed::DEFAULT).number(&format!("null {run}: {}", case.id));
                procedure(&mut NullAdapter::new(*kind, random_seed)) == Verdict::Pass
            })
        };

        let kinds = Kind::ALL.into_iter().filter(passes);
        kinds.map(|kind| format!("{}: {}", kind.name(), case.id)).collect()
    });
    assert_none("cases are passed", &passed.concat());
}

#[test]
fn no_null_adapter_qualifies() {
    for kind in Kind::ALL {
        let refused = preflight::check(&mut NullAdapter::new(kind, 1));
        assert!(refused.is_err(), "{} qualifies", kind.name());
    }
}

/// Runs null nodes on threads instead of processes.
struct NullLauncher(Kind);

struct NullThread {
    address: SocketAddr,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Launcher for NullLauncher {
    fn launch(&self, settings: &NodeSettings) -> Result<Box<dyn NodeProcess>, NotLaunched> {
        let options = NodeOptions {
            id: settings.id.clone(),
            listen: settings.listen,
            seeds: settings.seeds.clone(),
            gossip_interval_ms: settings.gossip_interval_ms,
            random_seed: seed::DEFAULT,
        };
        let mut node = NullNode::bind(self.0, options)
            .map_err(|error| NotLaunched::Failed(error.to_string()))?;

        let address = node.address();
        let stop = Arc::new(AtomicBool::new(false));
        let thread = std::thread::spawn({
            let stop = Arc::clone(&stop);
            move || node.run(&stop)
        });
        Ok(Box::new(NullThread { address, stop, thread: Some(thread) }))
    }

    fn timing(&self, settings: &NodeSettings) -> Timing {
        Timing::scaled(settings.gossip_interval_ms)
    }
}

impl NodeProcess for NullThread {
    fn address(&self) -> SocketAddr {
        self.address
    }

    fn is_running(&mut self) -> bool {
        self.thread.is_some()
    }

    fn terminate(&mut self, _deadline: Duration) -> Option<i32> {
        self.kill();
        Some(0)
    }

    fn interrupt(&mut self, deadline: Duration) -> Option<i32> {
        self.terminate(deadline)
    }

    fn kill(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            thread.join().expect("a null node does not panic");
        }
    }

    /// A thread cannot be paused, but a null node behaves the same after a pause.
    fn pause(&mut self) -> bool {
        true
    }

    fn log_tail(&self) -> String {
        String::new()
    }
}

impl Drop for NullThread {
    fn drop(&mut self) {
        self.kill();
    }
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn null_nodes_pass_no_case_over_udp() {
    let mut cases = cases::all(seed::DEFAULT);
    cases.retain(|case| matches!(case.procedure, Procedure::Wire(_)));

    let passes = |kind: Kind, case: &cases::Case| {
        let Procedure::Wire(procedure) = &case.procedure else { return false };
        // New nodes for each case, so that each reports all that is wrong with their datagrams.
        let nodes = Nodes::with_slowdown(Arc::new(NullLauncher(kind)), 1);
        attempt_verdict(UdpHarness::new(&case.id, &nodes).run(procedure)) == Verdict::Pass
    };
    let passes = &passes;

    let mut passed = Vec::new();
    std::thread::scope(|scope| {
        let mut running = Vec::new();
        for kind in Kind::ALL {
            for case in &cases {
                let name = format!("{}: {}", kind.name(), case.id);
                running.push((name, scope.spawn(move || passes(kind, case))));
            }
        }

        for (name, thread) in running {
            if thread.join().expect("a case does not panic") {
                passed.push(name);
            }
        }
    });
    assert_none("cases are passed", &passed);
}
