//! The node's own exchanges.
//!
//! The output of a node does not show everything about its exchanges. A request for the empty
//! prefix can be a repetition or a new exchange, and giving up is silent. The model therefore keeps
//! every [`Hypothesis`] that explains the output so far, and reports a violation when none is left.

use std::collections::{BTreeMap, BTreeSet};

use super::me::Me;
use super::members::{Member, Members};
use super::preferences::{OLDEST, Preferences, Trigger};
use crate::model::duty::Duty;
use crate::model::finding::{Finding, Name};
use crate::model::freedoms::{DOUBLED_DIGIT, HURRIED_EXCHANGE, IGNORE_OWN_SEED, OPEN_REQUESTS};
use crate::model::observation::Message;
use crate::model::stored::Digests;
use crate::model::time::{NEVER, Time};

/// The check that demands another partner after an exchange has timed out.
pub const AFTER_TIMEOUT: Name = "SYN-006/other-partner";

/// The longest prefix.
const MAX_PREFIX: usize = 63;
/// The cap on permitted early exchanges, which keeps the number of hypotheses small.
const MAX_EARLY_STARTS: u8 = 8;

#[derive(Clone)]
pub struct Exchanges {
    hypotheses: BTreeSet<Hypothesis>,
    /// When the node became synchronized.
    synchronized: Option<Time>,
    /// The digests in the last request for each prefix.
    requested: BTreeMap<String, Digests>,
}

impl Exchanges {
    pub fn new(me: &Me) -> Self {
        let is_first = me.config().seeds.is_empty();
        let may_be_first = IGNORE_OWN_SEED.allows(me.config().other_seeds().next().is_none());
        let hypotheses = [is_first, may_be_first].map(Hypothesis::new);
        Self { hypotheses: hypotheses.into(), synchronized: None, requested: BTreeMap::new() }
    }

    pub fn hypotheses(&self) -> impl Iterator<Item = &Hypothesis> {
        self.hypotheses.iter()
    }

    pub fn synchronized_since(&self) -> Option<Time> {
        self.synchronized
    }

    /// Whether the request can be an unchanged repetition of an open request.
    pub fn may_repeat(&self, request: &Message) -> bool {
        let exchanges = || self.hypotheses().filter_map(Hypothesis::exchange);
        self.requested.get(&request.prefix) == Some(&request.digests)
            && exchanges().any(|exchange| exchange.last_request(&request.prefix).is_some())
    }

    pub fn note_request(&mut self, request: &Message) {
        self.requested.insert(request.prefix.clone(), request.digests.clone());
    }

    pub fn note_synchronized(&mut self, me: &Me) {
        self.synchronized = Some(me.now());
    }

    pub fn take(&mut self) -> BTreeSet<Hypothesis> {
        std::mem::take(&mut self.hypotheses)
    }

    pub fn keep(&mut self, hypotheses: BTreeSet<Hypothesis>) {
        self.hypotheses = hypotheses;
    }

    /// Of hypotheses that differ only in when their last exchange ended, keeps the latest, which
    /// allows the most.
    pub fn keep_distinct(&mut self, hypotheses: BTreeSet<Hypothesis>) {
        let mut all = Vec::from_iter(hypotheses.into_iter().rev());
        all.dedup_by(|earlier, later| {
            Hypothesis { ended: later.ended, ..earlier.clone() } == *later
        });
        self.hypotheses = all.into_iter().collect();
    }
}

/// A running exchange.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Exchange {
    partner: String,
    /// The partner's run at the start of the exchange.
    incarnation: Option<Incarnation>,
    started: Time,
    /// The time of the last response, or of the start.
    heard: Time,
    /// The prefixes without a response, each with the time of its last request, if there was one.
    open: BTreeMap<String, Option<Time>>,
    /// The prefixes that may get two requests.
    doubled: BTreeSet<String>,
    has_brought: bool,
    has_skipped_future: bool,
}

