//! Chapter 7: the periodic GOSSIP, broadcasts, and the limits on probes.

use std::collections::{BTreeMap, BTreeSet};

use super::checks::Checked;
use super::members::{Duty, List, Member, Status};
use super::room::{entries_size, heartbeats_size};
use super::store::{Entries, Stored, describe};
use super::time::NEVER;
use super::{Message, MessageType, Model, Received, Sent, Time};

#[derive(Clone, Default)]
pub(super) struct Gossip {
    recent: BTreeMap<String, Recent>,
    queue: BTreeMap<String, Queued>,
    last_broadcast: Option<Time>,
    /// The last GOSSIP with a `pingId`, and the last such GOSSIP that can only have been periodic.
    last_gossip: Option<Time>,
    last_periodic: Option<Time>,
    /// The latest probes of each address.
    probed: BTreeMap<String, Vec<(Time, MessageType)>>,
    /// The last probe of each host, seeds aside, and the last while it had no listed member.
    host_probed: BTreeMap<String, Time>,
    stranger_probed: BTreeMap<String, Time>,
}

/// The last new entry of a key.
#[derive(Clone)]
struct Recent {
    entry: Stored,
    since: Time,
    /// Whether the node has to repeat it.
    repeat: Duty,
    /// Freedom: a node may repeat a recent entry that it has since replaced or dropped.
    versions: BTreeSet<u64>,
}

/// A key that the node has yet to broadcast.
#[derive(Clone, Default)]
struct Queued {
    /// Since when the broadcast is required. `None` if the node may leave it out.
    due: Option<Time>,
    /// Freedom: a node may broadcast each version of the key, or only the last.
    versions: BTreeSet<u64>,
}

fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

impl Model {
    pub(super) fn has_queued_entries(&self) -> bool {
        !self.gossip.queue.is_empty()
    }

    /// Notes the entries that changed the store in this step.
    pub(super) fn note_new_entries(&mut self, actual: &Entries) {
        let changes = self.step.changes.clone();
        for entry in changes.merged.values().chain(changes.own.values()) {
            let is_new = self.is_new(entry, actual);
            let is_synced = self.came_in(entry, Some(MessageType::Response));
            if is_new != Duty::MustNot {
                self.note_new_entry(entry, is_new, if is_synced { Duty::MustNot } else { is_new });
            }
        }
        // Freedom: a node need not broadcast an entry that it has dropped, or that has expired.
        let mut queue = std::mem::take(&mut self.gossip.queue);
        for (key, queued) in &mut queue {
            queued.due.take_if(|_| actual.get(key).is_none_or(|held| self.is_expired(held)));
        }
        self.gossip.queue = queue;
    }

    /// Whether the node treats an entry that changed its store as new. Freedom: it has the choice if
    /// it has already replaced or dropped the entry, or is about to drop it.
    pub(super) fn is_new(&self, entry: &Stored, actual: &Entries) -> Duty {
        let is_held = actual.get(&*entry.key) == Some(entry);
        if !actual.contains_key(&*entry.key) && self.is_evicted_on_arrival(entry) {
            Duty::MustNot
        } else if is_held && !self.is_over_limit(actual, entry.deleted) {
            Duty::Must
        } else {
            Duty::May
        }
    }

    pub(super) fn note_new_entry(&mut self, entry: &Stored, repeat: Duty, broadcast: Duty) {
        let key = entry.key.to_string();
        let mut versions =
            self.gossip.recent.remove(&key).map(|it| it.versions).unwrap_or_default();
        versions.insert(entry.digest);
        let recent = Recent { entry: entry.clone(), since: self.now, repeat, versions };
        self.gossip.recent.insert(key.clone(), recent);
        // An entry from a SYNC can take the place of a queued version, but is not queued itself.
        if broadcast != Duty::MustNot || self.gossip.queue.contains_key(&key) {
            let queued = self.gossip.queue.entry(key).or_default();
            queued.due = (broadcast == Duty::Must).then_some(self.now);
            queued.versions.insert(entry.digest);
        }
    }

