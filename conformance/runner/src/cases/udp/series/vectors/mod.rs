//! The golden vectors, sent to a node: all that decode datagrams, and those that merge entries.
//!
//! This file selects the vectors of each case from `fixtures/`, and sends them in batches.
//! `sender` says what the node must do with each kind of vector, and `script` puts that
//! into words.
//!
//! Most vectors are probes, so an answer shows whether the node accepted them. Many vectors have
//! the same `pingId`, so each vector of a batch comes from a socket of its own, which identifies
//! the answer. A PING follows each vector, so that a silent node does not pass.

mod script;
mod sender;
mod sent;

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::json;

use self::script::UdpScript;
use self::sender::{LaterCheck, Reads, VectorSender, unique_time};
use self::sent::SentVector;
use crate::cases::{Case, Declaration, Level, OVER_UDP, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::journal;
use crate::oracle::frame;
use crate::oracle::sealed::OVERHEAD;
use crate::spec::fixtures::{self, Decode, Merge, Vector};
use crate::spec::requirements::{self, Requirement, RequirementId};
use crate::udp::{Node, UdpHarness, UdpPeer};
use crate::verdict::{CaseError, MessageKind, Origin, Violation};

/// The longest datagram of UDP over IPv4, in bytes.
const MAX_UDP_PAYLOAD: usize = 65_507;
/// Requirements about rejection reasons and the `decode` command, which a peer cannot observe.
const NOT_VISIBLE: [&str; 2] = ["MGP1-ERR-001", "MGP1-ERR-005"];
/// Vectors that are sent without waiting for answers in between. The size only saves time: a vector
/// fails only when it is sent alone.
const BATCH_SIZE: usize = 6;
/// How many further failing vectors a failure names. The case ends there, because each
/// failure can take a timeout.
const MAX_NAMED: usize = 20;
/// The start of the `pingId` of each PING that follows a vector in [`next_datagram`].
const NEXT_PREFIX: &str = "next-";
/// The default level of zlib. Any level needs the node's inflater.
const ZLIB_LEVEL: u32 = 6;

/// One case for each requirement that has vectors, and one for what follows a rejected vector.
pub(crate) fn cases() -> Vec<Case> {
    let decode = fixtures::all::<Decode>();
    let merge = fixtures::all::<Merge>();

    let mut cases = Vec::new();
    for rule in visible_rules() {
        let vectors = Vectors::of(rule, &decode, &merge);
        let count = vectors.decode.len() + vectors.merge.len();
        let fault = format!("decides differently about one of {count} golden vectors");
        if count > 0 {
            let case =
                declare(&format!("{}/datagrams", rule.id), &fault).describe(vectors.description());
            cases.push(vectors.into_case(case, rule));
        }
    }
    cases.push(next_datagram(decode));
    cases
}

/// Returns a case for each vector that [`cases`] send, which sends only that vector.
pub(crate) fn single_vectors() -> Vec<Case> {
    let decode = fixtures::all::<Decode>();
    let merge = fixtures::all::<Merge>();

    let mut cases = Vec::new();
    for rule in visible_rules() {
        let all = Vectors::of(rule, &decode, &merge);
        for vector in all.decode {
            let case = declare_single(&vector);
            cases.push(Vectors { decode: vec![vector], merge: Vec::new() }.into_case(case, rule));
        }
        for vector in all.merge {
            let case = declare_single(&vector);
            cases.push(Vectors { decode: Vec::new(), merge: vec![vector] }.into_case(case, rule));
        }
    }
    cases
}

fn declare_single<D: UdpScript + Clone + Send + Sync + 'static>(vector: &Vector<D>) -> Declaration {
    let data = vector.data.clone();
    declare(&format!("{}{OVER_UDP}", vector.id), &vector.fault)
        .with_script(vector.file.clone(), move || data.plan())
}

fn visible_rules() -> impl Iterator<Item = &'static Requirement> {
    requirements::all().iter().filter(|rule| !NOT_VISIBLE.contains(&rule.id.as_str()))
}

