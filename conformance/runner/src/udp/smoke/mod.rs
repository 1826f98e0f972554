//! The `smoke` command for nodes: a few steps that show how far the suite gets with a node.
//!
//! Each step yields a description of what it saw, or a [`Problem`]. The first problem ends the run,
//! unless it is only a warning.

mod saved_state;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;

use super::datagram_log::violation_of_any_sender;
use super::nodes::free_address;
use super::order::InputOrder;
use super::{DatagramLog, LOCALHOST, ReceivedDatagram, Timeout, UdpPeer};
use crate::implementation::node::ready::{NO_SIGNAL, still_answers};
use crate::implementation::smoke_steps::{Problem, SmokeStep, StepResult, Steps, Success};
use crate::implementation::{Launcher, NodeProcess, NodeSettings, NotLaunched};
use crate::spec::message;
use crate::verdict::CaseError;

/// Time limit of a step, in addition to the intervals of the node.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a waiting step checks whether the node has exited.
const EXIT_CHECK_INTERVAL: Duration = Duration::from_millis(200);
const HOUR_MS: u64 = 3_600_000;
/// How many GOSSIPs a peer sends to be noticed by a node that has no seed.
const INTRODUCTIONS: usize = 20;

/// Checks that a timestamp is within an hour of now, which a time in seconds is not.
fn check_timestamp(sent: u64) -> StepResult {
    let now = message::wall_ms();
    if sent.abs_diff(now) < HOUR_MS {
        return Ok(Success::seeing(format!("{sent}")));
    }
    let expected = format!("about {now}: milliseconds since 1970");
    Err(Problem::new(sent, &expected, "`mumbai-conformance spec MGP1-ENV-001`"))
}

fn describe(datagram: &ReceivedDatagram) -> String {
    format!("a {} of {} bytes", datagram.kind(), datagram.bytes.len())
}

/// Returns what is wrong with a datagram, if receivers reject it.
fn problem_of_datagram(datagram: &ReceivedDatagram) -> Option<Problem> {
    if datagram.decoded.message().is_some() {
        return None;
    }
    let violation = violation_of_any_sender(&datagram.bytes)?;
    Some(Problem::new(violation.actual, &violation.expected, violation.requirement.as_str()))
}

/// Describes a failure to get a node running.
fn start_problem(why: String) -> Problem {
    Problem::new(
        why,
        "a node on {host}:{port} that answers PINGs and runs until it gets SIGTERM",
        "`mumbai-conformance run --help`, placeholders",
    )
}

/// Runs the steps of `smoke` on a node, but reports no warnings.
pub fn wire(launcher: &dyn Launcher, report: &mut dyn FnMut(&SmokeStep)) -> Result<(), SmokeStep> {
    check(launcher, &[], Steps::new(report))
}

/// Starts a node with the suite as its seed, waits for its rounds, sends it an entry and an invalid
/// datagram, stops it, and starts it once more.
pub(crate) fn check(
    launcher: &dyn Launcher,
    profiles: &[String],
    mut steps: Steps<'_>,
) -> Result<(), SmokeStep> {
    let bound = free_address().map_err(start_problem).and_then(bind_peer);
    let bound = bound.map(|peer| Success { seen: peer.address().to_string(), value: peer });
    let peer = steps.step("the suite has a UDP port", bound)?;

    let mut settings = NodeSettings {
        listen: peer.node(),
        seeds: vec![peer.address()],
        ..NodeSettings::default()
    };
    let mut launched = launcher.launch(&settings);
    if matches!(launched, Err(NotLaunched::NotOffered(_))) {
        // Without {seed}, a node learns of the suite by its first message.
        settings.seeds.clear();
        launched = launcher.launch(&settings);
    }
    let started = match launched {
        Ok(node) => Ok(Success { seen: format!("a PONG from {}", node.address()), value: node }),
        Err(why) => Err(start_problem(why.to_string())),
    };
    let node = steps.step("a node starts and answers a PING", started)?;

    let interval = launcher.timing(&settings).gossip_interval;
    let mut steps = NodeSteps { steps, node, peer: &peer, interval };
    steps.check_answer()?;
    if settings.seeds.is_empty() {
        steps.check_probe_to_new_sender()?;
    } else {
        steps.expect_datagram("it probes its seed", "a PING to {seed}", "MGP1-LIV-014", is_ping)?;
    }
    steps.check_gossip()?;
    steps.check_sync()?;
    // Only Unix has SIGTERM.
    if cfg!(unix) {
        steps.check_exit(profiles)?;
    }

    let NodeSteps { mut steps, mut node, .. } = steps;
    node.kill();
    // The first peer must not teach the second process anything.
    drop(peer);
    saved_state::check(launcher, settings, &mut steps);
    Ok(())
}

/// Creates the suite's peer for a node at this address.
fn bind_peer(node: SocketAddr) -> Result<UdpPeer, Problem> {
    let any_port = SocketAddr::from((LOCALHOST, 0));
    let log = DatagramLog::new(Arc::default());
    let mut peer = UdpPeer::bind("p1", any_port, node, STEP_TIMEOUT, log)
        .map_err(|error| start_problem(error.to_string()))?;
    let slowdown = 1;
    peer.follow(&Arc::new(InputOrder::new(slowdown)));
    Ok(peer)
}

fn is_ping(received: &ReceivedDatagram) -> bool {
    received.kind().is_ping()
}

/// The steps after the node has started.
struct NodeSteps<'a, 'p> {
    steps: Steps<'a>,
    node: Box<dyn NodeProcess>,
    peer: &'p UdpPeer,
    /// The node's `gossipInterval`.
    interval: u64,
}