    pub(super) fn check_destinations(&self, sent: &[Sent]) -> Checked {
        for Sent { to, message: Message { kind, .. } } in sent {
            if *kind == MessageType::Membership {
                require!(self, "LIV-019/early" => false,
                    expected "no MEMBERSHIP message before the node leaves", got "one to {to}");
            } else if !matches!(kind, MessageType::Ping | MessageType::Pong) {
                require!(self, "DIS-007/live" => self.is_live(to) || self.was_live(to),
                    expected "only PING and PONG to {to}, which is not a live member", got "a {kind}");
            }
        }
        Ok(())
    }

    /// The time of the last probe that can keep the node from probing the address.
    ///
    /// Freedom: periodic probes may count for MGP1-DIS-005, and DEAD members need not count as
    /// members in MGP1-DIS-006.
    pub(super) fn last_limiting_probe(&self, address: &str) -> Time {
        let own = self.gossip.probed.get(address).and_then(|probes| probes.last());
        let own = own.map_or(NEVER, |(time, _)| *time);
        let has_member =
            self.live().any(|(other, _)| host(other) == host(address) && self.was_live(other));
        if has_member || self.config.is_seed(address) {
            return own;
        }
        own.max(self.gossip.host_probed.get(host(address)).copied().unwrap_or(NEVER))
    }

    /// Whether a periodic GOSSIP at this time would not be too early.
    fn may_be_periodic(&self, time: Time) -> bool {
        let (interval, last) =
            (self.config.gossip_interval, self.gossip.last_periodic.unwrap_or(NEVER));
        // Freedom: after a pause, a node may catch up with its schedule.
        10 * (time - last + 1).min(interval) >= 9 * interval
            || time - self.timers.resumed < 2 * interval
    }

    /// Checks the rate of probes. A GOSSIP without another reason must be the periodic one.
    pub(super) fn check_probe_limits(
        &mut self,
        to: &str,
        kind: MessageType,
        has_reason: bool,
    ) -> Checked {
        let (now, half) = (self.now, self.config.half_interval());
        let is_periodic = kind == MessageType::Gossip && !has_reason;
        if is_periodic {
            let pause = now - self.gossip.last_periodic.unwrap_or(NEVER);
            require!(self, "DIS-001/early" => self.may_be_periodic(now),
                expected "one periodic GOSSIP per gossipInterval, ± 10 %", got "two within {pause} ms");
            self.gossip.last_periodic = Some(now);
        }
        if kind == MessageType::Gossip {
            self.gossip.last_gossip = Some(now);
        }

        let probes = self.gossip.probed.entry(to.to_owned()).or_default();
        probes.retain(|(time, _)| now - time < half);
        probes.push((now, kind));
        let probes = probes.clone();
        // A GOSSIP just before the last known periodic one cannot have been periodic too.
        let is_exempt = |(time, kind): &(Time, MessageType)| {
            *kind == MessageType::Gossip
                && (Some(*time) == self.gossip.last_periodic || self.may_be_periodic(*time))
        };
        let (count, limit) = (probes.len(), 1 + usize::from(probes.iter().any(is_exempt)));
        require!(self, "DIS-005/rate" => count <= limit,
            expected "one probe of {to} per {half} ms, apart from the periodic GOSSIP", got "{count}");

        if self.config.is_seed(to) {
            return Ok(());
        }
        let host = host(to);
        self.gossip.host_probed.insert(host.to_owned(), now);
        let mut listed = self.members.list.keys().chain(self.step.members_before.keys());
        if !listed.any(|address| self::host(address) == host)
            && let Some(last) = self.gossip.stranger_probed.insert(host.to_owned(), now)
        {
            let pause = now - last;
            require!(self, "DIS-006/rate" => pause >= half,
                expected "one probe per {half} ms to the host {host}, which has no member",
                got "two within {pause} ms");
        }
        Ok(())
    }

