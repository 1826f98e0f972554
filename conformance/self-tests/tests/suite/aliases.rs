//! Every name of an earlier release that is now an alias stands for the item that has replaced it.
//!
//! The public names of the crates in `conformance/` keep their paths, through an alias if
//! necessary, but fields and signatures can change. Import each alias here, and keep a new item
//! private unless another crate needs it.
//!
//! These names have no alias, and are listed with their replacements:
//!
//! - `interop::Runner`, `interop::Unavailable`: `interop::Lineup` with `run::Scheduler`;
//!   `run::NotRun`.
//! - `interop::report` and its modules: `report`, which renders the results of both commands.
//! - `report::console::replay`: `run::Outcome::replay_arguments`.
//! - `report::json::SCHEMA`: the file `report.schema.json`, which `export` writes.
//! - `run::exit_status`, `run::repeated`: `run::Results::exit_status`, `run::Results::retried`.
//! - `cases::is_basic`, and `set`, `number` and `rng` in `cases::seed`: `cases::Case::level`,
//!   `cases::seed::Seed`.
//! - `StaleFailure` and the functions for known failures in `implementation`: the same names in
//!   `run`.
//! - `implementation::node::smoke`: `udp::smoke` and `implementation::steps`.
//! - `java_jar` and `rust_binary` in `implementation::build`:
//!   `implementation::Implementation::prepare`.
//! - `search::Fault`: `search::FailingSchedule`, whose scenario has the faults.
//! - `audit::Audit`, `audit::give_way`, `observe::trial`: no replacement.

use std::any::{type_name, type_name_of_val};

use conformance::implementation::{self, adapter};
use conformance::{
    audit, cases, cluster, driver, interop, observe, oracle, report, run, search, spec, udp,
    verdict, virtual_time,
};
use conformance_driver::blame;

#[track_caller]
fn assert_same_type<Old, New>() {
    assert_eq!(type_name::<Old>(), type_name::<New>());
}

/// Each function has a type of its own, which is named after its definition.
#[track_caller]
fn assert_same_function<Old, New>(old: Old, new: New) {
    assert_eq!(type_name_of_val(&old), type_name_of_val(&new));
}

#[test]
fn the_former_name_of_a_type_means_its_successor() {
    assert_same_type::<audit::mutants::Finding, audit::mutants::WorstResult>();
    assert_same_type::<audit::Finding, audit::FirstFailure>();
    assert_same_type::<audit::Node, audit::Base>();
    assert_same_type::<cases::Rung, cases::Level>();
    assert_same_type::<cluster::Broken, cluster::FailedCheck>();
    assert_same_type::<cluster::Departure, cluster::DepartedNode>();
    assert_same_type::<cluster::Node, cluster::ClusterNode>();
    assert_same_type::<cluster::Promise, cluster::Invariant>();
    assert_same_type::<driver::Machine, virtual_time::AdapterNode>();
    assert_same_type::<driver::Sent, virtual_time::SentDatagram>();
    assert_same_type::<driver::Stage<'_>, virtual_time::TimelineRunner<'_>>();
    assert_same_type::<driver::Stop, verdict::CaseError>();
    assert_same_type::<implementation::Setup, implementation::SetupTime>();
    assert_same_type::<implementation::steps::Step, implementation::steps::SmokeStep>();
    assert_same_type::<adapter::qualify::Qualified, adapter::preflight::AdapterInfo>();
    assert_same_type::<interop::Cell, run::Outcome>();
    assert_same_type::<interop::Evidence, interop::ClusterEvidence>();
    assert_same_type::<interop::Finding, interop::Blame>();
    assert_same_type::<interop::Log, interop::NodeLog>();
    assert_same_type::<interop::Matrix, run::Results>();
    assert_same_type::<interop::Scenario, interop::InteropScenario>();
    assert_same_type::<interop::Status, run::OutcomeStatus>();
    assert_same_type::<observe::Finding, observe::ObservedViolation>();
    assert_same_type::<observe::Node, observe::ObservedNode>();
    assert_same_type::<observe::capture::Datagram, observe::capture::CapturedDatagram>();
    assert_same_type::<oracle::Breach, verdict::Violation>();
    assert_same_type::<oracle::Watch, oracle::TrafficChecker>();
    assert_same_type::<report::details::Details, run::details::Details>();
    assert_same_type::<run::CaseRun, run::Outcome>();
    assert_same_type::<run::Counts, run::StatusCounts>();
    assert_same_type::<run::Doubt, run::AttemptResult>();
    assert_same_type::<run::Status, run::OutcomeStatus>();
    assert_same_type::<run::Timing, run::RunTiming>();
    assert_same_type::<search::Counterexample, search::FailingSchedule>();
    assert_same_type::<search::Finding, search::FailingSchedule>();
    assert_same_type::<search::Found, search::SearchResult>();
    assert_same_type::<spec::fixtures::KeyFile, spec::fixtures::KeyFileVector>();
    assert_same_type::<spec::fixtures::Step, spec::fixtures::TimelineStep>();
    assert_same_type::<spec::fixtures::Write, spec::fixtures::LocalWrite>();
    assert_same_type::<udp::Peer, udp::UdpPeer>();
    assert_same_type::<udp::Received, udp::ReceivedDatagram>();
    assert_same_type::<udp::Testbed<'_>, udp::UdpHarness<'_>>();
    assert_same_type::<udp::Trial, udp::Attempt>();
    assert_same_type::<udp::Watches, udp::TrafficCheckers>();
    assert_same_type::<verdict::Failure, verdict::Violation>();
}

#[test]
fn the_former_name_of_a_function_or_constant_means_its_successor() {
    assert_same_function(driver::verdict_of, verdict::verdict_of);
    assert_same_function(adapter::envelope::excerpt, oracle::pattern::excerpt);
    assert_same_function(adapter::qualify::qualify, adapter::preflight::check);
    assert_same_function(blame::has_invalid_entry, blame::has_invalid_part);
    assert_same_function(interop::clusters::<u8>, interop::combinations::<u8>);
    assert_same_function(oracle::judge, oracle::check_datagram);
    assert_same_function(run::udp_verdict, run::run_udp_case);
    assert_same_function(run::verdict_of, run::attempt_verdict);
    assert_same_function(spec::pattern::excerpt, oracle::pattern::excerpt);
    assert_same_function(udp::push, verdict::push);
    assert_eq!((audit::FILE, udp::KEPT), (audit::DIRECTORY, verdict::KEPT));
    assert_eq!(oracle::model::PROVEN, oracle::model::VETTED);
    assert_eq!(udp::RATE_LIMITS, ["MGP1-DIS-004", "MGP1-DIS-005", "MGP1-DIS-006"]);
}

#[test]
fn the_former_names_of_functions_that_take_a_closure_still_work() {
    assert_eq!(audit::in_parallel(&[1, 2], 2, |number| number * 2), [2, 4]);
    let node = implementation::Implementation::named("n", String::new());
    let case = &cases::quick(1)[0];
    assert_eq!(run::judge(&node, case, || verdict::Verdict::Pass).case, case.id);
}
