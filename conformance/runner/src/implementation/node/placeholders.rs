//! The placeholders in the command of a node, and which of them a case needs.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use serde_json::Value;

use super::{NodeSettings, Patience, Timing};
use crate::implementation::command::CommandLine;
use crate::implementation::command::template::{Piece, TemplateError, Values, pieces};
use crate::oracle::Plain;
use crate::text::ascii_json;

/// The default `gossipInterval`, in milliseconds (chapter 11).
const DEFAULT_INTERVAL: u64 = 1_000;
/// How many times longer the timeouts of a node with [`Patience::Long`] are.
const PATIENCE_FACTOR: u64 = 10;

/// All placeholders and their meanings.
pub const PLACEHOLDERS: [(&str, &str); 25] = [
    ("id", "the node id; required"),
    ("port", "the UDP port to listen on; required"),
    ("host", "the IP address to listen on; without it, listen on 127.0.0.1"),
    ("seed", "HOST:PORT of a seed node; any number"),
    ("cluster", "the cluster name; none or one"),
    ("advertise", "HOST:PORT at which peers reach the node; none or one"),
    ("legacy", "true to accept version 0 (chapter 9); otherwise omitted"),
    ("set", "KEY=JSON, an entry to write at startup; any number"),
    ("register", "KEY=JSON, a registration to write at startup; any number"),
    ("metadata", "KEY=JSON, a field of the node's metadata; any number"),
    ("key_file", "the path of a key file (chapter 15); none or one"),
    ("plain", "the plaintext mode, send or accept; omitted for refuse"),
    ("lease_ms", "the node's own lease (chapter 18); none or one"),
    ("gossip_interval_ms", "gossipInterval"),
    ("suspect_timeout_ms", "suspectTimeout"),
    ("failure_timeout_ms", "failureTimeout"),
    ("verify_timeout_ms", "verifyTimeout"),
    ("reconnect_interval_ms", "reconnectInterval"),
    ("dead_retention_ms", "deadRetention"),
    ("sync_interval_ms", "syncInterval"),
    ("max_members", "maxMembers; none or one"),
    ("max_entries", "maxEntries; none or one"),
    ("max_tombstones", "maxTombstones; none or one"),
    ("remembered_retention_ms", "rememberedRetention; none or one"),
    ("tombstone_retention_ms", "tombstoneRetention; none or one"),
];

/// The table of [`PLACEHOLDERS`] for `--help`.
pub fn help() -> String {
    let mut text = String::from(
        "Placeholders in a node's command. Without a value, a placeholder and the flag before it \
         are omitted; with several values, both are repeated. Names such as gossipInterval are the \
         parameters of chapter 11. `mumbai-conformance spec placeholders` has examples.\n",
    );
    for (name, meaning) in PLACEHOLDERS {
        text.push_str(&format!("  {:<26}{meaning}\n", format!("{{{name}}}")));
    }
    text
}

/// Checks that the command has all required placeholders and no unknown ones.
pub fn check(command: &CommandLine) -> Result<(), TemplateError> {
    command.fill(&values(&NodeSettings::default(), Timing::scaled(DEFAULT_INTERVAL)))?;
    for needed in ["id", "port"] {
        if !command.has(needed) {
            return Err(TemplateError::Missing(needed));
        }
    }
    Ok(())
}

/// Returns the value of an environment variable as the commands get it. Other names in braces are
/// common in such values, as in a log format, so only those of placeholders need double braces.
///
/// # Errors
/// The value has a placeholder, in any spelling.
pub(crate) fn literal_variable(value: &str) -> Result<String, TemplateError> {
    let letters = |name: &str| name.replace(['_', '-'], "").to_lowercase();
    let is_known = |name| PLACEHOLDERS.iter().any(|(known, _)| letters(known) == letters(name));
    let expand = |piece| match piece {
        Piece::Text(text) => Ok(text.to_owned()),
        Piece::Placeholder(name) if is_known(name) => {
            Err(TemplateError::Misplaced(name.to_owned()))
        }
        Piece::Escaped(name) if !is_known(name) => Ok(["{{", name, "}}"].concat()),
        Piece::Placeholder(name) | Piece::Escaped(name) => Ok(["{", name, "}"].concat()),
    };
    pieces(value).into_iter().map(expand).collect()
}

