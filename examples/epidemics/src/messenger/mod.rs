//! A messaging network on a festival evening (L582 to L978).
//!
//! The listing only sleeps, and decides success at random. This module also simulates each
//! message's trip: from the sender's phone to its server, on to the receiver's server, and to the
//! receiver's phone. Each hop is retried until it succeeds, and a server handles one message at a
//! time. The results say nothing about the real WhatsApp.

mod listing;

use clap::{Args, value_parser};
use simulation::clock::Clock;
use simulation::network::Latency;
use simulation::random::Stream;
use simulation::time::Micros;

use self::listing::{Printed, as_printed};
use crate::probability::happens;
use crate::report::{Curve, Report, Row, Sample, quantile};
use crate::runs::Runs;

#[derive(Debug, Args)]
pub struct Festival {
    /// Number of messages to send
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u32).range(1..=10_000_000))]
    messages: u32,
    /// Time within which the messages are sent, such as 500ms or 5m
    #[arg(long, default_value = "1s", value_parser = parse_duration)]
    within: Micros,
    /// Percentage of messages that stay in the sender's city
    #[arg(long, default_value_t = 0, value_parser = value_parser!(u32).range(..=100))]
    local_percent: u32,
}

fn parse_duration(text: &str) -> Result<Micros, String> {
    Micros::parse(text)
        .filter(|time| *time > Micros::ZERO)
        .ok_or_else(|| "expected a positive duration with its unit, such as 500ms".to_owned())
}

struct Server {
    messages_per_second: u64,
    latency_ms: u64,
}

/// The server of each city (L621 to L628).
const SERVERS: [Server; 8] = [
    Server { messages_per_second: 15_000, latency_ms: 12 },
    Server { messages_per_second: 12_000, latency_ms: 15 },
    Server { messages_per_second: 10_000, latency_ms: 18 },
    Server { messages_per_second: 8_000, latency_ms: 22 },
    Server { messages_per_second: 7_000, latency_ms: 20 },
    Server { messages_per_second: 9_000, latency_ms: 25 },
    Server { messages_per_second: 6_000, latency_ms: 28 },
    Server { messages_per_second: 5_000, latency_ms: 30 },
];

/// The probability that a hop between two servers has to be retried.
const LOSS_BETWEEN_SERVERS: f64 = 0.05;
/// The mean time for which an offline phone stays offline.
const MEAN_OFFLINE_MICROS: f64 = 60e6;
const SECONDS_PER_DAY: f64 = 86_400.0;

/// The quality of a phone's connection (L593 to L597).
#[derive(Debug, Clone, Copy, PartialEq)]
enum Class {
    Excellent,
    Good,
    Poor,
    /// Offline half of the time, for an average of one minute at a time.
    VeryPoor,
}

#[derive(Debug, Clone, Copy)]
struct User {
    city: usize,
    class: Class,
}

/// How a message is routed.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Way {
    Direct,
    MultiHop,
    StoreForward,
    Adaptive,
}

/// Each way with its name and the published claim about it.
const WAYS: [(Way, &str, &str); 4] = [
    (Way::Direct, "direct", "fastest path (L767)"),
    (Way::MultiHop, "multi-hop", ""),
    (Way::StoreForward, "store and forward", "until online (L842)"),
    (Way::Adaptive, "adaptive", "redundancy (L874)"),
];

struct Message {
    from: User,
    to: User,
    way: Way,
    /// The servers that the message passes through.
    route: Vec<usize>,
    sent_at: Micros,
    /// The seconds from sending until delivery to the receiver's phone.
    latency: f64,
}

/// The results of one run.
struct Evening {
    messages: Vec<Message>,
    /// The longest time that a message waited for a server, in seconds.
    longest_wait: f64,
    printed: Printed,
}

impl User {
    /// Creates a random user, with the listing's distribution of connections (L631 to L634).
    fn new(stream: &mut Stream) -> Self {
        let city = stream.below(SERVERS.len() as u32) as usize;
        let class = match stream.below(100) {
            0..15 => Class::Excellent,
            15..40 => Class::Good,
            40..75 => Class::Poor,
            _ => Class::VeryPoor,
        };
        User { city, class }
    }

    /// Draws the time that a message takes between phone and server. The listing has no such
    /// figures, so the medians are half the round-trip times of WebPageTest's profiles, and the
    /// loss rates are our own choice.
    fn time_on_air(self, stream: &mut Stream) -> Micros {
        let (median_ms, sigma, loss) = match self.class {
            Class::Excellent => (35, 0.3, 0.02),
            Class::Good => (85, 0.4, 0.05),
            Class::Poor => (420, 0.5, 0.10),
            Class::VeryPoor => (420, 0.8, 0.15),
        };
        let latency = Latency::LogNormal { median: Micros::millis(median_ms), sigma };

        let is_offline = self.class == Class::VeryPoor && happens(0.5, stream);
        let offline = if is_offline { MEAN_OFFLINE_MICROS * stream.exponential() } else { 0.0 };
        Micros(offline as u64) + retries(loss, stream) + latency.draw(stream)
    }
}

