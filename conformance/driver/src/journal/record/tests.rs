use super::narration::LONG_CASE;
use super::*;
use crate::journal::{keep, note, unlisted};
use crate::notation;
use crate::trace::Mark;
use crate::verdict::Topic;

/// Returns the steps of a case that fails after `case`, without the line that defines `T`.
fn failure_after(case: impl FnOnce(&Journal)) -> Vec<String> {
    let journal = Journal::in_virtual_time();
    journal.begin_anew(Some(1));
    keep(&journal, || case(&journal));

    let mut violation = Violation::new("MGP1-LIV-001", "a PONG", "none");
    journal.explain(&mut violation);
    let words = |line: &String| Vec::from_iter(line.split_whitespace()).join(" ");
    notation::lines(&violation.trace)[1..].iter().map(words).collect()
}

#[test]
fn a_failure_shows_the_actions_and_the_expectations_in_their_order() {
    let steps = failure_after(|journal| {
        note(|| "the node starts".to_owned());
        journal.set_time(5);
        journal.note_held("a probe".to_owned());
        journal.note_held("a PONG".to_owned());
        unlisted(|| note(|| "a peer answers".to_owned()));
        note(|| "the node writes".to_owned());
        journal.set_time(9);
    });
    let expected = [
        "0 ms the node starts",
        "ok 5 ms expect a probe",
        "the node writes",
        "FAIL 9 ms expect a PONG",
    ];
    assert_eq!(steps, expected);
}

#[test]
fn a_loop_of_reads_is_one_step_until_an_action_interrupts_it() {
    let steps = failure_after(|journal| {
        for at_ms in 0..1_000 {
            journal.set_time(at_ms);
            journal.note_read("a reads".to_owned());
            journal.note_read("b reads".to_owned());
        }
        journal.note("a writes".to_owned());
        journal.note_read("a reads".to_owned());
    });
    assert_eq!(steps[0], "0 ms a reads (1000 times until 999 ms)");
    assert_eq!(steps[2..4], ["999 ms a writes", "a reads"]);
}

#[test]
fn peers_share_a_step_only_if_they_act_at_the_same_time() {
    let steps = failure_after(|journal| {
        for (at_ms, peer) in [(0, "a"), (0, "b"), (0, "a"), (1_000, "c")] {
            journal.set_time(at_ms);
            journal.note_shared(peer, "joins");
        }
    });
    assert_eq!(steps[..3], ["0 ms each of a and b joins", "a joins", "1000 ms c joins"]);
}

#[test]
fn a_long_case_repeats_the_changes_of_the_peer_that_its_failure_names() {
    let journal = Journal::in_virtual_time();
    journal.begin_anew(Some(1));
    for (id, port) in [("a", 1), ("b", 2)] {
        let address = ([127, 0, 0, 1], port).into();
        journal.note_peer(Peer { id: id.to_owned(), address, updated: 1, node: address });
        journal.note_shared(id, "joins");
        journal.set_time(5);
    }
    (0..LONG_CASE).for_each(|n| journal.note(n.to_string()));

    let mut violation = Violation::new("MGP1-LIV-001", "a PONG", "none");
    violation.topic = Some(Topic::Peer(([127, 0, 0, 1], 1).into()));
    journal.explain(&mut violation);
    let note = &violation.trace.steps[violation.trace.steps.len() - 2].text;
    assert!(note.ends_with("of a at 127.0.0.1:1: at 0 ms, it joins"), "{note}");
}

#[test]
fn a_waiting_loop_keeps_its_first_and_last_round_and_any_round_that_changes_something() {
    let steps = failure_after(|journal| {
        let mut waiting = journal.begin_loop();
        for round in 0..1_000 {
            journal.set_time(round);
            journal.note_read(format!("read {round}"));
            if round == 500 {
                journal.note("a change".to_owned());
            }
            journal.end_round(&mut waiting);
        }
        journal.note_read("the last read".to_owned());
    });
    assert_eq!(steps[0], "0 ms read 0");
    assert!(steps[1].ends_with("since about 0 ms, 499 times until 499 ms"), "{steps:#?}");
    assert_eq!(steps[2..4], ["500 ms read 500", "a change"]);
    assert_eq!(steps[5], "999 ms the last read");
}

#[test]
fn a_long_case_shows_only_its_last_read_backs_and_says_so() {
    let steps = failure_after(|journal| {
        for key in 0..10 {
            journal.note(format!("write {key}"));
            journal.note_read_back(format!("read {key}"));
        }
    });
    assert!(steps[0].contains("with empty digests"), "{steps:#?}");
    assert_eq!(steps[8..13], ["write 7", "write 8", "read 8", "write 9", "read 9"]);
}

#[test]
fn a_flood_keeps_both_ends_and_counts_the_rest() {
    let steps = failure_after(|journal| (0..1_000).for_each(|n| journal.note(n.to_string())));
    assert_eq!(steps[99..102], ["99", "… 600 more actions, which were not recorded", "700"]);
}

#[test]
fn a_violation_keeps_its_own_script_and_its_notes() {
    let journal = Journal::in_virtual_time();
    journal.note("an action".to_owned());
    let explained = |trace: &Trace| {
        let plain = Violation::new("MGP1-LIV-001", "x", "y");
        let mut violation = Violation { trace: trace.clone(), ..plain };
        journal.explain(&mut violation);
        violation.trace
    };

    let script = Trace::of(vec![Step::check(Mark::Failed, "expect x")]);
    assert_eq!(explained(&script), script);
    let remark = Trace { notes: vec!["a remark".to_owned()], ..Trace::default() };
    assert_eq!(explained(&remark).steps[1].text, "note: a remark");
}

#[test]
fn the_cleanup_after_a_failed_expectation_is_no_step() {
    let steps = failure_after(|journal| {
        journal.note_closing("a");
        journal.set_time(500);
        journal.note_closing("b");
        journal.note_miss(RequirementId::new("MGP1-LIV-001"));
        journal.set_time(900);
        journal.note("the node gets SIGCONT".to_owned());
    });
    assert_eq!(steps, ["0 ms a closes its socket", "FAIL 500 ms expect a PONG"]);
}

#[test]
fn the_steps_end_at_the_violation_even_if_the_case_has_gone_on() {
    let steps = failure_after(|journal| {
        journal.note("before".to_owned());
        journal.set_time(5);
        journal.note_closing("a");
        journal.set_time(9);
        journal.note("after".to_owned());
        journal.conclude(5, Vec::new());
    });
    assert_eq!(steps, ["0 ms before", "FAIL 5 ms expect a PONG"]);
}