    /// Checks the heartbeats and recent entries in a probe, or in the answer to `probe`.
    pub(super) fn check_payload(&self, message: &Message, probe: Option<&Received>) -> Checked {
        self.check_heartbeats(message, probe)?;
        self.check_recent_entries(message, probe.is_some())?;
        self.check_lease_items(message)
    }

    /// The greatest age that a heartbeat of the member can have.
    fn greatest_age(&self, member: &Member) -> Time {
        (self.now - member.last_sign) / 100 + 1
    }

    /// Whether a probe, or the answer to `probe`, needs a heartbeat of the address if there is
    /// room.
    /// Freedom: a member that is due to become SUSPECT may count as SUSPECT.
    pub(super) fn needs_heartbeat(&self, address: &str, probe: Option<&Received>) -> bool {
        let theirs = probe.and_then(|probe| probe.message.heartbeats.get(address));
        [&self.step.members_before, &self.members.list].iter().all(|list| {
            list.get(address).is_some_and(|member| {
                member.status == Status::Alive
                    && !self.may_be_suspect(member)
                    && theirs.is_none_or(|theirs| *theirs > self.greatest_age(member))
            })
        })
    }

    /// Freedom: an answer may show the state from before or after the node applied the probe, and
    /// an age may be rounded up in either way.
    fn check_heartbeats(&self, message: &Message, probe: Option<&Received>) -> Checked {
        let name = if probe.is_some() { "LIV-002/heartbeats" } else { "DIS-002/heartbeats" };
        let is_alive = |member: &Member| member.status == Status::Alive;
        let addresses = self.members.list.keys().chain(message.heartbeats.keys());
        for address in addresses.collect::<BTreeSet<_>>() {
            let versions = [self.step.members_before.get(address), self.members.list.get(address)];
            let Some(heard) = versions.iter().flatten().map(|it| it.heard).reduce(|a, b| a.or(b))
            else {
                require!(self, name => false, expected "heartbeats of members only", got "one of {address}");
                continue;
            };
            let least = ((self.now - heard.max + 99) / 100).max(1);
            let most = versions.iter().flatten().map(|it| self.greatest_age(it)).fold(1, Time::max);
            let theirs = probe.and_then(|probe| probe.message.heartbeats.get(address));
            let Some(age) = message.heartbeats.get(address) else {
                let is_needed = self.needs_heartbeat(address, probe);
                // Freedom: a node may keep a part of the datagram for entries that do not all fit.
                let has_room = || {
                    self.has_room_for_all(message)
                        || message.heartbeats.is_empty()
                            && self.fits(message, heartbeats_size([address]))
                };
                require!(self, name => !is_needed || !has_room(),
                    expected "a heartbeat of {address}, which is ALIVE", got "none");
                continue;
            };
            require!(self, name => versions.into_iter().flatten().any(is_alive),
                expected "heartbeats of ALIVE members only", got "one of {address}");
            require!(self, name => (least..=most).contains(age),
                expected "a heartbeat of {address} from {least} to {most}", got "{age}");
            if let Some(theirs) = theirs {
                require!(self, "LIV-002/only-newer" => theirs > age,
                    expected "no heartbeat of {address}, because the probe has {theirs}", got "{age}");
            }
        }
        Ok(())
    }

    /// Whether the message has room for the heartbeats of all live members, and for all entries
    /// that the node may regard as recent.
    fn has_room_for_all(&self, message: &Message) -> bool {
        let members = self.members.list.keys().filter(|it| self.is_live(it) || self.was_live(it));
        let heartbeats = members.filter(|address| !message.heartbeats.contains_key(*address));
        let recent = self.gossip.recent.values().map(|recent| &recent.entry);
        let entries = recent.filter(|entry| !message.entries.contains_key(&*entry.key));
        self.fits(message, heartbeats_size(heartbeats) + entries_size(entries))
    }

