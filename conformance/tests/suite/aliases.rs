//! Imports every name of an earlier release that is now an alias, so that none is dropped unnoticed.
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

#[allow(unused_imports, reason = "the test is that these imports compile")]
use conformance::{
    audit::mutants::Finding as _,
    audit::{FILE as _, Finding as _, Node as _, in_parallel as _},
    cases::Rung as _,
    cluster::{Broken as _, Departure as _, Node as _, Promise as _},
    driver::{Machine as _, Sent as _, Stage as _, Stop as _, verdict_of as _},
    implementation::adapter::envelope::excerpt as _,
    implementation::adapter::qualify::{Qualified as _, qualify as _},
    implementation::{Setup as _, steps::Step as _},
    interop::{Cell as _, Evidence as _, Finding as _, Log as _, Matrix as _},
    interop::{Scenario as _, Status as _, clusters as _},
    observe::{Finding as _, Node as _, capture::Datagram as _},
    oracle::{Breach as _, Watch as _, judge as _, model::PROVEN as _},
    report::details as _,
    run::{CaseRun as _, Counts as _, Doubt as _, Status as _, Timing as _},
    run::{judge as _, udp_verdict as _, verdict_of as _},
    search::{Counterexample as _, Finding as _, Found as _},
    spec::fixtures::{KeyFile as _, Step as _, Write as _},
    spec::pattern as _,
    udp::{
        KEPT as _, Peer as _, RATE_LIMITS as _, Received as _, Testbed as _, Trial as _,
        Watches as _, push as _,
    },
    verdict::Failure as _,
};
#[allow(unused_imports, reason = "the test is that this import compiles")]
use conformance_driver::blame::has_invalid_entry as _;
