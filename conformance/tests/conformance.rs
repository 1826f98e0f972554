//! Every case on every implementation as a test with a name: `cargo test -p conformance --
//! java::framing`.
//!
//! `-- --skip java --skip mixed` leaves out what needs Java. `CONFORMANCE_SEED` sets the seed.

use std::process::ExitCode;
use std::sync::{Arc, Mutex, OnceLock};

use conformance::cases::{self, Case, Needs, Procedure};
use conformance::implementation::{Adapter, Implementation, built_in};
use conformance::report::console;
use conformance::run::{Outcome, reason_to_skip, run_case, run_udp_case};
use conformance::spec::groups;
use conformance::udp::Nodes;
use conformance::verdict::Verdict;
use libtest_mimic::{Arguments, Failed, Trial};

/// Wire cases mostly wait; with as many threads as processors the tests would wait one after the
/// other.
const THREADS: usize = 8;

fn main() -> ExitCode {
    let mut arguments = Arguments::from_args();
    if arguments.test_threads.is_none() {
        arguments.test_threads = Some(THREADS);
    }
    let seed = match std::env::var("CONFORMANCE_SEED").map(|text| text.parse::<u64>()) {
        Ok(Ok(seed)) => seed,
        Ok(Err(_)) => {
            eprintln!("CONFORMANCE_SEED must be an integer from 0");
            return ExitCode::from(2);
        }
        Err(_) => 1,
    };
    let cases: Vec<Arc<Case>> = cases::all(seed).into_iter().map(Arc::new).collect();
    let mut trials = Vec::new();
    for implementation in built_in() {
        let implementation = Arc::new(Reached {
            implementation,
            nodes: OnceLock::new(),
            adapters: Mutex::default(),
        });
        trials.push(qualification(&implementation));
        for case in cases.iter().filter(|case| implementation.implementation.offers(case.needs)) {
            trials.push(trial(&implementation, case, seed));
        }
    }
    libtest_mimic::run(&arguments, trials).exit_code()
}

/// An implementation whose node program is built when the first wire case wants it.
struct Reached {
    implementation: Implementation,
    nodes: OnceLock<Result<Nodes, String>>,
    /// Adapters that nobody asks at the moment: a process for each of some thousand cases would
    /// take longer than the cases.
    adapters: Mutex<Vec<Box<dyn Adapter>>>,
}

impl Reached {
    fn take_adapter(&self) -> Result<Box<dyn Adapter>, String> {
        let idle = self.adapters.lock().map_err(|e| e.to_string())?.pop();
        idle.map_or_else(|| self.implementation.adapter(), Ok)
    }

    fn give_back(&self, adapter: Box<dyn Adapter>) {
        if let Ok(mut adapters) = self.adapters.lock() {
            adapters.push(adapter);
        }
    }
}

fn qualification(reached: &Arc<Reached>) -> Trial {
    let reached = Arc::clone(reached);
    Trial::test(format!("{}::adapter-is-sane", reached.implementation.name), move || {
        let mut adapter = reached.implementation.adapter()?;
        let qualified = conformance::implementation::adapter::preflight::check(adapter.as_mut())?;
        let claimed = qualified.profiles;
        if claimed != reached.implementation.profiles {
            return Err(Failed::from(format!(
                "it claims {claimed:?}, the suite expects {:?}",
                reached.implementation.profiles
            )));
        }
        Ok(())
    })
}

fn trial(reached: &Arc<Reached>, case: &Arc<Case>, seed: u64) -> Trial {
    let name = format!("{}::{}::{}", reached.implementation.name, groups::of(&case.id), case.id);
    let is_skipped = reason_to_skip(&reached.implementation, case).is_some();
    let kind = case.needs.name();
    let (reached, case) = (Arc::clone(reached), Arc::clone(case));
    Trial::test(name, move || {
        let outcome = match case.needs {
            Needs::Wire => {
                let nodes = reached
                    .nodes
                    .get_or_init(|| Ok(Nodes::new(reached.implementation.launcher()?.into())));
                let nodes = nodes.as_ref().map_err(Clone::clone)?;
                run_udp_case(&reached.implementation, &case, nodes)
            }
            Needs::Codec | Needs::Core | Needs::Cluster => {
                let mut adapter = reached.take_adapter()?;
                let outcome = run_case(&reached.implementation, &case, || match &case.procedure {
                    Procedure::Adapter(procedure) => procedure(adapter.as_mut()),
                    Procedure::Wire(_) => {
                        Verdict::Error("a wire procedure was put to an adapter".to_owned())
                    }
                });
                reached.give_back(adapter);
                outcome
            }
        };
        if let Some(retry) = &outcome.retry {
            let Outcome { implementation, case, .. } = &outcome;
            println!(
                "passed after a retry: {implementation} {case}; before: {}",
                retry.first_failure
            );
        }
        // The nodes of this repository also follow every SHOULD.
        console::problem(&outcome, seed).map_or(Ok(()), |problem| Err(Failed::from(problem)))
    })
    .with_kind(kind)
    .with_ignored_flag(is_skipped)
}
