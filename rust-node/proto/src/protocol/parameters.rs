//! The parameters of chapter 11, in one table.

use thiserror::Error;

use super::time::Millis;
use crate::prelude::*;
use crate::wire::SizeLimits;

/// A parameter is unknown or out of range.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ParameterError {
    /// No parameter has this name.
    #[error("there is no parameter `{0}`")]
    Unknown(String),
    /// The value is out of range.
    #[error("`{name}` must be {}, not {value}", range(name, *min, *max, *value))]
    Range {
        /// The parameter's name in the specification.
        name: &'static str,
        /// The minimum, which can depend on other parameters.
        min: u64,
        /// The maximum.
        max: u64,
        /// The value that was refused.
        value: u64,
    },
}

/// Describes the allowed range. The minimum of some parameters is another parameter's value.
fn range(name: &str, min: u64, max: u64, value: u64) -> String {
    if value > max {
        return format!("at most {max}");
    }
    match name {
        "suspectTimeout" => format!("greater than `gossipInterval` ({})", min.saturating_sub(1)),
        "failureTimeout" => format!("greater than `suspectTimeout` ({})", min.saturating_sub(1)),
        "verifyTimeout" | "reconnectInterval" | "syncInterval" => {
            format!("at least `gossipInterval` ({min})")
        }
        _ => format!("at least {min}"),
    }
}

/// Defines [`Parameters`]. Each row has the form
/// `field "name" = default, minimum, maximum, "description";`. The minimum is a function, because
/// it can depend on other parameters.
macro_rules! parameters {
    ($($field:ident $name:literal = $default:literal, $min:expr, $max:expr, $doc:literal;)*) => {
        /// The timeouts, intervals and limits of a node. All times are in milliseconds.
        ///
        /// [Chapter 11](crate#specification) gives their ranges, and marks the parameters that
        /// should be the same on every node.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub struct Parameters {
            $(#[doc = $doc] #[doc = concat!("\n\nDefault ", stringify!($default), ".")]
            pub $field: u64,)*
        }

        impl Default for Parameters {
            fn default() -> Self {
                Self { $($field: $default),* }
            }
        }

        impl Parameters {
            /// The name, default value and description of each parameter, in the order of the
            /// specification.
            pub const TABLE: &'static [(&'static str, u64, &'static str)] =
                &[$(($name, $default, $doc)),*];

            /// Sets a parameter by its name in the specification, such as `gossipInterval`. Call
            /// [`check`](Self::check) afterwards to validate the value.
            ///
            /// # Errors
            /// Returns [`ParameterError::Unknown`] if no parameter has this name.
            pub fn set(&mut self, name: &str, value: u64) -> Result<(), ParameterError> {
                match name {
                    $($name => self.$field = value,)*
                    _ => return Err(ParameterError::Unknown(name.to_owned())),
                }
                Ok(())
            }

            /// Checks that all parameters are in range.
            ///
            /// # Errors
            /// Returns [`ParameterError::Range`] for the first parameter that is out of range.
            pub fn check(&self) -> Result<(), ParameterError> {
                $({
                    let minimum: fn(&Self) -> u64 = $min;
                    let value = self.$field;
                    let min = minimum(self);
                    let max = $max;
                    if !(min..=max).contains(&value) {
                        return Err(ParameterError::Range { name: $name, min, max, value });
                    }
                })*
                Ok(())
            }
        }
    };
}

/// With its headers, a datagram of this size fits into the minimum MTU of IPv6, 1,280 bytes.
const SAFE_SIZE: usize = 1_232;

/// Keeps sums of times and counts far from overflow.
const MAX: u64 = 1 << 52;