/// The times of a node with these settings. Times without a placeholder have their defaults.
pub fn timing(command: &CommandLine, settings: &NodeSettings) -> Timing {
    if let Some(timing) = settings.exact_timing {
        return timing;
    }

    let gossip_interval_ms = settings.gossip_interval_ms;
    let default = Timing::scaled(DEFAULT_INTERVAL);
    if settings.has_default_timing || !command.has("gossip_interval_ms") {
        return default;
    }

    let mut wanted = Timing::scaled(gossip_interval_ms);
    wanted.dead_retention = settings.dead_retention_ms.unwrap_or(wanted.dead_retention);
    if let Some(intervals) = settings.sync_intervals {
        wanted.sync_interval = intervals * gossip_interval_ms;
    }
    // A longer `suspectTimeout` alone could exceed the default `failureTimeout`.
    if settings.patience != Patience::Usual && command.has("failure_timeout_ms") {
        wanted.failure_timeout *= PATIENCE_FACTOR;
        if settings.patience == Patience::Long {
            wanted.suspect_timeout *= PATIENCE_FACTOR;
        }
    }

    let choose = |name: &str, time: fn(&Timing) -> u64| {
        time(if command.has(name) { &wanted } else { &default })
    };
    Timing {
        gossip_interval: gossip_interval_ms,
        suspect_timeout: choose("suspect_timeout_ms", |times| times.suspect_timeout),
        failure_timeout: choose("failure_timeout_ms", |times| times.failure_timeout),
        verify_timeout: choose("verify_timeout_ms", |times| times.verify_timeout),
        reconnect_interval: choose("reconnect_interval_ms", |times| times.reconnect_interval),
        dead_retention: choose("dead_retention_ms", |times| times.dead_retention),
        sync_interval: choose("sync_interval_ms", |times| times.sync_interval),
    }
}

/// Says why the command cannot start a node with these settings, such as a missing placeholder.
pub fn not_offered(command: &CommandLine, settings: &NodeSettings) -> Option<String> {
    // A word with several placeholders, such as the script of `sh -c`, cannot lose only one of them.
    if settings.has_default_timing
        && command.fill(&values(settings, timing(command, settings))).is_err()
    {
        return Some("a timing placeholder shares a word with another placeholder".to_owned());
    }

    let missing = needed_placeholders(settings)
        .into_iter()
        .find(|name| !command.has(name))
        .or_else(|| missing_timing_placeholder(command, settings))?;
    Some(format!("the command has no {{{missing}}}"))
}

/// Returns the placeholders without which a node would not get these settings.
fn needed_placeholders(settings: &NodeSettings) -> Vec<&'static str> {
    let needs = [
        ("host", settings.listen.ip() != IpAddr::V4(Ipv4Addr::LOCALHOST)),
        ("seed", !settings.seeds.is_empty()),
        ("cluster", !settings.cluster.is_empty()),
        ("advertise", settings.advertise.is_some()),
        ("legacy", settings.legacy),
        ("set", !settings.set.is_empty()),
        ("register", !settings.register.is_empty()),
        ("metadata", !settings.metadata.is_empty()),
        ("key_file", settings.key_file.is_some()),
        ("plain", settings.plain != Plain::Refuse),
        ("lease_ms", settings.lease_ms.is_some()),
    ];
    let mut needed =
        Vec::from_iter(needs.into_iter().filter(|(_, is_needed)| *is_needed).map(|(name, _)| name));
    needed.extend(settings.texts.iter().map(|(name, _)| *name));
    needed.extend(settings.limits.iter().map(|(name, _)| *name));

    if let Some(exact) = settings.exact_timing {
        let defaults = times(Timing::scaled(DEFAULT_INTERVAL));
        let changed = times(exact).into_iter().filter(|time| !defaults.contains(time));
        needed.extend(changed.map(|(name, _)| name));
    }
    needed
}

