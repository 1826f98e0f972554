//! The phases of an instance, and the transitions between them.

use crate::agent::services::InstanceState;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// The key is visible, and its host is live.
    Passing,
    /// The key is still visible, but its host is lost.
    Leased,
    /// The key was hidden together with its host. The service may still be running.
    Lost,
    /// The service is not running properly, and nobody has stopped it.
    Failing,
    /// The host is lost, and nothing suggests that the service is running.
    Down,
    Maintenance,
    /// Somebody has stopped or deleted the instance. An unknown instance starts here too.
    Stopped,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Event {
    /// The key has a visible value that describes the instance.
    Registered,
    /// The key has a visible value without an address.
    Overwritten,
    /// The key's registration is hidden.
    Hidden,
    /// The registration is hidden, and a peer has noted that it lost the host in a partition.
    CutOff,
    /// A check has failed, the service has crashed, or the registration was not renewed.
    Failed,
    /// The key was deleted, and no failure explains that.
    Deleted,
    /// The store has dropped what it had for the key, as it does after a day.
    Dropped,
    HostLost,
    HostLive,
}

impl Phase {
    /// The transitions. The rows follow the order of `Event`, and the columns that of `Phase`.
    #[rustfmt::skip]
    const TABLE: [[Self; 7]; 9] = {
        use Phase::{Down, Failing, Leased, Lost, Maintenance as Maint, Passing, Stopped};
        [
            //                 Passing  Leased   Lost     Failing  Down     Maint    Stopped
            /* Registered  */ [Passing, Passing, Passing, Passing, Passing, Passing, Passing],
            /* Overwritten */ [Maint,   Maint,   Maint,   Maint,   Maint,   Maint,   Maint  ],
            /* Hidden      */ [Lost,    Lost,    Lost,    Failing, Down,    Down,    Down   ],
            /* CutOff      */ [Lost,    Lost,    Lost,    Lost,    Lost,    Lost,    Lost   ],
            /* Failed      */ [Failing, Failing, Failing, Failing, Down,    Failing, Failing],
            /* Deleted     */ [Stopped, Stopped, Stopped, Stopped, Stopped, Stopped, Stopped],
            /* Dropped     */ [Stopped, Down,    Down,    Failing, Down,    Stopped, Stopped],
            /* HostLost    */ [Leased,  Leased,  Lost,    Down,    Down,    Maint,   Stopped],
            /* HostLive    */ [Passing, Passing, Failing, Failing, Failing, Maint,   Stopped],
        ]
    };

    pub(super) fn after(self, event: Event) -> Self {
        Self::TABLE[event as usize][self as usize]
    }

    /// The state that operators see.
    pub(super) fn state(self) -> InstanceState {
        match self {
            Self::Passing => InstanceState::Passing,
            Self::Failing => InstanceState::Failing,
            Self::Leased | Self::Lost | Self::Down => InstanceState::Unreachable,
            Self::Maintenance => InstanceState::Maintenance,
            Self::Stopped => InstanceState::Deregistered,
        }
    }

    /// Whether readers see the instance's own entry.
    pub(super) fn is_visible(self) -> bool {
        matches!(self, Self::Passing | Self::Leased)
    }

    /// Whether the instance has lost its key although nobody wanted that.
    pub(super) fn is_missing(self) -> bool {
        matches!(self, Self::Lost | Self::Failing | Self::Down)
    }
}

#[cfg(test)]
mod tests {
    use super::Event::*;
    use super::Phase::*;
    use super::*;

    /// Every phase with every pair of events, and the phase that results.
    fn pairs() -> impl Iterator<Item = (Phase, [Event; 2], Phase)> {
        const EVENTS: [Event; 9] =
            [Registered, Overwritten, Hidden, CutOff, Failed, Deleted, Dropped, HostLost, HostLive];
        let pairs = EVENTS.into_iter().flat_map(|first| EVENTS.map(|second| [first, second]));
        pairs.flat_map(|events| {
            [Passing, Leased, Lost, Failing, Down, Maintenance, Stopped]
                .map(|start| (start, events, start.after(events[0]).after(events[1])))
        })
    }

    fn has_any(events: [Event; 2], wanted: &[Event]) -> bool {
        events.iter().any(|event| wanted.contains(event))
    }

    #[test]
    fn an_outage_lasts_until_the_key_is_written_or_deleted() {
        for (start, events, end) in pairs() {
            let is_outage = start.is_missing() || matches!(events[0], Hidden | CutOff | Failed);
            if is_outage && !has_any(events, &[Registered, Overwritten, Deleted]) {
                assert!(end.is_missing(), "{start:?} {events:?} {end:?}");
            }
        }
    }

    #[test]
    fn what_an_operator_has_done_does_not_depend_on_the_host() {
        for (start, events, end) in pairs() {
            match events {
                [Overwritten, HostLost | HostLive] | [_, Overwritten] => {
                    assert_eq!(end, Maintenance, "{start:?} {events:?}");
                }
                [Deleted, HostLost | HostLive | Dropped] | [_, Deleted] => {
                    assert_eq!(end, Stopped, "{start:?} {events:?}");
                }
                _ => {}
            }
        }
    }

    #[test]
    fn only_a_registration_or_a_peers_note_lets_an_instance_be_served_again() {
        let may_be_served = |phase: Phase| phase.is_visible() || phase == Lost;
        for (start, events, end) in pairs().filter(|(.., end)| may_be_served(*end)) {
            let has_reason = may_be_served(start) || has_any(events, &[Registered, CutOff]);
            assert!(has_reason, "{start:?} {events:?} {end:?}");
        }
    }

    #[test]
    fn an_instance_on_a_lost_host_is_neither_passing_nor_failing() {
        for (start, events, end) in pairs().filter(|(_, events, _)| events[1] == HostLost) {
            assert!(!matches!(end, Passing | Failing), "{start:?} {events:?}");
        }
    }

    #[test]
    fn repeating_an_event_changes_nothing() {
        for (start, [event, _], end) in pairs().filter(|(_, [first, second], _)| first == second) {
            assert_eq!(end, start.after(event), "{start:?} {event:?}");
        }
    }
}
