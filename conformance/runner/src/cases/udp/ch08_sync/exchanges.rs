//! The course of an exchange: which requests may follow a response, and when a node gives up.
//!
//! In an *exchange*, the node requests prefixes from one member, its *partner*. A response names in
//! `more` the digits that it has left out. A prefix is *open* while the node still has to request
//! it.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};

use crate::cases::udp::shared::members::keep_alive;
use crate::cases::udp::shared::own_data::OwnDigits;
use crate::cases::udp::shared::sync::{PeerStore, is_request, starts_exchange};
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::{NodeSettings, Timing};
use crate::oracle::store::{Entry, path};
use crate::spec::message::{entry, tombstone, wall_ms};
use crate::udp::{ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::MessageKind;
use crate::verdict::{CaseError, LoggedDatagram};

/// The `syncInterval` of [`next_requests`] in `gossipInterval`s. The next exchange must not start
/// before the ten responses of the script are used, each of which can take a repeated request.
const LONG_SYNC_INTERVALS: u64 = 30;
/// The `syncInterval` of [`another_partner`] in `gossipInterval`s. It exceeds `suspectTimeout`, so
/// a node gives up each exchange before the next one is due.
const PARTNER_SYNC_INTERVALS: u64 = 5;
/// A node that chooses its partner at random passes so many exchanges once in 500 runs.
const EXCHANGES: usize = 10;
/// The `syncInterval` of [`endless_exchange`] in `gossipInterval`s, which keeps the case short.
const SHORT_SYNC_INTERVALS: u64 = 2;
/// By how many `gossipInterval`s the last request of an endless exchange may be early. A correct
/// node's last request is less than one interval early. A node that counts `suspectTimeout` from
/// the start of the exchange is more than 16 intervals early.
const MAX_INTERVALS_EARLY: u64 = 6;
/// By how many `gossipInterval`s that request may be late. A correct node gives up in its next
/// tick. The partner responds for twice as many intervals, so a node that never gives up exceeds
/// this.
const MAX_INTERVALS_LATE: u64 = 3;

pub(crate) fn cases() -> Vec<Case> {
    vec![another_partner(), endless_exchange(), next_requests(), only_requests()]
}

fn next_requests() -> Case {
    let case = declare(
        "MGP1-SYN-005/next-requests",
        "does not ask for the same prefix again after a new entry, or follows the wrong response",
    )
    .also(&["MGP1-SYN-001"])
    .describe(format!(
        "The node has a `syncInterval` of {LONG_SYNC_INTERVALS} `gossipInterval`s and a \
         `suspectTimeout` of 35 and a `failureTimeout` of 60 `gossipInterval`s if the command \
         takes them, and starts an exchange with its first member. That partner responds to the \
         empty prefix four times with the `more` \"3a\": with a new key, a new tombstone, a newer \
         entry and an outdated entry. It responds to \"3\" twice with the `more` \"7\" and the \
         same entry, to \"a\" with the `more` \"0f\" and no entry, and to \"37\", \"a0\" and \
         \"af\" without `more`. After a response with a new entry and digits in `more`, the node \
         must request the same prefix again, and otherwise each longer prefix that `more` names, \
         always with the digests of the entries that it holds. While \"3\" is open, a second \
         member responds for \"3\" and the partner responds for \"5\", both with the `more` \"c\", \
         and the node must follow neither response."
    ));
    case.over_udp(|harness| {
        let settings =
            NodeSettings { sync_intervals: Some(LONG_SYNC_INTERVALS), ..NodeSettings::patient() };
        let node = harness.start_node(settings)?;
        let partner = harness.join_member("partner", &node)?;

        let started = wait_for_first_request(harness, &partner, node.timing)?.sent_at();
        let mut exchange = Exchange {
            harness,
            timing: node.timing,
            started,
            partner,
            open: BTreeSet::from([String::new()]),
            loaded: PeerStore::default(),
            last_response: None,
            cause: "its first request".to_owned(),
        };

        let other = harness.join_member("other", &node)?;
        let mut script = script();

        // Each round takes one response from the script, in the order of the node's requests.
        while !exchange.open.is_empty() {
            let prefix = exchange.check_next_request()?;
            // In the middle of the exchange, stray responses come before the right one.
            if prefix == "3" {
                exchange.check_stray_responses(&other, &prefix)?;
            }
            let place = script.iter().position(|response| response.prefix == prefix);
            exchange.respond(script.remove(place.expect("a response for each open prefix")));
        }
        Ok(())
    })
}

/// A response that the partner gives once.
struct Response {
    prefix: &'static str,
    entries: Value,
    /// Whether the entries change the node's store.
    is_new: bool,
    /// The digits that the response leaves for further requests.
    more: &'static str,
}

/// Returns the partner's responses. Those for one prefix are used in this order.
fn script() -> Vec<Response> {
    let now = wall_ms();
    let entry_below = |prefix, time| json!({key_below(prefix): entry(json!(1), time, "w")});
    let deletion = json!({key_below("2"): tombstone(now, "w")});
    vec![
        // A new key, a tombstone and a newer entry each keep the prefix open.
        Response { prefix: "", entries: entry_below("1", now), is_new: true, more: "3a" },
        Response { prefix: "", entries: deletion, is_new: true, more: "3a" },
        Response { prefix: "", entries: entry_below("1", now + 1), is_new: true, more: "3a" },
        // An outdated entry does not, so the node descends into "3" and "a".
        Response { prefix: "", entries: entry_below("1", now), is_new: false, more: "3a" },
        Response { prefix: "3", entries: entry_below("30", now), is_new: true, more: "7" },
        // A copy of an entry is not new, so the node descends into "37".
        Response { prefix: "3", entries: entry_below("30", now), is_new: false, more: "7" },
        // Without `more`, even a new entry closes the prefix.
        Response { prefix: "37", entries: entry_below("37", now), is_new: true, more: "" },
        // A response without entries leads to its digits too.
        Response { prefix: "a", entries: json!({}), is_new: false, more: "0f" },
        Response { prefix: "a0", entries: json!({}), is_new: false, more: "" },
        Response { prefix: "af", entries: entry_below("af", now), is_new: true, more: "" },
    ]
}

/// An exchange from the partner's side.
struct Exchange<'a> {
    harness: &'a UdpHarness<'a>,
    timing: Timing,
    /// The `timestamp` of the first request.
    started: u64,
    partner: UdpPeer,
    /// The prefixes that the node has to request.
    open: BTreeSet<String>,
    /// The entries that the node has received.
    loaded: PeerStore,
    last_response: Option<LoggedDatagram>,
    /// Describes `last_response`.
    cause: String,
}

