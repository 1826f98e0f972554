//! `watch`: prints an agent's events.

use std::io::{self, Write};
use std::time::Duration;

use tokio::time::sleep;

use super::printable;
use crate::agent::client::{Client, ClientError, Lines, encoded};
use crate::agent::commands::problem::Problem;
use crate::agent::token::REVOKED;
use crate::cli::error::CliError;

/// The silence after which `watch` gives up. A node sends a keep-alive every 10 seconds.
const SILENCE: Duration = Duration::from_secs(30);
/// The pause between two attempts with a rejected token.
const RETRY: Duration = Duration::from_millis(500);

/// Prints events until the agent stops. The inner error is an error in writing to `output`.
pub(super) async fn run(
    mut client: Client,
    prefix: &str,
    mut output: impl Write,
) -> Result<io::Result<()>, CliError> {
    let path = format!("/events?prefix={}", encoded(prefix));
    let mut lines = client.stream(&path, SILENCE).await?;
    loop {
        let lost = |why| CliError::failure(format!("lost the node at {}: {why}", client.agent()));
        let text = lines.next().await.map_err(lost)?;
        let text = text.ok_or_else(|| CliError::failure("the node has stopped"))?;

        if let Err(error) = print_events(&text, &mut output) {
            return Ok(Err(error));
        }
        if text.lines().any(|line| line == REVOKED) {
            lines = reconnect(&mut client, &path).await?;
        }
    }
}

/// Prints the data of each event in some lines of the stream.
fn print_events(text: &str, output: &mut impl Write) -> io::Result<()> {
    for data in text.lines().filter_map(|line| line.strip_prefix("data: ")) {
        output.write_all(format!("{}\n", printable(data)).as_bytes())?;
    }
    output.flush()
}

/// Opens a stream with the current token, which may reach this host later than the agent's.
async fn reconnect(client: &mut Client, path: &str) -> Result<Lines, ClientError> {
    let mut problem = Problem::default();
    loop {
        match client.stream(path, SILENCE).await {
            Err(ClientError::Unauthorized(why)) if client.reloads_token() => {
                problem.report(format!("{why}; retrying until the token file changes"));
                sleep(RETRY).await;
            }
            result => return result,
        }
    }
}
