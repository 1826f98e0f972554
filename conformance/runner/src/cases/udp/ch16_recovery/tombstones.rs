//! Which tombstones a full store keeps, and how a node dates its own.

use std::sync::Arc;

use serde_json::{Value, json};

use crate::cases::udp::shared::entries::send_until_stored;
use crate::cases::udp::shared::leases::{NODE_WITH_READER, node_and_reader};
use crate::cases::udp::shared::options::PATIENT;
use crate::cases::udp::shared::own_data::unless_own_tombstones;
use crate::cases::udp::shared::timing::HOUR;
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::oracle::store::path;
use crate::spec::message::{entry, registration, tombstone, wall_ms};
use crate::udp::{Node, UdpHarness, UdpPeer};
use crate::verdict::CaseError;
use crate::verdict::MessageKind;

const MAX_TOMBSTONES: u8 = 2;

pub(super) fn dropped_at_once() -> Case {
    let case = declare(
        "MGP1-REC-003/dropped-at-once",
        "passes on a tombstone that it has dropped at once",
    )
    .describe(format!(
        "A node with a `maxTombstones` of {MAX_TOMBSTONES} has two members. One member sends two \
         tombstones with the current time, and a value for the key `replaced` that is dated 2 s \
         earlier. Then it sends tombstones for `replaced` and `dropped` that are dated 1 s \
         earlier, which the node has to drop at once. The value of `replaced` must still be \
         deleted. The other member must get the broadcast of a later entry, but no message with \
         `dropped`. {PATIENT}"
    ));
    case.over_udp(|harness| {
        let node = small_store(harness)?;
        let _exclusive = node.exclusive();
        let sender = harness.join_member("member", &node)?;
        let other = harness.join_member("other", &node)?;

        let now = wall_ms();
        for key in ["kept-1", "kept-2"] {
            store(&sender, key, &tombstone(now, "member"))?;
        }
        store(&sender, "replaced", &entry(json!(1), now - 2_000, "member"))?;

        let old = tombstone(now - 1_000, "member");
        sender.send_entries(json!({"dropped": old, "replaced": old}));
        other.fetch_heartbeats()?;
        // A later entry shows that the node has broadcast what it considers new.
        store(&sender, "marker", &entry(json!(1), now, "member"))?;
        let broadcast = other.wait_for(|message| message.entry("marker").is_some());
        expect("MGP1-DIS-003", "a broadcast of a new entry")
            .some_or(broadcast, other.lacks(MessageKind::Broadcast))?;

        let fetch = || Ok(sender.fetch_entry("replaced")?.filter(|held| held["deleted"] == false));
        let value = sender.poll_until(fetch, Option::is_none)?;
        expect("MGP1-REC-003", "a tombstone that is dropped at once to delete an older value")
            .none(value, |held| held.to_string())?;

        let relayed =
            other.all_received().into_iter().find(|message| message.entry("dropped").is_some());
        expect("MGP1-REC-003", "a tombstone that is older than a full list not to be passed on")
            .showing(&relayed)
            .none(relayed.as_ref(), |message| format!("a {} with it", message.kind()))
    })
}

fn store(sender: &UdpPeer, key: &str, entry: &Value) -> Result<(), CaseError> {
    send_until_stored(sender, key, || sender.send_entries(json!({key: entry}))).map(drop)
}

pub(super) fn equal_timestamps() -> Case {
    let case = declare(
        "MGP1-REC-004/equal-timestamps",
        "breaks a tie between tombstones by key or by arrival",
    )
    .describe(format!(
        "A member sends tombstones for `key-0` to `key-7` to a node with a `maxTombstones` of \
         {MAX_TOMBSTONES}. Each comes in a GOSSIP of its own, and all have the same `timestamp`. \
         The member then requests each key by SYNC. The node must hold exactly the \
         {MAX_TOMBSTONES} tombstones whose keys have the greatest paths. {PATIENT}"
    ));
    case.over_udp(|harness| {
        let node = small_store(harness)?;
        let _exclusive = node.exclusive();
        let member = harness.join_member("member", &node)?;

        let keys = Vec::from_fn(8, |number| format!("key-{number}"));
        let now = wall_ms();
        let mut by_path = keys.clone();
        by_path.sort_by_key(|key| path(key));
        let mut wanted = by_path.split_off(keys.len() - usize::from(MAX_TOMBSTONES));
        wanted.sort();

        for key in &keys {
            member.send_entries(json!({key: tombstone(now, "member")}));
        }

        let mut held = Vec::new();
        // A node may apply its limits in its next tick.
        harness.wait_until(|| {
            held.clear();
            for key in &keys {
                if member.fetch_entry(key)?.is_some() {
                    held.push(key.clone());
                }
            }
            Ok(held == wanted)
        })?;

        let requirement = if held.len() == wanted.len() { "MGP1-REC-004" } else { "MGP1-STO-013" };
        let expected = format!("the two tombstones with the greatest paths: {}", wanted.join(", "));
        let actual = format!("it holds {}", held.join(", "));
        unless_own_tombstones(&member, expect(requirement, expected).that(held == wanted, actual))
    })
}

/// The node that holds at most two tombstones. Cases take turns with it, and the newer tombstones
/// of each case evict those of the previous case.
fn small_store(harness: &UdpHarness<'_>) -> Result<Arc<Node>, CaseError> {
    let limits = vec![("max_tombstones", MAX_TOMBSTONES.into())];
    harness.shared_node_with("two tombstones", NodeSettings { limits, ..NodeSettings::patient() })
}

pub(super) fn backdated_tombstone() -> Case {
    let case = declare(
        "MGP1-REC-005/backdated-tombstone",
        "dates the deletion of a previous registration with its wall clock",
    )
    .describe(format!(
        "A member sends two registrations whose `sourceNode` is the node's own id, as if they came \
         from a previous run. One is dated an hour back, and the other an hour ahead. The node \
         must delete each, and the member reads the tombstones by SYNC. Each tombstone must have \
         the `timestamp` of its registration plus one. {NODE_WITH_READER}"
    ));
    case.over_udp(|harness| {
        let (_node, member) = node_and_reader(harness)?;
        for (key, written) in [("past", wall_ms() - HOUR), ("ahead", wall_ms() + HOUR)] {
            let mut held = Value::Null;
            let is_deleted = harness.wait_until(|| {
                member.send_entries(json!({key: registration(json!(1), written, "iut")}));
                held = member.fetch_entry(key)?.unwrap_or_default();
                Ok(held["deleted"] == true)
            })?;

            let expected = "a tombstone for a registration of the node's previous run";
            expect("MGP1-STO-015", expected).that(is_deleted, held.to_string())?;
            let expected =
                format!("the timestamp {}, that of the registration plus one", written + 1);
            expect("MGP1-REC-005", expected)
                .that(held["timestamp"] == written + 1, held["timestamp"].to_string())?;
        }
        Ok(())
    })
}
