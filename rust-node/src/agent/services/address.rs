//! A service's address, as found in the value of its key.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use serde_json::Value;

/// The longest DNS name and label, in bytes.
const MAX_NAME: usize = 253;
pub(crate) const MAX_LABEL: usize = 63;

/// A valid `HOST:PORT`. Its text is safe to put into the configuration of another application.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Address {
    /// A host name or an IP address, without brackets.
    host: Arc<str>,
    port: u16,
    /// The parsed host, which each DNS query needs.
    ip: Option<IpAddr>,
}

impl Address {
    /// Finds the address in a value: the string `HOST:PORT`, an object with `address`, or an
    /// object with `host` and `port`.
    pub(crate) fn of(value: &Value) -> Option<Self> {
        if let Some(text) = value.as_str().or(value["address"].as_str()) {
            return Self::parse(text);
        }

        // A port that came from an environment variable is often a string.
        let port = match &value["port"] {
            Value::String(port) => port.clone(),
            other => other.to_string(),
        };
        match value["host"].as_str()? {
            host if host.contains(':') => Self::parse(&format!("[{host}]:{port}")),
            host => Self::parse(&format!("{host}:{port}")),
        }
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (host, port) = text.rsplit_once(':')?;
        let host = match host.strip_circumfix('[', ']') {
            Some(v6) if v6.parse::<Ipv6Addr>().is_ok() => v6,
            None if is_name_or_ipv4(host) => host,
            _ => return None,
        };

        // The parser alone would accept a leading `+`.
        if !port.bytes().all(|digit| digit.is_ascii_digit()) {
            return None;
        }
        let port = port.parse().ok().filter(|port| *port > 0)?;
        Some(Self { host: host.into(), port, ip: host.parse().ok() })
    }

    pub(crate) fn host(&self) -> &str {
        &self.host
    }

    /// The IP address, unless the host is a name.
    pub(crate) fn ip(&self) -> Option<IpAddr> {
        self.ip
    }

    /// Says why no other host can connect to this address, if that is certain.
    pub(crate) fn problem(&self) -> Option<String> {
        let ip = self.ip.filter(|ip| ip.to_canonical().is_unspecified())?;
        Some(format!("other hosts cannot connect to {ip}; register the host's own IP address"))
    }

    pub(crate) fn port(&self) -> u16 {
        self.port
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port, .. } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

fn is_name_or_ipv4(host: &str) -> bool {
    if host.chars().all(|c| c.is_ascii_digit() || c == '.') {
        return host.parse::<Ipv4Addr>().is_ok();
    }

    let is_label = |label: &str| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
        (1..=MAX_LABEL).contains(&label.len())
            && label.chars().all(is_allowed)
            && label.trim_matches('-') == label
    };
    // nginx reads `unix:80` as the path of a socket.
    !host.eq_ignore_ascii_case("unix")
        && host.len() <= MAX_NAME
        && host.trim_suffix('.').split('.').all(is_label)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn address(value: &Value) -> Option<String> {
        Address::of(value).map(|address| address.to_string())
    }

    #[test]
    fn an_address_is_one_whatever_the_form_of_the_value() {
        for value in [
            json!("10.0.0.1:80"),
            json!({"address": "10.0.0.1:80", "zone": 1}),
            json!({"host": "10.0.0.1", "port": 80}),
            json!({"host": "10.0.0.1", "port": "80"}),
        ] {
            assert_eq!(address(&value).as_deref(), Some("10.0.0.1:80"), "{value}");
        }
        assert_eq!(
            address(&json!({"host": "fd00::1", "port": 80})).as_deref(),
            Some("[fd00::1]:80")
        );

        for value in [
            json!(80),
            json!("a"),
            json!("a:0"),
            json!("unix:80"),
            json!({"host": "UNIX", "port": 80}),
            json!("a:+80"),
            json!("a:80;"),
            json!("a b:80"),
            json!("db..example:80"),
            json!("-db:80"),
            json!("10.0.0.256:80"),
            json!(format!("{}.example:80", "a".repeat(64))),
            json!("fd00::1:80"),
            json!({"port": 80}),
            json!({"host": "a"}),
            json!({"host": "a", "port": "80;"}),
        ] {
            assert_eq!(address(&value), None, "{value}");
        }
    }
}
