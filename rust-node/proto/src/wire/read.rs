//! From JSON to the meaning of a message (chapters 4, 5 and 8), in the order of chapter 10.

use alloc::sync::Arc;

use super::address::read_address;
use super::canonical_json::CanonicalJson;
use super::constants::{MAX_METADATA, MAX_PREFIX, MIN_RUN};
use super::entry::Entry;
use super::json::{Json, Members, member, optional};
use super::legacy;
use super::local_data::local_data;
use super::message::{
    Data, Decoded, Digests, Extensions, Heartbeats, Lease, Message, Skipped, Type,
};
use super::names::{is_cluster, is_hex, is_node_id, is_ping_id};
use super::reason::Reason;
use crate::prelude::*;

/// Selects the messages that the decoder accepts. By default, it accepts version 1 messages from
/// any cluster.
#[derive(Debug, Clone, Copy, Default)]
pub struct DecodeOptions<'a> {
    /// The only cluster whose messages are accepted, or `None` to accept any cluster.
    pub cluster: Option<&'a str>,
    /// Whether version 0 messages are accepted.
    pub legacy: bool,
}

pub(super) fn message(top: &Members<'_>, accept: DecodeOptions<'_>) -> Result<Decoded, Reason> {
    match member(top, "protocolVersion") {
        Some(Json::Natural(1)) => {}
        None if accept.legacy => return legacy::message(top),
        _ => return Err(Reason::VersionUnsupported),
    }
    let cluster = optional(top, "cluster").map_or(Some(""), Json::as_str);
    let cluster = cluster
        .filter(|name| is_cluster(name) && accept.cluster.is_none_or(|own| own == *name))
        .ok_or(Reason::ClusterMismatch)?;
    let text = |name| member(top, name).and_then(Json::as_str);
    let time = |name| member(top, name).and_then(Json::as_integer);
    let kind = text("type").and_then(Type::from_name).ok_or(Reason::EnvelopeType)?;
    let sender_id = text("senderId").filter(|id| is_node_id(id));
    let sender_id = sender_id.ok_or(Reason::EnvelopeSenderId)?;
    let address = text("address").and_then(read_address).ok_or(Reason::EnvelopeAddress)?;
    let updated = time("updated").ok_or(Reason::EnvelopeUpdated)?;
    let timestamp = time("timestamp").ok_or(Reason::EnvelopeTimestamp)?;
    let members = member(top, "data").and_then(Json::as_object).ok_or(Reason::EnvelopeData)?;
    let mut skipped = Vec::new();
    let message = Message {
        dialect: None,
        cluster: cluster.to_owned(),
        kind,
        sender_id: sender_id.to_owned(),
        address,
        updated,
        timestamp,
        data: data(kind, members, &mut skipped)?,
    };
    Ok(Decoded { message, skipped })
}

/// The fields of later profiles. An invalid one counts as absent.
pub(super) fn extensions(top: &Members<'_>) -> Extensions {
    let run = member(top, "run").and_then(Json::as_str);
    let run = run.filter(|run| run.len() >= MIN_RUN && is_ping_id(run)).map(str::to_owned);
    let lease = member(top, "lease").and_then(Json::as_integer).unwrap_or_default();
    let leases = member(top, "leases").and_then(Json::as_object).into_iter().flatten();
    let leases = leases.filter_map(|(id, lease)| {
        let Json::Array(lease) = lease else { return None };
        let [remaining, from] = &lease[..] else { return None };
        let lease = Lease { remaining: remaining.as_integer()?, visible_from: from.as_integer()? };
        is_node_id(id).then(|| (id.to_string(), lease))
    });
    Extensions { run, lease, leases: leases.collect() }
}

