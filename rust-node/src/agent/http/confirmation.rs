//! The wait for a peer to confirm a client's write or deletion.

use std::time::Duration;

use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};

use super::json::json;
use super::shared::Shared;
use mumbai_gossip::protocol::Machine;

/// The value of `Prefer` that asks for a confirmation. `Preference-Applied` reports one with it.
pub(crate) const CONFIRMATION: &str = "confirmation";
pub(crate) const PREFER: &str = "prefer";
pub(crate) const PREFERENCE_APPLIED: &str = "preference-applied";

/// The longest wait. It covers several retransmissions, and ends well before a client fails over.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Whether a client wants to wait for a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wait {
    Never,
    /// Only while a live member can confirm the write: the header `Prefer: confirmation`.
    IfPossible,
    /// The parameter `wait`.
    Always,
}

impl Wait {
    /// What a request without the parameter `wait` asks for.
    pub(super) fn preferred_in(headers: &HeaderMap) -> Self {
        let values = headers.get_all(PREFER).iter().filter_map(|value| value.to_str().ok());
        let mut preferences = values.flat_map(|value| value.split(','));
        if preferences.any(|preference| preference.trim().eq_ignore_ascii_case(CONFIRMATION)) {
            Self::IfPossible
        } else {
            Self::Never
        }
    }
}

/// The response to a write of `key` that the node has stored. It is never an error, even if the
/// node stops meanwhile, because a client would take that to mean that nothing was written.
pub(super) async fn respond(shared: &Shared, key: String, wait: Wait) -> Response {
    let stored = || StatusCode::NO_CONTENT.into_response();
    let unconfirmed = || (StatusCode::ACCEPTED, json(&"stored, unconfirmed")).into_response();

    let timeout = match wait {
        Wait::Never => return stored(),
        Wait::Always => TIMEOUT,
        Wait::IfPossible => match shared.node.call(|machine, _| useful_wait(machine)).await {
            Ok(Some(timeout)) => timeout,
            Ok(None) => return stored(),
            Err(_) => return unconfirmed(),
        },
    };

    let begin = move |machine: &mut Machine, now| machine.begin_flush_of(now, &key);
    if shared.node.flush_with(begin, timeout).await.is_ok() {
        ([(PREFERENCE_APPLIED, CONFIRMATION)], stored()).into_response()
    } else {
        unconfirmed()
    }
}

/// How long a wait can pay off, or `None` if the node has no peers to deliver to.
fn useful_wait(machine: &Machine) -> Option<Duration> {
    if machine.has_staying_live_member() {
        Some(TIMEOUT)
    } else {
        (!machine.is_whole_cluster()).then_some(Duration::ZERO)
    }
}