/// The id, `updated` and `run` of a member. A change in any of them shows a restart.
type Incarnation = (String, Time, Option<String>);

fn incarnation(member: &Member) -> Incarnation {
    (member.id.clone(), member.updated, member.run.clone())
}

impl Exchange {
    pub fn partner(&self) -> &str {
        &self.partner
    }

    pub fn started(&self) -> Time {
        self.started
    }

    pub fn has_skipped_future(&self) -> bool {
        self.has_skipped_future
    }

    pub fn open_prefixes(&self) -> Vec<&String> {
        self.open.keys().collect()
    }

    pub fn is_open(&self, prefix: &str) -> bool {
        self.open.contains_key(prefix)
    }

    pub fn is_doubled(&self, prefix: &str) -> bool {
        self.doubled.contains(prefix)
    }

    /// When the node last requested an open prefix.
    pub fn last_request(&self, prefix: &str) -> Option<Time> {
        self.open.get(prefix).copied().flatten()
    }

    /// The latest time from which the node can count the wait until its next request.
    pub fn waits_since(&self) -> Time {
        let oldest = self.open.values().flatten().min().copied().unwrap_or(NEVER);
        OPEN_REQUESTS.allows(oldest.max(self.heard))
    }

    /// For how long MGP1-SYN-006 has applied to the exchange. Negative if it does not apply yet.
    pub fn overtime(&self, me: &Me) -> Time {
        let silent = self.heard + me.config().suspect_timeout;
        me.now() - silent.min(self.started + 10 * me.config().sync_interval)
    }

    /// Whether the partner has been ALIVE and verified throughout the step, and has not restarted.
    pub fn has_same_partner(&self, members: &Members) -> bool {
        members.both().iter().all(|list| {
            let sound = list.get(&self.partner).filter(|member| member.is_sound());
            sound.is_some_and(|member| Some(incarnation(member)) == self.incarnation)
        })
    }

    /// Closes the prefix of a response, and opens the prefixes that the node has to request next.
    fn apply(&mut self, response: &Message, has_brought: bool) {
        let prefix = &response.prefix;
        self.has_brought |= has_brought;
        self.open.remove(prefix);
        self.doubled.remove(prefix);
        if has_brought && !response.more.is_empty() {
            self.open.insert(prefix.clone(), None);
        } else if prefix.len() < MAX_PREFIX {
            for digit in response.more.chars() {
                let longer = format!("{prefix}{digit}");
                if DOUBLED_DIGIT.allows(response.more.matches(digit).count() > 1) {
                    self.doubled.insert(longer.clone());
                }
                self.open.insert(longer, None);
            }
        }
    }
}

/// One possible state of the node as a requester.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Hypothesis {
    exchange: Option<Exchange>,
    is_synchronized: bool,
    /// When the last exchange started.
    started: Time,
    /// Whether the last exchange brought new entries.
    has_brought: bool,
    /// The last partner, if the next one has to differ, and the check that says so.
    avoid: Option<(String, Name)>,
    /// The check that explains why the last exchange did not make the node synchronized.
    incomplete: Option<Name>,
    /// How many exchanges may start before `syncInterval` has passed.
    early_starts: u8,
    preferences: Preferences,
    /// The SHOULD that the node has violated if this hypothesis is true.
    advice: Option<Finding>,
    /// The time between two starts, if this hypothesis needs an exchange that starts too early.
    hurried: Option<Time>,
    /// How many requests of this step the node sent before it handled the step's response.
    sent_before: usize,
    /// When the last exchange ended. [`Exchanges::keep_distinct`] needs this field to be the last.
    ended: Time,
}

/// What a SYNC response does to a hypothesis.
pub enum Outcome {
    /// The exchange continues, or there was none.
    Continues(Hypothesis),
    /// The response was the last one of this exchange.
    Ends(Hypothesis, Exchange),
}