/// Returns a placeholder without which the node's times would not suit its `gossipInterval`.
fn missing_timing_placeholder(
    command: &CommandLine,
    settings: &NodeSettings,
) -> Option<&'static str> {
    let wanted = match settings.exact_timing {
        Some(exact) => exact.gossip_interval,
        None => settings.gossip_interval_ms,
    };
    match timing(command, settings).too_short_for(wanted)? {
        // A shortened `failureTimeout` is below the default `suspectTimeout`.
        name @ "failure_timeout_ms" if command.has(name) => Some("suspect_timeout_ms"),
        name => Some(name),
    }
}

/// Returns each timeout and interval with its placeholder.
fn times(timing: Timing) -> [(&'static str, u64); 7] {
    [
        ("gossip_interval_ms", timing.gossip_interval),
        ("suspect_timeout_ms", timing.suspect_timeout),
        ("failure_timeout_ms", timing.failure_timeout),
        ("verify_timeout_ms", timing.verify_timeout),
        ("reconnect_interval_ms", timing.reconnect_interval),
        ("dead_retention_ms", timing.dead_retention),
        ("sync_interval_ms", timing.sync_interval),
    ]
}

/// The values of all placeholders.
pub fn values(settings: &NodeSettings, timing: Timing) -> Values {
    let one = |value: &dyn ToString| vec![value.to_string()];
    let addresses = |all: &[SocketAddr]| all.iter().map(SocketAddr::to_string).collect();
    let pairs = |all: &[(String, Value)]| {
        all.iter().map(|(key, value)| format!("{key}={}", ascii_json(value))).collect()
    };
    let optional =
        |text: &str, is_given: bool| if is_given { vec![text.to_owned()] } else { Vec::new() };
    let limit = |name: &str| {
        let values = settings.limits.iter().filter(|(limit, _)| *limit == name);
        values.map(|(_, value)| value.to_string()).collect()
    };
    let time = |value: u64| if settings.has_default_timing { Vec::new() } else { one(&value) };

    let key_file = settings.key_file.iter().map(|file| file.path().display().to_string()).collect();
    let plain = match settings.plain {
        Plain::Send => vec!["send".to_owned()],
        Plain::Accept => vec!["accept".to_owned()],
        Plain::Refuse => Vec::new(),
    };

    let mut values = Values::from([
        ("id", one(&settings.id)),
        ("host", one(&settings.listen.ip())),
        ("port", one(&settings.listen.port())),
        ("seed", addresses(&settings.seeds)),
        ("cluster", optional(&settings.cluster, !settings.cluster.is_empty())),
        ("advertise", addresses(settings.advertise.as_slice())),
        ("legacy", optional("true", settings.legacy)),
        ("set", pairs(&settings.set)),
        ("register", pairs(&settings.register)),
        ("metadata", pairs(&settings.metadata)),
        ("key_file", key_file),
        ("plain", plain),
        ("lease_ms", settings.lease_ms.iter().map(u64::to_string).collect()),
        ("max_members", limit("max_members")),
        ("max_entries", limit("max_entries")),
        ("max_tombstones", limit("max_tombstones")),
        ("remembered_retention_ms", limit("remembered_retention_ms")),
        ("tombstone_retention_ms", limit("tombstone_retention_ms")),
    ]);

    values.extend(times(timing).map(|(name, value)| (name, time(value))));
    for (name, text) in &settings.texts {
        values.entry(name).or_default().push(text.clone());
    }
    values
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::spec::parameters::scaled;
    use serde_json::json;

    fn settings() -> NodeSettings {
        NodeSettings {
            id: "n1".into(),
            listen: SocketAddr::from(([127, 0, 0, 1], 9100)),
            seeds: vec![SocketAddr::from(([127, 0, 0, 1], 9200))],
            set: vec![("k".into(), json!({"a": 1}))],
            ..NodeSettings::default()
        }
    }

    #[test]
    fn a_command_is_filled_with_the_settings_and_the_default_proportions() {
        let command = CommandLine::parse(
            "n --id {id} --host {host} --port {port} --seed {seed} --cluster {cluster} --advertise {advertise} --set {set} {gossip_interval_ms} {suspect_timeout_ms} {failure_timeout_ms}",
        )
        .unwrap();
        let filled = command.fill(&values(&settings(), timing(&command, &settings()))).unwrap();
        assert_eq!(
            filled.join(" "),
            r#"n --id n1 --host 127.0.0.1 --port 9100 --seed 127.0.0.1:9200 --set k={"a":1} 100 350 600"#
        );
    }

    #[test]
    fn every_placeholder_of_the_table_has_a_value_and_no_other() {
        let values = values(&settings(), Timing::scaled(1_000));
        let mut listed: Vec<&str> = PLACEHOLDERS.iter().map(|(name, _)| *name).collect();
        listed.sort_unstable();
        assert_eq!(values.keys().copied().collect::<Vec<_>>(), listed);
    }

    #[test]
    fn a_command_without_a_port_is_refused_with_the_name() {
        let check = |text: &str| check(&CommandLine::parse(text).unwrap());
        assert_matches!(check("n {id}"), Err(TemplateError::Missing("port")));
        assert_matches!(check("n {id} {prot}"), Err(TemplateError::UnknownPlaceholder { .. }));
        assert_eq!(check("n {id} {port}"), Ok(()));
    }

    #[test]
    fn times_without_a_placeholder_have_their_defaults() {
        let command = CommandLine::parse("n {id} {port} {gossip_interval_ms}").unwrap();
        let timing = timing(&command, &settings());
        assert_eq!(timing.gossip_interval, 100);
        assert_eq!(timing.suspect_timeout, scaled("suspectTimeout", 1_000));
    }

    #[test]
    fn a_case_that_needs_longer_rounds_than_the_timeouts_allow_is_skipped() {
        let mut settings = settings();
        settings.set.clear();
        let command = CommandLine::parse("n {id} {port} {seed} {gossip_interval_ms}").unwrap();
        assert_eq!(not_offered(&command, &settings), None);

        settings.gossip_interval_ms = 20_000;
        let line = not_offered(&command, &settings).unwrap();
        assert!(line.contains("{suspect_timeout_ms}"), "{line}");

        let command = CommandLine::parse("n {id} {port} {seed}").unwrap();
        let line = not_offered(&command, &settings).unwrap();
        assert!(line.contains("{gossip_interval_ms}"), "{line}");
    }

    #[test]
    fn the_gossip_interval_cannot_exceed_a_default_sync_interval() {
        let command = CommandLine::parse(
            "n {id} {port} {gossip_interval_ms} {suspect_timeout_ms} {failure_timeout_ms} \
             {verify_timeout_ms} {reconnect_interval_ms}",
        );
        let settings = NodeSettings { gossip_interval_ms: 12_000, ..NodeSettings::default() };
        let reason = not_offered(&command.unwrap(), &settings);

        assert_eq!(reason.as_deref(), Some("the command has no {sync_interval_ms}"));
    }

    #[test]
    fn default_timeouts_are_not_offered_if_their_placeholders_cannot_be_left_out() {
        let settings = NodeSettings { has_default_timing: true, ..NodeSettings::default() };
        let reason = |text| not_offered(&CommandLine::parse(text).unwrap(), &settings);
        assert!(reason("sh -c 'exec n {id} {port} --gossip {gossip_interval_ms}'").is_some());
        assert_eq!(reason("n {id} {port} --gossip {gossip_interval_ms}"), None);
    }

    #[test]
    fn a_case_that_needs_a_missing_placeholder_is_skipped() {
        let command = CommandLine::parse("n {id} {port} {seed}").unwrap();
        let line = not_offered(&command, &settings()).unwrap();
        assert!(line.contains("{set}"), "{line}");
    }

    #[test]
    fn no_set_of_timing_placeholders_is_asked_for_one_that_it_has() {
        let all = times(Timing::scaled(1_000)).map(|(name, _)| format!("{{{name}}}"));

        // Each bit of `subset` says whether the command has one of the placeholders.
        for subset in 0..1 << all.len() {
            let indexes = (0..all.len()).filter(|index| subset & (1 << index) != 0);
            let present = Vec::from_iter(indexes.map(|index| all[index].as_str()));
            let command = CommandLine::parse(&format!("n {}", present.join(" "))).unwrap();

            for gossip_interval_ms in [100, 2_000, 20_000] {
                let settings = NodeSettings { gossip_interval_ms, ..NodeSettings::default() };
                let reason = not_offered(&command, &settings).unwrap_or_default();
                assert!(!present.iter().any(|name| reason.contains(name)), "{present:?}: {reason}");
            }
        }
    }
}
