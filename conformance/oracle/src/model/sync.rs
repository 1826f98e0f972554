//! Chapter 8: responses to SYNC requests, and the node's own exchanges.
//!
//! The output of a node does not show everything about its exchanges. A request for the empty prefix
//! can be a repetition or a new exchange, and giving up is silent. The model therefore keeps every
//! [`Hypothesis`] that explains the output so far, and reports a violation when none is left.

use std::collections::{BTreeMap, BTreeSet};

use super::checks::{Check, Checked, Finding, Name};
use super::config::Config;
use super::members::{Duty, Member, Status};
use super::recovery::Preferences;
use super::room::entries_size;
use super::store::{Entries, Stored};
use super::time::NEVER;
use super::{Message, MessageType, Model, Sent, Time};

/// The longest prefix.
const MAX_PREFIX: usize = 63;

type Digests = BTreeMap<char, u64>;

#[derive(Clone)]
pub(super) struct Exchanges {
    hypotheses: BTreeSet<Hypothesis>,
    /// When the node became synchronized.
    pub synchronized: Option<Time>,
    /// The digests in the last request for each prefix.
    requested: BTreeMap<String, Digests>,
}

/// One possible state of the node as a requester.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Hypothesis {
    pub exchange: Option<Exchange>,
    pub is_synchronized: bool,
    /// When the last exchange started.
    pub started: Time,
    /// Whether the last exchange brought new entries.
    pub has_brought: bool,
    /// The last partner, if the next one has to differ, and the check that says so.
    pub avoid: Option<(String, Name)>,
    /// The check that explains why the last exchange did not make the node synchronized.
    pub incomplete: Option<Name>,
    /// How many exchanges may start before `syncInterval` has passed.
    pub early_starts: u8,
    pub preferences: Preferences,
    /// The SHOULD that the node has violated if this hypothesis is true.
    pub advice: Option<(Name, String, String)>,
    /// The time between two starts, if this hypothesis needs an exchange that starts too early.
    pub hurried: Option<Time>,
    /// How many requests of this step the node sent before it handled the step's response.
    pub sent_before: usize,
    /// When the last exchange ended. This field is last, so that [`distinct`] can ignore it.
    pub ended: Time,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Exchange {
    pub partner: String,
    /// The partner's run at the start of the exchange.
    incarnation: Option<Incarnation>,
    pub started: Time,
    /// The time of the last response, or of the start.
    heard: Time,
    /// The prefixes without a response, each with the time of its last request, if there was one.
    open: BTreeMap<String, Option<Time>>,
    /// Freedom: a digit that occurs twice in `more` may get two requests. These are their prefixes.
    doubled: BTreeSet<String>,
    has_brought: bool,
    pub has_skipped_future: bool,
}

/// The id, `updated` and `run` of a member. A change in any of them shows a restart.
type Incarnation = (String, Time, Option<String>);

fn incarnation(member: &Member) -> Incarnation {
    (member.id.clone(), member.updated, member.run.clone())
}

fn requests(sent: &[Sent]) -> Vec<&Sent> {
    sent.iter().filter(|it| it.message.kind == MessageType::Request).collect()
}

impl Exchanges {
    pub fn new(config: &Config) -> Self {
        // Freedom: a node may ignore a seed that is its own address.
        let may_be_first = config.seeds.iter().all(|seed| *seed == config.address);
        let hypotheses =
            [config.seeds.is_empty(), may_be_first].map(|is_synchronized| Hypothesis {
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
            });
        Self { hypotheses: hypotheses.into(), synchronized: None, requested: BTreeMap::new() }
    }
}

impl Hypothesis {
    pub fn allow_early_start(&mut self) {
        self.early_starts = self.early_starts.saturating_add(1).min(8);
    }

    fn after_end(&self, now: Time) -> Self {
        Self { exchange: None, ended: now, ..self.clone() }
    }
}

/// Of hypotheses that differ only in `ended`, keeps the one that allows the most.
fn distinct(all: BTreeSet<Hypothesis>) -> BTreeSet<Hypothesis> {
    let mut all: Vec<Hypothesis> = all.into_iter().rev().collect();
    all.dedup_by(|earlier, later| Hypothesis { ended: later.ended, ..earlier.clone() } == *later);
    all.into_iter().collect()
}

