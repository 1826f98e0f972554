//! `validate`: checks the settings of `run` without opening a port or changing a file.

use std::net::SocketAddr;
use std::path::Path;

use serde_json::Value;

use super::error::CliError;
use super::log::{Log, alert, warn};
use super::run::{builder, check_key_count, describe_encryption, start_error, write_error};
use super::settings::Settings;
use crate::runtime::Attempt;
use crate::state_file;
use mumbai_gossip::Config;
use mumbai_gossip::protocol::{Machine, Now};
use mumbai_gossip::wire::Reason;

/// Returns the effective settings, or the error with which `run` would refuse them.
pub(super) fn validate(settings: &Settings) -> Result<Value, CliError> {
    let (level, format) = (settings.log_level()?, settings.log_format()?);
    let (listen, config) = settings.node()?;
    let log = Log::start(level, format, &config.node_id);
    settings.alerts().for_each(|line| alert(&line));
    settings.warnings().for_each(|line| warn(&line));
    let result = check(settings, listen, &config);
    log.flush();
    result.map(|()| settings.effective(&config.node_id))
}

fn check(settings: &Settings, listen: SocketAddr, config: &Config) -> Result<(), CliError> {
    settings.http()?;
    settings.dns()?;
    let (config, _) =
        builder(settings, listen, config.clone()).checked_config().map_err(start_error)?;
    let directory = settings.state_dir.as_deref().map(Path::new);
    if let Some(directory) = directory {
        state_file::inspect(directory, &config.cluster).map_err(|why| start_error(why.into()))?;
    }
    // Keys that a state directory restores can be written again even if they exceed the limit.
    if !directory.is_some_and(|directory| directory.join("state.json").exists()) {
        check_key_count(settings, config.parameters.max_entries)?;
    }
    check_writes(settings, &config)?;
    tracing::info!("{}", describe_encryption(&config));
    Ok(())
}

/// Tries the entries of `--set` and `--register` on a machine that has no socket.
fn check_writes(settings: &Settings, config: &Config) -> Result<(), CliError> {
    // The size of an entry includes its timestamp, which has 13 digits.
    let now = Now { wall: 1_000_000_000_000, mono: 0 };
    let mut machine =
        Machine::new(config.clone(), now, rand::random()).map_err(|why| start_error(why.into()))?;
    for (entries, is_registration) in [(&settings.set, false), (&settings.register, true)] {
        let write = if is_registration { Machine::register } else { Machine::set };
        for (key, value) in entries {
            if let Err(reason) = write(&mut machine, now, key, value)
                && reason != Reason::EntryCapacity
            {
                let attempt =
                    Attempt { key: key.clone(), value, node_id: &config.node_id, is_registration };
                return Err(write_error(attempt.failed(reason.into())));
            }
        }
    }
    Ok(())
}
