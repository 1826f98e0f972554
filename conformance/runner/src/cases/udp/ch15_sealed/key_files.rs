//! Which key files a node starts with, and how it follows changes to its key file.

use std::time::{Duration, SystemTime};

use serde_json::json;

use crate::cases::udp::shared::keys::{
    KEY_CHANGE, KEY_WATCH, Rotation, UNKNOWN_KEY, nine_keys, shared_node, with_keys,
};
use crate::cases::udp::shared::members::wait_for_gossip;
use crate::cases::udp::shared::timing::sorted_gaps;
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::node::key_file::KeyFile;
use crate::implementation::{NodeSettings, Timing};
use crate::oracle::Plain;
use crate::oracle::sealed::{key_line, own_key};
use crate::spec::message::wall_ms;
use crate::spec::settings::largest_key_file;
use crate::udp::{ReceivedDatagram, UdpHarness};
use crate::verdict::CaseError;
use crate::verdict::MessageKind;

pub(super) fn key_file() -> Case {
    let case = declare(
        "MGP1-SEA-011/key-file",
        "refuses a key file that has comments and empty lines, is long, or is readable by all",
    )
    .also(&["MGP1-SEA-001"])
    .describe(
        "The suite starts two nodes with unusual but valid key files. The first file has a comment \
         line and an empty line that end in CR LF, an upper-case key with a space and a tab before \
         it and a comment after it, and a second key without a final line feed. The second file \
         has 8,193 bytes: a long comment line and then eight keys, again without a final line \
         feed, and its mode lets all users read it. Each node must start, seal with the first key \
         of its file, and answer a member's PING that is sealed with the last key.",
    );
    case.over_udp(|harness| {
        let keys = format!(
            "# second key\r\n\r\n \t{} # new\n{}",
            key_line(1).trim().to_uppercase(),
            key_line(0).trim()
        );
        // The key file is the cause of a refusal only if the node starts with a simple key file.
        shared_node(harness)?;

        let syntax = "comments, an empty line, CR LF, leading spaces and tabs, upper-case hex digits \
            and no final line feed";
        check_accepted(harness, syntax, KeyFile::with_text(&keys))?;

        let largest = KeyFile::with_text(&largest_key_file());
        largest.make_readable_by_all();
        check_accepted(harness, "mode 644 and 8 keys after a comment of 7 KiB", largest)
    })
}

/// Checks that the node starts with a valid key file, and has the key 0 from it.
fn check_accepted(harness: &UdpHarness<'_>, what: &str, file: KeyFile) -> Result<(), CaseError> {
    let key_file = Some(file);
    let node = harness.start_node(NodeSettings { key_file, ..NodeSettings::default() });
    let refusal = node.as_ref().err().filter(|error| matches!(error, CaseError::Suite(_)));
    expect("MGP1-SEA-011", format!("a node that starts with a key file that has {what}"))
        .none(refusal, CaseError::to_string)?;

    let peer = harness.join_member("key-file", &*node?)?;
    peer.configure(|behaviour| behaviour.key = Some(0));
    peer.ping_and_wait().map(drop)
}

pub(super) fn invalid_key_files() -> Case {
    let case = declare(
        "MGP1-SEA-012/invalid-key-files",
        "starts without its key file, or with an invalid one",
    )
    .describe(
        "The suite starts a node with each of six key files: only a comment, 32 hex digits, a key \
         followed by the line `key`, the same key twice, nine keys, and a file that does not \
         exist. If the command takes `plain`, it is `accept` for the first file and `send` for the \
         last. Each time, the process must exit without answering a PING, and without crashing.",
    );
    case.over_udp(|harness| {
        // An exit counts as a refusal only if the node starts with a valid key file.
        shared_node(harness)?;

        let key = key_line(0);
        // A node that may use plaintext is the most likely to continue without keys.
        let mode = |plain| if harness.has_placeholder("plain") { plain } else { Plain::Refuse };

        for (what, text, plain) in [
            ("a key file without keys", "# none\n", Plain::Accept),
            ("a key file with half a key", &key[..32], Plain::Refuse),
            ("a key file with an invalid line after a key", &format!("{key}key\n"), Plain::Refuse),
            ("a key file with a key twice", &key.repeat(2), Plain::Refuse),
            ("a key file with 9 keys", &nine_keys(), Plain::Refuse),
        ] {
            let key_file = Some(KeyFile::with_text(text));
            let settings = NodeSettings { key_file, plain: mode(plain), ..NodeSettings::default() };
            check_refused(harness, "MGP1-SEA-012", what, settings)?;
        }

        let settings = NodeSettings { plain: mode(Plain::Send), ..with_keys(&[0]) };
        settings.key_file.iter().for_each(KeyFile::delete);
        check_refused(harness, "MGP1-SEA-012", "a key file that is missing", settings)
    })
}