/// The entries below a prefix, by the next digit of their paths.
fn groups<'a>(entries: &'a Entries, prefix: &str) -> BTreeMap<char, Vec<&'a Stored>> {
    let mut groups: BTreeMap<char, Vec<&Stored>> = BTreeMap::new();
    for entry in entries.values() {
        if let Some(digit) = entry.path.strip_prefix(prefix).and_then(|rest| rest.chars().next()) {
            groups.entry(digit).or_default().push(entry);
        }
    }
    groups
}

fn digest(group: &[&Stored]) -> u64 {
    group.iter().fold(0, |all, entry| all ^ entry.digest)
}

fn digests(entries: &Entries, prefix: &str) -> Digests {
    groups(entries, prefix).iter().map(|(digit, group)| (*digit, digest(group))).collect()
}

impl Model {
    /// The digests that a request of the node for this prefix would have.
    pub fn digests(&self, prefix: &str) -> BTreeMap<char, u64> {
        digests(&self.entries, prefix)
    }

    /// Freedom: digests and responses may leave out expired entries that the node has not dropped yet.
    fn has_expired_entries(&self) -> bool {
        self.step.entries_before.values().any(|entry| self.is_expired(entry))
    }

    /// Checks the response of the operation `digest` for the empty prefix.
    ///
    /// # Errors
    /// If it is not the digest of the entries that the node holds.
    pub fn check_digest(&self, actual: Option<&str>) -> Result<(), Finding> {
        let all: Vec<&Stored> = self.entries.values().collect();
        let wanted = (!all.is_empty()).then(|| format!("{:016x}", digest(&all)));
        require!(self, "SYN-003/digest" => actual == wanted.as_deref() || self.has_expired_entries(),
            expected "the digest of the entries that the node holds, {wanted:?}", got "{actual:?}");
        Ok(())
    }

    pub(super) fn check_response(&self, request: &Message, response: &Message) -> Checked {
        let (prefix, actual) = (&request.prefix, &response.prefix);
        require!(self, "SYN-002/prefix" => actual == prefix,
            expected "a response for the prefix {prefix:?}", got "one for {actual:?}");
        if self.has_expired_entries() || self.entries != self.step.entries_before {
            return Ok(());
        }
        let mut differing = groups(&self.entries, prefix);
        differing.retain(|digit, group| request.digests.get(digit) != Some(&digest(group)));
        let is_whole = |group: &Vec<&Stored>| {
            group.iter().all(|entry| response.entries.get(&*entry.key) == Some(entry))
        };
        for (digit, group) in &differing {
            require!(self, "SYN-003/complete" => is_whole(group) || response.more.contains(*digit),
                expected "all entries below {prefix}{digit}, or that digit in `more`", got "neither");
        }
        for digit in response.more.chars() {
            require!(self, "SYN-003/more" => differing.contains_key(&digit),
                expected "only digits in `more` below which entries differ", got "{digit}");
        }
        for (key, entry) in &response.entries {
            require!(self, "SYN-003/entries" => differing.values().flatten().any(|held| *held == entry),
                expected "only held entries below digits that differ", got "{key:?} with {entry}");
        }
        if differing.values().any(|group| self.fits(response, entries_size(group.iter().copied())))
        {
            require!(self, "SYN-004/one-digit" => differing.values().any(is_whole),
                expected "all entries below at least one digit", got "no complete digit");
        }
        self.check_lease_items(response)
    }

    /// Lets each hypothesis give up its exchange where it may, and applies a received response.
    pub(super) fn advance_exchanges(&mut self, sent: &[Sent], actual: &Entries) {
        let mut next = BTreeSet::new();
        let mut ends = Vec::new();
        let hypotheses =
            self.exchanges.hypotheses.iter().flat_map(|it| self.with_giving_up(it, actual));
        for hypothesis in hypotheses.flat_map(|it| self.with_requests_first(it, sent)) {
            for (after, ended) in self.with_response(hypothesis, actual) {
                next.insert(after);
                ends.push(ended);
            }
        }
        self.exchanges.hypotheses = distinct(next);
        self.note_ends_of_exchange(&ends);
    }