parameters! {
    gossip_interval "gossipInterval" = 1_000, |_| 20, MAX, "Time between two rounds of gossip";
    suspect_timeout "suspectTimeout" = 3_500, |p| p.gossip_interval + 1, MAX, "Silence after which a member is SUSPECT";
    failure_timeout "failureTimeout" = 6_000, |p| p.suspect_timeout + 1, MAX, "Silence after which a member is DEAD";
    verify_timeout "verifyTimeout" = 2_000, |p| p.gossip_interval, MAX, "Time for a member to answer after it leaves or restarts";
    reconnect_interval "reconnectInterval" = 10_000, |p| p.gossip_interval, MAX, "Time between probes of lost members";
    dead_retention "deadRetention" = 60_000, |_| 0, MAX, "How long a DEAD member stays listed";
    remembered_retention "rememberedRetention" = 86_400_000, |_| 0, MAX, "How long the address of a removed member is still probed";
    sync_interval "syncInterval" = 10_000, |p| p.gossip_interval, MAX, "Time between anti-entropy exchanges";
    broadcast_interval "broadcastInterval" = 10, |_| 1, MAX, "Pause between two broadcasts, unless peers relay them quickly";
    fanout "fanout" = 3, |_| 1, 32, "Number of random members that receive a broadcast";
    max_packet_size "maxPacketSize" = 1_400, |_| 1_150, 65_507, "Largest datagram to send, in bytes; at the default, at most 1232 bytes are sent";
    compression_threshold "compressionThreshold" = 200, |_| 0, 16_384, "Longest message sent without trying to compress it, in bytes";
    max_members "maxMembers" = 1_024, |_| 1, MAX, "Maximum number of members";
    max_entries "maxEntries" = 65_536, |_| 1, MAX, "Number of entries at which writes of new keys are refused";
    max_tombstones "maxTombstones" = 1_048_576, |_| 1, MAX, "Maximum number of tombstones";
    max_future_skew "maxFutureSkew" = 86_400_000, |_| 0, MAX, "How far ahead an entry may be dated";
    tombstone_retention "tombstoneRetention" = 86_400_000, |_| 0, MAX, "How long deletions and registrations are kept";
    seal_window "sealWindow" = 300_000, |_| 0, MAX, "Clock skew at which encrypted datagrams are rejected";
    clock_warning "clockWarning" = 5_000, |_| 0, MAX, "Clock skew that causes a warning";
}

/// Defines a method for each of these public fields that returns its value as a duration.
macro_rules! durations {
    ($($field:ident),*) => {$(
        pub(super) fn $field(&self) -> Millis {
            Millis(self.$field)
        }
    )*};
}

impl Parameters {
    durations!(gossip_interval, suspect_timeout, failure_timeout, verify_timeout);
    durations!(reconnect_interval, sync_interval, broadcast_interval, max_future_skew);
    durations!(dead_retention, remembered_retention, tombstone_retention);

    /// The time between two ticks of chapter 1: a quarter of `gossipInterval`.
    pub(super) fn tick_interval(&self) -> Millis {
        Millis(self.gossip_interval.div_ceil(4))
    }

    /// Half of `gossipInterval`, which is the time between retries and the minimum time between
    /// two probes of one address (MGP1-DIS-005).
    pub(super) fn half_interval(&self) -> Millis {
        Millis(self.gossip_interval.div_ceil(2))
    }

    /// The silence after which a member is probed, so that it can answer before it becomes SUSPECT
    /// (MGP1-LIV-012).
    pub(super) fn probe_silence(&self) -> Millis {
        self.suspect_timeout() - self.half_interval()
    }

    /// The limits for encoding. The default `maxPacketSize` is more than some networks carry, so it
    /// stands for a smaller limit (MGP1-NET-005).
    pub(super) fn sizes(&self) -> SizeLimits {
        let is_default = self.max_packet_size == Self::default().max_packet_size;
        SizeLimits {
            max_packet_size: if is_default { SAFE_SIZE } else { count(self.max_packet_size) },
            compression_threshold: count(self.compression_threshold),
        }
    }
}

/// Converts a limit to a `usize`, saturating on platforms where it does not fit.
pub(super) fn count(value: u64) -> usize {
    usize::try_from(value).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_depend_on_other_parameters() {
        assert_eq!(Parameters::default().check(), Ok(()));

        let checked = |name: &str, value| {
            let mut parameters = Parameters::default();
            parameters.set(name, value).unwrap();
            parameters.check().map_err(|why| why.to_string())
        };
        assert_eq!(checked("suspectTimeout", 1_001), Ok(()));
        assert_eq!(checked("fanout", 32), Ok(()));

        let error = checked("suspectTimeout", 1_000).unwrap_err();
        assert_eq!(
            error,
            "`suspectTimeout` must be greater than `gossipInterval` (1000), not 1000"
        );
        let error = checked("verifyTimeout", 999).unwrap_err();
        assert_eq!(error, "`verifyTimeout` must be at least `gossipInterval` (1000), not 999");

        assert!(checked("failureTimeout", 3_000).is_err());
        assert!(checked("gossipInterval", 19).is_err());
        assert_eq!(checked("fanout", 33).unwrap_err(), "`fanout` must be at most 32, not 33");
        assert!(Parameters::default().set("gossip", 1).is_err());
    }
}
