//! Key files and `sealWindow` at their limits, and each byte of a seal.
//!
//! The boundary sequences try the valid settings. Only a node program gets invalid settings other
//! than key files, because it may check them in its command line, which its adapter bypasses.

use serde_json::json;

use crate::cases::adapter::shared::codec::{Decoder, check_key_file, check_response, ping_text};
use crate::cases::{Case, Needs, declare};
use crate::checks::expect;
use crate::oracle::{self, Decoded, Keyring, Plain, sealed};
use crate::spec::fixtures::one_peer;
use crate::spec::limits::{self, WINDOWS_PER_RETENTION};
use crate::spec::message::envelope;
use crate::spec::settings;
use crate::virtual_time::{AdapterNode, Now, WALL};

/// The bytes of a sealed datagram that hold the salt, which ends the header.
const SALT: std::ops::Range<usize> = 11..21;

pub(crate) fn key_files_at_limits() -> Case {
    let case = declare(
        "MGP1-SEA-011/key-files-at-limits",
        "refuses a valid key file or accepts an invalid one, because of a count or a length",
    )
    .also(&["MGP1-SEA-012"])
    .describe(
        "The adapter gets key files with 0, 1, 2, 7, 8 and 9 keys, files with one line of 63, 64 \
         and 65 hex digits, and a file of 8,193 bytes that has a long comment, eight keys and no \
         final line feed. With a valid file, it must seal a PING with the first key, and open a \
         PING that is sealed with any of the keys. It must refuse an invalid file with the error \
         `bad-request`.",
    );
    case.through_adapter(Needs::Codec, |adapter| {
        for text in &settings::key_files() {
            let is_valid = Keyring::read(text).is_some();
            let requirement = if is_valid { "MGP1-SEA-011" } else { "MGP1-SEA-012" };
            check_key_file(requirement, text, adapter)?;
        }
        Ok(())
    })
}

pub(crate) fn longest_window() -> Case {
    const LONGEST: u64 = 2_000;

    let case = declare(
        "MGP1-SEA-008/longest-window",
        "shortens a `sealWindow` that is a third of `tombstoneRetention`",
    )
    .describe(format!(
        "A node has one key, and a `sealWindow` of {LONGEST} ms, which is a third of its \
         `tombstoneRetention`. It must reject a sealed PING that is 1 ms older than the window, \
         and accept and answer a PING that is exactly as old as the window. The suite also tries a \
         window that is 1 ms shorter. A node may refuse to start with these settings."
    ));
    case.may_skip().through_adapter(Needs::Core, |adapter| {
        let retention = WINDOWS_PER_RETENTION.most.unsigned_abs() * LONGEST;
        let peer = one_peer()[0].address;
        let now = Now { wall: WALL, mono: 0 };

        for window in [LONGEST - 1, LONGEST] {
            let config = json!({
                "nodeId": "iut", "host": "127.0.0.1", "port": 9_000, "randomSeed": 1,
                "keys": sealed::key_line(0), "sealWindow": window,
                "tombstoneRetention": retention,
            });
            let (mut node, _) = AdapterNode::create_unchecked(adapter, &config, now)?;

            for (age, wanted) in [(window + 1, "rejected"), (window, "accepted")] {
                let sent = WALL - age;
                let ping = envelope("PING", "p1", peer, sent, sent, json!({"pingId": "a"}));
                let datagram = sealed::own_key(0).seal(ping.to_string().as_bytes(), sent);
                let effects = node.datagram(adapter, now, peer, &datagram)?;

                let outcome = effects.outcome.unwrap_or_default();
                let count = effects.sent.len();
                let holds = outcome["verdict"] == wanted && (count > 0 || wanted == "rejected");
                let expected = format!(
                    "a PING that is {age} ms old to be {wanted} if `sealWindow` is {window}"
                );
                expect("MGP1-SEA-008", expected)
                    .that(holds, format!("{outcome}, and {count} datagrams"))?;
            }
            node.destroy(adapter)?;
        }
        Ok(())
    })
}

pub(crate) fn each_byte() -> Case {
    let case = declare("MGP1-SEA-007/each-byte", "does not check some byte of a seal").describe(
        "The decoder gets a sealed PING with the lowest bit flipped in each of the 21 bytes of the \
         header and the 16 bytes of the tag in turn. For each byte of the salt, it also gets a \
         PING that was sealed with the changed salt, so that the tag is right. Finally it gets \
         correctly sealed frames of 0, 1 and 2 bytes. It must reject each datagram with the first \
         reason that applies in the order of chapter 10.",
    );
    case.through_adapter(Needs::Codec, |adapter| {
        let key = sealed::own_key(0);
        let datagrams = damaged_datagrams(&key);

        let keyring = Keyring { keys: vec![key], plain: Plain::Refuse, window: 0 };
        for (what, datagram) in datagrams {
            let wanted = match keyring.open(&datagram, WALL) {
                Ok(frame) => oracle::decode(&frame),
                Err(reason) => Decoded::Rejected { reason },
            };
            let response =
                Decoder::with_keys(&sealed::key_line(0), WALL).decode(adapter, &datagram)?;
            check_response("MGP1-SEA-009", &wanted, &response, &what)?;
        }
        Ok(())
    })
}

/// Returns the datagrams of [`each_byte`], each after its description.
fn damaged_datagrams(key: &sealed::Key) -> Vec<(String, Vec<u8>)> {
    let ping = ping_text();
    let valid = key.seal(&ping, WALL);
    let header = 0..SALT.end;
    let tag = header.end + ping.len()..valid.len();

    let mut datagrams = Vec::new();
    for place in header.chain(tag) {
        let mut changed = valid.clone();
        changed[place] ^= 1;
        if SALT.contains(&place) {
            let salt = std::array::from_fn(|index| changed[SALT.start + index]);
            let resealed = key.seal_with_salt(&ping, WALL, salt);
            let what = format!(
                "a PING sealed with a salt that is wrong at offset {place} of the datagram"
            );
            datagrams.push((what, resealed));
        }
        datagrams.push((format!("a sealed PING with a flipped bit at offset {place}"), changed));
    }

    for size in limits::SEALED.sizes() {
        let frame = &b"{}"[..size - sealed::OVERHEAD];
        datagrams.push((format!("{size} bytes"), key.seal(frame, WALL)));
    }
    datagrams
}