/// The other cases repeat a probe that gets no answer, so they forgive the loss of one datagram.
fn next_datagram(vectors: Vec<Vector<Decode>>) -> Case {
    let vectors = distinct_rejections(vectors);
    let case = declare(
        "MGP1-ERR-004/next-datagram",
        "does not reset its inflater or its parser after a rejected datagram",
    )
    .describe(
        "A member sends invalid golden vectors: each one that fails to inflate, and one for each \
         other reason to reject a datagram. Right after each vector, it sends one compressed PING, \
         which it does not repeat. Expects an answer to every PING, and to none of the vectors.",
    );
    case.may_skip().over_udp(move |harness| {
        // A datagram of another case would meet the stale state first.
        let peer = harness.join_member("next", &*harness.start_node(NodeSettings::patient())?)?;
        expect("MGP1-FRM-009", "an answer to a compressed PING")
            .that_or(is_compressed_ping_answered(&peer), peer.lacks(MessageKind::Pong))?;

        for (index, Vector { id, data, .. }) in vectors.iter().enumerate() {
            let (rejected, is_answered) = harness.in_any_order(|| {
                peer.send_frame(&data.datagram);
                let rejected = peer.last_sent();
                (rejected, is_compressed_ping_answered(&peer))
            });

            let expected = format!("an answer to the compressed PING right after the vector {id}");
            expect("MGP1-ERR-004", expected)
                .showing(&rejected)
                .showing(&peer.last_sent())
                .that_or(is_answered, peer.lacks(MessageKind::Pong))?;

            if has_answered_vector(&peer, 0) {
                // A concurrent node may have answered an earlier vector late.
                for suspect in vectors[..=index].iter().rev() {
                    check_rejected(&peer, suspect)?;
                }
                break;
            }
        }
        Ok(())
    })
}

/// Keeps each vector that fails to inflate, and the first vector for each other rejection reason.
fn distinct_rejections(vectors: Vec<Vector<Decode>>) -> Vec<Vector<Decode>> {
    let mut reasons = BTreeSet::new();
    let mut kept = Vec::new();
    for vector in vectors {
        let data = &vector.data;
        let Some(reason) = data.expect["reason"].as_str() else { continue };
        let can_be_sent = data.keys.is_none() && data.datagram.len() + OVERHEAD <= MAX_UDP_PAYLOAD;
        if !can_be_sent {
            continue;
        }

        let is_new_reason = reasons.insert(reason.to_owned());
        if is_new_reason || reason.starts_with("inflate.") {
            kept.push(vector);
        }
    }
    kept
}

/// Sends one compressed PING, and waits for its answer.
fn is_compressed_ping_answered(peer: &UdpPeer) -> bool {
    let id = format!("{NEXT_PREFIX}{}", unique_time());
    let seen = peer.received_count();
    let ping = peer.build_message("PING", json!({"pingId": id})).to_string();
    peer.send_frame(&frame::deflate(ping.as_bytes(), ZLIB_LEVEL));
    peer.wait_since(seen, |answer| answer.get("data/pingId") == &*id).is_some()
}

fn has_answered_vector(peer: &UdpPeer, seen: usize) -> bool {
    peer.received_since(seen).iter().any(|message| {
        message.answers_handmade_probe()
            && message.get("data/pingId").as_str().is_some_and(|id| !id.starts_with(NEXT_PREFIX))
    })
}

/// Sends an invalid vector alone, and blames an answer on the rule that the vector breaks. The
/// traffic checker cannot read the vector's `pingId`, so it sees only a PONG without a probe.
fn check_rejected(peer: &UdpPeer, vector: &Vector<Decode>) -> Result<(), CaseError> {
    peer.wait_until_handled();
    let seen = peer.received_count();
    peer.send_frame(&vector.data.datagram);
    let sent = SentVector::last_from(peer, vector);

    sent.check_node_answers(peer, "PING")?;
    peer.wait_until_handled();

    match sent.check_effect("PONG", has_answered_vector(peer, seen)) {
        Err(CaseError::Violated(cause)) => Err(Violation {
            origin: Origin::Traced { symptom: RequirementId::new("MGP1-LIV-001") },
            ..*cause
        }
        .into()),
        result => result,
    }
}

