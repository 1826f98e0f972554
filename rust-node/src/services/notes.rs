//! Notes, through which agents tell each other what the keys alone do not show.
//!
//! A deletion does not say whether a service was stopped or has failed, and a hidden registration
//! does not say whether its host crashed or was cut off. A note is the tombstone of a key that says
//! so. Nodes of every release replicate a tombstone and drop it after a day, and no program that
//! reads keys ever sees one.

use super::Address;
use mumbai_gossip::protocol::{Machine, Now};
use mumbai_gossip::wire::Entry;

const NOTE_PREFIX: &str = ".note/";
/// The number of notes about failures at which an agent adds no more.
pub(super) const MAX_FAILURES: usize = 10_000;
/// Half of `MAX_FAILURES` is reserved for services with fewer notes than this, so that a service
/// with short-lived workers or a crash loop cannot hide the outages of other services.
pub(super) const FEW_FAILURES: usize = 100;
/// The age in milliseconds at which an agent takes over a note of a failure. It limits the writes
/// if two agents keep getting reports of the same failure.
const TAKEOVER_AGE: u64 = 5_000;

/// Whether there is room for another note of a failure, given the number of such notes in the store
/// and how many of them are about the same service.
pub(super) fn has_room(in_store: usize, of_service: usize) -> bool {
    in_store < MAX_FAILURES / 2 || (in_store < MAX_FAILURES && of_service < FEW_FAILURES)
}

/// Why an instance is down although nobody stopped it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    Check,
    Exit,
    Expiry,
}

impl Cause {
    /// The name in notes and in the HTTP API.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Check => "check",
            Self::Exit => "exit",
            Self::Expiry => "expiry",
        }
    }

    pub(crate) fn parse(name: &str) -> Option<Self> {
        [Self::Check, Self::Exit, Self::Expiry].into_iter().find(|cause| cause.name() == name)
    }

    pub(super) fn explanation(self) -> &'static str {
        match self {
            Self::Check => "a health check is failing",
            Self::Exit => "the service exited with an error",
            Self::Expiry => "its registration was not renewed, so its process was probably killed",
        }
    }
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Failure {
    pub(crate) cause: Cause,
    pub(crate) address: Address,
}

