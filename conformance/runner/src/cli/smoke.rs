//! `smoke`: checks that the suite reaches a node or an adapter.

use super::implementations::ImplementationOptions;
use super::print;
use crate::cases::Needs;
use crate::exit_status::Conclusion;
use crate::implementation::adapter::diagnosis::{StepResult, diagnose, diagnose_decoder};
use crate::implementation::adapter::preflight::{self, AdapterInfo};
use crate::implementation::steps::{SmokeStep, Steps};
use crate::implementation::{Adapter, Implementation, Transport};
use crate::report::Screen;
use crate::udp::smoke;

const OK: &str = "  ok   ";
const FAIL: &str = "  FAIL ";
const WARN: &str = "  WARN ";
const SKIP: &str = "  skip ";

/// A problem makes the command incomplete rather than failed, because it tests no requirement.
pub(super) fn main(options: &ImplementationOptions) -> Result<Conclusion, String> {
    let (selected, not_run) = options.select()?;
    let mut is_incomplete = false;
    for implementation in &selected {
        is_incomplete |= !check(implementation);
    }
    for part in &not_run {
        print_text("", &format!("not checked: {}: {}", part.implementation, part.why));
    }
    Ok(Conclusion { is_incomplete, ..Conclusion::PASSED })
}

/// Checks the adapter and the node of an implementation, and returns whether all steps passed.
fn check(implementation: &Implementation) -> bool {
    if let Err(why) = implementation.prepare() {
        print_text("", &format!("{}: {why}", implementation.name));
        return false;
    }

    let print_heading =
        |needs| print(&format!("{}, {}\n", implementation.name, implementation.transport(needs)));
    let mut has_passed = true;
    if implementation.offers(Needs::Core) {
        print_heading(Needs::Core);
        has_passed &= check_adapter(implementation);
    }
    if implementation.offers(Needs::Wire) {
        print_heading(Needs::Wire);
        has_passed &= check_node(implementation);
    }
    has_passed
}

fn print_text(label: &str, text: &str) {
    print(&Screen::stdout().fill(label, text));
}

fn print_step(step: &SmokeStep) {
    print_step_with(FAIL, step);
}

fn print_step_with(problem_label: &str, SmokeStep { name, result }: &SmokeStep) {
    match result {
        Ok(seen) => print_text(OK, &format!("{name}: {seen}")),
        Err(problem) => {
            print_text(problem_label, name);
            for (label, text) in problem.facts() {
                print_text(&format!("    {label:<10}"), text);
            }
        }
    }
}

fn print_failure(why: &str) -> bool {
    print_text(FAIL, why);
    false
}

fn check_adapter(implementation: &Implementation) -> bool {
    if implementation.transport == Transport::Stdio {
        return check_stdio_adapter(implementation);
    }

    let mut adapter = match implementation.adapter() {
        Ok(adapter) => adapter,
        Err(why) => return print_failure(&why),
    };
    let Ok(info) = preflight::smoke(adapter.as_mut(), &mut print_step) else { return false };
    check_details(implementation, adapter.as_mut(), &info)
}

/// Also checks that the adapter's process exits when it should.
fn check_stdio_adapter(implementation: &Implementation) -> bool {
    let mut adapter = match implementation.stdio_adapter() {
        Ok(adapter) => adapter,
        Err(why) => return print_failure(&why),
    };
    let Ok(info) = preflight::smoke(&mut adapter, &mut print_step) else { return false };
    let step = preflight::ends(adapter.finish());
    print_step(&step);
    if step.result.is_err() {
        return false;
    }

    // The diagnosis gets a new process, so that nothing in it can change the exit status.
    let has_passed = check_details(implementation, &mut adapter, &info);
    if let Err(why) = adapter.finish() {
        print_text(WARN, &format!("it exits after these steps: {why}"));
        return false;
    }
    has_passed
}

/// Looks for the usual mistakes in an adapter that responds, and returns whether it has none.
fn check_details(
    implementation: &Implementation,
    adapter: &mut dyn Adapter,
    info: &AdapterInfo,
) -> bool {
    let mut print = |name: &str, result: &StepResult| match result {
        StepResult::Passed => print_text(OK, name),
        StepResult::NotChecked(why) => print_text(SKIP, &format!("{name}: {why}")),
        StepResult::Found(mistake) => {
            print_text(WARN, &format!("{name}: a mistake in {}", mistake.suspect()));
            for (label, text) in mistake.facts() {
                print_text(&format!("    {label:<10}"), &text);
            }
        }
    };

    let mut mistakes = Vec::new();
    if info.offers(Needs::Codec) {
        mistakes.extend(diagnose_decoder(adapter, &mut print));
    }
    if info.offers(Needs::Core) {
        mistakes.extend(diagnose(adapter, &info.profiles, &mut print));
    }
    if !mistakes.is_empty() {
        print_text("  ", "Fix each warning before `run`, where it can make a correct node fail.");
    }
    match implementation.check_claims(&info.profiles) {
        Ok(()) => mistakes.is_empty(),
        Err(why) => print_failure(&why),
    }
}

fn check_node(implementation: &Implementation) -> bool {
    let launcher = implementation.launcher();
    if let Some((id, address)) = launcher.as_ref().ok().and_then(|launcher| launcher.running()) {
        print_text(OK, &format!("the node answers a PING: a PONG of `{id}` from {address}"));
        return true;
    }
    match launcher {
        Ok(launcher) => {
            let report = &mut print_step;
            let mut has_warning = false;
            let warn = &mut |step: &SmokeStep| {
                has_warning = true;
                print_step_with(WARN, step);
            };
            let steps = Steps::new(report).with_warnings_to(warn);
            smoke::check(launcher.as_ref(), &implementation.profiles, steps).is_ok() && !has_warning
        }
        Err(why) => print_failure(&why),
    }
}
