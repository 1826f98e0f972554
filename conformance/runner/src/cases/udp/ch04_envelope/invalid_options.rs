//! Options that would make the envelope of each message invalid.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use crate::cases::udp::shared::options::name_of_length;
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::{NodeSettings, NotLaunched, shortage};
use crate::oracle::{self, Decoded, sealed};
use crate::spec::limits::{self, Limit};
use crate::udp::{LOCALHOST, UdpHarness, crashed_at_start};
use crate::verdict::CaseError;

pub(crate) fn invalid_envelope() -> Case {
    let case = declare(
        "MGP1-ENV-001/invalid-options",
        "starts with an invalid id, cluster name or address, and puts it into its messages",
    )
    .describe(format!(
        "The suite starts the node once with each of these options, if its command has a \
         placeholder for the option: an empty id, an id of {} characters, a cluster name of {} \
         characters, and the advertised address 0.0.0.0:9. Each time, the node has one seed that \
         never answers. The node may exit with an error, but if it sends its seed a datagram, the \
         first one must be a valid message.",
        limits::NODE_ID.size() + 1,
        limits::CLUSTER.size() + 1
    ));
    case.may_skip().over_udp(|harness| {
        let usual = NodeSettings::default;
        let too_long = |limit: Limit| name_of_length(limit.size() + 1);
        let nowhere = (Ipv4Addr::UNSPECIFIED, 9);
        let options = [
            ("id", NodeSettings { id: String::new(), ..usual() }),
            ("id", NodeSettings { id: too_long(limits::NODE_ID), ..usual() }),
            ("cluster", NodeSettings { cluster: too_long(limits::CLUSTER), ..usual() }),
            ("advertise", NodeSettings { advertise: Some(nowhere.into()), ..usual() }),
        ];

        // An exit counts as a refusal only if the node starts with valid settings.
        harness.shared_node()?;

        for (placeholder, settings) in options {
            if harness.has_placeholder(placeholder) {
                check_first_probe(harness, placeholder, settings)?;
            }
        }
        Ok(())
    })
}

/// Checks that a node exits, or sends its seed a valid datagram. The seed is no peer of the
/// harness, because the node may replace the invalid option with any valid value.
fn check_first_probe(
    harness: &UdpHarness<'_>,
    placeholder: &str,
    mut settings: NodeSettings,
) -> Result<(), CaseError> {
    let no_socket = |error| CaseError::Suite(format!("no socket for a seed: {error}"));
    let seed = shortage::bind((LOCALHOST, 0)).map_err(no_socket)?;
    seed.set_nonblocking(true).map_err(no_socket)?;
    settings.seeds.push(seed.local_addr().map_err(no_socket)?);
    let mut buffer = vec![0; limits::DATAGRAM.size()];

    let started = start_until(harness, settings, || seed.peek(&mut buffer).is_ok())?;
    let length = match started.map_err(NotLaunched::with_invalid_settings) {
        Ok(()) | Err(NotLaunched::Silent(_)) => {
            harness.wait_until(|| Ok(seed.peek(&mut buffer).is_ok()))?;
            seed.recv(&mut buffer).ok()
        }
        Err(NotLaunched::Ended(_)) => None,
        Err(NotLaunched::Crashed(exit)) => return Err(crashed_at_start(&exit)),
        Err(NotLaunched::NotOffered(reason)) => return Err(CaseError::Skipped(reason)),
        Err(NotLaunched::Failed(why)) => return Err(CaseError::Suite(why)),
    };

    let rejection = length.and_then(|length| describe_rejection(&buffer[..length]));
    let expected = format!("an exit or only valid datagrams if {{{placeholder}}} is invalid");
    expect("MGP1-ENV-001", expected).none(rejection, |why| why)
}

/// Returns why a receiver rejects this datagram, if it does.
fn describe_rejection(datagram: &[u8]) -> Option<String> {
    let probe = sealed::readable(datagram);
    let Decoded::Rejected { reason } = oracle::decode(&probe) else { return None };
    Some(format!("rejected with {reason}: {}", oracle::beginning(&probe)))
}

/// Starts a node, but waits only briefly for its first answer once it `has_probed` its seed. A node
/// that has replaced its cluster name never answers the launcher.
fn start_until(
    harness: &UdpHarness<'_>,
    settings: NodeSettings,
    mut has_probed: impl FnMut() -> bool,
) -> Result<Result<(), NotLaunched>, CaseError> {
    let is_canceled = Arc::clone(&settings.is_start_canceled);
    thread::scope(|scope| {
        let start = thread::Builder::new().spawn_scoped(scope, || harness.try_to_start(settings));
        let start = start.map_err(|error| {
            shortage::note(&error);
            CaseError::Suite(format!("no thread to start a node: {error}"))
        })?;

        while !start.is_finished() && !has_probed() {
            thread::sleep(Duration::from_millis(10));
        }

        // The node may still exit, or crash on the launcher's PING.
        harness.wait_briefly(|| start.is_finished());
        is_canceled.store(true, Ordering::Relaxed);

        let started = start.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        Ok(started.map(drop))
    })
}
