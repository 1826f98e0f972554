//! Notes, through which agents tell each other what the keys alone do not show.
//!
//! A deletion does not say whether a service was stopped or has failed, and a hidden registration
//! does not say whether its host crashed or was cut off. A note is the tombstone of a key that says
//! so. Every node replicates a tombstone and drops it after a day, and no program that reads keys
//! ever sees one.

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
        if !tombstone.deleted {
            return None;
        }

        let text = tombstone.key.strip_prefix(NOTE_PREFIX)?;
        match text.split_once('/') {
            Some(("failed", rest)) => Self::parse_failure(rest),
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

    /// Parses `CAUSE[@AHEAD]/ADDRESS/KEY`.
    fn parse_failure(text: &'a str) -> Option<Self> {
        let (cause, rest) = text.split_once('/')?;
        let (address, key) = rest.split_once('/')?;
        let (cause, ahead) = match cause.split_once('@') {
            Some((cause, ahead)) => (cause, Some(ahead.parse().ok()?)),
            None => (cause, None),
        };

        let failure = Failure { cause: Cause::parse(cause)?, address: Address::parse(address)? };
        Some(Self::Failed { key, failure, ahead })
    }

    pub(super) fn key(&self) -> String {
        match self {
            Self::Failed { key, failure: Failure { cause, address }, ahead } => {
                let ahead = ahead.map_or_default(|timestamp| format!("@{timestamp}"));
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

/// Whether a note of a failure still applies, because `key` has not been written since.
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
    let timestamp = machine.stored_entry(key).map(|entry| entry.timestamp);
    let ahead = timestamp.filter(|timestamp| *timestamp > now.wall);
    let note = Note::Failed { key, failure, ahead };

    let is_due = match machine.stored_entry(&note.key()) {
        None => has_room,
        Some(stored) => {
            was_visible
                || !is_current(machine, stored, key, ahead)
                || needs_takeover(machine, own_id, stored, now)
        }
    };
    if is_due {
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
    use crate::agent::services::note_index::NoteIndex;
    use crate::agent::services::remains::Remains;
    use mumbai_gossip::Config;

    fn at(wall: u64) -> Now {
        Now { wall, mono: 0 }
    }

    /// The machine of the agent `a`, which starts at the time 1,000.
    fn new_machine() -> Machine {
        let config = Config::new("a", "127.0.0.1:1".parse().unwrap());
        Machine::new(config, at(1_000), 1).unwrap()
    }

    #[test]
    fn notes_are_bounded_and_one_service_cannot_use_up_their_room() {
        for (in_store, of_service, expected) in [
            (4_999, 99, true),
            (4_999, 100, true),
            (5_000, 99, true),
            (5_000, 100, false),
            (10_000, 99, false),
            (10_000, 100, false),
        ] {
            assert_eq!(has_room(in_store, of_service), expected, "{in_store}, {of_service}");
        }
    }

    #[test]
    fn an_instance_that_fails_on_ever_new_ports_leaves_room_for_other_services() {
        let mut machine = new_machine();
        let mut index = NoteIndex::default();
        for port in 1..=5_001 {
            let address = Address::parse(&format!("a:{port}")).unwrap();
            let failure = Failure { cause: Cause::Exit, address };
            let has_room = index.has_room("loop/1");
            record_failure(&mut machine, "a", at(2_000), "loop/1", failure, has_room);
            for change in machine.take_changes() {
                index.apply(&change);
            }
        }

        assert_eq!(index.failure_count, 5_000);
        assert!(!index.has_room("loop/2"));
        assert!(index.has_room("db/1"));
    }

    #[test]
    fn without_room_a_failure_deletes_its_key_and_is_noted_only_if_it_was_before() {
        let mut machine = new_machine();
        // Registers and fails the instance, and returns the second at which it was last noted.
        let mut fail_at = |time, has_room| {
            machine.register(at(time), "api/1", &"a:1".into()).unwrap();
            let failure = Failure { cause: Cause::Exit, address: Address::parse("a:1").unwrap() };
            record_failure(&mut machine, "a", at(time + 10), "api/1", failure, has_room);
            assert_eq!(machine.get("api/1"), None);
            machine.stored_entry(".note/failed/exit/a:1/api/1").map(|note| note.timestamp / 1_000)
        };

        assert_eq!(fail_at(2_000, false), None);
        assert_eq!(fail_at(3_000, true), Some(3));
        assert_eq!(fail_at(4_000, false), Some(4), "an existing note is renewed");
    }

    #[test]
    fn an_agent_takes_over_an_old_note_of_another_agent_or_run() {
        let mut machine = new_machine();
        Note::Healed.write(&mut machine, at(2_000));
        let own = machine.stored_entry(&Note::Healed.key()).unwrap();

        let is_taken_over = |writer: &str, timestamp| {
            let note = Entry { source_node: writer.into(), timestamp, ..Entry::clone(own) };
            needs_takeover(&machine, "a", &note, at(9_000))
        };
        assert!(!is_taken_over("a", 2_000), "this run");
        assert!(is_taken_over("a", 500), "a previous run");
        assert!(is_taken_over("b", 2_000), "another agent");
        assert!(!is_taken_over("b", 8_000), "a recent note");
    }

    #[test]
    fn a_failure_lasts_until_the_next_write_even_if_the_key_is_dated_ahead_of_the_clock() {
        for registered_at in [1_000, 60_000] {
            let mut machine = new_machine();
            machine.register(at(registered_at), "api/1", &"a:1".into()).unwrap();
            let failure = Failure { cause: Cause::Exit, address: Address::parse("a:1").unwrap() };
            let has_room = true;
            record_failure(&mut machine, "a", at(2_000), "api/1", failure, has_room);

            let mut index = NoteIndex::default();
            let mut failures = |machine: &mut Machine| {
                for change in machine.take_changes() {
                    index.apply(&change);
                }
                Remains::read(machine, index.questions(["api/1".to_owned()].into())).failures.len()
            };
            assert_eq!(failures(&mut machine), 1);
            assert_eq!(machine.entries("").count(), 0);

            machine.force_delete(at(3_000), "api/1").unwrap();
            assert_eq!(failures(&mut machine), 0);
            assert_eq!(machine.take_changes(), [], "nothing is read twice");
        }
    }
}
