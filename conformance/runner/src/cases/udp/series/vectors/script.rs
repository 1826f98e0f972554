//! Says how a golden vector is sent over UDP, and what the node must do with it.

use super::sender::{Treatment, treatment};
use crate::notation::values;
use crate::spec::fixtures::{Decode, Merge};
use crate::trace::{Mark, Step, StepKind, Trace};
use crate::udp::Node;
use crate::verdict::Violation;

/// What each case does before it sends a vector.
const PEER: &str =
    "a peer with the id \"p1\" and `updated` 1760000000000 becomes a verified member";

/// A kind of vector that can be sent to a node.
pub(super) trait UdpScript {
    /// Returns what the peers do.
    fn inputs(&self) -> Vec<Step>;

    /// Completes the sentence "expect that …".
    fn expectation(&self) -> String;

    /// Returns the last line of a script that has not failed.
    fn claim(&self) -> String {
        format!("expect that {}", self.expectation())
    }

    /// Returns the steps for `explain`.
    fn plan(&self) -> Trace {
        let start = "the node runs without seeds, and with shortened timers".to_owned();
        trace(start, self.inputs(), Step::check(Mark::NotJudged, self.claim()))
    }

    /// Returns the steps after the vector has passed on this node.
    fn pass(&self, node: &Node) -> Trace {
        trace(introduction(node), self.inputs(), Step::check(Mark::Held, self.claim()))
    }

    /// Returns the steps of the vector with this id, which has failed on this node.
    fn failure(&self, id: &str, node: &Node, violation: &Violation) -> Trace {
        let start = format!("{}; the vector is {id}", introduction(node));
        let failed = format!("expect {}", violation.expected);
        trace(start, self.inputs(), Step::check(Mark::Failed, failed))
    }
}

fn trace(start: String, inputs: Vec<Step>, check: Step) -> Trace {
    let mut steps = vec![Step::setup(start), Step::action(PEER)];
    steps.extend(inputs);
    steps.push(check);
    Trace::of(steps)
}

fn introduction(node: &Node) -> String {
    let timing = &node.timing;
    let keys =
        if node.key_file.is_some() { ", and with a key that seals each datagram" } else { "" };
    format!(
        "the node runs at {} without seeds, with gossipInterval {}, suspectTimeout {} and \
         failureTimeout {}{keys}; earlier vectors may have left entries in it, and other \
         members with the id \"p1\", because each peer has a port of its own",
        node.address, timing.gossip_interval, timing.suspect_timeout, timing.failure_timeout
    )
}

/// The step that shows that the node still answers after a vector's datagram.
const CONTROL_PING: &str = "p1 sends a valid PING with another pingId; the node must answer it, \
                            but that PONG does not count as a reply to the datagram above";

impl UdpScript for Decode {
    fn inputs(&self) -> Vec<Step> {
        let datagram = values::datagram(&self.datagram, None, None);
        let input = StepKind::Input { from: None, message_type: None };
        let sends = |how: &str| Step::new(input.clone(), format!("{how} {datagram}"));
        match treatment(&self.datagram) {
            Treatment::Withheld => {
                vec![sends("nothing is sent, because the node would probe another host after")]
            }
            Treatment::Probe => vec![sends("p1 sends"), Step::action(CONTROL_PING)],
            Treatment::ProbeWithEntries { .. } => vec![
                sends("p1 sends"),
                Step::action(CONTROL_PING),
                Step::action(
                    "p1 sends that datagram again, with its real address, and with a recent time in \
                 place of 1760000000000 after \"localData\", except in `updated`",
                ),
            ],
            Treatment::Answer => vec![
                Step::action("a second peer with that id, which answers nothing, sends a PING"),
                sends(
                    "once it is probed, it sends these bytes, with its real address and the probe's \
                     pingId in place of 127.0.0.1:9001 and \"q\":",
                ),
            ],
            Treatment::FromNewMember => vec![
                Step::action(
                    "a second peer with that id becomes a verified member, and stops answering",
                ),
                sends(
                    "it sends these bytes, with its real address in place of 127.0.0.1:9001, and \
                     with one more entry if they are a SYNC response:",
                ),
                Step::action("it sends a GOSSIP with a pingId"),
            ],
        }
    }

    fn expectation(&self) -> String {
        let message = &self.expect["message"];
        let treatment = treatment(&self.datagram);
        if treatment == Treatment::Withheld {
            return "the node has let p1 join".to_owned();
        }
        if message["cluster"] != "" {
            let reason = self.expect["reason"].as_str().unwrap_or("cluster.mismatch");
            return format!(
                "the node rejects the datagram ({reason}), so that it lacks the effect of a valid \
                 one, and that the node still handles the next valid message"
            );
        }

        let effect = match (treatment, message["type"].as_str()) {
            (Treatment::Answer, _) => "makes the second peer a member",
            (_, Some("MEMBERSHIP")) => "treats the second peer as unverified",
            (_, Some("SYNC")) => "sends a SYNC response only if the datagram is a request",
            (Treatment::ProbeWithEntries { .. }, _) => {
                "answers it only if it has a pingId, and merges exactly its valid entries"
            }
            _ => "answers it only if it has a pingId",
        };
        format!("the node accepts the datagram, and {effect}")
    }
}

impl UdpScript for Merge {
    fn inputs(&self) -> Vec<Step> {
        let mut inputs = vec![Step::action(
            "T is the wall clock when the vector begins, and each key but \"\" gets a suffix that makes \
             it new; digests depend on both, so the winner of a tie can differ between runs",
        )];
        for entries in &self.local_data {
            let entries = values::json(entries, Some(self.wall));
            inputs.push(Step::action(format!("p1 sends GOSSIP {{\"localData\":{entries}}}")));
        }
        inputs.push(Step::action(
            "between those, p1 sends the same GOSSIPs in reverse order, with another suffix",
        ));
        inputs
    }

    fn expectation(&self) -> String {
        "the node's SYNC responses have the valid entry that wins for each key, or none if there is \
         no valid entry"
            .to_owned()
    }
}