    /// MGP1-SYN-006. The hypothesis that the exchange continues stays until its deadline is checked.
    fn with_giving_up(&self, hypothesis: &Hypothesis, actual: &Entries) -> Vec<Hypothesis> {
        let mut options = vec![hypothesis.clone()];
        let Some(exchange) = &hypothesis.exchange else { return options };
        let mut idle = hypothesis.after_end(self.now);
        idle.allow_early_start();
        if self.overtime(exchange) >= 0 {
            let avoid = Some((exchange.partner.clone(), "SYN-006/other-partner"));
            options.push(Hypothesis { avoid, ..idle.clone() });
        }
        if self.may_abandon(exchange, actual) {
            options.push(idle);
        }
        options
    }

    /// Freedom: a node may send the requests that are due before it handles a response.
    fn with_requests_first(&self, mut hypothesis: Hypothesis, sent: &[Sent]) -> Vec<Hypothesis> {
        let mut options = vec![hypothesis.clone()];
        if self.config.implements.anti_entropy && self.came_as_response() {
            for request in requests(sent) {
                if self.explain_request(&mut hypothesis, request).is_err() {
                    break;
                }
                hypothesis.sent_before += 1;
                options.push(hypothesis.clone());
            }
        }
        options
    }

    /// For how long MGP1-SYN-006 has applied to the exchange.
    fn overtime(&self, exchange: &Exchange) -> Time {
        let silent = exchange.heard + self.config.suspect_timeout;
        self.now - silent.min(exchange.started + 10 * self.config.sync_interval)
    }

    /// Freedom: a node may give up when its partner is no longer ALIVE and verified, when the
    /// partner has restarted, and when the node finds future-dated entries.
    fn may_abandon(&self, exchange: &Exchange, actual: &Entries) -> bool {
        let partner = &exchange.partner;
        let is_same = [&self.step.members_before, &self.members.list].iter().all(|list| {
            let sound = list.get(partner).filter(|member| member.is_sound());
            sound.is_some_and(|member| Some(incarnation(member)) == exchange.incarnation)
        });
        !is_same || self.may_restart_for_repair(exchange, actual)
    }

    /// CONTINUE EXCHANGE of chapter 19. Returns each outcome, with the exchange if it ended.
    fn with_response(
        &self,
        hypothesis: Hypothesis,
        actual: &Entries,
    ) -> Vec<(Hypothesis, Option<Exchange>)> {
        let received = self.step.received.as_ref().filter(|received| received.sent.is_some());
        let response = received.map(|it| &it.message).filter(|it| it.kind == MessageType::Response);
        let Some((response, exchange)) = response.zip(hypothesis.exchange.as_ref()) else {
            return vec![(hypothesis, None)];
        };
        let prefix = &response.prefix;
        let mut outcomes =
            match exchange.open.get(prefix).filter(|_| response.address == exchange.partner) {
                None => return vec![(hypothesis, None)],
                // Freedom: a request that the node has queued but not sent may count as open.
                Some(None) => vec![(hypothesis.clone(), None)],
                Some(Some(_)) => Vec::new(),
            };
        let duties: Vec<Duty> = self.newness_of_response(actual).collect();
        for has_brought in [true, false] {
            if has_brought && duties.iter().all(|it| *it == Duty::MustNot)
                || !has_brought && duties.contains(&Duty::Must)
            {
                continue;
            }
            let mut exchange = Exchange { heard: self.now, ..exchange.clone() };
            exchange.has_brought |= has_brought;
            exchange.has_skipped_future |= self.step.changes.has_skipped_future;
            exchange.open.remove(prefix);
            let is_doubled = exchange.doubled.remove(prefix);
            if has_brought && !response.more.is_empty() {
                exchange.open.insert(prefix.clone(), None);
            } else if prefix.len() < MAX_PREFIX {
                for digit in response.more.chars() {
                    let longer = format!("{prefix}{digit}");
                    if response.more.matches(digit).count() > 1 {
                        exchange.doubled.insert(longer.clone());
                    }
                    exchange.open.insert(longer, None);
                }
            }
            if is_doubled {
                let mut waiting = exchange.clone();
                waiting.open.insert(prefix.clone(), None);
                outcomes.push((Hypothesis { exchange: Some(waiting), ..hypothesis.clone() }, None));
            }
            if exchange.open.is_empty() {
                let mut idle = Hypothesis {
                    has_brought: exchange.has_brought,
                    ..hypothesis.after_end(self.now)
                };
                if exchange.has_brought {
                    idle.allow_early_start();
                }
                let ends = self.complete_exchange(idle, &exchange, response);
                outcomes.extend(ends.into_iter().map(|it| (it, Some(exchange.clone()))));
            } else {
                outcomes
                    .push((Hypothesis { exchange: Some(exchange), ..hypothesis.clone() }, None));
            }
        }
        outcomes
    }