impl Hypothesis {
    fn new(is_synchronized: bool) -> Self {
        Self {
            exchange: None,
            is_synchronized,
            started: NEVER,
            has_brought: false,
            avoid: None,
            incomplete: None,
            early_starts: 0,
            preferences: Preferences::default(),
            advice: None,
            hurried: None,
            sent_before: 0,
            ended: NEVER,
        }
    }

    pub fn exchange(&self) -> Option<&Exchange> {
        self.exchange.as_ref()
    }

    pub fn is_synchronized(&self) -> bool {
        self.is_synchronized
    }

    /// When the last exchange started, and when it ended.
    pub fn last_exchange(&self) -> (Time, Time) {
        (self.started, self.ended)
    }

    pub fn has_brought(&self) -> bool {
        self.has_brought
    }

    pub fn avoided(&self) -> Option<&(String, Name)> {
        self.avoid.as_ref()
    }

    /// Whether the node had to give up its last exchange (MGP1-SYN-006).
    pub fn has_timed_out(&self) -> bool {
        self.avoid.as_ref().is_some_and(|(_, check)| *check == AFTER_TIMEOUT)
    }

    pub fn incomplete(&self) -> Option<Name> {
        self.incomplete
    }

    pub fn preferences(&self) -> &Preferences {
        &self.preferences
    }

    pub fn advice(&self) -> Option<&Finding> {
        self.advice.as_ref()
    }

    pub fn hurried(&self) -> Option<Time> {
        self.hurried
    }

    pub fn sent_before(&self) -> usize {
        self.sent_before
    }

    /// Keeps the first SHOULD that the node has violated under this hypothesis.
    pub fn advise(&mut self, advice: Option<Finding>) {
        self.advice = self.advice.take().or(advice);
    }

    pub fn without_advice(self) -> Self {
        Self { advice: None, ..self }
    }

    pub fn without_hurry(self) -> Self {
        Self { hurried: None, ..self }
    }

    pub fn set_sent_before(&mut self, count: usize) {
        self.sent_before = count;
    }

    fn allow_early_start(&mut self) {
        self.early_starts = (self.early_starts + 1).min(MAX_EARLY_STARTS);
    }

    /// Applies this step's calls of PREFER. `has_repairs` says that the node may hold future-dated
    /// entries, for which it may start an exchange at once.
    pub fn prefer(&mut self, me: &Me, members: &Members, triggers: &[Trigger], has_repairs: bool) {
        if self.early_starts == 0 && self.preferences.demands().next().is_none() {
            self.preferences = Preferences::default();
        }
        for Trigger { address, check } in triggers {
            self.allow_early_start();
            if !members.before().contains_key(address) {
                self.preferences.waive(|_, check| check == OLDEST);
            }
            let partner = self.exchange().map(Exchange::partner);
            let applies = |check: &Name| {
                partner != Some(address)
                    && (self.is_synchronized || *check == OLDEST && partner.is_some())
            };
            let check = check.filter(applies);
            self.preferences.add(me, address, check);
        }
        let avoided = self.avoid.as_ref().map(|(address, _)| address.as_str());
        self.preferences.waive(|address, _| {
            avoided == Some(address) || !members.get(address).is_some_and(Member::is_sound)
        });
        if has_repairs {
            self.early_starts = self.early_starts.max(1);
        }
    }

    /// Notes a request, which continues the running exchange or starts one as RUN EXCHANGE does.
    pub fn request(
        &mut self,
        me: &Me,
        members: &Members,
        (to, prefix): (&str, &str),
        has_repairs: bool,
    ) {
        match &mut self.exchange {
            Some(exchange) => drop(exchange.open.insert(prefix.to_owned(), Some(me.now()))),
            None => self.start(me, members, to, has_repairs),
        }
    }

