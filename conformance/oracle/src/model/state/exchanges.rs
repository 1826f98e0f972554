//! The node's own exchanges.
//!
//! The output of a node does not show everything about its exchanges. A request for the empty
//! prefix can be a repetition or a new exchange, exchanges can overlap, and giving up is silent. The
//! model therefore keeps every [`Hypothesis`] that explains the output so far, and reports a
//! violation when none is left.
//!
//! An exchange starts with a request for the empty prefix. A prefix is *open* until its response
//! arrives, whose `more` can open longer prefixes. The exchange *ends* when no prefix is open.

use std::collections::{BTreeMap, BTreeSet};

use super::me::Me;
use super::members::{Member, Members};
use super::preferences::{OLDEST, Preferences, Trigger};
use crate::model::duty::Duty;
use crate::model::finding::{Finding, Name};
use crate::model::freedoms::{
    DOUBLED_DIGIT, HURRIED_EXCHANGE, IGNORE_OWN_SEED, OPEN_REQUESTS, OVERLAP,
};
use crate::model::observation::{Message, Sent};
use crate::model::stored::Digests;
use crate::model::time::{NEVER, Time};

/// The check that demands another partner after an exchange has timed out.
pub const AFTER_TIMEOUT: Name = "SYN-006/other-partner";

/// The longest prefix.
const MAX_PREFIX: usize = 63;
/// The cap on permitted early exchanges, which keeps the number of hypotheses small.
const MAX_EARLY_STARTS: u8 = 8;
/// The hypotheses multiply with each overlapping exchange, so the model loses track beyond this
/// many running exchanges.
const MAX_RUNNING: usize = 3;
/// The model also loses track beyond this many hypotheses.
const MAX_HYPOTHESES: usize = 500;
/// An exchange may last for this many `syncInterval`s (MGP1-SYN-006).
const MAX_SYNC_INTERVALS: Time = 10;

#[derive(Clone)]
pub struct Exchanges {
    hypotheses: BTreeSet<Hypothesis>,
    /// When the node became synchronized.
    synchronized: Option<Time>,
    /// When the node last sent each prefix with these digests.
    requested: BTreeMap<(String, Digests), Time>,
    /// The prefix that this step's response has closed, and when it was last requested before.
    answered: Option<(String, Time)>,
}

impl Exchanges {
    pub fn new(me: &Me) -> Self {
        // A node without seeds is the first of its cluster, and starts synchronized.
        let is_first = me.config().seeds.is_empty();
        let may_be_first = IGNORE_OWN_SEED.allows(me.config().other_seeds().next().is_none());
        Self {
            hypotheses: [is_first, may_be_first].map(Hypothesis::new).into(),
            synchronized: None,
            requested: BTreeMap::new(),
            answered: None,
        }
    }

    pub fn hypotheses(&self) -> impl Iterator<Item = &Hypothesis> {
        self.hypotheses.iter()
    }

    /// Whether too many exchanges have overlapped. The model then accepts any requests.
    pub fn has_lost_track(&self) -> bool {
        self.hypotheses.is_empty()
    }

    pub fn synchronized_since(&self) -> Option<Time> {
        self.synchronized
    }

    /// The earliest time at which a running exchange last requested this open prefix.
    fn open_since(&self, prefix: &str) -> Option<Time> {
        let running = self.hypotheses().flat_map(Hypothesis::running);
        running.filter_map(|exchange| exchange.last_request(prefix)).min()
    }

    /// Call this in every step, before its response is applied.
    pub(crate) fn note_response(&mut self, response: Option<&Message>) {
        let prefix = response.map(|response| &response.prefix);
        self.answered = prefix.and_then(|prefix| Some((prefix.clone(), self.open_since(prefix)?)));
    }

    /// Whether the request can be an unchanged repetition of an open request. If the request
    /// `may_be_first`, this step's response had not yet closed its prefix.
    pub fn may_repeat(&self, request: &Message, may_be_first: bool) -> bool {
        let oldest = if self.has_lost_track() {
            Some(NEVER)
        } else {
            let answered = self.answered.iter();
            let just_closed =
                answered.filter(|(prefix, _)| may_be_first && *prefix == request.prefix);
            just_closed.map(|(_, time)| *time).chain(self.open_since(&request.prefix)).min()
        };

        let sent = self.requested.get(&(request.prefix.clone(), request.digests.clone()));
        oldest.zip(sent).is_some_and(|(oldest, sent)| *sent >= oldest)
    }