    fn check_recent_entries(&self, message: &Message, is_answer: bool) -> Checked {
        let (recent_for, before) = (3 * self.config.gossip_interval, &self.step.entries_before);
        for (key, entry) in &message.entries {
            let held = self.entries.get(key);
            let is_known = [held, before.get(key), self.step.changes.merged.get(key)]
                .contains(&Some(entry))
                || self.gossip.recent.get(key).is_none_or(|it| it.versions.contains(&entry.digest));
            let holds = describe(held);
            require!(self, "JSN-014/relayed" => is_known, expected "{key:?} as {holds}", got "{entry}");
            let since = self.gossip.recent.get(key).map(|it| self.timers.resumed.max(it.since));
            let is_recent =
                since.is_some_and(|it| self.now - it <= recent_for + self.config.half_interval());
            let name = match since {
                None if entry.deleted && self.config.implements.recovery => "REC-003/not-recent",
                _ if is_answer => "LIV-002/only-recent",
                _ => "DIS-002/only-recent",
            };
            require!(self, name => is_recent || self.is_stopping(),
                expected "only recent entries", got "{key:?}, which holds {entry}");
        }
        let is_required = |entry: &&Stored| {
            let recent = self.gossip.recent.get(&*entry.key);
            recent.is_some_and(|it| it.repeat == Duty::Must && self.now - it.since < recent_for)
                && before.get(&*entry.key) == Some(entry)
                && !self.is_expired(entry)
        };
        let required: Vec<&Stored> = self.entries.values().filter(is_required).collect();
        if required.is_empty() {
            return Ok(());
        }
        // Freedom: if not all recent entries fit, a node need not find the largest selection.
        let is_missing = |entry: &&Stored| {
            // Of two recent versions of a key, the dropped one can be the one that wins.
            let wins = |sent: &Stored| {
                !self.is_future(sent.time())
                    && (sent.timestamp, sent.digest) >= (entry.timestamp, entry.digest)
            };
            !message.entries.get(&*entry.key).is_some_and(|sent| sent == *entry || wins(sent))
        };
        let missing: Vec<&Stored> = required.into_iter().filter(is_missing).collect();
        // Freedom: the writes that a leaving node broadcasts again may count as recent, and take
        // room.
        let has_room = self.has_room_for_all(message) && !self.is_stopping()
            || message.entries.is_empty()
                && missing.iter().any(|entry| self.fits(message, entries_size([*entry])));
        let keys: Vec<&str> = missing.iter().map(|entry| &*entry.key).collect();
        let name = if is_answer { "LIV-002/recent" } else { "DIS-002/recent" };
        require!(self, name => missing.is_empty() || !has_room,
            expected "the recent entries that fit", got "a message without {keys:?}");
        Ok(())
    }

    pub(super) fn check_broadcast(&mut self, sent: &[Sent]) -> Checked {
        let broadcasts: Vec<&Sent> = sent.iter().filter(|it| it.message.is_broadcast()).collect();
        let Some(first) = broadcasts.first() else { return Ok(()) };
        if let Some(last) = self.gossip.last_broadcast.replace(self.now) {
            let (pause, interval) = (self.now - last, self.config.broadcast_interval);
            require!(self, "DIS-004/early" => pause >= interval,
                expected "{interval} ms between two broadcasts", got "{pause} ms");
        }
        let mut targets: BTreeMap<u64, (&Stored, Vec<&String>)> = BTreeMap::new();
        for Sent { to, message } in &broadcasts {
            for entry in message.entries.values() {
                targets.entry(entry.digest).or_insert((entry, Vec::new())).1.push(to);
            }
        }
        for (entry, targets) in targets.values() {
            self.check_broadcast_entry(entry, targets)?;
        }
        for (entry, _) in targets.values() {
            let is_last = self.entries.get(&*entry.key) == Some(entry);
            let queued = self.gossip.queue.get_mut(&*entry.key);
            if queued.is_some_and(|it| {
                it.versions.remove(&entry.digest) && (is_last || it.versions.is_empty())
            }) {
                self.gossip.queue.remove(&*entry.key);
            }
        }
        // Freedom: a node may spread entries over several broadcasts if they need several datagrams.
        let left =
            self.gossip.queue.iter().filter(|(_, it)| it.due.is_some_and(|due| due < self.now));
        let left: Vec<&String> = left.map(|(key, _)| key).collect();
        // The writes that a leaving node broadcasts again take room too.
        let queued = self.entries.values().filter(|entry| {
            self.gossip.queue.contains_key(&*entry.key) || self.may_broadcast_again(entry)
        });
        let is_small = targets.len() == first.message.entries.len()
            && self.fits(&first.message, entries_size(queued));
        require!(self, "DIS-004/complete" => left.is_empty() || !is_small,
            expected "a broadcast of all new entries", got "one without {left:?}");
        Ok(())
    }