fn level(requirement: &Requirement) -> Level {
    /// The vectors of these requirements are any message in any form, so they rely on other rules.
    const BROAD: [&str; 7] = [
        "MGP1-FRM-001",
        "MGP1-FRM-004",
        "MGP1-FRM-009",
        "MGP1-FRM-010",
        "MGP1-JSN-008",
        "MGP1-STO-002",
        "MGP1-STO-004",
    ];
    match requirement.chapter {
        _ if BROAD.contains(&requirement.id.as_str()) => Level::BroadVectors,
        // Framing, JSON and the envelope.
        2..=4 => Level::Texts,
        _ => Level::Entries,
    }
}

/// The vectors that one case sends.
struct Vectors {
    decode: Vec<Vector<Decode>>,
    merge: Vec<Vector<Merge>>,
}

impl Vectors {
    /// Selects the vectors of a requirement that need no special settings.
    fn of(rule: &Requirement, decode: &[Vector<Decode>], merge: &[Vector<Merge>]) -> Self {
        let decode = decode.iter().filter(|vector| vector.requirements[0] == rule.id);
        let merge = merge.iter().filter(|vector| vector.requirements[0] == rule.id);
        Self {
            decode: decode.filter(|vector| vector.data.keys.is_none()).cloned().collect(),
            merge: merge.filter(|vector| vector.data.config.is_empty()).cloned().collect(),
        }
    }

    fn description(&self) -> String {
        let mut sentences = Vec::new();
        if let Some(first) = self.decode.first() {
            sentences.push(format!(
                "Peers send the datagrams of the requirement's decode vectors, each followed by a \
                 valid probe or question. Expects a valid datagram to have its effect: a PONG for a \
                 probe, a response to a SYNC request, a new member after an answer, an unverified \
                 member after a leave message, and its valid entries in the store. Expects an \
                 invalid datagram to have no effect, and the node to go on answering. \
                 `explain {}{OVER_UDP}` shows the first of these vectors.",
                first.id
            ));
        }
        if let Some(first) = self.merge.first() {
            sentences.push(format!(
                "A member sends the entries of the requirement's merge vectors in GOSSIPs, in their \
                 order and backward, with new keys. Expects the node's SYNC responses to have the \
                 winning entry of each key. `explain {}{OVER_UDP}` shows the first of these vectors.",
                first.id
            ));
        }
        sentences.push(
            "The steps omit the PINGs whose pingId begins with `barrier-`, which only tell the \
             suite when the node has handled a datagram."
                .to_owned(),
        );
        sentences.join(" ")
    }

    /// Offers the steps of a case that has passed, if it has sent only one vector.
    fn offer_steps(&self, node: &Node) {
        match (&self.decode[..], &self.merge[..]) {
            ([vector], []) => journal::offer(|| vector.data.pass(node)),
            ([], [vector]) => journal::offer(|| vector.data.pass(node)),
            _ => {}
        }
    }

    fn into_case(self, case: Declaration, rule: &Requirement) -> Case {
        case.at_level(level(rule)).over_udp(move |harness| {
            let node = vectors_node(harness)?;
            // These cases use the same keys.
            let _exclusive = node.exclusive();

            let mut run = VectorRun { harness, failures: Vec::new(), has_lost_node: false };
            run.send_all(&self.decode, |sender, vector| sender.send_datagram(vector))?;
            run.send_all(&self.merge, |sender, vector| {
                Ok(Box::new(|| sender.check_merge(vector)))
            })?;
            run.finish()?;
            self.offer_steps(&node);
            Ok(())
        })
    }
}

