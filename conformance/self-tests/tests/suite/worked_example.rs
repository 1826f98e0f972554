//! Chapter 13 shows real messages: the oracle reads them as the chapter says.

use conformance_runner::oracle::store::Entry;
use conformance_runner::oracle::{self, Decoded, frame};

const PAGE: &str = include_str!("../../../../spec/v1/13-worked-example.md");

/// The messages, each with the line above it.
fn messages() -> Vec<(&'static str, String)> {
    let parts: Vec<&str> = PAGE.split("\n\n```json\n").collect();

    let mut messages = Vec::new();
    for (before, after) in parts.iter().zip(&parts[1..]) {
        let above = before.lines().last().unwrap_or_default();
        let block = after.split("\n```").next().unwrap_or_default();
        if above.contains(" → ") {
            messages.push((above, block.replace('\n', "")));
        }
    }
    messages
}

#[test]
fn the_messages_of_the_worked_example_are_valid_and_canonical() {
    let read = messages().into_iter().map(|(above, text)| {
        let Decoded::Accepted { message, skipped } = oracle::decode(text.as_bytes()) else {
            panic!("{above} is rejected");
        };
        assert!(skipped.is_empty(), "{above}");

        let said = format!("{}, {} bytes", message.kind, text.len());
        assert!(above.contains(&said), "{above}: the oracle reads {said}");

        for (key, entry) in message["data"]["localData"].as_object().into_iter().flatten() {
            let digest = Entry::check(key, entry).expect("a valid entry").digest(key);
            assert!(PAGE.contains(&digest), "the digest of {key:?} is {digest}");
        }
        format!("{above}\n{}", oracle::canonical(&message["data"]))
    });

    let _snapshots = crate::use_own_snapshots();
    insta::assert_snapshot!(read.collect::<Vec<_>>().join("\n\n"));
}

#[test]
fn the_hex_dump_inflates_to_one_of_the_example_messages() {
    let is_dump = |line: &&str| line.get(4..6) == Some("  ") && !line.starts_with(' ');
    let dump: String = PAGE.lines().filter(is_dump).flat_map(|line| line[6..].split(' ')).collect();

    let stream = hex::decode(dump).expect("a dump in hexadecimal");
    let (_, text) = frame::text_of(&stream).expect("a valid datagram");
    assert!(messages().iter().any(|(_, message)| message.as_bytes() == text));
}