impl Exchange<'_> {
    fn respond(&mut self, Response { prefix, entries, is_new, more }: Response) {
        self.partner.send("SYNC", json!({"prefix": prefix, "localData": entries, "more": more}));
        self.last_response = self.partner.last_sent();
        let news = if is_new { "a new entry" } else { "no new entry" };
        self.cause = format!("a response for {prefix:?} with {news} and the `more` {more:?}");

        for (key, sent) in entries.as_object().into_iter().flatten() {
            if is_new && let Some(entry) = Entry::read(sent) {
                self.loaded.insert(key, entry);
            }
        }

        if more.is_empty() || !is_new {
            self.open.remove(prefix);
            self.open.extend(more.chars().map(|digit| format!("{prefix}{digit}")));
        }
    }

    /// Checks the next request, and returns its prefix.
    ///
    /// A request that crossed the last response would look wrong. The node repeats its requests,
    /// so this reads further requests until one is right, or the next exchange is about to start.
    fn check_next_request(&self) -> Result<String, CaseError> {
        let next_request = || {
            self.partner.wait_until_handled();
            Ok(self.partner.wait_for_next(is_request))
        };
        let is_final = |request: &Option<ReceivedDatagram>| {
            self.check_request(request.as_ref()).is_ok()
                || wall_ms() + self.timing.gossip_interval > self.next_exchange()
        };
        let request = self.partner.poll_until(next_request, is_final)?;
        self.check_request(request.as_ref())
    }

    /// From this time on, the node may start its next exchange although this one is still running.
    fn next_exchange(&self) -> u64 {
        self.started + self.timing.sync_interval - self.timing.gossip_interval
    }

    fn check_request(&self, request: Option<&ReceivedDatagram>) -> Result<String, CaseError> {
        let prefix = request.map(prefix_of);
        let is_open = prefix.is_some_and(|prefix| self.open.contains(prefix));
        if !is_open && request.is_some_and(|request| request.sent_at() > self.next_exchange()) {
            return Err(CaseError::disturbed("an exchange that ends within syncInterval"));
        }

        let open = Vec::from_iter(&self.open);
        let expected = format!("repeated requests for the prefixes {open:?} after {}", self.cause);
        let actual =
            prefix.map_or("no request".to_owned(), |prefix| format!("a request for {prefix:?}"));
        let request = expect("MGP1-SYN-005", expected)
            .showing(&self.last_response)
            .showing(&request)
            .some(if is_open { request } else { None }, actual)?;

        let prefix = prefix_of(request);
        let digests = request.get("data/digests");
        let wanted = Value::Object(self.loaded.digests(prefix));
        let own = OwnDigits::of(&self.partner, prefix);
        let expected = format!("the digests {wanted} of its entries in a request for {prefix:?}");
        expect("MGP1-SYN-001", expected)
            .showing(&self.last_response)
            .showing(request)
            .that(own.agree_elsewhere(digests, &wanted), digests.to_string())?;
        Ok(prefix.to_owned())
    }

    /// Sends responses that do not belong to the exchange. The request for `prefix` must stay open.
    fn check_stray_responses(&mut self, other: &UdpPeer, prefix: &str) -> Result<(), CaseError> {
        other.send("SYNC", json!({"prefix": prefix, "more": "c"}));
        self.last_response = other.last_sent();
        self.cause = "a response from a member that is not the partner".to_owned();
        self.check_all_requests_are_open()?;

        self.partner.send("SYNC", json!({"prefix": "5", "more": "c"}));
        self.last_response = self.partner.last_sent();
        self.cause = "a response for a prefix that the node did not request".to_owned();
        self.check_all_requests_are_open()
    }

    /// Checks that the node keeps repeating its requests, and ignores the stray digit `c`.
    fn check_all_requests_are_open(&self) -> Result<(), CaseError> {
        let seen = self.partner.received_count();
        self.check_next_request()?;
        // A node may leave the further requests of an exchange to its next tick (chapter 1).
        let tick = self.timing.gossip_interval / 4;
        self.harness.sleep_ms(tick);

        let is_stray =
            |message: &ReceivedDatagram| is_request(message) && prefix_of(message).ends_with('c');
        let stray = self.partner.received_since(seen).into_iter().find(is_stray);
        expect("MGP1-SYN-005", format!("no new request after {}", self.cause))
            .showing(&self.last_response)
            .showing(&stray)
            .none(stray.as_ref(), |request| format!("a request for {:?}", prefix_of(request)))
    }
}

