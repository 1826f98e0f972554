//! The values of options that take a time, such as `90`, `90s` or `1.5m`.

use std::time::Duration;

use simulation::time::Micros;

const MINUTE: u64 = 60;
const HOUR: u64 = 60 * MINUTE;

/// Reads a number with a unit. A bare number means seconds.
pub(super) fn time(text: &str) -> Result<Micros, String> {
    let seconds = text.parse().ok().map(Micros::seconds);
    seconds.or_else(|| Micros::parse(text)).ok_or_else(|| {
        "expected a whole number of seconds, or a time such as 500ms, 90s, 5m or 1h".to_owned()
    })
}

/// Reads the time for a search.
pub(super) fn search_time(text: &str) -> Result<Duration, String> {
    match time(text)? {
        Micros::ZERO => Err("expected a time above 0".to_owned()),
        time => Ok(Duration::from_micros(time.0)),
    }
}

/// Returns when a search stops. A default time must not cut off a count that the user asked for.
pub(super) fn search_limit(time: Option<Duration>, count: Option<u64>) -> Option<Duration> {
    const DEFAULT: Duration = Duration::from_secs(MINUTE);
    if count.is_some() { time } else { time.or(Some(DEFAULT)) }
}

/// Reads the timeout of one start, response or test case, in seconds.
pub(super) fn timeout(text: &str) -> Result<u64, String> {
    whole_seconds(text, 1)
}

/// Reads the timeout of a whole run, in seconds.
pub(super) fn run_timeout(text: &str) -> Result<u64, String> {
    whole_seconds(text, 24)
}

/// Messages and replay commands state timeouts in whole seconds, so this rounds up.
fn whole_seconds(text: &str, max_hours: u64) -> Result<u64, String> {
    let seconds = time(text)?.0.div_ceil(Micros::seconds(1).0);
    if !(1..=max_hours * HOUR).contains(&seconds) {
        return Err(format!("expected a time from 1s to {max_hours}h"));
    }
    Ok(seconds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_has_a_unit_or_means_seconds() {
        assert_eq!(time("90"), Ok(Micros::seconds(90)));
        assert_eq!(time("1.5m"), Ok(Micros::seconds(90)));
        assert_eq!(time("250ms"), Ok(Micros::millis(250)));
        assert!(time("5 minutes").is_err());
    }

    #[test]
    fn only_a_given_time_cuts_off_a_count() {
        let given = Some(Duration::from_secs(5));
        assert_eq!(search_limit(None, Some(1_000)), None);
        assert_eq!(search_limit(given, Some(1_000)), given);
        assert_eq!(search_limit(None, None), Some(Duration::from_secs(60)));
    }

    #[test]
    fn a_timeout_is_rounded_up_to_whole_seconds_within_its_range() {
        assert_eq!(timeout("1500ms"), Ok(2));
        assert_eq!(timeout("3600"), Ok(3_600));
        assert_eq!(run_timeout("24h"), Ok(86_400));
        for refused in ["0", "0s", "3601", "2h", "-1", "18446744073709551615"] {
            assert!(timeout(refused).is_err(), "{refused}");
        }
    }
}
