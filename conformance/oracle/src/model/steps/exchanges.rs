//! Keeps the hypotheses about the node's exchanges that explain its SYNC requests.

use std::collections::BTreeSet;

use crate::model::checks::{recovery, sync};
use crate::model::finding::{Check, Checked, Finding};
use crate::model::freedoms::{GIVE_UP_EARLY, TIMERS_FIRST};
use crate::model::ledger::Ledger;
use crate::model::observation::{Message, MessageType, Sent};
use crate::model::state::exchanges::{AFTER_TIMEOUT, Exchange, Hypothesis, Outcome};
use crate::model::state::node::Node;
use crate::model::stored::Entries;

fn requests_in(sent: &[Sent]) -> impl Iterator<Item = &Sent> {
    sent.iter().filter(|it| it.message.kind == MessageType::Request)
}

/// Adds the hypotheses in which the node gives up its exchange, and applies a received response.
pub fn advance(node: &mut Node, ledger: &Ledger, sent: &[Sent], actual: &Entries) {
    let hypotheses = node.exchanges.hypotheses().flat_map(|it| with_giving_up(node, it, actual));
    let hypotheses = hypotheses.flat_map(|it| with_requests_first(node, ledger, it, sent));
    let verified = node.handled.received().filter(|received| received.is_verified());
    let Some(response) = verified.map(|it| &it.message).filter(|_| node.handled.is_response())
    else {
        let hypotheses = hypotheses.collect();
        return node.exchanges.keep_distinct(hypotheses);
    };
    let (me, store) = (&node.me, &node.store);
    let brings_new_entry = store.has_new_entry(me, &node.handled, actual);
    let outcomes = hypotheses.flat_map(|it| {
        it.continue_exchange(me, response, brings_new_entry, store.has_skipped_future())
    });
    let (mut next, mut ends) = (BTreeSet::new(), Vec::new());
    for outcome in outcomes {
        match outcome {
            Outcome::Continues(hypothesis) => {
                next.insert(hypothesis);
                ends.push(None);
            }
            Outcome::Ends(idle, exchange) => {
                next.extend(after_end(node, ledger, &idle, &exchange, response));
                ends.push(Some(exchange));
            }
        }
    }
    node.exchanges.keep_distinct(next);
    if !me.is_future(response.timestamp) {
        node.repairs.note_ends(me, &node.members, store, &ends);
    }
}

/// The hypothesis that the exchange continues stays too, until MGP1-SYN-006 rules it out.
fn with_giving_up(node: &Node, hypothesis: &Hypothesis, actual: &Entries) -> Vec<Hypothesis> {
    let mut options = vec![hypothesis.clone()];
    let Some(exchange) = hypothesis.exchange() else { return options };
    if exchange.overtime(&node.me) >= 0 {
        options.push(hypothesis.give_up(&node.me, Some(AFTER_TIMEOUT)));
    }
    if GIVE_UP_EARLY.allows(!exchange.has_same_partner(&node.members))
        || node.repairs.may_interrupt(&node.me, &node.store, exchange, actual)
    {
        options.push(hypothesis.give_up(&node.me, None));
    }
    options
}

/// Adds the hypotheses in which the node sent some requests before it handled this step's response.
fn with_requests_first(
    node: &Node,
    ledger: &Ledger,
    mut hypothesis: Hypothesis,
    sent: &[Sent],
) -> Vec<Hypothesis> {
    let mut options = vec![hypothesis.clone()];
    if node.config().implements.anti_entropy && TIMERS_FIRST.allows(node.handled.is_response()) {
        for request in requests_in(sent) {
            if explain_request(node, ledger, &mut hypothesis, request).is_err() {
                break;
            }
            hypothesis.set_sent_before(options.len());
            options.push(hypothesis.clone());
        }
    }
    options
}

/// The states in which the response `last` can leave the node at the end of an exchange.
fn after_end(
    node: &Node,
    ledger: &Ledger,
    idle: &Hypothesis,
    exchange: &Exchange,
    last: &Message,
) -> Vec<Hypothesis> {
    let mut complete = idle.after_complete();
    let Some(check) = recovery::slow_clock(node, exchange, last) else { return vec![complete] };
    let incomplete = idle.after_incomplete(exchange, check);
    if !node.config().implements.recovery {
        return vec![incomplete, complete];
    }
    if idle.is_synchronized() {
        return vec![incomplete];
    }
    let Ok(advice) = recovery::synchronized_despite(ledger, check) else { return vec![incomplete] };
    complete.advise(advice);
    vec![incomplete, complete]
}

