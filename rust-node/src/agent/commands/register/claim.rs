//! When `register` may write its key. This module does no I/O.

use serde_json::Value;

use crate::agent::services::{Address, is_maintenance};

/// Whose value the key has.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Holder {
    Nobody,
    This,
    /// Another instance, such as this one's predecessor or successor.
    Other,
    /// The value puts the instance into maintenance.
    Operator,
    /// The agent lacks the key, but has not finished its initial sync.
    Unknown,
}

impl Holder {
    pub(super) fn of(found: Option<&Value>, own: &Value) -> Self {
        match found {
            None => Self::Nobody,
            Some(found) if found == own => Self::This,
            Some(found) if is_maintenance(found) => Self::Operator,
            Some(found) if Address::of(own).is_some() && Address::of(found).is_none() => {
                Self::Operator
            }
            Some(_) => Self::Other,
        }
    }
}

/// This instance's relation to its key. Each read of the key advances it by [`after`](Self::after).
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Claim {
    /// The service has not been registered yet. It takes the key from an earlier instance.
    Waiting,
    Registered,
    /// The service has given up the key. Once it is healthy, it takes the key from any other
    /// instance, which may have crashed.
    Withdrawn,
    /// Another instance has taken the key while this one was healthy.
    Yielded,
    /// The key is in maintenance. The result of a check cannot change that.
    Paused,
}

impl Claim {
    pub(super) fn after(self, holder: Holder) -> Self {
        match (self, holder) {
            (_, Holder::Unknown) => self,
            (_, Holder::Operator) => Self::Paused,
            (Self::Waiting, _) => Self::Waiting,
            (Self::Withdrawn, _) => Self::Withdrawn,
            (Self::Registered | Self::Yielded | Self::Paused, Holder::Other) => Self::Yielded,
            (Self::Yielded | Self::Paused, Holder::Nobody | Holder::This) => Self::Withdrawn,
            (Self::Registered, Holder::Nobody | Holder::This) => Self::Registered,
        }
    }

    /// The claim of a service that has failed or is stopping.
    pub(super) fn withdrawn(self) -> Self {
        if matches!(self, Self::Registered | Self::Yielded) { Self::Withdrawn } else { self }
    }

    /// Whether the key must be left to another process.
    pub(super) fn is_suspended(self) -> bool {
        matches!(self, Self::Yielded | Self::Paused)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn maintenance_stops_every_claim_until_an_agent_knows_that_it_is_over() {
        for claim in [Claim::Waiting, Claim::Registered, Claim::Withdrawn, Claim::Yielded] {
            let paused = claim.after(Holder::Operator).withdrawn();
            assert_eq!(paused, Claim::Paused);
            assert_eq!(paused.after(Holder::Unknown), Claim::Paused);
            assert_eq!(paused.after(Holder::Nobody), Claim::Withdrawn);
        }
    }

    #[test]
    fn a_replaced_instance_takes_the_key_back_only_after_it_has_failed_and_recovered() {
        let replaced = Claim::Registered.after(Holder::Other);
        assert!(replaced.after(Holder::Other).is_suspended());

        for claim in [Claim::Registered, replaced] {
            assert!(!claim.withdrawn().after(Holder::Other).is_suspended());
        }
    }

    #[test]
    fn a_value_without_an_address_is_maintenance_only_for_a_service_that_has_one() {
        let holder = |found: &str, own: &str| Holder::of(Some(&json!(found)), &json!(own));
        assert_eq!(holder("off", "a:1"), Holder::Operator);
        assert_eq!(holder("maintenance", "x"), Holder::Operator);
        assert_eq!(holder("off", "x"), Holder::Other);
        assert_eq!(holder("b:1", "a:1"), Holder::Other);
    }
}