    fn start(&mut self, me: &Me, members: &Members, partner: &str, has_repairs: bool) {
        let (now, avoid) = (me.now(), self.avoid.take());
        let pause = now - self.started;
        if pause < me.config().sync_interval - me.config().tick() {
            let may_hurry = HURRIED_EXCHANGE.allows(!self.is_synchronized && avoid.is_none());
            if !may_hurry && !has_repairs && self.early_starts == 0 {
                self.hurried = Some(pause);
            }
            // A preferred member that the node has to avoid keeps its place in the queue.
            let is_put_off =
                avoid.is_some_and(|(it, _)| it != partner && self.preferences.may_include(&it));
            if self.is_synchronized && !is_put_off {
                self.early_starts = self.early_starts.saturating_sub(1);
            }
        }
        self.preferences.waive(|address, _| address == partner);
        (self.started, self.has_brought) = (now, false);
        self.exchange = Some(Exchange {
            partner: partner.to_owned(),
            incarnation: members.get(partner).map(incarnation),
            started: now,
            heard: now,
            open: [(String::new(), Some(now))].into(),
            doubled: BTreeSet::new(),
            has_brought: false,
            has_skipped_future: false,
        });
    }

    /// The hypothesis that the node gives up its exchange now. `avoid` is the check that demands
    /// another partner for the next exchange, if one does.
    pub fn give_up(&self, me: &Me, avoid: Option<Name>) -> Self {
        let avoided = self.exchange().map(|exchange| exchange.partner.clone()).zip(avoid);
        let mut idle = Self { exchange: None, ended: me.now(), ..self.clone() };
        idle.avoid = avoided.or(idle.avoid);
        idle.allow_early_start();
        idle
    }

    /// CONTINUE EXCHANGE, up to the point at which no prefix is open. Returns each possible
    /// outcome.
    pub fn continue_exchange(
        self,
        me: &Me,
        response: &Message,
        brings_new_entry: Duty,
        has_skipped_future: bool,
    ) -> Vec<Outcome> {
        let prefix = &response.prefix;
        let belongs = |it: &&Exchange| it.partner == response.address && it.is_open(prefix);
        let Some(running) = self.exchange().filter(belongs) else {
            return vec![Outcome::Continues(self)];
        };
        let continues =
            |it: Exchange| Outcome::Continues(Self { exchange: Some(it), ..self.clone() });
        let mut outcomes = Vec::new();
        // A request that the node has queued but not sent may count as open or not.
        if OPEN_REQUESTS.allows(running.last_request(prefix).is_none()) {
            outcomes.push(continues(running.clone()));
        }
        let options: &[bool] = match brings_new_entry {
            Duty::Must => &[true],
            Duty::May => &[true, false],
            Duty::MustNot => &[false],
        };
        for has_brought in options {
            let mut exchange = Exchange { heard: me.now(), ..running.clone() };
            exchange.has_skipped_future |= has_skipped_future;
            exchange.apply(response, *has_brought);
            if running.is_doubled(prefix) {
                let mut waiting = exchange.clone();
                waiting.open.insert(prefix.clone(), None);
                outcomes.push(continues(waiting));
            }
            if !exchange.open.is_empty() {
                outcomes.push(continues(exchange));
                continue;
            }
            let has_brought = exchange.has_brought;
            let mut idle = Self { exchange: None, ended: me.now(), has_brought, ..self.clone() };
            if has_brought {
                idle.allow_early_start();
            }
            outcomes.push(Outcome::Ends(idle, exchange));
        }
        outcomes
    }

    /// The hypothesis that the exchange that has just ended was complete.
    pub fn after_complete(&self) -> Self {
        Self { is_synchronized: true, incomplete: None, ..self.clone() }
    }

    /// The hypothesis that this exchange, which has just ended, was not complete because of
    /// `check`.
    pub fn after_incomplete(&self, exchange: &Exchange, check: Name) -> Self {
        let avoid = Some((exchange.partner.clone(), "REC-013/other-partner"));
        Self { avoid, incomplete: Some(check), ..self.clone() }
    }
}
