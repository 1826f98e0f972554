//! Chapter 8: the node's digests and responses must belong to a store that it can have had.

use std::collections::{BTreeMap, BTreeSet};

use super::clock::{HANDLING, Moment};
use super::entries::Entries;
use super::event::{Checked, Event, SeenDatagram};
use super::members::{Members, Origin};
use crate::model::stored::Digests;
use crate::model::time::Time;
use crate::verdict::{Basis, MessageKind};

const DIGITS: &str = "0123456789abcdef";
/// The ten `syncInterval`s for which an exchange may last (MGP1-SYN-006), and one more as a margin.
const EXCHANGE_INTERVALS: Time = 11;

#[derive(Debug, Clone)]
struct Request {
    seen: SeenDatagram,
    origin: Origin,
    digests: Digests,
}

/// The requests of one peer for one prefix. A response has no id, so it can belong to any of them
/// until all have got one.
#[derive(Debug, Clone, Default)]
struct Open {
    requests: Vec<Request>,
    responses: usize,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Requests {
    /// By address and prefix.
    received: BTreeMap<(String, String), Open>,
    /// The digests of the node's requests, by address and prefix. Exchanges can overlap, so the
    /// node may repeat any of these requests.
    sent: BTreeMap<(String, String), BTreeSet<Digests>>,
}

impl Requests {
    pub fn received(&mut self, input: &Event<'_>, origin: Origin) {
        let message = &input.message;
        if message.kind.is_sync_request() {
            let open = self.received.entry((origin.address.clone(), message.prefix.clone()));
            let request =
                Request { seen: input.seen.clone(), origin, digests: message.digests.clone() };
            open.or_default().requests.push(request);
        }
    }

    /// Notes and checks an output if it is a SYNC.
    pub fn check(&mut self, output: &Event<'_>, entries: &Entries, members: &Members) -> Checked {
        let message = &output.message;
        let id = (output.peer.clone(), output.message.prefix.clone());
        match message.kind {
            MessageKind::SyncRequest => {
                let is_new = self.sent.entry(id).or_default().insert(message.digests.clone());
                check_request(output, entries, !is_new)
            }
            MessageKind::SyncResponse => {
                let mut open = self.received.remove(&id).unwrap_or_default();
                open.responses += 1;
                let result = check_response(output, &open, entries, members);
                if open.responses < open.requests.len() {
                    self.received.insert(id, open);
                }
                result
            }
            _ => Ok(()),
        }
    }
}

/// Checks that each digest of a request fits a store that the node can recently have had. A wrong
/// digest proves nothing, because the node may have written a key that no peer has seen.
fn check_request(output: &Event<'_>, entries: &Entries, is_repeated: bool) -> Checked {
    let message = &output.message;
    let since = if !is_repeated {
        // The first copies may have been lost.
        message.timestamp - HANDLING - 2 * output.config.gossip_interval
    } else if output.clock.knows_timing() {
        // A repeated request may keep its digests for as long as the exchange lasts.
        message.timestamp - HANDLING - EXCHANGE_INTERVALS * output.config.sync_interval
    } else {
        0
    };

    for digit in DIGITS.chars() {
        let prefix = format!("{}{digit}", message.prefix);
        let digest = message.digests.get(&digit).copied();
        if is_possible(output, entries, &prefix, Moment::at(since), digest.unwrap_or(0)) {
            continue;
        }

        let expected = format!("a digest of the entries that the node can hold below {prefix:?}");
        let actual = match digest {
            Some(digest) => format!("the digest {digest:016x}"),
            None => "no digest".to_owned(),
        };
        let versions = entries.below(&prefix).flat_map(|key| key.versions.values());
        let last = versions.map(|version| &version.arrival).max_by_key(|arrival| arrival.at);
        return output.fails("SYN-001/digests", Basis::Observation, (expected, actual), last);
    }
    Ok(())
}

/// Checks that a response has a request, and has the entries that the node held at that request.
fn check_response(
    output: &Event<'_>,
    open: &Open,
    entries: &Entries,
    members: &Members,
) -> Checked {
    let message = &output.message;
    let all = &open.requests;
    let may_be_verified =
        |request: &&Request| members.unverified(&request.origin) != Some(Basis::Proof);
    let requests = Vec::from_iter(all.iter().filter(may_be_verified));
    if requests.len() < open.responses {
        let expected = "one response to each request of a verified sender, and no other".to_owned();
        let actual = format!("another response for {:?} to {}", message.prefix, output.peer);
        let last = all.last().map(|request| &request.seen);
        return output.fails("SYN-002/one-response", Basis::Proof, (expected, actual), last);
    }

    let first = &requests[0].seen;
    entries.check_winners(output, first)?;
    for digit in DIGITS.chars().filter(|digit| !message.more.contains(*digit)) {
        check_complete(output, &requests, digit, entries)?;
    }
    Ok(())
}

/// Checks that a response has every entry below a digit, unless a request may have their digest.
fn check_complete(
    output: &Event<'_>,
    requests: &[&Request],
    digit: char,
    entries: &Entries,
) -> Checked {
    let message = &output.message;
    let first = &requests[0].seen;
    let prefix = format!("{}{digit}", message.prefix);
    let mut held = entries.below(&prefix).filter_map(|key| entries.floor(output, key, first.at));
    let Some(missing) = held.find(|floor| !message.entries.contains_key(&*floor.entry.key)) else {
        return Ok(());
    };

    let digests = Vec::from_iter(requests.iter().filter_map(|request| request.digests.get(&digit)));
    if digests.iter().any(|digest| is_possible(output, entries, &prefix, first.at, **digest)) {
        return Ok(());
    }

    // A digest in a request can equal that of a store with keys that no peer has seen.
    let basis = if digests.is_empty() { missing.basis } else { Basis::Observation };
    let expected = format!("all entries below {prefix:?}, or its last digit in `more`");
    let actual = format!(
        "no entry for {:?}, although the node has shown {}",
        missing.entry.key, missing.entry
    );
    output.fails("SYN-003/complete", basis, (expected, actual), [first, missing.seen])
}

/// Whether the entries below a prefix can have had this digest at any time since a moment.
///
/// Trying every combination of versions would take exponential time. Each uncertain version changes
/// the digest by XOR, so Gaussian elimination decides whether some set of these changes explains
/// it.
fn is_possible(
    output: &Event<'_>,
    entries: &Entries,
    prefix: &str,
    since: Moment,
    digest: u64,
) -> bool {
    if !entries.are_all_keys_known() || entries.below(prefix).any(|key| key.is_open) {
        return true;
    }

    // XOR with a vector makes a value smaller exactly if it clears that vector's highest bit.
    let reduce = |basis: &[u64], value: u64| {
        basis.iter().fold(value, |rest, vector| rest.min(rest ^ vector))
    };
    let mut unexplained = digest;
    let mut basis = Vec::new();
    for key in entries.below(prefix) {
        let floor = entries.floor(output, key, since).map(|floor| floor.entry);
        let held = floor.map_or(0, |entry| entry.digest);
        unexplained ^= held;
        for (_, version) in key.versions.range(floor.map_or((0, 0), |entry| entry.rank())..) {
            let change = reduce(&basis, held ^ version.entry.digest);
            if change != 0 {
                basis.push(change);
            }
        }
    }

    reduce(&basis, unexplained) == 0
}