    pub fn note_request(&mut self, me: &Me, request: &Message) {
        self.requested.insert((request.prefix.clone(), request.digests.clone()), me.now());
    }

    pub fn note_synchronized(&mut self, me: &Me) {
        self.synchronized = Some(me.now());
    }

    pub fn take(&mut self) -> BTreeSet<Hypothesis> {
        std::mem::take(&mut self.hypotheses)
    }

    /// Replaces the hypotheses, or loses track if they are too many.
    pub fn keep(&mut self, hypotheses: BTreeSet<Hypothesis>) {
        let is_crowded = |hypothesis: &Hypothesis| hypothesis.running.len() > MAX_RUNNING;
        let is_too_much = hypotheses.len() > MAX_HYPOTHESES || hypotheses.iter().any(is_crowded);
        self.hypotheses = if OVERLAP.allows(is_too_much) { BTreeSet::new() } else { hypotheses };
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
    /// Whether a response had an entry that was new to the node.
    has_brought_entries: bool,
    /// Whether a response had an entry that the node skipped as future-dated.
    has_skipped_future: bool,
}

/// One run of a member. A change in any field shows a restart.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Incarnation {
    id: String,
    updated: Time,
    run: Option<String>,
}

fn incarnation(member: &Member) -> Incarnation {
    Incarnation { id: member.id.clone(), updated: member.updated, run: member.run.clone() }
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

    /// Whether the exchange has this partner, and waits for a response for the prefix.
    pub fn awaits(&self, partner: &str, prefix: &str) -> bool {
        self.partner == partner && self.open.contains_key(prefix)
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
        let silence_limit = self.heard + me.config().suspect_timeout;
        let duration_limit = self.started + MAX_SYNC_INTERVALS * me.config().sync_interval;
        me.now() - silence_limit.min(duration_limit)
    }

    /// Whether the partner has been ALIVE and verified throughout the step, and has not restarted.
    pub fn has_same_partner(&self, members: &Members) -> bool {
        members.both().iter().all(|list| {
            let sound = list.get(&self.partner).filter(|member| member.is_sound());
            sound.is_some_and(|member| Some(incarnation(member)) == self.incarnation)
        })
    }

    /// The states in which a response that belongs to the exchange can leave it. In a state without
    /// an open prefix, the exchange has ended.
    fn after(&self, me: &Me, response: &Message, merged: Merged) -> Vec<Self> {
        let prefix = &response.prefix;
        let mut states = Vec::new();
        // A request that the node has queued but not sent may count as open or not.
        if OPEN_REQUESTS.allows(self.last_request(prefix).is_none()) {
            states.push(self.clone());
        }

        let options: &[bool] = match merged.brings_new_entry {
            Duty::Must => &[true],
            Duty::May => &[true, false],
            Duty::MustNot => &[false],
        };
        for has_brought_entries in options {
            let mut exchange = Self { heard: me.now(), ..self.clone() };
            exchange.has_skipped_future |= merged.has_skipped_future;
            exchange.apply(response, *has_brought_entries);
            if self.is_doubled(prefix) {
                let mut waiting = exchange.clone();
                waiting.open.insert(prefix.clone(), None);
                states.push(waiting);
            }
            states.push(exchange);
        }
        states
    }

    /// Closes the prefix of a response, and opens the prefixes that the node has to request next.
    fn apply(&mut self, response: &Message, has_brought_entries: bool) {
        let prefix = &response.prefix;
        self.has_brought_entries |= has_brought_entries;
        self.open.remove(prefix);
        if has_brought_entries && !response.more.is_empty() {
            // This request comes on top of a second request for a doubled digit.
            self.open.insert(prefix.clone(), None);
            return;
        }

        self.doubled.remove(prefix);
        if prefix.len() < MAX_PREFIX {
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
    /// The running exchanges, in the order of their starts.
    running: Vec<Exchange>,
    is_synchronized: bool,
    /// When the last exchange started.
    started: Time,
    /// Whether the last exchange brought new entries.
    has_brought_entries: bool,
    /// The last partner, if the next partner has to differ, and the check that fails otherwise.
    avoid: Option<(String, Name)>,
    /// The last partner, if the node gave up that exchange and may therefore avoid the partner.
    abandoned: Option<String>,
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

/// The hypothesis after a response, and the exchange that the response has ended, if any.
type Outcome = (Hypothesis, Option<Exchange>);

/// What the entries of a SYNC response did to the store.
#[derive(Clone, Copy)]
pub struct Merged {
    pub brings_new_entry: Duty,
    pub has_skipped_future: bool,
}

/// What a SYNC request does.
#[derive(Clone, Copy)]
pub enum Role {
    Starts,
    /// It belongs to the exchange at this place of [`Hypothesis::running`].
    Continues(usize),
}

impl Hypothesis {
    fn new(is_synchronized: bool) -> Self {
        Self {
            running: Vec::new(),
            is_synchronized,
            started: NEVER,
            has_brought_entries: false,
            avoid: None,
            abandoned: None,
            incomplete: None,
            early_starts: 0,
            preferences: Preferences::default(),
            advice: None,
            hurried: None,
            sent_before: 0,
            ended: NEVER,
        }
    }

    pub fn running(&self) -> &[Exchange] {
        &self.running
    }

    pub fn is_partner(&self, address: &str) -> bool {
        self.running.iter().any(|exchange| exchange.partner == address)
    }

    /// Whether no exchange has started after this exchange. Only such an exchange says anything about
    /// the time and the partner of the next one.
    fn is_last(&self, exchange: &Exchange) -> bool {
        exchange.started == self.started
    }

    /// The roles that a request can have. If it can have none, returns the role that comes closest.
    pub fn roles(&self, me: &Me, members: &Members, to: &str, prefix: &str) -> Vec<Role> {
        let Some(last) = self.running.len().checked_sub(1) else { return vec![Role::Starts] };
        // Of several exchanges that wait for the same response, the most overdue one asks first.
        let waiting = (0..=last).filter(|place| self.running[*place].awaits(to, prefix));
        let continues = waiting.min_by_key(|place| self.running[*place].last_request(prefix));

        // A node that does not wait for its running exchange has to start the next one on time.
        let due = self.started + me.config().sync_interval;
        let is_late = |since: Time| me.now() - due.max(since) > me.config().tick();
        let is_on_time = !self.is_early(me) && !members.has_partner_since(me).is_some_and(is_late);
        let is_due = is_on_time || !self.is_last(&self.running[last]);
        let may_start = OVERLAP.allows(prefix.is_empty() && (is_due || !self.is_partner(to)));

        let mut roles = Vec::from_iter(continues.map(Role::Continues));
        if may_start {
            roles.push(Role::Starts);
        }
        if roles.is_empty() {
            roles.push(Role::Continues(last));
        }
        roles
    }

    /// Whether an exchange that starts now comes before its `syncInterval` has passed.
    fn is_early(&self, me: &Me) -> bool {
        me.now() - self.started < me.config().sync_interval - me.config().tick()
    }

    pub fn is_synchronized(&self) -> bool {
        self.is_synchronized
    }

    /// When the last exchange started, and when it ended.
    pub fn last_exchange(&self) -> (Time, Time) {
        (self.started, self.ended)
    }

    pub fn has_brought_entries(&self) -> bool {
        self.has_brought_entries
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

    pub fn with_sent_before(self, sent_before: usize) -> Self {
        Self { sent_before, ..self }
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
            let applies = |check: &Name| {
                !self.is_partner(address)
                    && (self.is_synchronized || (*check == OLDEST && !self.running.is_empty()))
            };
            let check = check.filter(applies);
            self.preferences.add(me, address, check);
        }

        let avoided = self.avoid.as_ref().map(|(address, _)| address.as_str());
        let avoided = avoided.or(self.abandoned.as_deref());
        self.preferences.waive(|address, _| {
            avoided == Some(address) || !members.get(address).is_some_and(Member::is_sound)
        });

        if has_repairs {
            self.early_starts = self.early_starts.max(1);
        }
    }

    /// Notes a request, which continues a running exchange or starts one as RUN EXCHANGE does.
    pub fn request(
        &mut self,
        me: &Me,
        members: &Members,
        role: Role,
        Sent { to, message }: &Sent,
        has_repairs: bool,
    ) {
        match role {
            Role::Starts => self.start(me, members, to, has_repairs),
            Role::Continues(place) => {
                self.running[place].open.insert(message.prefix.clone(), Some(me.now()));
            }
        }
    }

    fn start(&mut self, me: &Me, members: &Members, partner: &str, has_repairs: bool) {
        let now = me.now();
        let avoid = self.avoid.take();
        let abandoned = self.abandoned.take();
        if self.is_early(me) {
            let may_hurry = HURRIED_EXCHANGE.allows(!self.is_synchronized && avoid.is_none());
            if !may_hurry && !has_repairs && self.early_starts == 0 {
                self.hurried = Some(now - self.started);
            }
            // A preferred member that the node has to avoid keeps its place in the queue.
            let avoided = avoid.map(|(address, _)| address).or(abandoned);
            let is_put_off = avoided.is_some_and(|avoided| {
                avoided != partner && self.preferences.may_include(&avoided)
            });
            if self.is_synchronized && !is_put_off {
                self.early_starts = self.early_starts.saturating_sub(1);
            }
        }

        self.preferences.waive(|address, _| address == partner);
        self.started = now;
        self.has_brought_entries = false;
        self.running.push(Exchange {
            partner: partner.to_owned(),
            incarnation: members.get(partner).map(incarnation),
            started: now,
            heard: now,
            open: [(String::new(), Some(now))].into(),
            doubled: BTreeSet::new(),
            has_brought_entries: false,
            has_skipped_future: false,
        });
    }

    /// The hypothesis that the node gives up the exchange at this place now. `avoid` is the check
    /// that demands another partner for the next exchange, if one does.
    pub fn give_up(&self, me: &Me, place: usize, avoid: Option<Name>) -> Self {
        let mut next = Self { ended: me.now(), ..self.clone() };
        let exchange = next.running.remove(place);
        next.avoid = avoid.and_then(|check| self.avoiding(&exchange, check));
        next.abandoned = Some(exchange.partner);
        next.allow_early_start();
        next
    }

    /// The value of `avoid` after this exchange. Only the last exchange restricts the next partner.
    fn avoiding(&self, exchange: &Exchange, check: Name) -> Option<(String, Name)> {
        self.is_last(exchange).then(|| (exchange.partner.clone(), check))
    }

    /// CONTINUE EXCHANGE, up to the point at which no prefix is open. Returns each possible
    /// outcome, with the exchange that the response ends.
    pub fn continue_exchange(&self, me: &Me, response: &Message, merged: Merged) -> Vec<Outcome> {
        let belongs = |exchange: &Exchange| exchange.awaits(&response.address, &response.prefix);
        let is_shared = self.running.iter().filter(|exchange| belongs(exchange)).count() > 1;

        let mut outcomes = vec![(Self { running: Vec::new(), ..self.clone() }, None)];
        for exchange in &self.running {
            let mut states = Vec::new();
            // A response has no request id, so the node may give it to another of its exchanges.
            if !belongs(exchange) || OVERLAP.allows(is_shared) {
                states.push(exchange.clone());
            }
            if belongs(exchange) {
                states.extend(exchange.after(me, response, merged));
            }

            let mut combined = Vec::new();
            for outcome in &outcomes {
                for state in &states {
                    combined.push(self.with_state(me, outcome.clone(), state));
                }
            }
            outcomes = combined;
        }
        outcomes
    }

    /// Adds the state of one exchange of this hypothesis to a partial outcome.
    fn with_state(&self, me: &Me, (mut next, ended): Outcome, state: &Exchange) -> Outcome {
        if !state.open.is_empty() {
            next.running.push(state.clone());
            return (next, ended);
        }

        next.ended = me.now();
        if state.has_brought_entries {
            next.has_brought_entries |= self.is_last(state);
            next.allow_early_start();
        }
        (next, Some(state.clone()))
    }

    /// The hypothesis that the exchange that has just ended was complete.
    pub fn after_complete(&self) -> Self {
        Self { is_synchronized: true, incomplete: None, ..self.clone() }
    }

    /// The hypothesis that this exchange, which has just ended, was not complete because of
    /// `check`.
    pub fn after_incomplete(&self, exchange: &Exchange, check: Name) -> Self {
        let avoid = self.avoiding(exchange, "REC-013/other-partner");
        Self { avoid, incomplete: Some(check), ..self.clone() }
    }
}
