//! Short runs of actions that lead into situations that single random actions rarely reach.

use serde_json::json;

use super::{ABSENT_WRITER, Generator, STRANGERS, TENTH_OF_A_SECOND, Theme};
use crate::oracle::model::Time;
use crate::sequences::sequence::{
    Action, Body, DigestChoice, EntryKind, Heartbeat, LeaseItem, Moment, Oddity, SymbolicEntry,
    SymbolicMessage,
};
use crate::spec::limits::{REPORT_PERIOD, WRITES_PER_ROUND};

/// A message without entries or anything unusual.
pub(super) fn bare(peer: usize, body: Body) -> SymbolicMessage {
    SymbolicMessage {
        peer,
        body,
        entries: Vec::new(),
        heartbeats: None,
        leases: Vec::new(),
        oddity: None,
        edits: Vec::new(),
    }
}

/// The peer answers the last probe that it received.
pub(super) fn answer(peer: usize) -> SymbolicMessage {
    bare(peer, Body::Pong { ago: 0, of: None })
}

/// The partner's last response in an exchange.
fn last_response(entries: Vec<SymbolicEntry>) -> Action {
    let body = Body::Response { prefix: None, more: String::new(), is_partner: true };
    Action::Send(SymbolicMessage { entries, ..bare(0, body) })
}

fn step(ms: Time, with_peers: bool) -> Action {
    Action::StepClock { ms: Some(ms), with_peers }
}

/// Situations that can arise at any time.
impl Generator {
    /// Usually the situation of the theme, and otherwise any situation.
    pub(super) fn motif(&mut self) -> Vec<Action> {
        let peer = self.peer();
        if self.has_large_values && self.chance(0.3) {
            return self.full_datagram(peer);
        }

        let theme = if self.chance(0.1) { Theme::None } else { self.theme };
        match theme {
            Theme::None => pick!(self;
                self.late_answer(),
                self.step_during_probe(peer),
                self.repeated_report(peer),
                self.silent_partner(),
                self.relocated_member(peer),
                self.heard_of_again(peer),
                self.fast_clock(peer), self.fast_clock(peer),
                self.full_datagram(peer),
                self.short_silence(peer),
                self.tied_tombstones(peer), self.tied_tombstones(peer),
            ),
            Theme::Leases => self.lease_and_return(peer),
            Theme::OwnRegistrations => {
                let set = Action::Set { key: self.key(), value: self.value(), registered: true };
                let intervals = pick!(self; 0, 2, 2, 5);
                vec![set, self.gossip(), self.gossip(), self.intervals(intervals)]
            }
            Theme::Clocks => pick!(self;
                self.fast_clock(peer), self.fast_clock(peer), self.fast_clock(peer),
                self.slow_clock(peer),
                self.step_during_probe(peer),
                self.repeated_report(peer),
            ),
            Theme::LostMembers => pick!(self;
                self.heard_of_again(peer), self.heard_of_again(peer),
                self.relocated_member(peer),
                self.short_silence(peer),
            ),
        }
    }

    /// Waits for this many `gossipInterval`s.
    fn intervals(&self, count: Time) -> Action {
        Action::Wait { ms: count * self.interval }
    }

    fn mute_all(&self) -> Vec<Action> {
        self.set_all_muted(true)
    }

    fn unmute_all(&self) -> Vec<Action> {
        self.set_all_muted(false)
    }

    fn set_all_muted(&self, is_muted: bool) -> Vec<Action> {
        (0..self.members).map(|peer| Action::Mute { peer, is_muted }).collect()
    }

    fn await_request(&self) -> Action {
        Action::AwaitRequest { ms: 3 * self.interval }
    }

    /// An entry of the sender that holds a value, dated this far ahead of the node's clock.
    fn value_entry(&mut self, key: String, ahead: Time) -> SymbolicEntry {
        SymbolicEntry {
            key,
            kind: EntryKind::Value,
            writer: None,
            dated: (ahead, Moment::Now),
            overrides: serde_json::Map::new(),
            ..self.entry()
        }
    }

    /// The peer crashes or leaves, and the node has time to mark it DEAD.
    fn loss(&mut self, peer: usize) -> [Action; 2] {
        let wait = |timeout: Time| Action::Wait { ms: timeout + self.interval / 2 };
        let crash = [Action::Crash { peer }, wait(self.failure_timeout)];
        let departure = [Action::Depart { peer }, wait(self.verify_timeout)];
        if self.chance(0.3) { crash } else { departure }
    }