    /// For each entry of this step's response that may have changed the store, whether it is new.
    fn newness_of_response(&self, actual: &Entries) -> impl Iterator<Item = Duty> {
        let changes = &self.step.changes;
        let may_have_won =
            |entry: &&Stored| actual.get(&*entry.key).is_none_or(|held| held == *entry);
        let outvoted = changes.outvoted.values().filter(may_have_won).map(|_| Duty::May);
        changes.merged.values().map(|entry| self.is_new(entry, actual)).chain(outvoted)
    }

    /// Keeps the hypotheses that explain the requests of this step and the state `synchronized`.
    pub(super) fn check_requests(&mut self, sent: &[Sent], is_synchronized: bool) -> Checked {
        if !self.config.implements.anti_entropy {
            return Ok(());
        }
        let requests = requests(sent);
        for (place, request) in requests.iter().enumerate() {
            let may_be_first = !self.came_as_response()
                || self.exchanges.hypotheses.iter().any(|it| place < it.sent_before);
            self.check_digests(&request.message, may_be_first)?;
        }
        let mut survivors: BTreeSet<Hypothesis> = BTreeSet::new();
        let mut findings = Vec::new();
        for mut hypothesis in std::mem::take(&mut self.exchanges.hypotheses) {
            let is_idle = hypothesis.exchange.is_none();
            match self.explain(&mut hypothesis, &requests, is_synchronized) {
                Ok(()) => drop(survivors.insert(hypothesis)),
                Err(finding) => {
                    findings.push((finding.check == Check("SYN-005/stray"), is_idle, finding))
                }
            }
        }
        // Report the finding of the hypothesis that came closest to explaining the step.
        let closest =
            findings.into_iter().min_by_key(|(is_stray, is_idle, _)| (*is_stray, *is_idle));
        if let Some((.., finding)) = closest.filter(|_| survivors.is_empty()) {
            return Err(finding);
        }
        let mut survivors = self.without_early_starts(survivors)?;
        if survivors.iter().all(|it| it.advice.is_some()) {
            if let Some((name, expected, actual)) =
                survivors.first().and_then(|it| it.advice.clone())
            {
                self.ledger.report(Finding::new(name, expected, actual))?;
            }
            survivors = survivors.into_iter().map(|it| Hypothesis { advice: None, ..it }).collect();
        }
        self.exchanges.hypotheses = survivors;
        if is_synchronized && self.exchanges.synchronized.is_none() {
            self.exchanges.synchronized = Some(self.now);
            self.limit_lease_items();
        }
        Ok(())
    }

    /// Drops the hypotheses in which an exchange started too early. If none would be left, reports
    /// the early start and keeps them all.
    fn without_early_starts(&self, mut all: BTreeSet<Hypothesis>) -> Checked<BTreeSet<Hypothesis>> {
        // `None` is the least value.
        let Some(pause) = all.iter().map(|it| it.hurried).min().flatten() else {
            all.retain(|it| it.hurried.is_none());
            return Ok(all);
        };
        let interval = self.config.sync_interval;
        require!(self, "SYN-001/early" => false,
            expected "{interval} ms between the starts of two exchanges", got "{pause} ms");
        Ok(all.into_iter().map(|it| Hypothesis { hurried: None, ..it }).collect())
    }

    /// Freedom: a repeated request may have its old digests, and so may a request that the node
    /// sent first, before it handled the input.
    fn check_digests(&mut self, request: &Message, may_be_first: bool) -> Checked {
        let (prefix, actual) = (&request.prefix, &request.digests);
        let (wanted, before) = (self.digests(prefix), digests(&self.step.entries_before, prefix));
        let last = self.exchanges.requested.insert(prefix.clone(), actual.clone());
        let was_requested = |it: &Hypothesis| {
            it.exchange.as_ref().is_some_and(|it| it.open.get(prefix).is_some_and(Option::is_some))
        };
        let is_repeated =
            last.as_ref() == Some(actual) && self.exchanges.hypotheses.iter().any(was_requested);
        // Freedom: the request can come between two changes of the store.
        let is_uncertain = self.has_expired_entries()
            || self.step.changes.was_maintained
            || may_be_first && *actual == before;
        require!(self, "SYN-001/digests" => *actual == wanted || is_repeated || is_uncertain,
            expected "the digests of the node's entries below {prefix:?}, {wanted:x?}", got "{actual:x?}");
        Ok(())
    }