fn data(kind: Type, data: &Members<'_>, skipped: &mut Vec<Skipped>) -> Result<Data, Reason> {
    let mut read = Data::default();
    // A SYNC with digests is a request and has no members of a response.
    let request = kind == Type::Sync && optional(data, "digests").is_some();
    let response = kind == Type::Sync && !request;

    if matches!(kind, Type::Ping | Type::Pong | Type::Gossip) {
        read.ping_id = ping_id(data)?;
        if read.ping_id.is_none() && kind != Type::Gossip {
            return Err(Reason::BodyPingId);
        }
    }
    if kind == Type::Pong {
        let metadata = object(data, "metadata", Reason::BodyMetadata)?;
        let metadata = metadata.map_or_else(CanonicalJson::empty_object, CanonicalJson::from_json);
        if metadata.as_str().len() > MAX_METADATA {
            return Err(Reason::BodyMetadata);
        }
        read.metadata = Some(metadata);
    }
    let (mut beats, mut entries) = (None, None);
    if matches!(kind, Type::Gossip | Type::Pong) {
        beats = object(data, "heartbeats", Reason::BodyHeartbeats)?;
    }
    if matches!(kind, Type::Gossip | Type::Pong) || response {
        entries = object(data, "localData", Reason::BodyLocalData)?;
    }
    if kind == Type::Sync {
        let prefix = member(data, "prefix").and_then(Json::as_str);
        let prefix = prefix.filter(|text| text.len() <= MAX_PREFIX && is_hex(text));
        read.prefix = Some(prefix.ok_or(Reason::BodyPrefix)?.to_owned());
    }
    if request {
        read.digests = Some(digests(data).ok_or(Reason::BodyDigests)?);
    }
    if response {
        let more = optional(data, "more").map_or(Some(""), Json::as_str);
        let more = more.filter(|digits| is_hex(digits)).ok_or(Reason::BodyMore)?;
        read.more = Some(more.to_owned());
    }
    let entry = |key: &str, item: &Json<'_>| Entry::read(key, item).map(Arc::new);
    read.local_data = entries.map(|entries| local_data(entries, skipped, entry));
    read.heartbeats = beats.map(|beats| heartbeats(beats, skipped));
    // Only in a PONG does it matter whether these are absent or empty.
    if response || kind == Type::Gossip {
        read.local_data.get_or_insert_default();
    }
    if kind == Type::Gossip {
        read.heartbeats.get_or_insert_default();
    }
    Ok(read)
}

pub(super) fn ping_id(data: &Members<'_>) -> Result<Option<String>, Reason> {
    let Some(id) = optional(data, "pingId") else {
        return Ok(None);
    };
    let id = id.as_str().filter(|id| is_ping_id(id));
    id.map(|id| Some(id.to_owned())).ok_or(Reason::BodyPingId)
}

fn object<'m, 'a>(
    data: &'m Members<'a>,
    name: &str,
    reason: Reason,
) -> Result<Option<&'m Json<'a>>, Reason> {
    match optional(data, name) {
        Some(value) if value.as_object().is_none() => Err(reason),
        value => Ok(value),
    }
}

fn heartbeats(beats: &Json<'_>, skipped: &mut Vec<Skipped>) -> Heartbeats {
    let mut valid = Vec::new();
    for (name, age) in beats.as_object().into_iter().flatten() {
        match (read_address(name), age.as_integer()) {
            (Some(address), Some(age @ 1..)) => valid.push((address, age)),
            _ => skipped.push(Skipped { name: name.to_string(), reason: Reason::HeartbeatInvalid }),
        }
    }
    valid
}

fn digests(data: &Members<'_>) -> Option<Digests> {
    let mut digests = Digests::default();
    for (digit, digest) in member(data, "digests")?.as_object()? {
        let digest = digest.as_str()?;
        if digit.len() != 1 || digest.len() != 16 || !is_hex(digit) || !is_hex(digest) {
            return None;
        }
        let digit = usize::from_str_radix(digit, 16).ok()?;
        digests[digit] = Some(u64::from_str_radix(digest, 16).ok()?);
    }
    Some(digests)
}