fn another_partner() -> Case {
    let case = declare(
        "MGP1-SYN-006/another-partner",
        "may choose the same partner again after it has given up an exchange",
    )
    .describe(format!(
        "The node has a `syncInterval` of {PARTNER_SYNC_INTERVALS} `gossipInterval`s, and two \
         members that stay ALIVE but never respond to a SYNC request. The suite watches up to \
         {EXCHANGES} exchanges, and the node must start at least two. The node must give up each \
         exchange after `suspectTimeout`, and start the next exchange with the other member. The \
         case fails if consecutive requests to one member span more than `suspectTimeout` plus \
         one and a half `gossipInterval`s."
    ));
    case.over_udp(|harness| {
        let node = harness.start_node(NodeSettings {
            sync_intervals: Some(PARTNER_SYNC_INTERVALS),
            ..Default::default()
        })?;
        let timing = node.timing;
        let members = harness.join_members(&["one", "other"], &node)?;
        let joined = wall_ms();

        let limit = timing.suspect_timeout;
        let longest = longest_turn(timing);
        let end = joined + time_for_exchanges(timing);

        let mut turns = Vec::new();
        while turns.len() < EXCHANGES && wall_ms() < end {
            keep_alive(harness, &members);
            harness.sleep_ms(timing.gossip_interval);
            turns = turns_since(&members, joined);

            let too_long = turns.iter().find(|turn| turn.duration > longest);
            let expected =
                format!("a change of partner after {limit} ms (suspectTimeout) without a response");
            expect("MGP1-SYN-006", expected)
                .showing(&too_long.map(|turn| vec![&turn.first, &turn.last]))
                .none(too_long, |turn| {
                    format!("requests to the same member for {} ms", turn.duration)
                })?;
        }

        expect("MGP1-SYN-001", format!("a SYNC exchange every {} ms", timing.sync_interval))
            .that(turns.len() >= 2, format!("{} in {} ms", turns.len(), end - joined))
    })
}

/// How long the requests to a partner that never responds may go on. A correct node gives up at
/// most a tick after `suspectTimeout`. Two exchanges in a row with one partner take almost twice
/// `suspectTimeout`.
fn longest_turn(timing: Timing) -> u64 {
    timing.suspect_timeout + 3 * timing.gossip_interval / 2
}

