//! `smoke` for nodes: a few steps that show how far the suite gets.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;

use super::datagram_log::violation_of_any_sender;
use super::order::InputOrder;
use super::{DatagramLog, LOCALHOST, ReceivedDatagram, Timeout, UdpPeer};
use crate::implementation::node::process::free_port;
use crate::implementation::node::ready::{NO_SIGNAL, still_answers};
use crate::implementation::steps::{Problem, SmokeStep, Steps};
use crate::implementation::{Launcher, NodeProcess, NodeSettings, NotLaunched};
use crate::spec::message;
use crate::verdict::CaseError;

/// Time limit of a step, in addition to the intervals of the node.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
const EXIT_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Whether that is a time within the last or next hour; seconds instead of milliseconds are not.
fn is_now(sent: u64) -> Result<(String, ()), Problem> {
    let now = message::wall_ms();
    if sent.abs_diff(now) < 3_600_000 {
        return Ok((format!("{sent}"), ()));
    }
    let expected = format!("about {now}: milliseconds since 1970");
    Err(Problem::new(sent, &expected, "`mumbai-conformance spec MGP1-ENV-001`"))
}

fn describe(datagram: &ReceivedDatagram) -> String {
    format!("a {} of {} bytes", datagram.kind(), datagram.bytes.len())
}

/// Describes a datagram that receivers reject.
fn invalid(datagram: &ReceivedDatagram) -> Option<Problem> {
    let violation = violation_of_any_sender(&datagram.bytes);
    let it = violation.filter(|_| datagram.decoded.message().is_none())?;
    Some(Problem::new(it.actual, &it.expected, it.requirement.as_str()))
}

/// The steps after the node has started.
struct NodeSteps<'a> {
    steps: Steps<'a>,
    node: Box<dyn NodeProcess>,
}

impl NodeSteps<'_> {
    /// Reports a step. A failure shows the node's log, and blames the node's exit if there was one.
    fn step<T>(
        &mut self,
        mut name: &'static str,
        result: Result<(String, T), Problem>,
    ) -> Result<T, SmokeStep> {
        let Err(mut problem) = result else { return self.steps.step(name, result) };
        if let Some(exit) = self.node.unexpected_exit() {
            name = "it keeps running";
            let read = format!("{}; {exit}", problem.read);
            problem = Problem::new(read, "a node that runs until it gets SIGTERM", "MGP1-ERR-004");
        }
        problem.read = format!("{}; {}", problem.read, self.node.log_tail());
        self.steps.step(name, Err(problem))
    }
}