impl NodeSteps<'_, '_> {
    fn check_answer(&mut self) -> Result<(), SmokeStep> {
        let answered = self.peer.probe_and_wait("PING", json!({})).map_err(|error| match error {
            CaseError::Violated(failure) => Problem::new(
                failure.actual,
                &failure.expected,
                "`mumbai-conformance spec MGP1-LIV-001`",
            ),
            other => start_problem(other.to_string()),
        });

        let answer = self.step(
            "the PONG has the pingId of the PING",
            answered.map(|answer| Success { seen: describe(&answer), value: answer }),
        )?;
        self.step("its `timestamp` is within an hour of now", check_timestamp(answer.sent_at()))
    }

    fn check_probe_to_new_sender(&mut self) -> Result<(), SmokeStep> {
        // The limits on probes (MGP1-DIS-006) can delay the PING.
        let pause = Duration::from_millis(self.interval / 4);
        for _ in 0..INTRODUCTIONS {
            self.peer.send_probe("GOSSIP", json!({}));
            if self.peer.wait_within(0, pause, is_ping).is_some() {
                break;
            }
        }

        self.expect_datagram(
            "it probes a new sender",
            "a PING after its GOSSIP",
            "MGP1-LIV-005",
            is_ping,
        )
    }

    fn check_gossip(&mut self) -> Result<(), SmokeStep> {
        self.expect_datagram(
            "it gossips with a member",
            "a GOSSIP with a pingId",
            "MGP1-DIS-001",
            |received| received.is_gossip_probe(),
        )?;

        let entry =
            json!({"localData": {"smoke": message::entry(json!(1), message::wall_ms(), "p1")}});
        self.peer.send_frame(b"not a message");
        self.peer.send("GOSSIP", entry);
        self.expect_datagram(
            "it relays an entry, even after an invalid datagram",
            "a message with an entry for the key `smoke`",
            "MGP1-DIS-002",
            |received| received.entry("smoke").is_some(),
        )
    }

    fn check_sync(&mut self) -> Result<(), SmokeStep> {
        self.peer.send("SYNC", json!({"prefix": "", "digests": {}}));
        self.expect_datagram(
            "it responds to SYNC",
            "a SYNC without `digests`",
            "MGP1-SYN-002",
            |received| received.kind().is_sync_response(),
        )?;

        // Many JSON libraries write an empty map as `[]` or `null`.
        let prefix = self.peer.send_entry_request("nothing");
        self.expect_datagram(
            "it responds for a prefix without entries",
            "a SYNC with the `prefix` of the request",
            "MGP1-SYN-002",
            |received| received.get("data/prefix") == &*prefix,
        )
    }

    fn check_exit(&mut self, profiles: &[String]) -> Result<(), SmokeStep> {
        const NAME: &str = "it exits on SIGTERM";
        let documented = "`mumbai-conformance spec MGP1-LIV-020`";
        let address = self.peer.node();

        let was_running = self.node.is_running();
        let exited = match self.node.terminate(STEP_TIMEOUT) {
            None => {
                let read = format!("it still runs {} s after SIGTERM", STEP_TIMEOUT.as_secs());
                Err(Problem::new(read, "the end of the process", documented))
            }
            Some(_) if still_answers(address) => {
                let read = format!("the started process has ended, but {address} still answers");
                Err(Problem::new(read, NO_SIGNAL, documented))
            }
            Some(status) => Ok(status),
        };
        self.node.kill();
        let status = match exited {
            Ok(status) => status,
            Err(problem) => return self.step(NAME, Err(problem)),
        };

        let must_leave = profiles.iter().any(|profile| profile == "membership");
        let result = if !was_running {
            let read = format!("it had exited with status {status} before SIGTERM");
            Err(Problem::new(read, "a node that runs until it gets SIGTERM", documented))
        } else if must_leave && status != 0 {
            let expected = "status 0, which the profile `membership` requires";
            Err(Problem::new(format!("status {status}"), expected, documented))
        } else {
            Ok(Success::seeing(format!("status {status}, and nothing answers on {address}")))
        };
        self.steps.advise(NAME, result);
        Ok(())
    }

    /// Reports a step that waits for a datagram. The step fails at once on an invalid datagram, or
    /// if the node exits.
    fn expect_datagram(
        &mut self,
        name: &'static str,
        expected: &str,
        documented: &'static str,
        is_wanted: impl Fn(&ReceivedDatagram) -> bool,
    ) -> Result<(), SmokeStep> {
        let timeout = Timeout::after(STEP_TIMEOUT + Duration::from_millis(4 * self.interval));
        let mut seen = None;
        while seen.is_none() && !timeout.is_over() && self.node.unexpected_exit().is_none() {
            seen = self.peer.wait_within(0, EXIT_CHECK_INTERVAL, |received| {
                is_wanted(received) || received.decoded.message().is_none()
            });
        }

        let result = match seen {
            Some(datagram) => match problem_of_datagram(&datagram) {
                Some(problem) => Err(problem),
                None => Ok(Success::seeing(describe(&datagram))),
            },
            None => {
                let read = format!("{} other datagrams", self.peer.received_count());
                Err(Problem::new(read, expected, documented))
            }
        };
        self.step(name, result)
    }

    /// Reports a step. A failure shows the node's log, and blames the node's exit if there was one.
    fn step<T>(&mut self, mut name: &'static str, result: StepResult<T>) -> Result<T, SmokeStep> {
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
