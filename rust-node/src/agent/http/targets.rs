//! Services in the format of Prometheus's HTTP service discovery.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Serialize;
use serde_json::Value;

use crate::agent::services::Address;
use mumbai_gossip::wire::Entry;

/// One service, in the format of `http_sd`.
#[derive(Debug, Serialize)]
pub(super) struct Target {
    targets: [String; 1],
    labels: BTreeMap<String, String>,
}

/// The services among these entries.
pub(super) fn list(entries: &[Arc<Entry>]) -> Vec<Target> {
    entries.iter().filter_map(|entry| target(&entry.key, &entry.value.to_value())).collect()
}

fn target(key: &str, value: &Value) -> Option<Target> {
    let mut labels = BTreeMap::new();
    for (name, value) in value.as_object().into_iter().flatten() {
        let text = match value {
            Value::String(text) => text.clone(),
            Value::Number(_) | Value::Bool(_) => value.to_string(),
            _ => continue,
        };
        let allowed = |c: char| if c.is_ascii_alphanumeric() { c } else { '_' };
        let name: String = name.chars().map(allowed).collect();
        labels.insert(format!("__meta_mumbai_gossip_{name}"), text);
    }

    labels.insert("__meta_mumbai_gossip_key".to_owned(), key.to_owned());
    Some(Target { targets: [Address::of(value)?.to_string()], labels })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn other_fields_become_labels() {
        let target =
            target("api/1", &json!({"address": "a:80", "zone.id": "x", "key": 1, "tags": []}));
        let labels = json!({
            "__meta_mumbai_gossip_address": "a:80",
            "__meta_mumbai_gossip_key": "api/1",
            "__meta_mumbai_gossip_zone_id": "x",
        });
        assert_eq!(json!(target), json!({"targets": ["a:80"], "labels": labels}));
    }
}