    fn explain(
        &self,
        hypothesis: &mut Hypothesis,
        requests: &[&Sent],
        is_synchronized: bool,
    ) -> Checked {
        self.update_preferences(hypothesis);
        for request in requests.iter().skip(std::mem::take(&mut hypothesis.sent_before)) {
            self.explain_request(hypothesis, request)?;
        }
        let name = hypothesis
            .incomplete
            .filter(|name| is_synchronized && Check(name).is_absolute())
            .unwrap_or("SYN-007/reports");
        let wanted = hypothesis.is_synchronized;
        require!(self, name => is_synchronized == wanted,
            expected "`synchronized` to be {wanted}", got "{is_synchronized}");
        // Freedom: a node that is about to leave need not continue its exchanges.
        if self.timers.is_paused() || self.is_stopping() {
            return Ok(());
        }
        match &hypothesis.exchange {
            Some(exchange) => self.check_running(exchange),
            None => self.check_idle(hypothesis),
        }
    }

    fn explain_request(&self, hypothesis: &mut Hypothesis, request: &Sent) -> Checked {
        let (to, prefix) = (&request.to, &request.message.prefix);
        match &mut hypothesis.exchange {
            Some(exchange) => self.explain_continuation(exchange, to, prefix),
            None => self.explain_start(hypothesis, to, prefix),
        }
    }

    fn explain_continuation(&self, exchange: &mut Exchange, to: &str, prefix: &str) -> Checked {
        let (partner, open) = (&exchange.partner, Vec::from_iter(exchange.open.keys()));
        require!(self, "SYN-005/stray" => to == partner && exchange.open.contains_key(prefix),
            expected "requests to {partner} for the prefixes {open:?}", got "one to {to} for {prefix:?}");
        if let Some(Some(last)) = exchange.open.insert(prefix.to_owned(), Some(self.now))
            && !exchange.doubled.contains(prefix)
        {
            // Freedom: one timer may repeat all open requests, so a repetition can be a tick early.
            let (pause, half) = (self.now - last, self.config.half_interval());
            require!(self, "SYN-005/early" => pause >= half - self.config.tick(),
                expected "a request to be repeated after {half} ms", got "a repetition after {pause} ms");
        }
        Ok(())
    }

    fn explain_start(&self, hypothesis: &mut Hypothesis, to: &str, prefix: &str) -> Checked {
        require!(self, "SYN-005/stray" => prefix.is_empty(),
            expected "no request outside an exchange", got "one to {to} for {prefix:?}");
        let lists = [&self.members.list, &self.step.members_before];
        // A queued member replaces the random partner (MGP1-REC-001), and no requirement takes it
        // out of the queue when it becomes SUSPECT.
        let is_queued = self.config.implements.recovery && hypothesis.preferences.may_include(to);
        let is_eligible = |it: &Member| it.status == Status::Alive || is_queued && it.is_live();
        require!(self, "SYN-001/alive" => lists.iter().filter_map(|it| it.get(to)).any(is_eligible),
            expected "an exchange with an ALIVE member", got "one with {to}");

        let (pause, interval) = (self.now - hypothesis.started, self.config.sync_interval);
        let is_early = pause < interval - self.config.tick();
        // Freedom: a node that is not synchronized, or that has entries to repair, may hurry.
        let may_hurry =
            !hypothesis.is_synchronized && hypothesis.avoid.is_none() || self.has_future_entries();
        self.ledger.reach("SYN-001/early");
        if is_early && !may_hurry && hypothesis.early_starts == 0 {
            hypothesis.hurried = Some(pause);
        }

        // A preferred member that the node has to avoid keeps its place in the queue.
        let is_put_off = hypothesis
            .avoid
            .as_ref()
            .is_some_and(|(it, _)| it != to && hypothesis.preferences.may_include(it));
        if let Some((avoided, name)) = hypothesis.avoid.take() {
            let was_sound =
                |address| self.step.members_before.get(address).is_some_and(|it| it.is_sound());
            let mut others = self.members.list.iter().filter(|(address, _)| **address != avoided);
            if others.any(|(address, member)| member.is_sound() && was_sound(address)) {
                let holds = to != avoided || hypothesis.preferences.may_include(to);
                let expected = format!("the next exchange with another member than {to}");
                self.suppose(hypothesis, name, holds, expected, "the same partner")?;
            }
        }
        hypothesis.preferences.note_start(to);
        if is_early {
            let used = u8::from(hypothesis.is_synchronized && !is_put_off);
            hypothesis.early_starts = hypothesis.early_starts.saturating_sub(used);
        }
        (hypothesis.started, hypothesis.has_brought) = (self.now, false);
        hypothesis.exchange = Some(Exchange {
            partner: to.to_owned(),
            incarnation: self.members.list.get(to).map(incarnation),
            started: self.now,
            heard: self.now,
            open: [(String::new(), Some(self.now))].into(),
            doubled: BTreeSet::new(),
            has_brought: false,
            has_skipped_future: false,
        });
        Ok(())
    }

