//! The entry point, which takes each implementation from its plan to its results.

use std::thread;
use std::time::Instant;

use super::adapter;
use super::plan::Plan;
use super::progress::Progress;
use super::results::profiles::Claim;
use super::results::{NotRun, Results, RunTiming};
use super::schedule::in_parallel;
use super::triage::known_failures::settle_known_failures;
use super::udp::UdpSession;
use crate::cases::{Case, Level, Needs};
use crate::implementation::{Implementation, Transport};
use crate::run::outcome::part::Part;
use crate::udp::slowdown;

/// The most adapters of one implementation that run at once. Each may be a JVM or a container.
const MAX_ADAPTERS: usize = 8;

/// Runs the test cases on each implementation that claims their profile.
///
/// At most `jobs` implementations, and adapters of one implementation, run at once. If an
/// implementation cannot be built or started, the remaining implementations still run.
pub fn run(
    implementations: &[Implementation],
    cases: &[&Case],
    jobs: usize,
    progress: &dyn Progress,
) -> Results {
    let began = Instant::now();
    let cpus = thread::available_parallelism().map_or(1, usize::from);
    // An adapter and the suite take turns, so together they use one CPU.
    let adapters = (cpus / implementations.len().max(1)).min(jobs).clamp(1, MAX_ADAPTERS);
    // Each implementation keeps a CPU busy most of the time, so more threads would finish later.
    let jobs = jobs.min(cpus + 1);

    // Build everything first, because a compiler would disturb the timing-sensitive cases.
    let prepared = in_parallel(implementations, jobs, |node| (node, node.prepare()));
    let starts_nodes = cases.iter().any(|case| case.needs == Needs::Wire)
        && implementations.iter().any(|node| !node.options.limits.is_shared);
    // Measure the load before the test cases add to it.
    let slowdown = if starts_nodes { slowdown() } else { 1 };

    // The cases about default intervals only wait, so the CPUs would idle if every implementation
    // ended with them. With two adapters, `run_one` starts those cases early. Only the last
    // implementation is sure to get two, because more processes would overload a small machine.
    let last = implementations.iter().rfind(|node| node.offers(Needs::Wire));
    let parts = in_parallel(&prepared, jobs, |(implementation, prepared)| {
        let is_last = last.is_some_and(|last| std::ptr::eq(last, *implementation));
        let adapters = if is_last { adapters.max(2).min(cpus).min(jobs) } else { adapters };

        // Work on a copy, because the adapter can replace the default profiles.
        let mut implementation = (*implementation).clone();
        let mut results = match prepared.clone() {
            Ok(()) => run_one(&mut implementation, cases, slowdown, adapters, progress),
            Err(why) => not_set_up(&implementation, why),
        };

        let Implementation { known_failures, name, .. } = &implementation;
        results.outdated = settle_known_failures(known_failures, name, &mut results.outcomes);
        if implementations.len() > 1 {
            progress.finish(name, &results);
        }
        results.claims.extend(claim_of(implementation));
        results
    });

    let mut all = merge(parts);
    let uses_jdk =
        |node: &Implementation| matches!(node.transport, Transport::Jni | Transport::Mixed);
    all.uses_jdk = implementations.iter().any(uses_jdk);
    all.took = began.elapsed();
    all
}

/// Returns the results of an implementation that could not be prepared.
fn not_set_up(implementation: &Implementation, why: String) -> Results {
    let not_run = NotRun::failed(&implementation.name, Part::Everything, why);
    // The full reason is shown once, not again for each profile.
    let not_run = not_run.with_summary("the node could not be set up");
    Results { not_run: vec![not_run], ..Results::default() }
}

fn claim_of(implementation: Implementation) -> Option<Claim> {
    // Mixed clusters combine other implementations, so they make no claim of their own.
    if implementation.transport == Transport::Mixed {
        return None;
    }
    Some(Claim {
        implementation: implementation.name,
        profiles: implementation.profiles,
        is_explicit: implementation.has_given_profiles,
    })
}

/// Joins the results of the implementations.
fn merge(parts: Vec<Results>) -> Results {
    let mut all = Results::default();
    for part in parts {
        all.outcomes.extend(part.outcomes);
        all.not_run.extend(part.not_run);
        all.claims.extend(part.claims);
        all.descriptions.extend(part.descriptions);
        all.timings.extend(part.timings);
        all.outdated.extend(part.outdated);
        all.timelines.extend(part.timelines);
    }
    all
}

/// Runs the test cases that apply to one implementation, on at most `adapters` adapters at once.
fn run_one(
    implementation: &mut Implementation,
    cases: &[&Case],
    slowdown: u64,
    adapters: usize,
    progress: &dyn Progress,
) -> Results {
    let mut results = Results::default();
    let began = Instant::now();
    let deadline = implementation.options.limits.run.map(|limit| began + limit);
    let Plan { adapter, adapter_cases, mut udp_cases, not_run } =
        Plan::new(implementation, cases, &mut results);
    let implementation = &*implementation;
    let has_broken_adapter = adapter.is_none() && implementation.offers(Needs::Cluster);
    if has_broken_adapter && !udp_cases.is_empty() {
        // A node with the same bug may not answer, and then delays the report by its start timeout.
        results.not_run.iter().for_each(|cases| progress.cannot_run(cases));
    }

    let through_adapter = if adapter.is_some() { adapter_cases.len() } else { 0 };
    let over_udp = udp_cases.iter().filter(|case| progress.counts(&case.id)).count();
    progress.plan(&implementation.name, through_adapter + over_udp);

    let mut adapter_time = began.elapsed();
    let mut udp = UdpSession::new(implementation, slowdown, deadline, progress);
    if let Some(adapter) = adapter
        && !adapter_cases.is_empty()
    {
        // The adapter cases can take minutes, so a node that cannot even answer is reported first.
        let basic = Vec::from_iter(udp_cases.extract_if(.., |case| case.level == Level::Basic));
        udp.run(&basic, || ());
        udp.not_run().iter().for_each(|cases| progress.cannot_run(cases));

        // With a limit on failures, the threads would decide which failures are reported.
        let is_parallel =
            adapter.allows_parallel_processes() && implementation.options.limits.failures.is_none();
        let adapters = if is_parallel { adapters } else { 1 };
        let run_adapter_cases = || {
            let began = Instant::now();
            let cases = &adapter_cases;
            let results = &mut results;
            adapter::run(implementation, adapter, cases, adapters, deadline, progress, results);
            adapter_time += began.elapsed();
        };
        if adapters > 1 {
            // The cases about default intervals wait for 20 s, which the adapter cases can use.
            udp.run(&std::mem::take(&mut udp_cases), run_adapter_cases);
        } else {
            run_adapter_cases();
        }
    }

    // The failures through the adapter count toward `--max-failures` too.
    if implementation.options.limits.failures.is_some() {
        for outcome in &results.outcomes {
            udp.count(outcome);
        }
    }
    udp.run(&udp_cases, || ());

    let udp = udp.finish(&mut results);
    results.not_run.extend(not_run);
    results.timings.push(RunTiming {
        udp,
        adapter: adapter_time,
        setup: implementation.setup.total(),
        implementation: implementation.name.clone(),
    });
    results
}
