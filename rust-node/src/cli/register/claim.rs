//! When `register` may write its key. This module does no I/O.

use serde_json::Value;

use crate::services::{Address, is_maintenance};

/// Whose value the key has.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Holder {
    Nobody,
    This,
    /// Another instance, such as this one's predecessor or successor.
    Other,
    /// The value puts the instance into maintenance.
    Operator,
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

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Claim {
    /// The key has not been read yet, or has been in maintenance since before this process started.
    New,
    /// The service has not been registered yet. It takes the key from an earlier instance.
    Waiting,
    Registered,
    /// The service has given up the key, and takes it back only if it is free.
    Withdrawn,
    /// Another process has set the key. The result of a check cannot change that.
    Yielded,
}

impl Claim {
    pub(super) fn after(self, holder: Holder) -> Self {
        match (self, holder) {
            (Self::New, Holder::Operator) => Self::New,
            (Self::New | Self::Waiting, Holder::Nobody | Holder::This | Holder::Other) => {
                Self::Waiting
            }
            (_, Holder::Other | Holder::Operator) => Self::Yielded,
            (Self::Yielded, Holder::Nobody | Holder::This) => Self::Withdrawn,
            (Self::Registered | Self::Withdrawn, Holder::Nobody | Holder::This) => self,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn maintenance_stops_every_claim_unless_it_began_before_the_process() {
        for claim in [Claim::Waiting, Claim::Registered, Claim::Withdrawn, Claim::Yielded] {
            let paused = claim.after(Holder::Operator);
            assert_eq!([paused, paused.after(Holder::Nobody)], [Claim::Yielded, Claim::Withdrawn]);
        }
        assert_eq!(Claim::New.after(Holder::Operator), Claim::New);
        assert_eq!(Claim::New.after(Holder::Nobody).after(Holder::Operator), Claim::Yielded);
    }

    #[test]
    fn a_value_without_an_address_is_maintenance_only_for_a_service_that_has_one() {
        let holder = |found: &str, own: &str| Holder::of(Some(&json!(found)), &json!(own));
        assert_eq!([holder("off", "a:1"), holder("maintenance", "x")], [Holder::Operator; 2]);
        assert_eq!([holder("off", "x"), holder("b:1", "a:1")], [Holder::Other; 2]);
    }
}