    /// A lost peer returns, with or without a restart.
    fn comeback(&mut self, peer: usize) -> Action {
        pick!(self; Action::Join { peer }, self.restart_of(peer), self.restart_of(peer))
    }

    /// A peer is lost and returns. SYNC requests show the node's store in between and afterward.
    fn lease_and_return(&mut self, peer: usize) -> Vec<Action> {
        let mut motif = vec![self.gossip(), self.gossip()];
        motif.extend(self.loss(peer));

        let away = pick!(self; 0, 1, 2, 4, 9);
        motif.extend([self.request(), self.intervals(away), self.comeback(peer), self.request()]);
        motif
    }

    /// Another peer has a heartbeat of a DEAD member.
    fn heard_of_again(&mut self, peer: usize) -> Vec<Action> {
        let witness = (peer + 1) % self.members.max(2);
        let mut motif = vec![Action::Join { peer: witness }];
        motif.extend(self.loss(peer));

        let age = pick!(self; 1, self.around(self.suspect_timeout / TENTH_OF_A_SECOND));
        let heartbeats = Some(vec![Heartbeat { peer: Some(peer), age }, self.heartbeat()]);
        let message =
            pick!(self; bare(witness, Body::Gossip), bare(witness, Body::Probe), answer(witness));

        let away = pick!(self; 0, 1, 1, 7);
        motif.extend([
            Action::Send(SymbolicMessage { heartbeats, ..message }),
            self.intervals(away),
        ]);

        let newcomer = self.below(self.members + STRANGERS);
        motif.extend([Action::Join { peer: newcomer }, self.comeback(peer)]);
        motif
    }

    /// A member stops answering, but its messages still arrive from another port.
    fn relocated_member(&mut self, peer: usize) -> Vec<Action> {
        let body = pick!(self; Body::Gossip, Body::Probe, Body::Ping);
        vec![
            Action::Join { peer },
            Action::Crash { peer },
            Action::Wait { ms: self.suspect_timeout - 1 },
            Action::Send(SymbolicMessage { oddity: Some(Oddity::OtherPort), ..bare(peer, body) }),
            self.intervals(1),
            Action::Join { peer },
        ]
    }

    /// A member answers again while it is SUSPECT.
    fn short_silence(&mut self, peer: usize) -> Vec<Action> {
        vec![
            Action::Crash { peer },
            Action::Wait { ms: self.suspect_timeout + self.interval / 2 },
            Action::Send(answer(peer)),
            Action::Join { peer },
            self.intervals(1),
        ]
    }

    /// Tombstones arrive whose timestamps are equal, or differ by one.
    fn tied_tombstones(&mut self, peer: usize) -> Vec<Action> {
        let mut motif = Vec::new();
        for (key, ahead) in [("t1", 0), ("t2", 0), ("t3", 0), ("t4", self.around(0))] {
            let entry = self.value_entry(key.to_owned(), ahead);
            let entries = vec![SymbolicEntry { kind: EntryKind::Tombstone, ..entry }];
            motif.push(Action::Send(SymbolicMessage { entries, ..bare(peer, Body::Probe) }));
        }
        motif
    }

    /// A stranger answers its probe at the last moment, or just too late.
    fn late_answer(&mut self) -> Vec<Action> {
        let peer = self.members + 1;
        vec![
            Action::Crash { peer },
            Action::Send(bare(peer, Body::Ping)),
            Action::Wait { ms: self.around(self.failure_timeout) },
            Action::Send(answer(peer)),
        ]
    }

    /// The node's clock is stepped between a probe and its answer.
    fn step_during_probe(&mut self, peer: usize) -> Vec<Action> {
        let size = pick!(self; self.interval, 2 * self.failure_timeout, 2 * self.skew);
        let ms = size * pick!(self; -1, 1);
        let with_peers = self.chance(0.3);
        let heartbeats = Some(vec![self.heartbeat(), self.heartbeat()]);

        vec![
            Action::Depart { peer },
            Action::Wait { ms: self.interval * pick!(self; 1, 3) / 4 },
            step(ms, with_peers),
            Action::Send(SymbolicMessage { heartbeats, ..answer(peer) }),
            self.wait(),
            Action::Join { peer },
            self.wait(),
            step(-ms, with_peers),
        ]
    }