    /// Evaluates a check under a hypothesis. A violated SHOULD does not rule the hypothesis out.
    pub(super) fn suppose(
        &self,
        hypothesis: &mut Hypothesis,
        name: Name,
        holds: bool,
        expected: String,
        actual: &str,
    ) -> Checked {
        if holds || Check(name).is_absolute() {
            return self.ledger.check(name, holds, || (expected, actual.to_owned()));
        }
        hypothesis.advice.get_or_insert((name, expected, actual.to_owned()));
        Ok(())
    }

    fn check_running(&self, exchange: &Exchange) -> Checked {
        let (config, partner) = (&self.config, &exchange.partner);
        let overtime =
            self.overtime(exchange).min(self.now - self.timers.resumed - config.suspect_timeout);
        if self.overtime(exchange) > -config.tick() {
            require!(self, "SYN-006/gives-up" => overtime <= config.tick(),
                expected "the node to give up the exchange with {partner}", got "{overtime} ms more of it");
        }
        // MGP1-DIS-007 forbids requests to a DEAD partner. Freedom: the node chooses how many
        // requests are open, and may count the time until a repetition from the last response.
        let Some(member) = self.live_member(partner) else { return Ok(()) };
        let oldest = exchange.open.values().flatten().min().copied().unwrap_or(NEVER);
        let since = oldest.max(exchange.heard).max(self.timers.resumed).max(member.since);
        let (waited, open) = (self.now - since, Vec::from_iter(exchange.open.keys()));
        require!(self, "SYN-005/late" => waited <= config.half_interval() + config.tick(),
            expected "a request to {partner} for the prefixes {open:?}", got "none for {waited} ms");
        Ok(())
    }

    /// Since when the node has had a member with which it can start an exchange.
    pub(super) fn has_partner_since(&self) -> Option<Time> {
        let sound = self.members.list.values().filter(|member| member.is_sound());
        sound.map(|member| member.since.max(self.timers.resumed)).min()
    }

    fn check_idle(&self, hypothesis: &mut Hypothesis) -> Checked {
        let Some(since) = self.has_partner_since() else { return Ok(()) };
        let (config, idle) = (&self.config, self.now - since.max(hypothesis.ended));
        let is_prompt = idle <= config.gossip_interval + config.tick();
        // Freedom: a node that had no partner when an exchange was due may wait for the next one.
        let (waited, interval) = (self.now - hypothesis.started.max(since), config.sync_interval);
        require!(self, "SYN-001/late" => is_prompt || waited <= interval + config.tick(),
            expected "an exchange every {interval} ms", got "none for {waited} ms");
        if hypothesis.started == NEVER && !hypothesis.is_synchronized {
            let expected = "the first exchange as soon as the node has a member".to_owned();
            self.suppose(
                hypothesis,
                "SYN-008/first",
                is_prompt,
                expected,
                "none within a gossipInterval",
            )?;
        }
        if hypothesis.has_brought && since <= hypothesis.ended {
            let expected = "another exchange after one that brought new entries".to_owned();
            self.suppose(
                hypothesis,
                "SYN-008/next",
                is_prompt,
                expected,
                "none within a gossipInterval",
            )?;
        }
        self.check_preferences(hypothesis, idle)
    }
}
