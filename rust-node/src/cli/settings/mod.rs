//! The settings of a node, from flags and from a file with the same names.

mod ambiguous_name;
mod effective;
mod file;
mod misplaced;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::time::Duration;

use clap::{Arg, ArgMatches, Args, Command, value_parser};
use serde::Deserialize;
use serde_json::{Map, Value};
use tracing::level_filters::LevelFilter;

use self::misplaced::find_misplaced;
use super::error::CliError;
use super::log::Format;
use crate::cli::text::json_or_text;
use crate::runtime::is_host_name;
use mumbai_gossip::protocol::{Config, ParameterError, Parameters};
use mumbai_gossip::sealed::Keyring;
use mumbai_gossip::wire::CanonicalJson;

/// The default lease of an agent, which restarts within seconds. One lease covers all of a node's
/// keys, so a long `ttl` must not extend it.
const AGENT_LEASE: Duration = Duration::from_secs(15);

/// The settings of `run`. Each flag is a key of the file too, in `snake_case`.
#[derive(Debug, Default, Args, Deserialize)]
#[serde(default)]
pub(crate) struct Settings {
    /// Node id: 1 to 64 characters from A-Z a-z 0-9 . _ : - or @hostname for this host's name
    #[arg(long, env = "MUMBAI_GOSSIP_ID", hide_env_values = true)]
    id: Option<String>,
    /// Address to listen on [default: 127.0.0.1]
    #[arg(long)]
    host: Option<String>,
    /// UDP port to listen on, or 0 for any free port [default: 0]
    #[arg(long)]
    port: Option<u16>,
    /// Address that peers use, if it differs from the listen address; the port is optional
    #[arg(long, value_name = "HOST:PORT", env = "MUMBAI_GOSSIP_ADVERTISE", hide_env_values = true)]
    advertise: Option<String>,
    /// Seed node to join through; every address of a name is used; may be repeated
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) seed: Vec<String>,
    /// Cluster name; nodes ignore peers that have a different name
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// Also accept version 0 messages
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    legacy: Option<bool>,
    /// Metadata to publish to peers; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    #[serde(deserialize_with = "table")]
    metadata: Vec<(String, Value)>,
    /// Write a value at startup; anything but JSON is stored as a string; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    #[serde(deserialize_with = "table")]
    pub(super) set: Vec<(String, Value)>,
    /// Write a value that is visible only while this node is a live member; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    #[serde(deserialize_with = "table")]
    pub(super) register: Vec<(String, Value)>,
    /// File with the cluster's encryption keys (see `keygen`); reloaded when it changes
    #[arg(long, value_name = "FILE")]
    pub(super) key_file: Option<String>,
    /// Listen beyond loopback without --key-file, so that anyone who can reach the node can read and
    /// write the store
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    allow_unencrypted: Option<bool>,
    /// Whether an encrypting node should send, accept or refuse plaintext [default: refuse]
    #[arg(long, value_name = "MODE")]
    plain: Option<String>,
    /// Serve the HTTP API on this port of 127.0.0.1, or on HOST:PORT
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) http: Option<String>,
    /// File with the token that HTTP clients must send (see `token`); required unless --http is a
    /// loopback address; reloaded when it changes; during a rotation, write `NEW also-accept=OLD`
    /// [default: the value of MUMBAI_GOSSIP_HTTP_TOKEN]
    #[arg(long, value_name = "FILE")]
    pub(crate) http_token_file: Option<String>,
    /// File with a second token that can only read, for monitoring and `follow`
    /// [default: the value of MUMBAI_GOSSIP_HTTP_READ_TOKEN]
    #[arg(long, value_name = "FILE")]
    pub(crate) http_read_token_file: Option<String>,
    /// Accept only tokens in the format of `token`, so that a weak password or an error message
    /// never becomes a token [default: true]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    pub(crate) http_strict_tokens: Option<bool>,
    /// Seconds to keep serving HTTP after SIGTERM, while `/ready` turns load balancers away
    /// [default: wait up to 1 second for services to deregister]
    #[arg(long, value_name = "SECONDS")]
    pub(crate) http_drain: Option<u16>,
    /// Milliseconds for which peers keep this node's registrations visible after losing it. A clean
    /// stop still deletes the keys given with --register
    /// [default: 15000 with --http, otherwise 0]
    #[arg(long, value_name = "N")]
    lease_ms: Option<u64>,
    /// Serve DNS for names such as `api.gossip` on this port of 127.0.0.1
    #[arg(long, value_name = "PORT")]
    pub(crate) dns: Option<String>,
    /// Seconds to keep the last known services after losing most peers at once; 0 turns this off
    /// [default: 3600]
    #[arg(long, value_name = "SECONDS")]
    isolation_timeout: Option<u16>,
    /// Directory for state that survives restarts; each node needs its own
    #[arg(long, value_name = "DIR")]
    pub(super) state_dir: Option<String>,
    /// Log level: off, error, warn, info, debug or trace [default: info]
    #[arg(long, value_name = "LEVEL")]
    log: Option<String>,
    /// Log format: text, or json for one object per line [default: text]
    #[arg(long, value_name = "FORMAT")]
    log_format: Option<String>,
    /// TOML file with these settings in snake_case; flags override the file
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    config: Option<String>,
    /// Parameters by the names of their flags in `snake_case`.
    #[arg(skip)]
    #[serde(flatten)]
    parameters: BTreeMap<String, u64>,
}