/// Draws the total backoff after lost attempts. The backoff starts at 1 s and doubles up to 30 s.
fn retries(loss: f64, stream: &mut Stream) -> Micros {
    let mut total = Micros::ZERO;
    let mut pause = Micros::seconds(1);
    while happens(loss, stream) {
        total += pause;
        pause = (pause + pause).min(Micros::seconds(30));
    }
    total
}

impl Message {
    fn new(from: User, to: User, sent_at: Micros, stream: &mut Stream) -> Self {
        // The route is chosen as in the listing (L736 to L755).
        let way = match (from.class, to.class) {
            (Class::Excellent | Class::Good, Class::Excellent | Class::Good) => Way::Direct,
            (Class::Excellent, Class::Poor) => Way::MultiHop,
            (_, Class::VeryPoor) => Way::StoreForward,
            _ => Way::Adaptive,
        };

        let mut route = vec![from.city];
        if from.city != to.city {
            if way == Way::MultiHop {
                route.extend(detour(from, to, stream));
            }
            route.push(to.city);
        }
        Message { from, to, way, route, sent_at, latency: 0.0 }
    }
}

/// Picks one or two servers other than the sender's and the receiver's (L826 to L840).
fn detour(from: User, to: User, stream: &mut Stream) -> Vec<usize> {
    let ends = [from.city, to.city];
    let mut others: Vec<usize> = (0..SERVERS.len()).filter(|city| !ends.contains(city)).collect();
    stream.shuffle(&mut others);
    others.truncate(1 + stream.below(2) as usize);
    others
}

impl Evening {
    /// The latencies of the messages that took this way, or of all messages, in ascending order.
    fn latencies(&self, way: Option<Way>) -> Vec<f64> {
        let mut latencies: Vec<f64> = self
            .messages
            .iter()
            .filter(|message| way.is_none_or(|way| way == message.way))
            .map(|message| message.latency)
            .collect();
        latencies.sort_by(f64::total_cmp);
        latencies
    }

    fn servers_per_message(&self) -> f64 {
        let passed: usize = self.messages.iter().map(|message| message.route.len()).sum();
        passed as f64 / self.messages.len() as f64
    }
}

impl Festival {
    fn evening(&self, users: u32, stream: &mut Stream) -> Evening {
        let users: Vec<User> = (0..users).map(|_| User::new(stream)).collect();
        let mut messages: Vec<Message> =
            (0..self.messages).map(|_| self.message(&users, stream)).collect();

        let printed = as_printed(&messages, stream);
        let longest_wait = deliver(&mut messages, stream).as_seconds();
        Evening { messages, longest_wait, printed }
    }

    /// Draws a message between two of the users.
    fn message(&self, users: &[User], stream: &mut Stream) -> Message {
        let count = users.len() as u32;
        let sender = stream.below(count);
        let from = users[sender as usize];
        let mut to = users[stream.other(count, sender) as usize];
        if stream.below(100) < self.local_percent {
            to.city = from.city;
        }

        let sent_at = Micros(stream.below_u64(self.within.0));
        Message::new(from, to, sent_at, stream)
    }

    pub fn report(&self, runs: &Runs) -> Report {
        let users = runs.nodes.unwrap_or(5000);
        let size = users.max(self.messages.saturating_mul(10));
        let evenings = runs.of("festival", size, |stream| self.evening(users, stream));

        Report {
            title: format!("{} messages among {users} users within {}", self.messages, self.within),
            rows: rows(users, &evenings),
            notes: vec![
                "L940, L942: the listing sends no message. It sleeps between two servers, and decides success at random.",
                "L842: the listing gives up after half a second. If servers wait for the phone to reconnect, every message arrives.",
                "L964: the listing counts hops in an attribute that all messages share (L730).",
            ],
            x: "seconds since sending",
            y: "fraction delivered",
            logarithmic: true,
            curves: WAYS.map(|(way, name, _)| delivery_curve(name, way, &evenings)).into(),
        }
    }
}

