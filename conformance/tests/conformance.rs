//! Every case on every implementation as a test with a name: `cargo test -p conformance --
//! java::framing`. The interop scenarios of Rust with Java are `interop::rust+java::SCENARIO`.
//!
//! `-- --skip java --skip mixed` leaves out what needs Java. `CONFORMANCE_SEED` sets the seed.

use std::process::{Command, ExitCode};
use std::sync::{Arc, Mutex, OnceLock};

use conformance::cases::{self, Case, Needs, Procedure};
use conformance::implementation::jdk::Jdk;
use conformance::implementation::{Adapter, Implementation, built_in};
use conformance::interop::{self, Participant, Runner, SCENARIOS, Status};
use conformance::report::console;
use conformance::run::{Outcome, reason_to_skip, run_case, run_udp_case};
use conformance::spec::groups;
use conformance::udp::Nodes;
use conformance::verdict::Verdict;
use libtest_mimic::{Arguments, Completion, Failed, Trial};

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
    trials.extend(interop_trials(seed));
    libtest_mimic::run(&arguments, trials).exit_code()
}

/// Returns one test for each interop scenario, in a cluster of the Rust and the Java node.
fn interop_trials(seed: u64) -> impl Iterator<Item = Trial> {
    static PAIR: OnceLock<Result<(Vec<Participant>, Runner), String>> = OnceLock::new();
    let prepare = move || {
        let pair = built_in().into_iter().filter(|it| ["rust", "java"].contains(&it.name.as_str()));
        Ok((pair.map(Participant::prepare).collect::<Result<_, String>>()?, Runner::new(seed)))
    };
    SCENARIOS.iter().map(move |scenario| {
        Trial::ignorable_test(format!("interop::rust+java::{}", scenario.name), move || {
            let (pair, runner) = match PAIR.get_or_init(prepare) {
                Ok(prepared) => prepared,
                Err(error) if has_java_toolchain() => return Err(error.into()),
                Err(_) => return Ok(Completion::ignored_with("needs a JDK and Maven")),
            };
            let [rust, java] = &pair[..] else {
                return Ok(Completion::ignored_with("this checkout has no Java node"));
            };
            let cell = runner.run(&[rust, java], scenario);
            if cell.status != Status::Pass {
                return Err(interop::report::text::problem(&cell).into());
            }
            if let Some(reason) = &cell.first_attempt {
                println!("interop {} passed only with slower nodes: {reason}", scenario.name);
            }
            Ok(Completion::Completed)
        })
    })
}

/// Tells a missing toolchain from a Java node that does not compile or start.
fn has_java_toolchain() -> bool {
    let maven = if cfg!(windows) { "mvn.cmd" } else { "mvn" };
    Jdk::find().is_ok_and(|jdk| jdk.check_compiler().is_ok())
        && Command::new(maven).arg("--version").output().is_ok_and(|it| it.status.success())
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
