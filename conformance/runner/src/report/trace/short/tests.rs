use serde_json::{Value, json};

use super::*;
use crate::spec::message::envelope;

const T: u64 = 1_760_000_000_000;

fn p1() -> SocketAddr {
    ([127, 0, 0, 1], 9_001).into()
}

fn datagram(direction: Direction, at_ms: u64, kind: &str, data: Value) -> LoggedDatagram {
    let bytes = envelope(kind, "a", p1(), T, T + at_ms, data).to_string().into_bytes();
    LoggedDatagram { at_ms, direction, peer: Some(p1()), bytes }
}

/// A failure at 900 ms, after p1 has sent a GOSSIP at 100 ms.
fn violation() -> Violation {
    let input = StepKind::Input { from: Some(p1()), message_type: Some("GOSSIP".to_owned()) };
    let steps = vec![
        Step::setup("fanout is 1, and the rest are defaults").in_brief("fanout 1"),
        Step::setup("peers answer").usual(),
        Step::new(input, "p1 sends GOSSIP {}").at_ms(100),
        Step::check(Mark::NotJudged, "expect silence").at_ms(200),
        Step::check(Mark::Failed, "expect a PING to p1").at_ms(900),
    ];
    let trace = Trace { epoch: Some(T), names: vec![(p1(), "p1".to_owned())], ..Trace::of(steps) };
    Violation { trace, ..Violation::new("MGP1-LIV-001", "a PING to 127.0.0.1:9001", "none") }
}

fn steps(violation: &Violation, datagrams: &[LoggedDatagram]) -> Vec<String> {
    let words = |line: &str| Vec::from_iter(line.split_whitespace()).join(" ");
    ShortFailure::of(violation, datagrams, datagrams, Screen::PAGE)
        .steps
        .lines()
        .map(words)
        .collect()
}

#[test]
fn a_failure_has_only_its_unusual_setup_and_says_when_its_check_failed() {
    let short = ShortFailure::of(&violation(), &[], &[], Screen::PAGE);
    assert_eq!(short.expected, "a PING to p1");
    assert_eq!(short.setup, format!("fanout 1; T = {T}"));

    let expected = [
        "100 ms p1 sends GOSSIP {}",
        "200 ms expect silence",
        ">> 900 ms the check of `expected` fails",
    ];
    assert_eq!(steps(&violation(), &[]), expected);
}

#[test]
fn the_rejected_datagram_is_marked_and_an_input_is_not_repeated() {
    let input = datagram(Direction::Received, 100, "GOSSIP", json!({}));
    let sent =
        datagram(Direction::Sent, 500, "GOSSIP", json!({"heartbeats": {"127.0.0.1:9001": 1}}));
    let why = Some("p1 is silent".to_owned());
    let violation = Violation { why, deciding: Some(sent.clone()), ..violation() };

    let size = sent.bytes.len();
    let deciding = format!(
        r#">> 500 ms the node sends GOSSIP to p1 ({size} B): {{"heartbeats":{{"127.0.0.1:9001":1}}}}"#
    );
    let datagrams = [input, sent];
    assert_eq!(steps(&violation, &datagrams), ["100 ms p1 sends GOSSIP {}", &deciding]);
    assert!(
        ShortFailure::of(&violation, &datagrams, &[], Screen::PAGE)
            .setup
            .contains("p1 is 127.0.0.1:9001")
    );
}

#[test]
fn a_reply_follows_its_own_input_even_if_all_have_one_time() {
    let mut violation = violation();
    let first = violation.trace.steps[2].clone();
    violation.trace.steps.insert(3, Step { text: "p1 sends another".to_owned(), ..first });
    let input = datagram(Direction::Received, 100, "GOSSIP", json!({}));
    let reply = datagram(Direction::Sent, 100, "PONG", json!({"pingId": "q"}));

    let early = steps(&violation, &[input.clone(), reply.clone(), input.clone()]);
    assert!(early[1].starts_with("the node sends PONG"), "{early:#?}");
    let late = steps(&violation, &[input.clone(), input, reply]);
    assert!(late[0].ends_with("another") && late[1].starts_with("the node sends"), "{late:#?}");
}

#[test]
fn a_pong_precedes_the_clock_step_that_follows_its_input() {
    let mut violation = violation();
    violation.trace.steps.insert(3, Step::action("the clock steps").at_ms(100));
    let input = datagram(Direction::Received, 100, "GOSSIP", json!({}));
    let reply = datagram(Direction::Sent, 100, "PONG", json!({"pingId": "q"}));

    let lines = steps(&violation, &[input, reply]);
    assert!(lines[1].starts_with("the node sends PONG"), "{lines:#?}");
    assert_eq!(lines[2], "the clock steps");
}

