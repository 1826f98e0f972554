//! Invalid metadata, and the settings of a node with keys at their limits.
//!
//! The boundary sequences try the valid settings. Only a node program gets the other invalid ones,
//! because a program may check them in its command line, which its adapter bypasses.

use serde_json::json;

use crate::cases::adapter::shared::codec::{Decoder, compare_answer, ping_text, reads_keys};
use crate::cases::{Case, Needs, declare};
use crate::checks::expect;
use crate::implementation::Adapter;
use crate::oracle::{self, Decoded, Keyring, Plain, sealed};
use crate::spec::fixtures::one_peer;
use crate::spec::limits::{self, WINDOWS_PER_RETENTION};
use crate::spec::message::envelope;
use crate::spec::settings;
use crate::verdict::CaseError;
use crate::virtual_time::{AdapterNode, Now, WALL};

pub(crate) fn key_files_at_limits() -> Case {
    let case = declare(
        "MGP1-SEA-011/key-files-at-limits",
        "refuses a valid key file or accepts an invalid one, because of a count or a length",
    )
    .also(&["MGP1-SEA-012"]);
    case.through_adapter(Needs::Codec, |adapter| {
        settings::key_files().iter().try_for_each(|text| {
            let is_valid = Keyring::read(text).is_some();
            reads_keys(if is_valid { "MGP1-SEA-011" } else { "MGP1-SEA-012" }, text, adapter)
        })
    })
}

pub(crate) fn longest_window() -> Case {
    let case = declare(
        "MGP1-SEA-008/longest-window",
        "shortens a `sealWindow` that is a third of `tombstoneRetention`",
    );
    case.conditional().through_adapter(Needs::Core, check_longest_window)
}

/// No requirement obliges a node to accept these settings, but a node that does must follow them.
fn check_longest_window(adapter: &mut dyn Adapter) -> Result<(), CaseError> {
    const LONGEST: u64 = 2_000;
    let retention = WINDOWS_PER_RETENTION.most.unsigned_abs() * LONGEST;
    let (peer, now) = (one_peer()[0].address, Now { wall: WALL, mono: 0 });
    for window in [LONGEST - 1, LONGEST] {
        let config = json!({
            "nodeId": "iut", "host": "127.0.0.1", "port": 9_000, "randomSeed": 1,
            "keys": sealed::key_line(0), "sealWindow": window,
            "tombstoneRetention": retention,
        });
        let (mut node, _) = AdapterNode::create_unchecked(adapter, &config, now)?;
        for (age, wanted) in [(window + 1, "rejected"), (window, "accepted")] {
            let sent = WALL - age;
            let ping = envelope("PING", "p1", peer, sent, sent, json!({"pingId": "a"})).to_string();
            let datagram = sealed::own_key(0).seal(ping.as_bytes(), sent);
            let effects = node.datagram(adapter, now, peer, &datagram)?;
            let (outcome, count) = (effects.outcome.unwrap_or_default(), effects.sent.len());
            let holds = outcome["verdict"] == wanted && (count > 0 || wanted == "rejected");
            let expected =
                format!("a PING that is {age} ms old to be {wanted} if `sealWindow` is {window}");
            expect("MGP1-SEA-008", expected)
                .that(holds, format!("{outcome}, and {count} datagrams"))?;
        }
        node.destroy(adapter)?;
    }
    Ok(())
}

pub(crate) fn each_byte() -> Case {
    let case = declare("MGP1-SEA-007/each-byte", "does not check some byte of a seal");
    case.through_adapter(Needs::Codec, check_seals)
}

/// Changes each byte of a header and a tag, seals with each wrong salt, and seals tiny frames.
fn check_seals(adapter: &mut dyn Adapter) -> Result<(), CaseError> {
    const SALT: std::ops::Range<usize> = 11..21;
    let (key, ping) = (sealed::own_key(0), ping_text());
    let valid = key.seal(&ping, WALL);
    let mut datagrams = Vec::new();
    for place in (0..SALT.end).chain(SALT.end + ping.len()..valid.len()) {
        let mut changed = valid.clone();
        changed[place] ^= 1;
        if SALT.contains(&place) {
            let salt = std::array::from_fn(|index| changed[SALT.start + index]);
            datagrams.push((
                format!("a salt with another byte {place}"),
                key.seal_with_salt(&ping, WALL, salt),
            ));
        }
        datagrams.push((format!("a change of byte {place}"), changed));
    }
    for size in limits::SEALED.sizes() {
        datagrams
            .push((format!("{size} bytes"), key.seal(&b"{}"[..size - sealed::OVERHEAD], WALL)));
    }
    let keyring = Keyring { keys: vec![key], plain: Plain::Refuse, window: 0 };
    datagrams.into_iter().try_for_each(|(what, datagram)| {
        let wanted = match keyring.open(&datagram, WALL) {
            Ok(frame) => oracle::decode(&frame),
            Err(reason) => Decoded::Rejected { reason },
        };
        let answer = Decoder::with_keys(&sealed::key_line(0), WALL).ask(adapter, &datagram)?;
        compare_answer("MGP1-SEA-009", &wanted, &answer, &what)
    })
}