pub(super) fn legacy() -> Case {
    let case = declare(
        "MGP1-SEA-018/legacy",
        "starts although it cannot receive version 0 with these settings",
    )
    .needs_profile("legacy")
    .describe(
        "The suite starts a node that has one key and accepts version 0 messages. With `plain` set \
         to `accept`, the node must start. With `plain` set to `refuse`, it could not receive \
         version 0, so the process must exit without answering a PING.",
    );
    case.over_udp(|harness| {
        let settings = || NodeSettings { legacy: true, ..with_keys(&[0]) };
        harness.start_node(NodeSettings { plain: Plain::Accept, ..settings() })?;
        let what = "keys and version 0, but without plain datagrams";
        check_refused(harness, "MGP1-SEA-018", what, settings())
    })
}

pub(super) fn plain_without_keys() -> Case {
    let case = declare(
        "MGP1-SEA-018/plain-without-keys",
        "runs without encryption although its operator has begun to enable it",
    )
    .describe(
        "The suite starts a node without a key file, with `plain` set to `send`, and then another \
         with `accept`. Each time, the process must exit without answering a PING.",
    );
    case.may_skip().over_udp(|harness| {
        if harness.has_keys() {
            return Err(CaseError::Skipped("all nodes of this run have keys".to_owned()));
        }
        // An exit counts as a refusal only if the node starts without `plain`.
        harness.shared_node()?;

        for (plain, name) in [(Plain::Send, "send"), (Plain::Accept, "accept")] {
            let what = format!("`plain` = {name}, but without keys");
            let settings = NodeSettings { plain, ..NodeSettings::default() };
            check_refused(harness, "MGP1-SEA-018", &what, settings)?;
        }
        Ok(())
    })
}

/// Checks that the node exits at its start. A crash is not a refusal.
fn check_refused(
    harness: &UdpHarness<'_>,
    requirement: &str,
    what: &str,
    settings: NodeSettings,
) -> Result<(), CaseError> {
    let is_started = harness.is_started(settings)?;
    expect(requirement, format!("a node that refuses to start with {what}"))
        .that(!is_started, "its process kept running")
}

pub(super) fn key_rotation() -> Case {
    let deadline = KEY_CHANGE.as_secs_f64();
    let case = declare("MGP1-SEA-013/key-rotation", "loses members while its keys change")
        .describe(format!(
            "A node starts with the key A and gets two members, one of which keeps sending entries \
             of over 300 bytes. The suite rewrites the key file three times: to A and B, to B and \
             A, and, once the members seal with B, to B alone. Within {deadline} s of these \
             changes, the node must in turn answer a PING that is sealed with B, seal its PONGs \
             with B, and stop answering PINGs that are sealed with A. Both members must stay ALIVE \
             throughout, entries must travel uncompressed and without heartbeats, and the node's \
             output must contain no key."
        ));
    let case = case.also(&["MGP1-SEA-001", "MGP1-SEA-002", "MGP1-SEA-005", "MGP1-SEA-016"]);
    case.over_udp(|harness| {
        let rotation = Rotation::start(harness)?;

        rotation.change_keys(&[0, 1].map(key_line).concat());
        let opens =
            rotation.wait_until(KEY_CHANGE, "a key is added", || rotation.ask_if_opens(1))?;
        let expected = "a node that opens datagrams with a key 5 s after it was added to the file";
        let actual = "no PONG for a PING with the new key, but one for a PING with the old key";
        expect("MGP1-SEA-013", expected).that(opens, actual)?;

        rotation.change_keys(&[1, 0].map(key_line).concat());
        let uses_new_key = || rotation.ask_if_seals_with(1);
        let seals = rotation.wait_until(KEY_CHANGE, "the first key changes", uses_new_key)?;
        let expected = "a node that seals with the first key 5 s after the file changed";
        expect("MGP1-SEA-013", expected).that(seals, "another key id")?;

        rotation.set_key_of_members(1);
        rotation.change_keys(&key_line(1));
        let rejects_old_key = || Ok(!rotation.ask_if_opens(0)?);
        let is_removed = rotation.wait_until(KEY_CHANGE, "a key is removed", rejects_old_key)?;
        let expected = "no answer to datagrams with a key 5 s after it was removed from the file";
        expect("MGP1-SEA-005", expected).that(is_removed, "a PONG")?;

        let has_logged_key = rotation.node.process().has_logged_key();
        expect("MGP1-SEA-016", "output of the node without its keys").that(!has_logged_key, "a key")
    })
}