/// The key of a parameter: `suspectTimeout` is `suspect_timeout_ms`.
fn key(parameter: &str) -> String {
    let mut key = String::new();
    for c in parameter.chars() {
        if c.is_ascii_uppercase() {
            key.push('_');
        }
        key.push(c.to_ascii_lowercase());
    }

    let times = ["_interval", "_timeout", "_retention", "_skew", "_window", "_warning"];
    if times.iter().any(|end| key.ends_with(end)) {
        key.push_str("_ms");
    }
    key
}

/// The flag of a parameter, without the dashes in front of it.
fn flag(parameter: &str) -> String {
    key(parameter).replace('_', "-")
}

/// An error about parameters, with their flags in place of their names.
pub(super) fn with_flags(error: &ParameterError) -> CliError {
    let mut line = error.to_string();
    for (name, ..) in Parameters::TABLE {
        line = line.replace(&format!("`{name}`"), &format!("--{}", flag(name)));
    }
    CliError::usage(line)
}

impl Settings {
    /// Adds the flags of `run`.
    pub(super) fn arguments(command: Command) -> Command {
        let argument = |(name, default, meaning): &(&'static str, u64, &str)| {
            Arg::new(*name)
                .long(flag(name))
                .value_name("N")
                .value_parser(value_parser!(u64))
                .help(format!("{meaning} [default: {default}]"))
                .help_heading("Parameters")
        };
        Self::augment_args(command).args(Parameters::TABLE.iter().map(argument))
    }

    /// Adds the parameters that were given as flags.
    pub(super) fn with_parameters(mut self, arguments: &ArgMatches) -> Self {
        for (name, ..) in Parameters::TABLE {
            if let Some(value) = arguments.get_one::<u64>(name) {
                self.parameters.insert(key(name), *value);
            }
        }
        self
    }

    /// Adds the settings of the file that no flag gives.
    pub(super) fn with_file(mut self) -> Result<Self, CliError> {
        // Environment variables are often set but empty.
        self.id.take_if(|id| id.is_empty());
        self.advertise.take_if(|address| address.is_empty());

        let Some(path) = self.config.take() else {
            return Ok(self);
        };

        let text = crate::cli::text::read(&path).map_err(CliError::usage)?;
        let file =
            Self::from_toml(&text).map_err(|why| CliError::usage(format!("{path}: {why}")))?;
        let settings = self.over(file);

        match find_misplaced(&path, &text).iter().find(|found| !found.is_harmless(&settings)) {
            Some(misplaced) => Err(CliError::usage(misplaced.describe())),
            None => Ok(settings),
        }
    }

    /// Combines the flags with the settings of a file. A flag wins.
    fn over(self, file: Self) -> Self {
        // The last value of a key counts.
        let join = |mut first: Vec<_>, then| {
            first.extend(then);
            first
        };
        let mut parameters = file.parameters;
        parameters.extend(self.parameters);

        Self {
            id: self.id.or(file.id),
            host: self.host.or(file.host),
            port: self.port.or(file.port),
            advertise: self.advertise.or(file.advertise),
            seed: if self.seed.is_empty() { file.seed } else { self.seed },
            cluster: self.cluster.or(file.cluster),
            legacy: self.legacy.or(file.legacy),
            metadata: join(file.metadata, self.metadata),
            set: join(file.set, self.set),
            register: join(file.register, self.register),
            key_file: self.key_file.or(file.key_file),
            allow_unencrypted: self.allow_unencrypted.or(file.allow_unencrypted),
            plain: self.plain.or(file.plain),
            http: self.http.or(file.http),
            http_token_file: self.http_token_file.or(file.http_token_file),
            http_read_token_file: self.http_read_token_file.or(file.http_read_token_file),
            http_strict_tokens: self.http_strict_tokens.or(file.http_strict_tokens),
            http_drain: self.http_drain.or(file.http_drain),
            lease_ms: self.lease_ms.or(file.lease_ms),
            dns: self.dns.or(file.dns),
            isolation_timeout: self.isolation_timeout.or(file.isolation_timeout),
            state_dir: self.state_dir.or(file.state_dir),
            log: self.log.or(file.log),
            log_format: self.log_format.or(file.log_format),
            config: None,
            parameters,
        }
    }

