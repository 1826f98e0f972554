//! Keeps the hypotheses about the node's exchanges that explain its SYNC requests.

use std::collections::BTreeSet;

use crate::model::checks::{recovery, sync};
use crate::model::finding::{Check, Checked, Finding};
use crate::model::freedoms::{EXCHANGES_WHILE_LEAVING, GIVE_UP_EARLY, TIMERS_FIRST};
use crate::model::ledger::Ledger;
use crate::model::observation::{Message, Sent};
use crate::model::state::exchanges::{AFTER_TIMEOUT, Exchange, Hypothesis, Merged};
use crate::model::state::node::Node;
use crate::model::stored::Entries;
use crate::model::time::{NEVER, Time};

fn requests_in(sent: &[Sent]) -> impl Iterator<Item = &Sent> {
    sent.iter().filter(|sent| sent.message.kind.is_sync_request())
}

/// Adds the hypotheses in which the node gives up an exchange, and applies a received response.
pub fn advance(node: &mut Node, ledger: &Ledger, sent: &[Sent], actual: &Entries) {
    let verified = node.handled.received().filter(|received| received.is_verified());
    let message = verified.map(|received| &received.message);
    let response = message.filter(|message| message.kind.is_sync_response());
    node.exchanges.note_response(response);

    let known = node.exchanges.hypotheses();
    let hypotheses = known
        .flat_map(|hypothesis| with_giving_up(node, hypothesis, NEVER, actual))
        .flat_map(|hypothesis| with_requests_first(node, ledger, hypothesis, sent));
    let Some(response) = response else {
        let hypotheses = hypotheses.collect();
        return node.exchanges.keep_distinct(hypotheses);
    };

    let me = &node.me;
    let store = &node.store;
    let merged = Merged {
        brings_new_entry: store.has_new_entry(me, &node.handled, actual),
        has_skipped_future: store.has_skipped_future(),
    };

    let mut next = BTreeSet::new();
    let mut ends = Vec::new();
    let outcomes = hypotheses.flat_map(|before| before.continue_exchange(me, response, merged));
    for (hypothesis, ended) in outcomes {
        match &ended {
            Some(exchange) => next.extend(after_end(node, ledger, &hypothesis, exchange, response)),
            None => drop(next.insert(hypothesis)),
        }
        ends.push(ended);
    }

    node.exchanges.keep_distinct(next);
    if !me.is_future(response.timestamp) {
        node.repairs.note_ends(me, &node.members, store, &ends);
    }
}

/// Adds the hypotheses in which the node gives up exchanges that it has started `since` that time.
/// The hypothesis that an exchange continues stays too, until MGP1-SYN-006 rules it out.
fn with_giving_up(
    node: &Node,
    hypothesis: &Hypothesis,
    since: Time,
    actual: &Entries,
) -> Vec<Hypothesis> {
    let mut options = vec![hypothesis.clone()];
    // Going backward keeps the places of the remaining exchanges valid.
    let running = hypothesis.running().iter().enumerate().rev();
    for (place, exchange) in running.take_while(|(_, exchange)| exchange.started() >= since) {
        let is_over = exchange.overtime(&node.me) >= 0;
        let may_be_early = GIVE_UP_EARLY.allows(!exchange.has_same_partner(&node.members))
            || EXCHANGES_WHILE_LEAVING.allows(node.leaving.is_stopping())
            || node.repairs.may_interrupt(&node.me, &node.store, exchange, actual);

        for option in options.clone() {
            if is_over {
                options.push(option.give_up(&node.me, place, Some(AFTER_TIMEOUT)));
            }
            if may_be_early {
                options.push(option.give_up(&node.me, place, None));
            }
        }
    }
    options
}

