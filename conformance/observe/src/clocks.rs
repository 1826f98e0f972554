//! Puts the merged captures of several hosts on one clock.
//!
//! Each host dates its packets by its own clock, so merging reorders the datagrams of a node if the
//! clocks differ. Many checks depend on that order. A probe and its answer that both hosts have
//! captured show the skew between those hosts, as an exchange of NTP does.
//!
//! All times and offsets here are in microseconds.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::time::Duration;

use super::capture::Capture;
use super::datagram::CapturedDatagram;
use crate::oracle::decode;

/// Two hosts have both captured their traffic if at least one in this many of their datagrams has a
/// copy. A network repeats far fewer datagrams.
const DATAGRAMS_PER_COPY: usize = 3;
/// The fewest exchanges that must show a host's skew, because a late repetition of one probe and
/// its answer looks like a skew too.
const MIN_SAMPLES: usize = 3;

/// For each host, how far the clock of each of its peers is ahead.
type Skews = BTreeMap<IpAddr, Vec<(IpAddr, i64)>>;

impl Capture {
    /// Dates each datagram by the clock that is furthest behind, and restores the order of time.
    /// A capture with only one clock does not change. Call [`Self::unseal`] first.
    pub fn align_clocks(&mut self) {
        let offsets = offsets(&skews(&self.datagrams));
        if offsets.values().all(|offset| *offset == 0) {
            return;
        }

        let mut aligner = Aligner { offsets, node_clocks: HashMap::new() };
        let (copied, single): (Vec<_>, Vec<_>) =
            self.datagrams.iter_mut().partition(|datagram| datagram.copies > 0);
        for datagram in copied {
            aligner.align_copied(datagram);
        }
        for datagram in single {
            aligner.align_single(datagram);
        }

        self.datagrams.sort_by_key(|datagram| datagram.at);
        if let (Some(first), Some(last)) = (self.datagrams.first(), self.datagrams.last()) {
            self.start = self.start.min(first.at);
            self.end = last.at;
        }
    }
}

/// Measures the skew between each two hosts that have both captured their probes and answers.
fn skews(datagrams: &[CapturedDatagram]) -> Skews {
    let mut probes = HashMap::new();
    let mut answers = Vec::new();
    for datagram in captured_twice(datagrams) {
        let decoded = decode(&datagram.payload);
        let Some(message) = decoded.message() else { continue };
        let Some(id) = message["data"]["pingId"].as_str() else { continue };
        if message.kind.is_pong() {
            answers.push(((datagram.to, datagram.from, id.to_owned()), datagram));
        } else {
            probes.insert((datagram.from, datagram.to, id.to_owned()), datagram);
        }
    }

    let mut samples: BTreeMap<_, Vec<i64>> = BTreeMap::new();
    for (key, answer) in answers {
        let Some(skew) = probes.get(&key).and_then(|probe| skew_of(probe, answer)) else {
            continue;
        };
        let prober = answer.to.ip();
        let responder = answer.from.ip();
        samples.entry((prober, responder)).or_default().push(skew);
        samples.entry((responder, prober)).or_default().push(-skew);
    }

    let mut counts: HashMap<IpAddr, usize> = HashMap::new();
    for ((host, _), values) in &samples {
        *counts.entry(*host).or_default() += values.len();
    }
    samples.retain(|(host, peer), _| counts[host].min(counts[peer]) >= MIN_SAMPLES);

    // The median ignores the exchanges that the network has delayed or repeated.
    let mut skews = Skews::new();
    for ((host, peer), mut values) in samples {
        values.sort_unstable();
        skews.entry(host).or_default().push((peer, values[values.len() / 2]));
    }
    skews
}

/// Returns the datagrams that have a copy because both their hosts have captured them.
fn captured_twice(datagrams: &[CapturedDatagram]) -> impl Iterator<Item = &CapturedDatagram> {
    let hosts = |datagram: &CapturedDatagram| (datagram.from.ip(), datagram.to.ip());
    let mut all: HashMap<_, usize> = HashMap::new();
    let mut copied: HashMap<_, usize> = HashMap::new();
    for datagram in datagrams {
        *all.entry(hosts(datagram)).or_default() += 1;
        *copied.entry(hosts(datagram)).or_default() += usize::from(datagram.copies > 0);
    }

    datagrams.iter().filter(move |datagram| {
        let hosts = hosts(datagram);
        datagram.copies > 0 && copied[&hosts] * DATAGRAMS_PER_COPY >= all[&hosts]
    })
}