fn rows(users: u32, evenings: &[Evening]) -> Vec<Row> {
    let latency_quantiles = |share: f64, way| {
        let times = evenings.iter().map(move |evening| quantile(&evening.latencies(way), share));
        times.filter(|time| time.is_finite())
    };

    let capacity = SERVERS.iter().map(|server| server.messages_per_second as f64).sum::<f64>();
    let billions_per_day = capacity * SECONDS_PER_DAY / 1e9;

    let successes = evenings.iter().map(|evening| 100.0 * evening.printed.success_rate);
    let slept = evenings.iter().map(|evening| evening.printed.mean_latency);
    let hops = evenings.iter().map(Evening::servers_per_message);
    let waits = evenings.iter().map(|evening| 1000.0 * evening.longest_wait);

    let mut rows = vec![
        Row::exact("users", "400+ million (L579)", users.into()),
        Row::exact("messages a day that the servers take", "60+ billion (L616)", billions_per_day)
            .label("server capacity in messages per day")
            .unit("billion"),
        Row::mean("succeed, as printed", "prints 97.4 to 98.5 % (L940)", successes)
            .label("success rate, as printed")
            .unit("%"),
        Row::mean("mean latency, as printed", "prints 0.079 to 0.090 s (L942)", slept).unit("s"),
        Row::mean("servers passed", "prints 1.3 to 1.4 (L964)", hops).label("servers per message"),
        Row::mean("longest wait for a server", "", waits).unit("ms"),
        Row::mean("95 % have arrived", "", latency_quantiles(0.95, None))
            .label("95th percentile of latency")
            .unit("s"),
    ];

    for (way, name, claim) in WAYS {
        let label = format!("median latency, {name}");
        let name = format!("half have arrived, {name}");
        let medians = latency_quantiles(0.5, Some(way));
        rows.push(Row::mean(name, claim, medians).label(label).unit("s"));
    }
    rows
}

/// Plots the fraction of a way's messages that have arrived, from 0.1 s to 1000 s after sending.
fn delivery_curve(name: &str, way: Way, evenings: &[Evening]) -> Curve {
    let latencies: Vec<_> = evenings.iter().map(|evening| evening.latencies(Some(way))).collect();

    let mut points = Vec::new();
    for fifth_of_a_decade in -5..=15 {
        let seconds = libm::pow(10.0, f64::from(fifth_of_a_decade) / 5.0);
        let fractions = latencies.iter().map(|sorted| {
            let arrived = sorted.partition_point(|latency| *latency <= seconds);
            arrived as f64 / sorted.len().max(1) as f64
        });
        points.push((seconds, Sample::of(fractions)));
    }
    Curve::new(name, points)
}

/// Delivers all messages, and returns the longest wait for a server.
fn deliver(messages: &mut [Message], stream: &mut Stream) -> Micros {
    // An event is a message's index, and the place in its route at which it arrives.
    let mut arrivals = Clock::default();
    for (index, message) in messages.iter().enumerate() {
        arrivals.schedule(message.sent_at + message.from.time_on_air(stream), (index, 0));
    }

    let mut busy_until = [Micros::ZERO; SERVERS.len()];
    let mut longest_wait = Micros::ZERO;
    while let Some((index, place)) = arrivals.advance(Micros::MAX) {
        let now = arrivals.now();
        let message = &mut messages[index];
        let city = message.route[place];
        let server = &SERVERS[city];

        let begin = busy_until[city].max(now);
        let end = begin + Micros(1_000_000 / server.messages_per_second);
        busy_until[city] = end;
        longest_wait = longest_wait.max(begin.since(now));

        if let Some(&next) = message.route.get(place + 1) {
            let transit = Micros::millis((server.latency_ms + SERVERS[next].latency_ms) / 2);
            let arrival = end + transit + retries(LOSS_BETWEEN_SERVERS, stream);
            arrivals.schedule(arrival, (index, place + 1));
        } else {
            let arrival = end + message.to.time_on_air(stream);
            message.latency = arrival.since(message.sent_at).as_seconds();
        }
    }
    longest_wait
}

#[cfg(test)]
mod tests {
    use super::*;

    fn evening(messages: u32, within: Micros) -> Evening {
        let festival = Festival { messages, within, local_percent: 0 };
        festival.evening(5000, &mut Stream::new(1, "test"))
    }

    #[test]
    fn the_printed_variant_matches_the_output_of_the_python_listing() {
        let Printed { success_rate, mean_latency } = evening(50_000, Micros::seconds(1)).printed;
        assert!((0.974..=0.985).contains(&success_rate), "{success_rate}");
        assert!((0.076..=0.090).contains(&mean_latency), "{mean_latency}");
    }

    #[test]
    fn a_storm_beyond_the_servers_capacity_waits_in_their_queues() {
        assert!(evening(200, Micros::seconds(1)).longest_wait < 0.01);
        assert!(evening(200_000, Micros::millis(500)).longest_wait > 1.0);
    }

    #[test]
    fn about_a_third_of_the_messages_to_an_intermittent_phone_take_over_30_seconds() {
        let evening = evening(50_000, Micros::seconds(1));
        let stored = evening.latencies(Some(Way::StoreForward));
        let late = stored.iter().filter(|latency| **latency > 30.0).count() as f64;

        // The phone is offline with probability 1/2, and then stays offline for over 30 s with
        // probability e^-0.5. A quarter of the senders have such a phone too.
        let share = late / stored.len() as f64;
        assert!((0.30..0.45).contains(&share), "{share}");
    }
}