/// Adds the hypotheses in which the node sent some requests before it handled this step's response.
fn with_requests_first(
    node: &Node,
    ledger: &Ledger,
    hypothesis: Hypothesis,
    sent: &[Sent],
) -> Vec<Hypothesis> {
    let mut options = vec![hypothesis.clone()];
    if node.config().implements.anti_entropy && TIMERS_FIRST.allows(node.handled.is_response()) {
        let mut latest = BTreeSet::from([hypothesis]);
        for (count, request) in (1..).zip(requests_in(sent)) {
            let explained =
                latest.iter().flat_map(|before| explain_request(node, ledger, before, request));
            latest = explained.flatten().map(|next| next.with_sent_before(count)).collect();
            options.extend(latest.iter().cloned());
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
            || node.exchanges.has_lost_track()
            || node.exchanges.hypotheses().any(|hypothesis| place < hypothesis.sent_before());
        sync::request_digests(ledger, node, message, may_be_first)?;
        node.exchanges.note_request(&node.me, message);
    }

    let survivors = survivors(node, ledger, sent, is_synchronized)?;
    let survivors = without_early_starts(node, ledger, survivors)?;
    let survivors = without_advice(ledger, survivors)?;
    node.exchanges.keep(survivors);

    if is_synchronized && node.exchanges.synchronized_since().is_none() {
        node.exchanges.note_synchronized(&node.me);
        node.leases.note_synchronized(&node.me);
    }
    Ok(())
}

/// Takes the node's hypotheses, and returns their successors that explain this step. If there are
/// none, fails with the finding of the hypothesis that came closest.
fn survivors(
    node: &mut Node,
    ledger: &Ledger,
    sent: &[Sent],
    is_synchronized: bool,
) -> Checked<BTreeSet<Hypothesis>> {
    let mut survivors = BTreeSet::new();
    let mut findings = Vec::new();
    for hypothesis in node.exchanges.take() {
        let is_idle = hypothesis.running().is_empty();
        for result in explain(node, ledger, hypothesis, sent, is_synchronized) {
            match result {
                Ok(hypothesis) => drop(survivors.insert(hypothesis)),
                Err(finding) => findings.push((is_idle, finding)),
            }
        }
    }
    if !survivors.is_empty() {
        return Ok(survivors);
    }

    // A stray request and an idle node say the least, and a missed timeout says the most.
    let closest = findings.into_iter().min_by_key(|(is_idle, Finding { check, .. })| {
        (*check == Check(sync::STRAY), *is_idle, *check != Check(sync::GIVES_UP))
    });
    match closest {
        Some((_, finding)) => Err(finding),
        None => Ok(survivors),
    }
}

/// Returns one result for each way in which the hypothesis can account for the step's requests.
fn explain(
    node: &Node,
    ledger: &Ledger,
    mut hypothesis: Hypothesis,
    sent: &[Sent],
    is_synchronized: bool,
) -> Vec<Checked<Hypothesis>> {
    hypothesis.prefer(&node.me, &node.members, node.triggers.current(), node.has_repairs());
    let requests = requests_in(sent).skip(hypothesis.sent_before());
    let mut results = vec![Ok(hypothesis.with_sent_before(0))];

    for request in requests {
        let explain = |result: Checked<Hypothesis>| match result {
            Ok(hypothesis) => explain_request(node, ledger, &hypothesis, request),
            failed => vec![failed],
        };
        let mut seen = BTreeSet::new();
        let is_new = |result: &Checked<Hypothesis>| seen.insert(result.clone());
        results = results.into_iter().flat_map(explain).filter(is_new).collect();
    }

    let with_progress = |mut hypothesis: Hypothesis| {
        hypothesis.advise(sync::progress(ledger, node, &hypothesis, is_synchronized)?);
        Ok(hypothesis)
    };
    results.into_iter().map(|result| result.and_then(with_progress)).collect()
}

/// Returns one result for each role that the request can have.
fn explain_request(
    node: &Node,
    ledger: &Ledger,
    hypothesis: &Hypothesis,
    request: &Sent,
) -> Vec<Checked<Hypothesis>> {
    let to = &request.to;
    let prefix = &request.message.prefix;
    let in_role = |hypothesis: &Hypothesis, role| {
        let mut next = hypothesis.clone();
        next.advise(sync::request(ledger, node, hypothesis, role, request)?);
        next.request(&node.me, &node.members, role, request, node.has_repairs());
        Ok(next)
    };

    // A node that runs its timers before and after the input can give up what it has just started.
    let options = if TIMERS_FIRST.allows(prefix.is_empty()) {
        with_giving_up(node, hypothesis, node.now(), node.store.entries())
    } else {
        vec![hypothesis.clone()]
    };

    let mut results = Vec::new();
    for option in &options {
        for role in option.roles(&node.me, &node.members, to, prefix) {
            results.push(in_role(option, role));
        }
    }
    results
}

/// Drops the hypotheses in which an exchange started too early. If none would be left, reports the
/// early start and keeps them all.
fn without_early_starts(
    node: &Node,
    ledger: &Ledger,
    mut all: BTreeSet<Hypothesis>,
) -> Checked<BTreeSet<Hypothesis>> {
    // `None` sorts first, so there is a `pause` only if every hypothesis needs an early start.
    let Some(pause) = all.iter().map(Hypothesis::hurried).min().flatten() else {
        all.retain(|hypothesis| hypothesis.hurried().is_none());
        return Ok(all);
    };

    // The specification does not say when a stopping node starts its exchanges.
    if !EXCHANGES_WHILE_LEAVING.allows(node.leaving.is_stopping()) {
        sync::early_start(ledger, node, pause)?;
    }
    Ok(all.into_iter().map(Hypothesis::without_hurry).collect())
}

/// Reports a violated SHOULD once every hypothesis has one.
fn without_advice(ledger: &Ledger, all: BTreeSet<Hypothesis>) -> Checked<BTreeSet<Hypothesis>> {
    if all.iter().any(|hypothesis| hypothesis.advice().is_none()) {
        return Ok(all);
    }

    if let Some(advice) = all.first().and_then(Hypothesis::advice) {
        ledger.report(advice.clone())?;
    }
    Ok(all.into_iter().map(Hypothesis::without_advice).collect())
}