/// Keeps the hypotheses that explain the requests of this step and the state `synchronized`.
pub fn requests(node: &mut Node, ledger: &Ledger, sent: &[Sent], is_synchronized: bool) -> Checked {
    if !node.config().implements.anti_entropy {
        return Ok(());
    }
    for (place, Sent { message, .. }) in requests_in(sent).enumerate() {
        let may_be_first = !node.handled.is_response()
            || node.exchanges.hypotheses().any(|it| place < it.sent_before());
        sync::request_digests(ledger, node, message, may_be_first)?;
        node.exchanges.note_request(message);
    }
    let (mut survivors, mut findings) = (BTreeSet::new(), Vec::new());
    for mut hypothesis in node.exchanges.take() {
        let is_idle = hypothesis.exchange().is_none();
        match explain(node, ledger, &mut hypothesis, sent, is_synchronized) {
            Ok(()) => drop(survivors.insert(hypothesis)),
            Err(finding) => findings.push((is_idle, finding)),
        }
    }
    // Report the finding of the hypothesis that came closest to explaining the step.
    let closest = findings.into_iter().min_by_key(|(is_idle, Finding { check, .. })| {
        (*check == Check(sync::STRAY), *is_idle, *check != Check(sync::GIVES_UP))
    });
    if let Some((_, finding)) = closest.filter(|_| survivors.is_empty()) {
        return Err(finding);
    }
    let survivors = without_advice(ledger, without_early_starts(node, ledger, survivors)?)?;
    node.exchanges.keep(survivors);
    if is_synchronized && node.exchanges.synchronized_since().is_none() {
        node.exchanges.note_synchronized(&node.me);
        node.leases.note_synchronized(&node.me);
    }
    Ok(())
}

fn explain(
    node: &Node,
    ledger: &Ledger,
    hypothesis: &mut Hypothesis,
    sent: &[Sent],
    is_synchronized: bool,
) -> Checked {
    hypothesis.prefer(&node.me, &node.members, node.triggers.current(), node.has_repairs());
    for request in requests_in(sent).skip(hypothesis.sent_before()) {
        explain_request(node, ledger, hypothesis, request)?;
    }
    hypothesis.set_sent_before(0);
    hypothesis.advise(sync::progress(ledger, node, hypothesis, is_synchronized)?);
    Ok(())
}

fn explain_request(
    node: &Node,
    ledger: &Ledger,
    hypothesis: &mut Hypothesis,
    request: &Sent,
) -> Checked {
    hypothesis.advise(sync::request(ledger, node, hypothesis, request)?);
    hypothesis.request(
        &node.me,
        &node.members,
        (&request.to, &request.message.prefix),
        node.has_repairs(),
    );
    Ok(())
}

/// Drops the hypotheses in which an exchange started too early. If none would be left, reports the
/// early start and keeps them all.
fn without_early_starts(
    node: &Node,
    ledger: &Ledger,
    mut all: BTreeSet<Hypothesis>,
) -> Checked<BTreeSet<Hypothesis>> {
    // `None` is the least value.
    let Some(pause) = all.iter().map(Hypothesis::hurried).min().flatten() else {
        all.retain(|it| it.hurried().is_none());
        return Ok(all);
    };
    sync::early_start(ledger, node, pause)?;
    Ok(all.into_iter().map(Hypothesis::without_hurry).collect())
}

/// Reports a violated SHOULD once every hypothesis has one.
fn without_advice(ledger: &Ledger, all: BTreeSet<Hypothesis>) -> Checked<BTreeSet<Hypothesis>> {
    if all.iter().any(|it| it.advice().is_none()) {
        return Ok(all);
    }
    if let Some(advice) = all.first().and_then(Hypothesis::advice) {
        ledger.report(advice.clone())?;
    }
    Ok(all.into_iter().map(Hypothesis::without_advice).collect())
}