/// How long [`another_partner`] waits for its [`EXCHANGES`], in milliseconds.
fn time_for_exchanges(timing: Timing) -> u64 {
    /// The exchanges take 50 `gossipInterval`s if none is late.
    const INTERVALS: u64 = 70;
    /// Without the timing placeholders, the case settles for fewer exchanges.
    const MAX_TIME: u64 = 20_000;
    /// Even then it must see two exchanges, and the first can be a whole period away.
    const MIN_PERIODS: u64 = 3;

    let period = timing.sync_interval.max(timing.suspect_timeout);
    (INTERVALS * timing.gossip_interval).min(MAX_TIME).max(MIN_PERIODS * period)
}

/// The first and the last of consecutive requests to one member.
struct Turn {
    first: ReceivedDatagram,
    last: ReceivedDatagram,
    duration: u64,
}

fn turns_since(members: &[UdpPeer], time: u64) -> Vec<Turn> {
    let mut requests = Vec::new();
    for member in members {
        for received in member.all_received() {
            if is_request(&received) && received.sent_at() > time {
                requests.push((member.address(), received));
            }
        }
    }
    requests.sort_by_key(|(_, request)| request.sent_at());

    let mut turns = Vec::new();
    for series in requests.chunk_by(|(member, _), (next_member, _)| member == next_member) {
        let (_, first) = series[0].clone();
        let (_, last) = series[series.len() - 1].clone();
        turns.push(Turn { duration: last.sent_at() - first.sent_at(), first, last });
    }
    turns
}

fn endless_exchange() -> Case {
    let case = declare(
        "MGP1-SYN-006/endless-exchange",
        "never gives up an exchange whose partner responds, or gives it up too early",
    )
    .also(&["MGP1-SYN-005"])
    .describe(format!(
        "The node has a `syncInterval` of {SHORT_SYNC_INTERVALS} `gossipInterval`s and one \
         member, which responds to its first SYNC request with the `more` \"0\". Every half \
         `gossipInterval`, the member then sends a response for \"0\" with a new entry and the \
         `more` \"f\", so the exchange never completes. The node must continue that exchange for \
         ten `syncInterval`s, and then give it up. Its last request for a prefix that is not \
         empty may be {MAX_INTERVALS_EARLY} `gossipInterval`s early or {MAX_INTERVALS_LATE} late."
    ));
    case.over_udp(|harness| {
        let settings =
            NodeSettings { sync_intervals: Some(SHORT_SYNC_INTERVALS), ..Default::default() };
        let node = harness.start_node(settings)?;
        let timing = node.timing;
        if timing.sync_interval > SHORT_SYNC_INTERVALS * timing.gossip_interval {
            return Err(harness.skip_for_default_of("sync_interval_ms"));
        }

        let partner = harness.join_member("partner", &node)?;
        let first = wait_for_first_request(harness, &partner, timing)?;
        partner.send("SYNC", json!({"prefix": "", "more": "0"}));

        // Each response has a new key, so the node has to request the prefix "0" again, even if
        // responses are reordered. Later exchanges get no response, so they never reach "0".
        let mut keys = keys_below("0");
        let limit = 10 * timing.sync_interval;
        let max_delay = MAX_INTERVALS_LATE * timing.gossip_interval;
        let mut responded = wall_ms();
        while responded < first.sent_at() + limit + 2 * max_delay {
            harness.sleep_until(responded + timing.gossip_interval / 2);
            let entries = json!({keys.next().unwrap_or_default(): entry(json!(1), responded, "w")});
            let response = json!({"prefix": "0", "localData": entries, "more": "f"});
            harness.in_any_order(|| partner.send("SYNC", response));
            responded = wall_ms();
        }

        let is_for_a_digit =
            |message: &ReceivedDatagram| is_request(message) && !prefix_of(message).is_empty();
        let last = partner.all_received().into_iter().rfind(is_for_a_digit);
        let lasted = last.as_ref().map_or(0, |last| last.sent_at().saturating_sub(first.sent_at()));

        let is_early = lasted < limit - MAX_INTERVALS_EARLY * timing.gossip_interval;
        let actual = match last {
            Some(_) => format!("its last request for a longer prefix after {lasted} ms"),
            None => "no request for a longer prefix".to_owned(),
        };
        let expected = format!("an exchange to continue for {limit} ms while its partner responds");
        expect("MGP1-SYN-005", expected).showing(&first).showing(&last).that(!is_early, &actual)?;

        let expected = format!("an exchange to be given up after {limit} ms (ten syncInterval)");
        expect("MGP1-SYN-006", expected)
            .showing(&first)
            .showing(&last)
            .that(lasted <= limit + max_delay, actual)
    })
}

