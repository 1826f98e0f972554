//! Gives a node all the options that its command offers, and checks that each has its effect.

use std::net::UdpSocket;
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;

use super::Deployment;
use crate::cases::udp::shared::entries::send_until_stored;
use crate::cases::udp::shared::members::is_ping_answered_with;
use crate::cases::udp::shared::sync::starts_exchange;
use crate::cases::udp::shared::timing::HOUR;
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::implementation::node::key_file::{KeyFile, Replacement};
use crate::oracle::Plain;
use crate::spec::message::{entry, wall_ms};
use crate::udp::{Node, ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::CaseError;
use crate::verdict::MessageKind;

/// What a node has done if [`Deployed::is_plaintext_answered`] is false.
const ONLY_SEED_ANSWERED: &str =
    "no datagram to its sender, although the node answered the seed's PING that followed";

/// A node in one deployment.
pub(super) struct Deployed<'a> {
    pub(super) harness: &'a UdpHarness<'a>,
    pub(super) node: Arc<Node>,
    /// A member, and the node's seed if its command takes one.
    seed: UdpPeer,
    _proxy: Option<UdpSocket>,
}

impl<'a> Deployed<'a> {
    pub(super) fn start(
        harness: &'a UdpHarness<'a>,
        deployment: &Deployment,
    ) -> Result<Self, CaseError> {
        let (mut settings, _proxy) = deployment.network.addresses()?;
        let seed = harness.peer("seed", settings.address())?;

        add_offered_options(harness, deployment, &mut settings, &seed);
        seed.configure(|behaviour| {
            behaviour.cluster = settings.cluster.clone();
            behaviour.sync = Some(json!({}));
        });

        // An exit says something about the deployment only if the node starts without it.
        harness.shared_node()?;
        let node = deployment.network.start(harness, settings)?;
        Ok(Self { harness, node, seed, _proxy })
    }

    /// Checks that the node uses its seed, which must still be its only member, and that the node
    /// probes an address that the seed names in its heartbeats.
    pub(super) fn check_joining(&self) -> Result<(), CaseError> {
        let Self { harness, node, seed, .. } = self;

        if !node.settings().seeds.is_empty() {
            expect("MGP1-LIV-014", "a probe to the seed at the start").some_or(
                seed.wait_for(ReceivedDatagram::is_probe),
                seed.lacks(MessageKind::Ping),
            )?;
        }
        harness.join(seed)?;

        if harness.claims("anti-entropy") {
            let timeout = Duration::from_millis(node.timing.sync_interval) + harness.timeout();
            expect("MGP1-SYN-001", "a SYNC request to the only member").some_or(
                seed.wait_within(0, timeout, starts_exchange),
                seed.lacks(MessageKind::SyncRequest),
            )?;
        }

        let candidate = harness.silent_peer("candidate", node.address)?;
        seed.configure(|behaviour| {
            behaviour.heartbeats = json!({candidate.address().to_string(): 1})
        });
        let probe = candidate.wait_for(ReceivedDatagram::is_probe);
        seed.configure(|behaviour| behaviour.heartbeats = json!({}));

        expect("MGP1-LIV-015", "a probe to an address in the heartbeats of an answer")
            .that_or(probe.is_some(), candidate.lacks(MessageKind::Ping))
    }

    /// The traffic checker compares each datagram with the node's address, cluster name, metadata
    /// and keys. This checks the other settings.
    pub(super) fn check_settings(&self) -> Result<(), CaseError> {
        let seed = &self.seed;
        let settings = self.node.settings();
        self.harness.join(seed)?;
        self.check_own_entries(settings)?;

        if let Some(lease) = settings.lease_ms {
            let answer = seed.ping_and_wait()?;
            expect("MGP1-LEA-001", format!("the configured `lease` {lease} in each PONG"))
                .showing(&answer)
                .that(answer.extensions.lease == lease, answer.extensions.lease.to_string())?;
        }

        let other_cluster = if settings.cluster.is_empty() { json!("other") } else { json!(null) };
        let is_answered = is_ping_answered_with(seed, "cluster", other_cluster)?;
        expect("MGP1-ENV-004", "no answer to a PING of another cluster")
            .that(!is_answered, "a PONG")?;

        self.check_version_0(settings)?;
        if settings.key_file.is_some() {
            self.check_plaintext(settings.plain)?;
        }
        Ok(())
    }

    /// The node must hold the entries of its command line.
    fn check_own_entries(&self, settings: &NodeSettings) -> Result<(), CaseError> {
        let seed = &self.seed;
        for (key, value) in settings.set.iter().chain(&settings.register) {
            let held = json!(seed.poll_until(|| seed.fetch_entry(key), Option::is_some)?);
            expect("MGP1-STO-008", format!("the entry {key:?} of the command line"))
                .that(held["value"] == *value, held.to_string())?;

            if held["registered"] == true && self.harness.claims("leases") {
                // The node can have changed its metadata, and so its `updated`, since the write.
                let received = seed.all_received();
                let updated =
                    received.iter().filter_map(|message| message.get("updated").as_u64()).min();
                let expected =
                    format!("a `timestamp` of at least its `updated`, {}", json!(updated));
                expect("MGP1-LEA-003", expected)
                    .that(held["timestamp"].as_u64() >= updated, held.to_string())?;
            }
        }
        Ok(())
    }

