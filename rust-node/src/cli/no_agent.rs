//! Takes the place of `agent.rs` in the conformance suite, which embeds a node but runs no agent.

use std::io::{self, Write};

use clap::{ArgMatches, Command};

use super::error::{CliError, stop_result};
use super::settings::Settings;
use mumbai_gossip::{Config, Node};

const NO_AGENT: &str = "this build has no agent; for --http, --dns and client commands, use the `mumbai-gossip` binary";

pub(super) fn commands() -> Vec<Command> {
    Vec::new()
}

pub(super) fn run_command(_: &ArgMatches, _: impl Write) -> Result<io::Result<()>, CliError> {
    Err(CliError::usage(NO_AGENT))
}

pub(super) fn check(settings: &Settings) -> Result<(), CliError> {
    if settings.has_servers() { Err(CliError::usage(NO_AGENT)) } else { Ok(()) }
}

pub(super) struct Listeners;

impl Listeners {
    pub(super) async fn bind(settings: &Settings, _: &Config) -> Result<Self, CliError> {
        check(settings).map(|()| Self)
    }

    pub(super) async fn serve(
        self,
        _: &Node,
        _: &str,
        _: &Settings,
    ) -> Result<(Agent, String), CliError> {
        Ok((Agent, String::new()))
    }
}

pub(super) struct Agent;

impl Agent {
    pub(super) async fn stop(self, node: &Node) -> Result<(), CliError> {
        stop_result(node.stop().await)
    }
}