/// Starts a node with the suite as its seed, waits for its rounds, sends it an entry and an invalid
/// datagram, and ends it.
pub fn wire(launcher: &dyn Launcher, report: &mut dyn FnMut(&SmokeStep)) -> Result<(), SmokeStep> {
    let mut steps = Steps::new(report);
    let failed = |why: String| {
        Problem::new(
            why,
            "a node on {host}:{port} that answers PINGs and runs until it gets SIGTERM",
            "`mumbai-conformance run --help`, placeholders",
        )
    };
    let port = free_port((LOCALHOST, 0).into()).map_err(&failed);
    let bound = port.and_then(|port| {
        let (peer, node) = ((LOCALHOST, 0).into(), (LOCALHOST, port).into());
        let peer = UdpPeer::bind("p1", peer, node, STEP_TIMEOUT, DatagramLog::new(Arc::default()));
        let mut peer = peer.map_err(|error| failed(error.to_string()))?;
        peer.follow(&Arc::new(InputOrder::new(1)));
        Ok((node, peer))
    });
    let bound = bound.map(|(node, peer)| (peer.address().to_string(), (node, peer)));
    let (address, peer) = steps.step("the suite has a UDP port", bound)?;
    let mut settings =
        NodeSettings { listen: address, seeds: vec![peer.address()], ..NodeSettings::default() };
    let mut launched = launcher.launch(&settings);
    if matches!(launched, Err(NotLaunched::NotOffered(_))) {
        // Without {seed}, a node learns of the suite by its first message.
        settings.seeds.clear();
        launched = launcher.launch(&settings);
    }
    let node = steps.step(
        "a node starts and answers a PING",
        launched
            .map(|node| (format!("a PONG from {}", node.address()), node))
            .map_err(|why| failed(why.to_string())),
    )?;
    let mut steps = NodeSteps { steps, node };
    let answered = peer.probe_and_wait("PING", json!({})).map_err(|error| match error {
        CaseError::Violated(failure) => Problem::new(
            failure.actual,
            &failure.expected,
            "`mumbai-conformance spec MGP1-LIV-001`",
        ),
        other => failed(other.to_string()),
    });
    let answer = steps.step(
        "the PONG has the pingId of the PING",
        answered.map(|answer| (describe(&answer), answer)),
    )?;
    steps.step("its `timestamp` is the time of this host", is_now(answer.sent_at()))?;
    let interval = launcher.timing(&settings).gossip_interval;
    let mut saw = |name,
                   expected: &str,
                   documented,
                   predicate: &dyn Fn(&ReceivedDatagram) -> bool| {
        let timeout = Timeout::after(STEP_TIMEOUT + Duration::from_millis(4 * interval));
        let mut seen = None;
        while seen.is_none() && !timeout.is_over() && steps.node.unexpected_exit().is_none() {
            seen = peer.wait_within(0, EXIT_CHECK_INTERVAL, |it| {
                predicate(it) || it.decoded.message().is_none()
            });
        }
        if let Some(problem) = seen.as_ref().and_then(invalid) {
            return steps.step(name, Err(problem));
        }
        let got = || {
            Problem::new(format!("{} other datagrams", peer.received_count()), expected, documented)
        };
        steps.step(name, seen.map(|seen| (describe(&seen), ())).ok_or_else(got))
    };
    let is_ping = |received: &ReceivedDatagram| received.kind() == "PING";
    if settings.seeds.is_empty() {
        let is_probed = || {
            peer.send_probe("GOSSIP", json!({}));
            let pause = Duration::from_millis(interval / 4);
            peer.wait_within(0, pause, is_ping).is_some()
        };
        // The limits on probes (MGP1-DIS-006) can delay it.
        let _ = (0..20).any(|_| is_probed());
        saw("it probes a new sender", "a PING after its GOSSIP", "MGP1-LIV-005", &is_ping)?;
    } else {
        saw("it probes its seed", "a PING to {seed}", "MGP1-LIV-014", &is_ping)?;
    }
    saw(
        "it gossips with a member",
        "a GOSSIP with a pingId in each round",
        "MGP1-DIS-001",
        &|received| received.kind() == "GOSSIP" && received.is_probe(),
    )?;
    let entry = json!({"localData": {"smoke": message::entry(json!(1), message::wall_ms(), "p1")}});
    peer.send_frame(b"not a message");
    peer.send("GOSSIP", entry);
    saw(
        "it relays an entry, even after an invalid datagram",
        "a GOSSIP with the entry `smoke`",
        "MGP1-DIS-002",
        &|received| received.entry("smoke").is_some(),
    )?;
    peer.send("SYNC", json!({"prefix": "", "digests": {}}));
    saw(
        "it responds to SYNC",
        "a SYNC with the entry `smoke` and without `digests`",
        "MGP1-SYN-002",
        &|received| received.kind() == "SYNC" && received.get("data/digests").is_null(),
    )?;
    // Many JSON libraries write an empty map as `[]` or `null`.
    let prefix = peer.send_entry_request("nothing");
    saw(
        "it responds for a prefix without entries",
        "a SYNC with the `prefix` of the request",
        "MGP1-SYN-002",
        &|received| received.get("data/prefix") == &*prefix,
    )?;
    let status = if cfg!(unix) { steps.node.terminate(STEP_TIMEOUT) } else { Some(0) };
    let documented = "`mumbai-conformance spec MGP1-LIV-020`";
    let ended = if status.is_none() {
        let read = format!("it still runs {} s after SIGTERM", STEP_TIMEOUT.as_secs());
        Err(Problem::new(read, "the end of the process", documented))
    } else if cfg!(unix) && still_answers(address) {
        let read = format!("the started process has ended, but {address} still answers");
        Err(Problem::new(read, NO_SIGNAL, documented))
    } else {
        Ok((format!("nothing answers on {address}"), ()))
    };
    steps.node.kill();
    steps.step("it exits on SIGTERM", ended)
}