fn only_requests() -> Case {
    let case = declare(
        "MGP1-SYN-002/only-requests",
        "responds twice, to a response, or to a member that has left or restarted",
    )
    .describe(
        "Three peers join, and two of them stop answering probes. The verified member sends a \
         SYNC request for \"aaaa\" and a SYNC response for \"bbbb\". The second member sends a \
         request for \"cccc\" with a new `updated`, and the third sends a MEMBERSHIP message and \
         then a request for \"dddd\". The node must not respond to \"aaaa\" more than once, and \
         must not respond to the other three messages at all.",
    );
    case.over_udp(|harness| {
        let node = harness.shared_node()?;
        let members = harness.join_members(&["verified", "restarted", "left"], &node)?;
        let [verified, restarted, left] = &members[..] else { unreachable!() };

        restarted.stop_answering();
        restarted.configure(|behaviour| behaviour.updated += 1);
        left.stop_answering();
        left.send("MEMBERSHIP", json!({}));
        // The request must not overtake this message. Other cases report a node that ignores it.
        left.poll_for_effect(|| left.ask_if_member(), |is_member| !is_member)?;

        let request = |prefix: &str| json!({"prefix": prefix, "digests": {}});
        // Each message has a prefix of its own, which identifies its responses.
        let messages = [
            SyncMessage {
                sender: verified,
                data: request("aaaa"),
                max_responses: 1,
                expected: "one response to a request",
            },
            SyncMessage {
                sender: verified,
                data: json!({"prefix": "bbbb", "more": "0"}),
                max_responses: 0,
                expected: "no response to a response",
            },
            SyncMessage {
                sender: restarted,
                data: request("cccc"),
                max_responses: 0,
                expected: "no response to a member with a new `updated`",
            },
            SyncMessage {
                sender: left,
                data: request("dddd"),
                max_responses: 0,
                expected: "no response to a member after its MEMBERSHIP message",
            },
        ];

        let sent = messages.each_ref().map(|message| {
            message.sender.send("SYNC", message.data.clone());
            message.sender.last_sent()
        });

        // A node that responds to nothing must not pass.
        verified.fetch_entry("any key")?;
        // Nothing shows that a node has finished ignoring a message, so a wrong response gets this
        // long to arrive.
        harness.sleep_ms(node.timing.gossip_interval);

        for (message, sent) in messages.iter().zip(sent) {
            let responses = message.responses();
            let actual = format!("{} with the prefix {}", responses.len(), message.data["prefix"]);
            expect("MGP1-SYN-002", message.expected)
                .showing(&sent)
                .showing(&responses)
                .that(responses.len() <= message.max_responses, actual)?;
        }
        Ok(())
    })
}

/// A message of [`only_requests`].
struct SyncMessage<'a> {
    sender: &'a UdpPeer,
    data: Value,
    max_responses: usize,
    expected: &'static str,
}

impl SyncMessage<'_> {
    /// Returns the responses that the sender has received for the message's prefix.
    fn responses(&self) -> Vec<ReceivedDatagram> {
        let mut responses = self.sender.all_received();
        responses.retain(|received| {
            !is_request(received) && *received.get("data/prefix") == self.data["prefix"]
        });
        responses
    }
}

/// Returns keys whose paths begin with this short prefix.
fn keys_below(prefix: &str) -> impl Iterator<Item = String> {
    let keys = (0..1_000_000).map(|number| format!("key-{number}"));
    keys.filter(move |key| path(key).starts_with(prefix))
}

fn key_below(prefix: &str) -> String {
    keys_below(prefix).next().expect("a prefix of a few digits")
}

fn prefix_of(request: &ReceivedDatagram) -> &str {
    request.get("data/prefix").as_str().unwrap_or_default()
}

/// Waits for the request with which the node starts an exchange with a member.
fn wait_for_first_request(
    harness: &UdpHarness<'_>,
    member: &UdpPeer,
    timing: Timing,
) -> Result<ReceivedDatagram, CaseError> {
    let timeout = Duration::from_millis(timing.sync_interval) + harness.timeout();
    let expected = format!("a SYNC request every {} ms (syncInterval)", timing.sync_interval);
    expect("MGP1-SYN-001", expected).some_or(
        member.wait_within(0, timeout, starts_exchange),
        member.lacks(MessageKind::SyncRequest),
    )
}