    fn check_broadcast_entry(&self, entry: &Stored, targets: &[&String]) -> Checked {
        let key = &*entry.key;
        let is_queued =
            self.gossip.queue.get(key).is_some_and(|it| it.versions.contains(&entry.digest));
        let is_evicted = entry.deleted && !self.entries.contains_key(key);
        let name = if is_evicted && self.config.implements.recovery {
            "REC-003/not-new"
        } else {
            "DIS-003/once"
        };
        require!(self, name => is_queued || self.may_broadcast_again(entry),
            expected "broadcasts of new entries only", got "{key:?} with {entry}");
        let live: Vec<&String> = self.live().map(|(address, _)| address).collect();
        let lists = [&self.members.list, &self.step.members_before];
        require!(self, "DIS-003/targets" => lists.iter().any(|list| self.are_targets(targets, list)),
            expected "{key:?} to go once to the neighbors and to `fanout` random members of {live:?}",
            got "{targets:?}");
        Ok(())
    }

    /// Freedom: the random members may include neighbors.
    fn are_targets(&self, targets: &[&String], members: &List) -> bool {
        let (own, fanout) = ((&self.config.id, &self.config.address), self.config.fanout);
        let live = members.iter().filter(|(_, member)| member.is_live());
        let mut ring: Vec<_> = live.map(|(address, member)| (&member.id, address)).collect();
        ring.sort_by_key(|place| (*place < own, *place));
        let count = ring.len();
        let is_needed = |place: usize| count < fanout + 4 || place < 2 || place >= count - 2;
        let distinct: BTreeSet<&String> = targets.iter().copied().collect();
        distinct.len() == targets.len()
            && (fanout.min(count)..=fanout + 4).contains(&targets.len())
            && (0..count).all(|place| !is_needed(place) || distinct.contains(ring[place].1))
    }

    pub(super) fn gossip_deadlines(&mut self) -> Checked {
        let recent_for = 4 * self.config.gossip_interval;
        let (now, resumed) = (self.now, self.timers.resumed);
        self.gossip.recent.retain(|_, it| now - resumed.max(it.since) <= recent_for);
        if self.live().next().is_none() {
            return Ok(());
        }
        let limit = self.config.gossip_interval * 11 / 10 + 1;
        let last = self.gossip.last_gossip.unwrap_or(NEVER);
        self.due("DIS-001/late", "a GOSSIP with a pingId".to_owned(), limit, last)?;
        // Freedom: a node may collect new entries for a `broadcastInterval`.
        for (key, queued) in self.gossip.queue.clone() {
            let Some(due) = queued.due else { continue };
            let (limit, last) = (self.config.broadcast_interval, self.gossip.last_broadcast);
            let restarted = due.max(last.unwrap_or(NEVER));
            self.due("DIS-004/late", format!("a broadcast of {key:?}"), limit, restarted)?;
        }
        Ok(())
    }
}