    /// The node must answer a PING of version 0 if and only if it runs in legacy mode.
    fn check_version_0(&self, settings: &NodeSettings) -> Result<(), CaseError> {
        let old = self.harness.silent_peer("old", self.node.address)?;
        let ping = json!({
            "type": "PING", "senderId": "old", "messageId": "m", "timestamp": wall_ms(),
            "data": {"pingId": "old"},
        });
        let is_answered = self.is_plaintext_answered(&old, &ping.to_string(), settings.legacy)?;

        let (requirement, expected, actual) = if settings.legacy {
            ("MGP1-LEG-005", "an answer to a PING of version 0", ONLY_SEED_ANSWERED)
        } else {
            ("MGP1-ENV-003", "no answer to a PING of version 0", "an answer")
        };
        expect(requirement, expected).showing(&old).that(is_answered == settings.legacy, actual)
    }

    /// A node with keys must accept a plaintext PING and entry if and only if `plain` allows them.
    fn check_plaintext(&self, plain: Plain) -> Result<(), CaseError> {
        let peer = self.harness.peer("plaintext", self.node.address)?;
        peer.configure(|behaviour| behaviour.seals = false);

        let ping = peer.build_message("PING", json!({"pingId": "p"}));
        let accepts = plain != Plain::Refuse;
        let is_answered = self.is_plaintext_answered(&peer, &ping.to_string(), accepts)?;

        let (expected, actual) = if accepts {
            ("an answer to a plain PING, because `plain` is send or accept", ONLY_SEED_ANSWERED)
        } else {
            ("no answer to a plain PING, because `plain` is refuse", "an answer")
        };
        expect("MGP1-SEA-003", expected).showing(&peer).that(is_answered == accepts, actual)?;

        if accepts {
            self.harness.join(&peer)?;
            let entries = json!({"plaintext": entry(json!(1), wall_ms(), "plaintext")});
            send_until_stored(&peer, "plaintext", || peer.send_entries(entries.clone()))?;
        }
        Ok(())
    }

    /// Sends a plaintext datagram from a new peer, and returns whether the node responds.
    fn is_plaintext_answered(
        &self,
        peer: &UdpPeer,
        text: &str,
        is_expected: bool,
    ) -> Result<bool, CaseError> {
        let send = || {
            peer.send_raw(text.as_bytes());
            self.seed.ping_and_wait()?;
            Ok(peer.received_count() > 0)
        };
        peer.poll_until(send, |is_answered| *is_answered || !is_expected)
    }
}

/// Describes [`add_offered_options`], and the checks of [`Deployed`].
pub(super) fn describe_settings(deployment: &Deployment) -> String {
    let cluster = if deployment.is_legacy {
        "version 0 turned on or else a cluster name"
    } else {
        "a cluster name"
    };
    format!(
        "As far as its command and profiles allow, it also gets a seed, metadata, an entry, a \
         registration, a lease of an hour, and {cluster}. It must probe the seed and an address in \
         the seed's heartbeats, send the seed a SYNC request if it claims `anti-entropy`, hold its \
         entries, announce its lease, ignore a PING of another cluster, and answer a PING of \
         version 0 only if that version is on."
    )
}

/// Sets each option that the node's command offers and that suits the deployment.
fn add_offered_options(
    harness: &UdpHarness<'_>,
    deployment: &Deployment,
    settings: &mut NodeSettings,
    seed: &UdpPeer,
) {
    let offers = |placeholder| harness.has_placeholder(placeholder);

    if let Some(keys) = &deployment.keys {
        settings.key_file = Some(KeyFile::replaced_by(keys.replacement, &[0]));
        // Without `{plain}`, only the row that rewrites its key file in place is skipped.
        let is_optional = keys.replacement != Replacement::InPlace;
        settings.plain = if is_optional && !offers("plain") { Plain::Refuse } else { keys.plain };
    }

    // A node with keys that accepts version 0 must accept plaintext (MGP1-SEA-018).
    let can_be_legacy = offers("legacy") && harness.claims("legacy");
    let has_keys = deployment.keys.is_some() || harness.has_keys();
    settings.legacy = deployment.is_legacy && can_be_legacy && (offers("plain") || !has_keys);
    if offers("cluster") && !settings.legacy {
        settings.cluster = "production.eu-west-1".to_owned();
    }

    if offers("seed") {
        settings.seeds.push(seed.address());
    }
    if offers("lease_ms") && harness.claims("leases") {
        settings.lease_ms = Some(HOUR);
    }

    let pair_if_offered = |placeholder, key: &str| {
        if offers(placeholder) { vec![(key.to_owned(), json!({"port": 80}))] } else { Vec::new() }
    };
    settings.metadata = pair_if_offered("metadata", "http");
    settings.set = pair_if_offered("set", "config");
    settings.register = pair_if_offered("register", "service");
}