fn vectors_node(harness: &UdpHarness<'_>) -> Result<Arc<Node>, CaseError> {
    harness.shared_node_with("vectors", NodeSettings::default())
}

type SendVector<D> =
    for<'t> fn(&'t VectorSender<'_>, &'t Vector<D>) -> Result<LaterCheck<'t>, CaseError>;

/// Sends the vectors of one case, and collects those that fail.
struct VectorRun<'a> {
    harness: &'a UdpHarness<'a>,
    /// The id of each vector that has failed, with its violation.
    failures: Vec<(String, Box<Violation>)>,
    /// Whether a failing vector has made the node crash or hang.
    has_lost_node: bool,
}

impl VectorRun<'_> {
    /// Sends the vectors in batches until one fails. A node can lose datagrams of a batch, so only
    /// the failure of a vector that is sent alone counts.
    fn send_all<D: UdpScript>(
        &mut self,
        vectors: &[Vector<D>],
        send: SendVector<D>,
    ) -> Result<(), CaseError> {
        let mut senders = Vec::new();
        for batch in vectors.chunks(BATCH_SIZE) {
            if self.harness.is_retry() || !self.failures.is_empty() {
                self.send_each_alone(batch, send)?;
                continue;
            }

            while senders.len() < batch.len() {
                senders.push(VectorSender::join(self.harness, Reads::UntilDeadline)?);
            }
            let Err(error) = send_batch(&senders, batch, send) else { continue };

            senders[0].node.set_aside_if_silent(self.harness.timeout());
            self.send_each_alone(batch, send)?;
            if self.failures.is_empty() {
                return Err(CaseError::disturbed(format!(
                    "a batch of vectors without loss ({error})"
                )));
            }
        }
        Ok(())
    }

    /// Gives each vector a new peer, so that a failure cannot come from an earlier vector.
    fn send_each_alone<D: UdpScript>(
        &mut self,
        vectors: &[Vector<D>],
        send: SendVector<D>,
    ) -> Result<(), CaseError> {
        for vector in vectors {
            if self.has_lost_node || self.failures.len() > MAX_NAMED {
                break;
            }

            let reads = if self.failures.is_empty() { Reads::UntilDeadline } else { Reads::Once };
            let sender = VectorSender::join(self.harness, reads)?;
            match send(&sender, vector).and_then(|check| check()) {
                Err(CaseError::Violated(mut violation)) => {
                    violation.trace = vector.data.failure(&vector.id, &sender.node, &violation);
                    let why = format!("the vector expects that {}", vector.data.expectation());
                    violation.why.get_or_insert(why);
                    self.failures.push((vector.id.clone(), violation));
                    sender.node.set_aside_if_silent(self.harness.timeout());
                    self.has_lost_node = !sender.node.is_usable();
                }
                result => result?,
            }
        }
        Ok(())
    }

    /// Returns the first violation, with the names of the other failing vectors.
    fn finish(self) -> Result<(), CaseError> {
        let mut failures = self.failures.into_iter();
        let Some((_, mut first)) = failures.next() else { return Ok(()) };

        let count = failures.len();
        let names = Vec::from_iter(failures.map(|(id, _)| id)).join(", ");
        first.actual += &match count {
            0 => String::new(),
            1 => format!("; 1 more vector fails: {names}"),
            2..MAX_NAMED => format!("; {count} more vectors fail: {names}"),
            _ => format!("; at least {count} more vectors fail: {names}"),
        };
        Err(CaseError::Violated(first))
    }
}

fn send_batch<D>(
    senders: &[VectorSender<'_>],
    batch: &[Vector<D>],
    send: SendVector<D>,
) -> Result<(), CaseError> {
    let sent = senders.iter().zip(batch).map(|(sender, vector)| send(sender, vector));
    let checks: Vec<_> = senders[0].harness.in_any_order(|| sent.collect::<Result<_, _>>())?;
    for check in checks {
        check()?;
    }
    Ok(())
}
