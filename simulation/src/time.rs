//! Virtual time in whole microseconds.

use std::fmt;
use std::ops::{Add, AddAssign, Sub};

use serde::{Deserialize, Serialize};

/// Microseconds: the time since the start of a simulation, or a duration.
///
/// Additions saturate.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(try_from = "String")]
pub struct Micros(pub u64);

impl TryFrom<String> for Micros {
    type Error = String;
    fn try_from(text: String) -> Result<Self, String> {
        Self::parse(&text)
            .ok_or_else(|| format!("{text:?} is not a time such as \"250ms\" or \"1.5s\""))
    }
}

impl Micros {
    /// The start of a simulation, or no time.
    pub const ZERO: Micros = Micros(0);
    /// Later than every event.
    pub const MAX: Micros = Micros(u64::MAX);

    /// Whole milliseconds as microseconds.
    pub const fn millis(millis: u64) -> Self {
        Micros(millis.saturating_mul(1_000))
    }

    /// Whole seconds as microseconds.
    pub const fn seconds(seconds: u64) -> Self {
        Micros(seconds.saturating_mul(1_000_000))
    }

    /// Milliseconds, rounded down.
    pub const fn as_millis(self) -> u64 {
        self.0 / 1_000
    }

    /// Seconds, for display. Never used to decide an event.
    pub fn as_seconds(self) -> f64 {
        self.0 as f64 / 1e6
    }

    /// The time from `earlier` to this moment, or zero if `earlier` is later.
    pub const fn since(self, earlier: Micros) -> Micros {
        Micros(self.0.saturating_sub(earlier.0))
    }

    /// Reads `250us`, `20ms`, `1.5s`, `2m` or `1h`: a decimal number, directly followed by its
    /// unit.
    pub fn parse(text: &str) -> Option<Micros> {
        let digits = text.find(|c: char| !c.is_ascii_digit() && c != '.')?;
        let (number, unit) = text.split_at(digits);
        let scale: u64 = match unit {
            "us" => 1,
            "ms" => 1_000,
            "s" => 1_000_000,
            "m" => 60_000_000,
            "h" => 3_600_000_000,
            _ => return None,
        };

        let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
        if whole.is_empty() || fraction.is_empty() || fraction.len() > 9 || fraction.contains('.') {
            return None;
        }

        let whole = whole.parse::<u64>().ok()?.checked_mul(scale)?;
        let denominator = 10u64.pow(fraction.len() as u32);
        let fraction = fraction.parse::<u64>().ok()?.checked_mul(scale)? / denominator;
        whole.checked_add(fraction).map(Micros)
    }
}

impl Add for Micros {
    type Output = Micros;
    fn add(self, other: Micros) -> Micros {
        Micros(self.0.saturating_add(other.0))
    }
}

impl AddAssign for Micros {
    fn add_assign(&mut self, other: Micros) {
        *self = *self + other;
    }
}

impl Sub for Micros {
    type Output = Micros;
    fn sub(self, other: Micros) -> Micros {
        self.since(other)
    }
}

impl fmt::Display for Micros {
    /// The largest unit that shows the value exactly: `1500ms`, `20s`, `7us`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => write!(f, "0s"),
            micros if micros % 1_000_000 == 0 => write!(f, "{}s", micros / 1_000_000),
            micros if micros % 1_000 == 0 => write!(f, "{}ms", micros / 1_000),
            micros => write!(f, "{micros}us"),
        }
    }
}