    /// A member's clock differs by about `clockWarning`, and still does a minute later.
    fn repeated_report(&mut self, peer: usize) -> Vec<Action> {
        let sign = pick!(self; -1, 1);
        let mut motif = Vec::new();
        for ms in [self.clock_warning + pick!(self; -1, 0), self.clock_warning + 1] {
            motif.extend([Action::SetPeerClock { peer, ahead: sign * ms }, self.restart_of(peer)]);
        }

        // A pause lets the minute pass without hundreds of ticks.
        let ms = (REPORT_PERIOD.most - pick!(self; 0, 2 * self.interval)).max(0);
        motif.extend([Action::Pause { ms, ticks: true }, self.intervals(2)]);
        motif.push(Action::SetPeerClock { peer, ahead: 0 });
        motif
    }

    /// The partner responds at the last moment, or not in time.
    fn silent_partner(&mut self) -> Vec<Action> {
        let mut motif = self.mute_all();
        let body = Body::Request { prefix: String::new(), digests: DigestChoice::Different };
        motif.extend([Action::Send(bare(self.peer(), body)), self.await_request()]);

        let timeout = self.suspect_timeout;
        let ms = pick!(self; self.around(timeout), timeout + self.interval);
        motif.extend([Action::Wait { ms }, self.response()]);
        motif.extend(self.unmute_all());
        motif
    }

    /// The node's answer has to carry more recent entries than fit.
    fn full_datagram(&mut self, peer: usize) -> Vec<Action> {
        let mut motif = Vec::new();
        for key in ["a", "b", "c", "d"] {
            let length = pick!(self; 350, 550, 550);
            let value = json!(self.letters(length));
            motif.push(Action::Set { key: key.to_owned(), value, registered: self.chance(0.3) });
        }

        let probe = SymbolicMessage { heartbeats: Some(Vec::new()), ..bare(peer, Body::Probe) };
        let request = Body::Request { prefix: String::new(), digests: DigestChoice::Empty };
        motif.extend([Action::Send(probe), Action::Send(bare(peer, request))]);
        motif
    }

    /// The node takes in entries while its clock is fast, and the clock is corrected.
    fn fast_clock(&mut self, peer: usize) -> Vec<Action> {
        let skew = self.skew;
        let with_peers = self.chance(0.3);
        let ms = pick!(self; self.around(skew), 2 * skew, 2 * skew, 9 * skew);
        let key = self.key();
        let set = |value| Action::Set { key: key.clone(), value, registered: false };
        let gossip =
            |entries| Action::Send(SymbolicMessage { entries, ..bare(peer, Body::Gossip) });

        let is_muted = self.chance(0.3);
        let mut motif = self.set_all_muted(is_muted);

        // While the clock is fast.
        motif.extend([Action::Join { peer }, step(ms, with_peers), set(self.value()), self.set()]);
        motif.push(gossip(vec![self.value_entry("theirs".to_owned(), 0), self.entry()]));

        // After the correction.
        motif.push(step(-ms, with_peers));
        motif.push(pick!(self;
            set(self.value()),
            gossip(vec![self.value_entry(key.clone(), 0)]),
            self.wait(), self.wait(),
        ));
        motif.extend([self.await_request(), self.response(), self.intervals(1)]);
        motif.push(last_response(Vec::new()));
        motif
    }

    /// SYNC responses arrive while the node's clock is slow, and the clock is corrected.
    fn slow_clock(&mut self, peer: usize) -> Vec<Action> {
        vec![
            Action::Mute { peer, is_muted: true },
            step(-2 * self.skew, self.chance(0.6)),
            self.intervals(1),
            self.response(),
            self.response(),
            self.intervals(1),
            self.response(),
            Action::StepClock { ms: None, with_peers: false },
        ]
    }
}

/// Situations that arise only while a node joins or stops.
impl Generator {
    /// What happens before the node is synchronized.
    pub(super) fn opening(&mut self) -> Vec<Action> {
        let mut actions = if self.chance(0.15) { self.set_back_at_start() } else { Vec::new() };
        actions.extend(pick!(self;
            Vec::new(), Vec::new(), Vec::new(),
            self.mute_all(), self.mute_all(),
            self.disturbed_first_exchange(), self.disturbed_first_exchange(),
            self.fast_first_partner(),
            self.future_entry_in_first_exchange(), self.future_entry_in_first_exchange(),
        ));
        actions
    }

    /// The node registers a key while its clock is before its `updated`.
    fn set_back_at_start(&mut self) -> Vec<Action> {
        let ms = pick!(self; 1, self.interval, self.around(self.skew), self.around(self.skew));
        let set = Action::Set { key: self.key(), value: self.value(), registered: true };
        let with_peers = false;
        vec![step(-ms, with_peers), set, step(ms, with_peers)]
    }