    pub(super) fn log_level(&self) -> Result<LevelFilter, CliError> {
        let level = self.log.as_deref().unwrap_or("info");
        level.parse().map_err(|_| {
            let levels = "off, error, warn, info, debug or trace";
            CliError::usage(format!("`log` must be {levels}, not `{level}`"))
        })
    }

    pub(super) fn allows_unencrypted(&self) -> bool {
        self.allow_unencrypted.unwrap_or(false)
    }

    pub(crate) fn isolation_timeout(&self) -> Duration {
        Duration::from_secs(self.isolation_timeout.unwrap_or(3_600).into())
    }

    pub(crate) fn has_servers(&self) -> bool {
        self.http.is_some() || self.dns.is_some()
    }

    pub(crate) fn lease(&self) -> Duration {
        let default = if self.http.is_some() { AGENT_LEASE } else { Duration::ZERO };
        self.lease_ms.map_or(default, Duration::from_millis)
    }

    pub(super) fn log_format(&self) -> Result<Format, CliError> {
        self.log_format.as_deref().unwrap_or("text").parse().map_err(CliError::usage)
    }

    /// The address to listen on, and the configuration of the node.
    pub(super) fn node(&self) -> Result<(SocketAddr, Config), CliError> {
        let id = self.node_id()?;
        self.check_seeds()?;
        let host = self.host.as_deref().unwrap_or("127.0.0.1");
        let host = host.trim_matches(['[', ']']);
        let listen = resolve(host, self.port.unwrap_or(0))?;

        let mut config = Config::new(id, listen);
        if let Some(advertise) = &self.advertise {
            config.address = advertised(advertise)?;
        }
        config.cluster = self.cluster.clone().unwrap_or_default();
        config.legacy = self.legacy.unwrap_or(false);
        let metadata = Value::Object(self.metadata.iter().cloned().collect());
        let metadata = CanonicalJson::from_value(&metadata);
        config.metadata = metadata.map_err(|why| CliError::usage(format!("metadata: {why}")))?;

        self.apply_encryption(&mut config)?;
        self.apply_parameters(&mut config.parameters)?;
        Ok((listen, config))
    }

    fn node_id(&self) -> Result<String, CliError> {
        match self.id.as_deref() {
            // A cloned host may get its name only after its service files have been read.
            Some("@hostname") => Ok(gethostname::gethostname().to_string_lossy().into_owned()),
            Some(id) => Ok(id.to_owned()),
            None => {
                let missing = "--id is missing, and MUMBAI_GOSSIP_ID is not set; see --help";
                Err(CliError::usage(missing))
            }
        }
    }

    /// Fails if a seed is a list of seeds.
    fn check_seeds(&self) -> Result<(), CliError> {
        match self.seed.iter().find(|seed| seed.contains(',')) {
            Some(list) => Err(CliError::usage(format!(
                "`{list}` is not one HOST:PORT; repeat --seed, or give `seed` one string for each seed"
            ))),
            None => Ok(()),
        }
    }

    fn apply_encryption(&self, config: &mut Config) -> Result<(), CliError> {
        if let Some(path) = &self.key_file {
            config.keyring = Some(Keyring::from_file(path).map_err(CliError::usage)?);
        }
        if let Some(plain) = &self.plain {
            if self.key_file.is_none() {
                return Err(CliError::usage("--plain requires encryption keys; add --key-file"));
            }
            config.plain = plain.parse().map_err(CliError::usage)?;
        }
        Ok(())
    }

    fn apply_parameters(&self, parameters: &mut Parameters) -> Result<(), CliError> {
        for (name, value) in &self.parameters {
            let found = Parameters::TABLE.iter().find(|(parameter, ..)| key(parameter) == *name);
            let (parameter, ..) =
                found.ok_or_else(|| CliError::usage(format!("unknown key `{name}`")))?;
            parameters.set(parameter, *value).map_err(CliError::usage)?;
        }
        Ok(())
    }
}

/// Parses `KEY=VALUE`.
fn pair(text: &str) -> Result<(String, Value), String> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    // Spaces around `=` are ignored if one precedes it, as in a line of a configuration file.
    let (key, value) = match key.strip_suffix(' ') {
        Some(key) => (key.trim_end(), value.trim_start()),
        None => (key, value),
    };
    Ok((key.to_owned(), json_or_text(value)?))
}

