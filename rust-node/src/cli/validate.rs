//! `validate`: takes the steps of `run`, but opens no port and changes no file.

use std::io::{self, Write};
use std::net::SocketAddr;
use std::time::{SystemTime, UNIX_EPOCH};

use super::check_output;
use super::error::CliError;
use super::log::warn;
use super::run::{
    builder, check_key_count, describe_encryption, prepare, start_error, write_error,
};
use super::settings::Settings;
use crate::key_file;
use crate::runtime::check_seed_names;
use crate::runtime::error::Attempt;
use mumbai_gossip::Config;
use mumbai_gossip::protocol::{Machine, Now};
use mumbai_gossip::sealed::Keyring;

/// Prints the effective settings, or returns the error with which `run` would refuse them.
pub(crate) fn validate(
    settings: &Settings,
    check_servers: fn(&Settings) -> Result<(), CliError>,
) -> Result<(), CliError> {
    let (listen, config, log) = prepare(settings)?;
    let result = check_servers(settings).and_then(|()| check(settings, listen, &config));
    log.flush();
    result?;

    let effective = format!("{:#}\n", settings.effective(&config.node_id));
    check_output(io::stdout().write_all(effective.as_bytes()))
}

fn check(settings: &Settings, listen: SocketAddr, config: &Config) -> Result<(), CliError> {
    let builder = builder(settings, listen, config.clone());
    let (config, seed_names) = builder.checked_config().map_err(start_error)?;

    let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    let now = Now { wall: wall.try_into().unwrap_or_default(), mono: 0 };
    let mut machine = builder.dry_run(now).map_err(start_error)?;
    if let Some(path) = config.keyring.as_ref().and_then(Keyring::file) {
        key_file::inspect(path);
    }

    let written = check_writes(settings, &mut machine, &config.node_id, now);
    for warning in machine.take_warnings() {
        warn(&warning);
    }
    if let Err(error) = written {
        check_key_count(settings, config.parameters.max_entries)?;
        return Err(error);
    }

    check_seed_names(seed_names, listen.is_ipv6());
    tracing::info!("{}", describe_encryption(&config));
    Ok(())
}

/// Tries the entries of `--set` and `--register`.
fn check_writes(
    settings: &Settings,
    machine: &mut Machine,
    node_id: &str,
    now: Now,
) -> Result<(), CliError> {
    for (entries, is_registration) in [(&settings.set, false), (&settings.register, true)] {
        let write = if is_registration { Machine::register } else { Machine::set };
        for (key, value) in entries {
            let attempt = Attempt { key: key.clone(), value, node_id, is_registration };
            write(machine, now, key, value)
                .map_err(|reason| write_error(attempt.failed(reason.into())))?;
        }
    }
    Ok(())
}