/// Returns how far the clock of the answering host is ahead, unless this exchange cannot tell.
fn skew_of(probe: &CapturedDatagram, answer: &CapturedDatagram) -> Option<i64> {
    // The copies are in the order of cause and effect, so one clock explains them.
    if probe.last_copy <= answer.at {
        return Some(0);
    }

    // The latency lengthens the gap between the copies on the way to the host that is ahead, and
    // shortens it on the way back.
    let there = micros(probe.last_copy) - micros(probe.at);
    let back = micros(answer.last_copy) - micros(answer.at);
    (there != back).then(|| (there - back).signum() * there.midpoint(back))
}

/// Returns how far each host's clock is ahead of the slowest clock that skews connect it with.
fn offsets(skews: &Skews) -> HashMap<IpAddr, i64> {
    let mut offsets = HashMap::new();
    for &root in skews.keys() {
        if offsets.contains_key(&root) {
            continue;
        }

        // A search by breadth adds up the fewest errors.
        let mut connected = vec![(root, 0)];
        let mut visited = BTreeSet::from([root]);
        let mut next = 0;
        while let Some(&(host, offset)) = connected.get(next) {
            for &(peer, skew) in skews.get(&host).into_iter().flatten() {
                if visited.insert(peer) {
                    connected.push((peer, skew.saturating_add(offset)));
                }
            }
            next += 1;
        }

        let slowest = connected.iter().map(|(_, offset)| *offset).min().unwrap_or_default();
        offsets.extend(
            connected.into_iter().map(|(host, offset)| (host, offset.saturating_sub(slowest))),
        );
    }
    offsets
}

struct Aligner {
    offsets: HashMap<IpAddr, i64>,
    /// By host, the values that [`node_clock`] has had for datagrams that were captured twice.
    node_clocks: HashMap<IpAddr, BTreeSet<i64>>,
}

impl Aligner {
    /// Returns the offsets of the sender and the receiver. A host without an offset has captured
    /// nothing, so the other host's clock has dated the datagram.
    fn offsets_of(&self, datagram: &CapturedDatagram) -> (i64, i64) {
        let sender = self.offsets.get(&datagram.from.ip()).copied();
        let receiver = self.offsets.get(&datagram.to.ip()).copied();
        (sender.or(receiver).unwrap_or_default(), receiver.or(sender).unwrap_or_default())
    }

    /// Dates a datagram by its first copy. All those between two hosts move by the same amount, so
    /// an answer stays behind its probe even if the offsets are not exact.
    fn align_copied(&mut self, datagram: &mut CapturedDatagram) {
        let (sender, receiver) = self.offsets_of(datagram);
        datagram.at = earlier_by(datagram.at, sender.min(receiver));
        self.node_clocks.entry(datagram.from.ip()).or_default().extend(node_clock(datagram));
    }

    /// Dates a datagram that only one host has captured. The network may have lost it, or the
    /// sender's capture may not have been running, so its `timestamp` decides which host that was.
    fn align_single(&self, datagram: &mut CapturedDatagram) {
        let (sender, receiver) = self.offsets_of(datagram);
        let is_receivers = sender != receiver && self.fits_only(datagram, receiver, sender);
        let offset = if is_receivers { receiver } else { sender };
        datagram.at = earlier_by(datagram.at, offset);
    }

    /// Returns whether a datagram's `timestamp` fits its sender's other datagrams with `offset`,
    /// but not with `other`. It can fit with both if the node's clock has stepped.
    fn fits_only(&self, datagram: &CapturedDatagram, offset: i64, other: i64) -> bool {
        let Some(known) = self.node_clocks.get(&datagram.from.ip()) else { return false };
        let Some(clock) = node_clock(datagram) else { return false };

        let tolerance = offset.saturating_sub(other).saturating_abs() / 2;
        let fits = |offset: i64| {
            let clock = clock.saturating_add(offset);
            let near = clock.saturating_sub(tolerance)..clock.saturating_add(tolerance);
            known.range(near).next().is_some()
        };
        fits(offset) && !fits(other)
    }
}

/// Returns how far a message's `timestamp` is ahead of the time of its datagram.
fn node_clock(datagram: &CapturedDatagram) -> Option<i64> {
    let timestamp = decode(&datagram.payload).message()?["timestamp"].as_u64()?;
    Some(micros(Duration::from_millis(timestamp)) - micros(datagram.at))
}

fn earlier_by(time: Duration, offset: i64) -> Duration {
    time.saturating_sub(Duration::from_micros(offset.unsigned_abs()))
}

fn micros(time: Duration) -> i64 {
    i64::try_from(time.as_micros()).unwrap_or(i64::MAX)
}
