//! The settings that a node would use, for `validate`.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::{Settings, key};
use mumbai_gossip::protocol::Parameters;

impl Settings {
    /// Every setting by its key in the file. Entries appear without their values, which may be secret.
    pub(in crate::cli) fn effective(&self, id: &str) -> Value {
        let keys = |entries: &[(String, Value)]| -> BTreeSet<String> {
            entries.iter().map(|(key, _)| key.clone()).collect()
        };
        let mut all = json!({
            "id": id,
            "host": self.host.as_deref().unwrap_or("127.0.0.1"),
            "port": self.port.unwrap_or(0),
            "advertise": self.advertise,
            "seed": self.seed,
            "cluster": self.cluster.as_deref().unwrap_or_default(),
            "legacy": self.legacy.unwrap_or(false),
            "metadata": self.metadata.iter().cloned().collect::<Map<_, _>>(),
            "set": keys(&self.set),
            "register": keys(&self.register),
            "key_file": self.key_file,
            "allow_unencrypted": self.allows_unencrypted(),
            "plain": self.key_file.as_ref().map(|_| self.plain.as_deref().unwrap_or("refuse")),
            "http": self.http,
            "http_token_file": self.http.as_ref().and(self.http_token_file.as_ref()),
            "http_read_token_file": self.http.as_ref().and(self.http_read_token_file.as_ref()),
            "http_strict_tokens": self.http_strict_tokens.unwrap_or(true),
            "http_drain": self.http_drain,
            "lease_ms": self.lease().as_millis(),
            "dns": self.dns,
            "isolation_timeout": self.isolation_timeout().as_secs(),
            "state_dir": self.state_dir,
            "log": self.log.as_deref().unwrap_or("info"),
            "log_format": self.log_format.as_deref().unwrap_or("text"),
        });

        for (name, default, _) in Parameters::TABLE {
            all[key(name)] = json!(self.parameters.get(&key(name)).unwrap_or(default));
        }
        all.sort_all_objects();
        all
    }
}

#[cfg(test)]
mod tests {
    use clap::{Arg, Command};

    use super::*;

    #[test]
    fn every_setting_is_shown() {
        let shown = Settings::default().effective("a");
        let command = Settings::arguments(Command::new(""));
        for flag in command.get_arguments().filter_map(Arg::get_long) {
            assert!(flag == "config" || shown.get(flag.replace('-', "_")).is_some(), "{flag}");
        }
    }
}