#[derive(Debug, PartialEq)]
pub(super) enum Note<'a> {
    /// The instance with this key has failed. Any later write to the key ends the failure.
    Failed {
        key: &'a str,
        failure: Failure,
        /// The timestamp of the key's entry, if that is ahead of the writer's clock. The entry would
        /// otherwise pass for a later write.
        ahead: Option<u64>,
    },
    /// The writer lost the host with this id in a partition.
    Lost(&'a str),
    /// The writer's partition has healed, which cancels all earlier `Lost` notes.
    Healed,
    /// The host with this id is gone for good.
    Retired(&'a str),
    /// The host is not gone, which cancels the `Retired` note with this timestamp. Comparing the
    /// timestamps of the two notes instead would depend on their writers' clocks.
    Returned { host: &'a str, retired_at: u64 },
    /// A run that started at this time has taken the id of a retired host, so the instances of
    /// earlier runs stay retired.
    Replaced { host: &'a str, started: u64 },
}

impl<'a> Note<'a> {
    /// Returns `None` for a note that this version does not know.
    pub(super) fn parse(tombstone: &'a Entry) -> Option<Self> {
        let text = tombstone.key.strip_prefix(NOTE_PREFIX).filter(|_| tombstone.deleted)?;
        match text.split_once('/') {
            Some(("failed", rest)) => {
                let (cause, rest) = rest.split_once('/')?;
                let (address, key) = rest.split_once('/')?;
                let (cause, ahead) = match cause.split_once('@') {
                    Some((cause, ahead)) => (cause, Some(ahead.parse().ok()?)),
                    None => (cause, None),
                };
                let (cause, address) = (Cause::parse(cause)?, Address::parse(address)?);
                Some(Self::Failed { key, failure: Failure { cause, address }, ahead })
            }
            Some(("lost", host)) => Some(Self::Lost(host)),
            Some(("retired", host)) => Some(Self::Retired(host)),
            Some(("returned", rest)) => {
                let (retired_at, host) = rest.split_once('/')?;
                Some(Self::Returned { host, retired_at: retired_at.parse().ok()? })
            }
            Some(("replaced", rest)) => {
                let (started, host) = rest.split_once('/')?;
                Some(Self::Replaced { host, started: started.parse().ok()? })
            }
            _ => (text == "healed").then_some(Self::Healed),
        }
    }

    pub(super) fn key(&self) -> String {
        match self {
            Self::Failed { key, failure: Failure { cause, address }, ahead } => {
                let ahead = ahead.map(|timestamp| format!("@{timestamp}")).unwrap_or_default();
                format!("{NOTE_PREFIX}failed/{}{ahead}/{address}/{key}", cause.name())
            }
            Self::Lost(host) => format!("{NOTE_PREFIX}lost/{host}"),
            Self::Replaced { host, started } => format!("{NOTE_PREFIX}replaced/{started}/{host}"),
            Self::Healed => format!("{NOTE_PREFIX}healed"),
            Self::Retired(host) => format!("{NOTE_PREFIX}retired/{host}"),
            Self::Returned { host, retired_at } => {
                format!("{NOTE_PREFIX}returned/{retired_at}/{host}")
            }
        }
    }

    pub(super) fn write(&self, machine: &mut Machine, now: Now) {
        // This fails only if the key is too long or the store is full. The catalog then has to do
        // without the note.
        let _ = machine.write_tombstone(now, &self.key());
    }
}

/// Whether a note of a failure is still the last word on the instance at `key`.
pub(super) fn is_current(machine: &Machine, note: &Entry, key: &str, ahead: Option<u64>) -> bool {
    let covered = note.timestamp.max(ahead.unwrap_or(0));
    machine.get(key).is_none()
        && machine.stored_entry(key).is_none_or(|entry| entry.timestamp <= covered)
}

/// Deletes the key, if it exists, and notes the failure. Repeating the call writes nothing. Unless
/// the store [`has_room`], this only renews a note that it already holds.
pub(super) fn record_failure(
    machine: &mut Machine,
    own_id: &str,
    now: Now,
    key: &str,
    failure: Failure,
    has_room: bool,
) {
    let was_visible = machine.get(key).is_some() && machine.delete(now, key).is_ok();
    let ahead = machine.stored_entry(key).map(|it| it.timestamp).filter(|at| *at > now.wall);
    let note = Note::Failed { key, failure, ahead };
    let is_outdated = |stored: &Entry| {
        was_visible
            || !is_current(machine, stored, key, ahead)
            || needs_takeover(machine, own_id, stored, now)
    };
    if machine.stored_entry(&note.key()).map_or(has_room, |stored| is_outdated(stored)) {
        note.write(machine, now);
    }
}

/// Whether a note ties its instance to another agent, or to a previous run of this agent.
fn needs_takeover(machine: &Machine, own_id: &str, note: &Entry, now: Now) -> bool {
    now.wall.saturating_sub(note.timestamp) >= TAKEOVER_AGE
        && (note.timestamp < machine.started() || note.source_node != own_id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::services::note_index::NoteIndex;
    use crate::services::remains::Remains;
    use mumbai_gossip::Config;

    fn at(wall: u64) -> Now {
        Now { wall, mono: 0 }
    }

    #[test]
    fn notes_are_bounded_and_one_service_cannot_use_up_their_room() {
        let room = |count| [99, 100].map(|of_service| has_room(count, of_service));
        assert_eq!([4_999, 5_000, 10_000].map(room), [[true; 2], [true, false], [false; 2]]);
    }

    #[test]
    fn an_instance_that_fails_on_ever_new_ports_leaves_room_for_other_services() {
        let config = Config::new("a", "127.0.0.1:1".parse().unwrap());
        let mut machine = Machine::new(config, at(1_000), 1).unwrap();
        let mut index = NoteIndex::default();
        for port in 1..=5_001 {
            let address = Address::parse(&format!("a:{port}")).unwrap();
            let failure = Failure { cause: Cause::Exit, address };
            record_failure(
                &mut machine,
                "a",
                at(2_000),
                "loop/1",
                failure,
                index.has_room("loop/1"),
            );
            for (entry, is_stored) in machine.take_journal() {
                index.apply(&entry, is_stored);
            }
        }
        assert_eq!(index.failure_count, 5_000);
        assert_eq!(["loop/2", "db/1"].map(|key| index.has_room(key)), [false, true]);
    }

    #[test]
    fn without_room_a_failure_deletes_its_key_and_is_noted_only_if_it_was_before() {
        let config = Config::new("a", "127.0.0.1:1".parse().unwrap());
        let mut machine = Machine::new(config, at(1_000), 1).unwrap();
        let noted_at = [(2_000, false), (3_000, true), (4_000, false)].map(|(time, has_room)| {
            machine.register(at(time), "api/1", &"a:1".into()).unwrap();
            let failure = Failure { cause: Cause::Exit, address: Address::parse("a:1").unwrap() };
            record_failure(&mut machine, "a", at(time + 10), "api/1", failure, has_room);
            assert_eq!(machine.get("api/1"), None);
            machine.stored_entry(".note/failed/exit/a:1/api/1").map(|note| note.timestamp / 1_000)
        });
        assert_eq!(noted_at, [None, Some(3), Some(4)]);
    }

    #[test]
    fn an_agent_takes_over_an_old_note_of_another_agent_or_run() {
        let config = Config::new("a", "127.0.0.1:1".parse().unwrap());
        let mut machine = Machine::new(config, at(1_000), 1).unwrap();
        Note::Healed.write(&mut machine, at(2_000));
        let own = machine.stored_entry(&Note::Healed.key()).unwrap();
        let taken =
            [("a", 2_000), ("a", 500), ("b", 2_000), ("b", 8_000)].map(|(id, timestamp)| {
                let note = Entry { source_node: id.into(), timestamp, ..Entry::clone(own) };
                needs_takeover(&machine, "a", &note, at(9_000))
            });
        assert_eq!(taken, [false, true, true, false]);
    }

    #[test]
    fn a_failure_lasts_until_the_next_write_even_if_the_key_is_dated_ahead_of_the_clock() {
        for registered_at in [1_000, 60_000] {
            let config = Config::new("a", "127.0.0.1:1".parse().unwrap());
            let mut machine = Machine::new(config, at(1_000), 1).unwrap();
            machine.register(at(registered_at), "api/1", &"a:1".into()).unwrap();
            let failure = Failure { cause: Cause::Exit, address: Address::parse("a:1").unwrap() };
            record_failure(&mut machine, "a", at(2_000), "api/1", failure, true);
            let mut index = NoteIndex::default();
            let mut failures = |machine: &mut Machine| {
                for (entry, is_stored) in machine.take_journal() {
                    index.apply(&entry, is_stored);
                }
                Remains::read(machine, index.questions(["api/1".to_owned()].into())).failures.len()
            };
            assert_eq!((failures(&mut machine), machine.entries("").count()), (1, 0));
            machine.force_delete(at(3_000), "api/1").unwrap();
            assert_eq!(failures(&mut machine), 0);
            assert_eq!(machine.take_journal(), [], "nothing is read twice");
        }
    }
}