#[test]
fn an_automatic_reply_precedes_the_step_that_silences_its_peer() {
    let mut violation = violation();
    violation.trace.steps.insert(2, Step::action("p1 falls silent").at_ms(100));
    let reply = datagram(Direction::Received, 100, "PONG", json!({"pingId": "q"}));

    let lines = steps(&violation, &[reply]);
    assert!(lines[0].starts_with("100 ms p1 sends PONG"), "{lines:#?}");
}

#[test]
fn a_long_case_ends_at_the_rejected_datagram() {
    let mut violation = violation();
    let step = |at_ms| Step::action("x".repeat(at_ms as usize)).at_ms(at_ms);
    violation.trace.steps.splice(2..4, (1..=60).map(step));
    let sent = datagram(Direction::Sent, 3, "GOSSIP", json!({}));
    violation.deciding = Some(sent.clone());

    assert_eq!(steps(&violation, &[sent]).len(), 4);
}

#[test]
fn an_input_among_similar_steps_is_not_shown_again_as_a_datagram() {
    let mut violation = violation();
    let input = |port: u16| {
        let from = Some(([127, 0, 0, 1], port).into());
        let kind = StepKind::Input { from, message_type: Some("GOSSIP".to_owned()) };
        Step::new(kind, format!("p{port} sends GOSSIP")).at_ms(100)
    };
    violation.trace.steps.splice(2..3, (8_980..9_020).map(input));

    let lines = steps(&violation, &[datagram(Direction::Received, 100, "GOSSIP", json!({}))]);
    assert!(lines[2].starts_with("p9019 sends"), "{lines:#?}");
}

#[test]
fn a_reply_to_one_of_many_folded_inputs_does_not_precede_them() {
    let mut violation = violation();
    let first = violation.trace.steps[2].clone();
    violation.trace.steps.splice(2..3, vec![first; 30]);
    let mut datagrams = vec![datagram(Direction::Received, 100, "GOSSIP", json!({})); 30];
    datagrams.insert(1, datagram(Direction::Sent, 100, "GOSSIP", json!({})));

    assert_eq!(steps(&violation, &datagrams)[0], "100 ms p1 sends GOSSIP {}");
}

#[test]
fn a_datagram_that_proves_the_violation_keeps_its_envelope() {
    let sent = datagram(Direction::Sent, 500, "PING", json!({"pingId": "q"}));
    let violation = Violation { basis: Basis::Proof, deciding: Some(sent.clone()), ..violation() };
    assert!(steps(&violation, &[sent])[2].contains(r#""senderId":"a""#));
}

#[test]
fn a_failure_about_a_peer_shows_only_the_log_lines_with_its_address() {
    let mut violation = Violation { topic: Some(Topic::Peer(p1())), ..violation() };
    let line = |text: &str| Step::remark(text).at_ms(300);
    violation.trace.log = vec![line("127.0.0.1:9001 is SUSPECT"), line("127.0.0.1:9002 is DEAD")];

    let text = steps(&violation, &[]).join("\n");
    assert!(text.contains("300 ms log: 127.0.0.1:9001 is SUSPECT"), "{text}");
    assert!(!text.contains("DEAD"), "{text}");
}

#[test]
fn a_log_line_after_the_failed_check_does_not_postpone_that_check() {
    let mut violation = violation();
    violation.trace.log = vec![Step::remark("late").at_ms(903)];

    let expected = [">> 900 ms the check of `expected` fails", "903 ms log: late"];
    assert_eq!(steps(&violation, &[])[2..], expected);
}

#[test]
fn what_the_codec_returns_follows_its_input_and_is_marked() {
    let input = StepKind::Input { from: None, message_type: None };
    let trace = Trace::of(vec![
        Step::new(input, "the encoder gets a message"),
        Step::check(Mark::Failed, "expect a seal"),
    ]);
    let returned =
        LoggedDatagram { peer: None, ..datagram(Direction::Sent, 0, "GOSSIP", json!({})) };
    let marked = format!(">> the node returns GOSSIP ({} B): {{}}", returned.bytes.len());

    let violation =
        Violation { trace: Trace { log: vec![Step::action("a line")], ..trace }, ..violation() };
    let expected = ["the encoder gets a message", &marked, "log: a line"];
    assert_eq!(steps(&violation, &[returned]), expected);
}

#[test]
fn a_long_field_of_a_datagram_hides_no_later_field() {
    let ages = (0..60).map(|number| (format!("127.0.0.1:{}", 9_100 + number), json!(number + 1)));
    let data = json!({"heartbeats": Value::Object(ages.collect()), "pingId": "the-last-field"});
    let sent = datagram(Direction::Sent, 500, "GOSSIP", data);

    let violation = Violation { deciding: Some(sent.clone()), ..violation() };
    let line = steps(&violation, &[sent]).pop().unwrap();
    assert!(line.ends_with(r#"…,"pingId":"the-last-field"}"#), "{line}");
}