    /// Three random actions happen while the node waits for its first SYNC response.
    fn disturbed_first_exchange(&mut self) -> Vec<Action> {
        let peer = 0;
        let mut actions = self.mute_all();
        if self.chance(0.5) {
            actions.push(self.set());
        }

        actions.extend([Action::Join { peer }, self.await_request()]);
        for _ in 0..3 {
            actions.push(pick!(self;
                self.restart_of(peer),
                Action::Depart { peer },
                self.set(),
                Action::Join { peer: self.peer() },
                self.gossip(),
                self.request(),
                self.response(),
                self.step_clock(),
            ));
        }

        // Items of `leases` count until one `gossipInterval` after the node is synchronized.
        actions.extend([self.response(), last_response(Vec::new())]);
        actions.push(Action::Wait { ms: self.around(self.interval) });
        actions.push(self.leased_registration(peer));

        let stays_muted = self.chance(0.3);
        actions.extend(self.set_all_muted(stays_muted));
        actions
    }

    /// The peer sends a registration of an absent writer, with an item of `leases` for that writer.
    fn leased_registration(&mut self, peer: usize) -> Action {
        let key = self.key();
        let ahead = self.around(0);
        let entry = SymbolicEntry {
            kind: EntryKind::Registration,
            writer: Some(ABSENT_WRITER.to_owned()),
            ..self.value_entry(key, ahead)
        };

        let writer = ABSENT_WRITER.to_owned();
        let leases = vec![LeaseItem { writer, time: 4 * self.interval, cutoff: Moment::Now }];
        Action::Send(SymbolicMessage { entries: vec![entry], leases, ..bare(peer, Body::Gossip) })
    }

    /// About `maxFutureSkew`, and more often than not too far ahead.
    fn nearly_too_far(&mut self) -> Time {
        pick!(self; self.around(self.skew), self.skew + 1, self.skew + 1, 2 * self.skew)
    }

    /// The last response of the first exchange is future-dated (MGP1-REC-006).
    fn fast_first_partner(&mut self) -> Vec<Action> {
        let peer = 0;
        vec![
            Action::SetPeerClock { peer, ahead: self.nearly_too_far() },
            Action::Join { peer },
            self.await_request(),
            Action::SetPeerClock { peer, ahead: 0 },
        ]
    }

    /// The first exchange has a future-dated entry, and the node has another reason to doubt its
    /// own clock (MGP1-REC-011).
    fn future_entry_in_first_exchange(&mut self) -> Vec<Action> {
        let mut actions = self.mute_all();
        actions.extend([Action::Join { peer: 0 }, self.await_request()]);

        let peer = self.below(2);
        actions.push(Action::SetPeerClock { peer, ahead: self.nearly_too_far() });
        // The partner gets a future-dated `updated`, or another member has a fast clock.
        actions.push(if peer == 0 { self.restart_of(peer) } else { Action::Join { peer } });
        actions.push(Action::SetPeerClock { peer, ahead: 0 });

        let key = self.key();
        actions.push(last_response(vec![self.value_entry(key, self.skew + 1)]));
        actions.extend(self.unmute_all());
        actions
    }

    /// Stops the node, and disturbs its wait. A node waits only for writes, and only until a peer
    /// answers, so the peers usually crash and the node usually writes before the stop.
    pub(super) fn ending(&mut self) -> Vec<Action> {
        let mut actions = Vec::new();
        if self.chance(0.8) {
            actions.extend((0..self.members).map(|peer| Action::Crash { peer }));
        }

        let most = WRITES_PER_ROUND.size();
        let burst = Action::Burst { count: pick!(self; most - 1, most, most + 1, most + 1) };
        actions.push(pick!(self; self.set(), self.set(), self.set(), self.wait(), burst));
        actions.push(Action::Stop);

        for _ in 0..7 {
            let peer = self.peer();
            let round = self.around(self.interval / 2);
            let heartbeats = Some(Vec::new());
            actions.push(pick!(self;
                self.wait(), self.wait(),
                Action::Wait { ms: round },
                self.pong(),
                Action::Send(SymbolicMessage { heartbeats, ..answer(peer) }),
                self.request(),
                self.gossip(),
                self.set(),
                Action::Join { peer },
                pick!(self; Action::Depart { peer }, self.restart_of(peer)),
                pick!(self; Action::Delete { key: self.key() }, self.step_clock(), self.response()),
            ));
        }
        actions
    }
}
