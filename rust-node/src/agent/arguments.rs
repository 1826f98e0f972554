//! Parsers for values that several commands take.

use std::time::Duration;

/// The longest duration that a flag accepts: one day.
const MAX_SECONDS: f64 = 86_400.0;

/// Parses a number of seconds that may have a fraction.
pub(super) fn seconds(text: &str) -> Result<Duration, String> {
    match text.parse::<f64>() {
        Ok(seconds) if (0.0..=MAX_SECONDS).contains(&seconds) => {
            Ok(Duration::from_secs_f64(seconds))
        }
        _ => Err(format!("expected a number of seconds from 0 to {MAX_SECONDS}, such as 0.5")),
    }
}

pub(super) fn positive_seconds(text: &str) -> Result<Duration, String> {
    let time = seconds(text)?;
    if time.is_zero() {
        return Err("expected more than 0 seconds".to_owned());
    }
    Ok(time)
}

/// Turns a port of 127.0.0.1, `HOST:PORT`, or the URL that `run` prints into `HOST:PORT`.
pub(super) fn host_and_port(text: &str) -> Result<String, String> {
    let address = text.trim_prefix("http://").trim_end_matches('/');
    let (host, port) = address.rsplit_once(':').unwrap_or(("127.0.0.1", address));
    match port.parse::<u16>() {
        Ok(port) => Ok(format!("{host}:{port}")),
        Err(_) => Err(format!("`{text}` is not a valid address; write PORT or HOST:PORT")),
    }
}