pub(super) fn unusable_key_file() -> Case {
    /// How long each version of the changing file exists, in milliseconds. That is far less than
    /// the second of MGP1-SEA-013, because a busy machine delays the next version. A node whose two
    /// reads are only 100 ms apart still finds the same text twice.
    const LIFETIME: u64 = 300;

    let deadline = KEY_CHANGE.as_secs_f64();
    let watch = KEY_WATCH.as_secs_f64();
    let case = declare(
        "MGP1-SEA-014/unusable-key-file",
        "loses its keys while its key file is half written, or ignores the corrected file",
    )
    .also(&["MGP1-SEA-013"])
    .describe(format!(
        "A node starts with the key A, and gets two members that seal with A and must stay ALIVE \
         throughout. Once the node's log is quiet, the suite appends 40 digits of a second key to \
         the key file, and the node must log a line within {deadline} s. For the next {watch} s, \
         the suite replaces the file every {LIFETIME} ms with a valid file that has only a third \
         key and a new comment. The node must keep A, because no two reads that are a second apart \
         are equal. Finally the file gets the keys A and B, and within {deadline} s the node must \
         answer a PING that is sealed with B."
    ));
    case.over_udp(|harness| {
        let rotation = Rotation::start(harness)?;
        let half_written = format!("{}{}", key_line(0), &key_line(1)[..40]);
        rotation.check_warns("half written", || rotation.change_keys(&half_written))?;

        // Each version of the file is valid, but the node must not use any, because no two reads
        // that are a second apart find the same text.
        let write_version = || {
            rotation.change_keys(&format!("{}# {}", key_line(UNKNOWN_KEY), rand::random::<u64>()));
        };
        harness.repeating(Duration::from_millis(LIFETIME), write_version, || {
            rotation.check_keeps_key("the key file changes all the time")
        })?;

        rotation.check_recovers()
    })
}

/// The node is not shared, because a node may limit the rate of its warnings.
pub(super) fn missing_key_file() -> Case {
    let deadline = KEY_CHANGE.as_secs_f64();
    let watch = KEY_WATCH.as_secs_f64();
    let case = declare(
        "MGP1-SEA-014/missing-key-file",
        "loses its keys or stays silent while its key file is missing, or ignores the new file",
    )
    .also(&["MGP1-SEA-013"])
    .describe(format!(
        "A node starts with the key A, and gets two members that seal with A and must stay ALIVE \
         throughout. Once the node's log is quiet, the suite deletes the key file. The node must \
         log a line within {deadline} s, and keep A for another {watch} s. Then the suite writes a \
         new file with the keys A and B, and within {deadline} s the node must answer a PING that \
         is sealed with B."
    ));
    case.over_udp(|harness| {
        let rotation = Rotation::start(harness)?;
        let delete_file = || rotation.node.key_file.iter().for_each(KeyFile::delete);

        rotation.check_warns("missing", delete_file)?;
        rotation.check_keeps_key("the key file is missing")?;
        rotation.check_recovers()
    })
}

pub(crate) fn restored_key_file() -> Case {
    /// The longest gap between two GOSSIPs, in milliseconds. A correct node needs 110. A node that
    /// stands still between the two reads of MGP1-SEA-013 needs at least 1,000.
    const MAX_GAP: u64 = 900;

    let deadline = KEY_CHANGE.as_secs_f64();
    let case = declare(
        "MGP1-SEA-013/restored-key-file",
        "notices a changed key file only by its size or a later date, or stands still between two reads",
    )
    .describe(format!(
        "A node with two keys and one member has a `gossipInterval` of 100 ms, and otherwise the \
         default timeouts. The suite replaces the second key in the key file, which keeps its \
         size, and dates the file an hour back, like a restored backup. The node has {deadline} s, \
         plus the suite's usual timeout, to answer a PING that is sealed with the new key. \
         Meanwhile, no two of its probes to the member may be more than {MAX_GAP} ms apart."
    ));
    case.may_skip().over_udp(|harness| {
        let file = KeyFile::new(&[0, 1]);
        // A slower node could spend that second between two of its GOSSIPs.
        let exact_timing = Some(Timing { gossip_interval: 100, ..Timing::scaled(1_000) });
        let settings =
            NodeSettings { key_file: Some(file.clone()), exact_timing, ..NodeSettings::default() };
        let node = harness.start_node(settings)?;
        let peer = harness.join_member("restored", &node)?;
        wait_for_gossip(&peer)?;

        // The first gap starts at the GOSSIP that has just arrived.
        let seen = peer.received_count() - 1;

        harness.change_keys(&node, &[0, 2].map(key_line).concat());
        file.set_modified(SystemTime::now() - Duration::from_secs(3_600));

        let has_new_key = harness.wait_longer(KEY_CHANGE, || {
            let ping = peer.build_message("PING", json!({"pingId": "restored"})).to_string();
            peer.send_raw(&own_key(2).seal(ping.as_bytes(), wall_ms()));
            let pause = Duration::from_millis(100);
            Ok(peer.wait_within(seen, pause, ReceivedDatagram::answers_handmade_probe).is_some())
        })?;

        let expected = "a PONG to a PING that is sealed with the new key of the changed file";
        expect("MGP1-SEA-013", expected).that_or(has_new_key, peer.lacks(MessageKind::Pong))?;

        wait_for_gossip(&peer)?;
        let gap = sorted_gaps(&peer.probes_since(seen)).pop().unwrap_or_default();
        expect("MGP1-DIS-001", "a GOSSIP every 100 ms while the node reads its changed key file")
            .that(gap <= MAX_GAP, format!("none for {gap} ms"))
    })
}