/// Reads a table of the file as the pairs that the repeated flag would give.
fn table<'de, D: serde::Deserializer<'de>>(source: D) -> Result<Vec<(String, Value)>, D::Error> {
    Map::deserialize(source).map(|table| table.into_iter().collect())
}

/// An address with or without a port. Kubernetes gives a pod's address without a port.
fn advertised(text: &str) -> Result<SocketAddr, CliError> {
    let host = text.trim_matches(['[', ']']);
    let has_port = text.contains(':') && host.parse::<IpAddr>().is_err();
    if has_port { resolve_with_port(text) } else { resolve(host, 0) }
}

/// The address of `HOST:PORT`.
pub(crate) fn resolve_with_port(text: &str) -> Result<SocketAddr, CliError> {
    let parts = text.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let invalid = || CliError::usage(format!("`{text}` is not a valid address; write HOST:PORT"));
    let (host, port) = parts.ok_or_else(invalid)?;
    resolve(host.trim_matches(['[', ']']), port)
}

/// The address of a name or literal, IPv4 first. A failed lookup is not a usage error, because
/// DNS may not be available yet.
fn resolve(host: &str, port: u16) -> Result<SocketAddr, CliError> {
    // A link-local IPv6 address names its interface after `%`.
    let literal = host.split('%').next().unwrap_or_default();
    if literal.parse::<IpAddr>().is_err() && !is_host_name(host) {
        return Err(CliError::usage(format!("`{host}` is not a valid host name or IP address")));
    }

    let found = (host, port).to_socket_addrs();
    let found =
        found.map_err(|why| CliError::failure(format!("cannot resolve `{host}`: {why}")))?;
    let nothing = || CliError::failure(format!("cannot resolve `{host}`"));
    found.min_by_key(SocketAddr::is_ipv6).ok_or_else(nothing)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Config, String> {
        let settings: Settings = toml::from_str(text).map_err(|why| why.message().to_owned())?;
        settings.node().map(|(_, config)| config).map_err(|why| why.line)
    }

    #[test]
    fn a_file_has_the_names_of_the_flags() {
        let text = "id = 'a'\nadvertise = 'fd00::1'\nlegacy = true\ngossip_interval_ms = 500\n\
                    max_entries = 7\n[metadata]\nzone = 'x'";

        let config = parse(text).unwrap();
        assert_eq!(config.address, "[fd00::1]:0".parse().unwrap());
        assert!(config.legacy);
        assert_eq!(config.parameters.gossip_interval, 500);
        assert_eq!(config.parameters.max_entries, 7);
        assert_eq!(config.metadata.as_str(), r#"{"zone":"x"}"#);
    }

    #[test]
    fn a_value_is_json_or_else_text() {
        assert_eq!(pair("n=5"), Ok(("n".to_owned(), 5.into())));
        assert_eq!(pair("zone=bkc=1"), Ok(("zone".to_owned(), "bkc=1".into())));
        assert!(pair("n").is_err());
    }

    #[test]
    fn an_error_names_the_key() {
        let error = parse("id = 'a'\ngossip_interval = 500").unwrap_err();
        assert!(error.contains("gossip_interval"), "{error}");
        assert!(parse("id = 'a'\nport = 70000").is_err());
        assert!(parse("id = 'a'\nfanout = -1").is_err());
        assert!(parse("port = 1").unwrap_err().contains("--id"));
    }

    #[test]
    fn seeds_with_commas_get_the_advice_to_repeat_the_flag() {
        for list in ["a:1,b:1", "a,b:1"] {
            let error = parse(&format!("id = 'a'\nseed = ['{list}']")).unwrap_err();
            assert!(error.contains("repeat --seed"), "{error}");
        }
    }

    #[test]
    fn only_an_agent_has_a_lease_by_default() {
        let lease = |text| Settings::from_toml(text).unwrap().lease().as_millis();
        assert_eq!(lease(""), 0);
        assert_eq!(lease("http = '0'"), 15_000);
        assert_eq!(lease("lease_ms = 700"), 700);
        assert_eq!(lease("http = '0'\nlease_ms = 0"), 0);
    }

    #[test]
    fn flags_override_the_file() {
        let flags = Settings { id: Some("flag".into()), ..Settings::default() };
        let file = Settings { id: Some("file".into()), port: Some(7), ..Settings::default() };
        let both = flags.over(file);
        assert_eq!(both.id.as_deref(), Some("flag"));
        assert_eq!(both.port, Some(7));
    }
}
