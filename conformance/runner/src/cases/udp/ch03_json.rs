//! Chapter 3: options whose values no message can carry.

use serde_json::json;

use crate::cases::udp::shared::options::{PATIENT, join_reader, name_of_length, nested_array};
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::{NodeSettings, NotLaunched};
use crate::spec::awkward::UNPORTABLE;
use crate::spec::limits;
use crate::udp::{UdpHarness, UdpPeer, crashed_at_start};
use crate::verdict::CaseError;

pub(crate) fn invalid_options() -> Case {
    let case = declare(
        "MGP1-JSN-009/invalid-options",
        "starts with metadata or an entry that no message can carry, and sends it",
    )
    .describe(format!(
        "The suite starts the node once with each of these options, if its command has a \
         placeholder for the option: metadata that is nested {} levels deep, metadata with the \
         value {}, an entry whose key has {} bytes, and an entry with each of the values {}. The \
         node may exit with an error. If it runs, a peer joins and sends a SYNC request for the \
         empty prefix, and the node must reply and send only valid datagrams. {PATIENT}",
        limits::METADATA_DEPTH.size() + 1,
        UNPORTABLE[0],
        limits::KEY.size() + 1,
        UNPORTABLE.join(" and ")
    ));
    case.may_skip().over_udp(|harness| {
        let mut options = vec![
            ("metadata", format!("m={}", nested_array(limits::METADATA_DEPTH, 1, 1))),
            ("metadata", format!("m={}", UNPORTABLE[0])),
            ("set", format!("{}=1", name_of_length(limits::KEY.size() + 1))),
        ];
        options.extend(UNPORTABLE.map(|text| ("set", format!("k={text}"))));
        options.retain(|(placeholder, _)| harness.has_placeholder(placeholder));
        if options.is_empty() {
            return Err(CaseError::Skipped("the command has no {set}".to_owned()));
        }

        // An exit counts as a refusal only if the node starts with valid settings.
        harness.shared_node()?;

        for (placeholder, text) in options {
            check_refused_or_harmless(harness, placeholder, text)?;
        }
        Ok(())
    })
}

/// No requirement makes a program exit, but the traffic checker reports each invalid datagram.
fn check_refused_or_harmless(
    harness: &UdpHarness<'_>,
    placeholder: &'static str,
    text: String,
) -> Result<(), CaseError> {
    let expected = format!("an exit or only valid datagrams if {{{placeholder}}} is {text}");
    let settings = NodeSettings { texts: vec![(placeholder, text)], ..NodeSettings::patient() };
    let started = harness.try_to_start(settings).map_err(NotLaunched::with_invalid_settings);

    let no_valid_answer = match started {
        Ok(node) => {
            let fetch_all_entries =
                |peer: UdpPeer| peer.fetch_sync_response(|| peer.send_sync_request("", &json!({})));
            let result = join_reader(harness, &node).and_then(fetch_all_entries);
            if !harness.has_refused(&node) {
                result?;
            }
            None
        }
        Err(NotLaunched::Ended(_)) => None,
        Err(NotLaunched::Crashed(exit)) => return Err(crashed_at_start(&exit)),
        Err(NotLaunched::Silent(why)) => Some(why),
        Err(NotLaunched::NotOffered(reason)) => return Err(CaseError::Skipped(reason)),
        Err(NotLaunched::Failed(why)) => return Err(CaseError::Suite(why)),
    };
    expect("MGP1-JSN-009", expected).none(no_valid_answer, |why| why)
}
