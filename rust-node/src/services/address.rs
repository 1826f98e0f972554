//! A service's address, as found in the value of its key.

use serde_json::Value;

/// The address in the value of a service: `"HOST:PORT"`, or an object with `address`, or with `host`
/// and `port`. Anything else has none: the text goes into the configuration of other programs.
pub(crate) fn address(value: &Value) -> Option<String> {
    // A port from the environment is often text.
    let port = value["port"].as_str().map_or_else(|| value["port"].to_string(), str::to_owned);
    let text = match value {
        Value::String(text) => text.clone(),
        Value::Object(_) => match (&value["address"], value["host"].as_str()) {
            (Value::String(address), _) => address.clone(),
            (_, Some(host)) if host.contains(':') => format!("[{host}]:{port}"),
            (_, Some(host)) => format!("{host}:{port}"),
            _ => return None,
        },
        _ => return None,
    };
    let (host, port) = text.rsplit_once(':')?;
    let v6 = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let is_host = match v6 {
        Some(v6) => v6.parse::<std::net::Ipv6Addr>().is_ok(),
        None => is_name(host),
    };
    let is_port = port.bytes().all(|digit| digit.is_ascii_digit())
        && port.parse::<u16>().is_ok_and(|port| port > 0);
    (is_host && is_port).then_some(text)
}

/// Whether DNS can have this name, or it is an IPv4 address. Proxies refuse any other.
fn is_name(host: &str) -> bool {
    let is_label = |label: &str| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
        (1..=63).contains(&label.len())
            && label.chars().all(is_allowed)
            && label.trim_matches('-') == label
    };
    if host.chars().all(|c| c.is_ascii_digit() || c == '.') {
        return host.parse::<std::net::Ipv4Addr>().is_ok();
    }
    host.len() <= 253 && host.strip_suffix('.').unwrap_or(host).split('.').all(is_label)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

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
