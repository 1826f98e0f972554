//! A messaging network on a festival evening (L582 to L978).
//!
//! The listing only sleeps, and decides success at random. This module also simulates each
//! message's trip: from the sender's phone to its server, on to the receiver's server, and to the
//! receiver's phone. Each hop is retried until it succeeds, and a server handles one message at a
//! time. The results say nothing about the real WhatsApp.

use clap::{Args, value_parser};
use simulation::network::Latency;
use simulation::queue::EventQueue;
use simulation::random::Stream;
use simulation::time::Micros;

use crate::probability::happens;
use crate::report::{Curve, Report, Row, Sample, quantile};
use crate::runs::Runs;

#[derive(Debug, Args)]
pub struct Festival {
    /// Number of messages to send
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u32).range(1..=10_000_000))]
    messages: u32,
    /// Time within which the messages are sent, such as 500ms or 5m
    #[arg(long, default_value = "1s", value_parser = time)]
    within: Micros,
    /// Percentage of messages that stay in the sender's city
    #[arg(long, default_value_t = 0, value_parser = value_parser!(u32).range(..=100))]
    local_percent: u32,
}

fn time(text: &str) -> Result<Micros, String> {
    Micros::parse(text)
        .filter(|time| *time > Micros::ZERO)
        .ok_or_else(|| "expected a positive duration with its unit, such as 500ms".to_owned())
}

/// Each server's capacity in messages per second, and its latency in milliseconds (L621 to L628).
const SERVERS: [(u64, u64); 8] = [
    (15_000, 12),
    (12_000, 15),
    (10_000, 18),
    (8_000, 22),
    (7_000, 20),
    (9_000, 25),
    (6_000, 28),
    (5_000, 30),
];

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

#[derive(Debug, Clone, Copy, PartialEq)]
enum Way {
    Direct,
    MultiHop,
    StoreForward,
    Adaptive,
}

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
    born: Micros,
    /// The seconds from sending until delivery to the receiver's phone.
    latency: f64,
}

struct Evening {
    messages: Vec<Message>,
    /// The longest time that a message waited for a server, in seconds.
    longest_wait: f64,
    /// The listing's success rate, and its mean latency in seconds.
    printed: (f64, f64),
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
    fn air(self, stream: &mut Stream) -> Micros {
        let (median, sigma, loss) = match self.class {
            Class::Excellent => (35, 0.3, 0.02),
            Class::Good => (85, 0.4, 0.05),
            Class::Poor => (420, 0.5, 0.10),
            Class::VeryPoor => (420, 0.8, 0.15),
        };
        let is_away = self.class == Class::VeryPoor && happens(0.5, stream);
        let away = if is_away { 60e6 * stream.exponential() } else { 0.0 };
        let median = Micros::millis(median);
        Micros(away as u64) + retries(loss, stream) + Latency { median, sigma }.draw(stream)
    }
}

/// Draws the total backoff after lost attempts. The backoff starts at 1 s and doubles up to 30 s.
fn retries(loss: f64, stream: &mut Stream) -> Micros {
    let (mut all, mut pause) = (Micros::ZERO, Micros::seconds(1));
    while happens(loss, stream) {
        all += pause;
        pause = (pause + pause).min(Micros::seconds(30));
    }
    all
}

impl Message {
    fn new(from: User, to: User, born: Micros, stream: &mut Stream) -> Self {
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
        Message { from, to, way, route, born, latency: 0.0 }
    }

    /// Returns whether the listing counts the message as delivered, and how many seconds the
    /// listing sleeps (L757 to L893).
    fn as_printed(&self, stream: &mut Stream) -> (bool, f64) {
        let latency = |city: usize| SERVERS[city].1 as f64 / 1000.0;
        let (from, to, mut slept) = (self.from, self.to, 0.0);
        let direct = |slept: &mut f64, stream: &mut Stream| {
            *slept += (latency(from.city) + latency(to.city)) / 2.0;
            happens(if to.class == Class::Excellent { 0.98 } else { 0.95 }, stream)
        };
        let multi_hop = |slept: &mut f64, stream: &mut Stream| {
            let mut rate = 0.95;
            let further = if from.city == to.city { Vec::new() } else { detour(from, to, stream) };
            for city in further {
                *slept += latency(city);
                if !happens(rate, stream) {
                    return false;
                }
                rate *= 0.98;
            }
            *slept += latency(to.city);
            happens(rate, stream)
        };
        let store = |slept: &mut f64, stream: &mut Stream| {
            (0..5).any(|attempt| {
                *slept += 0.1;
                happens(0.3 + 0.1 * f64::from(attempt), stream)
            })
        };
        let succeeds = match self.way {
            Way::Direct => direct(&mut slept, stream),
            Way::MultiHop => multi_hop(&mut slept, stream),
            Way::StoreForward => store(&mut slept, stream),
            Way::Adaptive => {
                direct(&mut slept, stream)
                    || multi_hop(&mut slept, stream)
                    || store(&mut slept, stream)
            }
        };
        (succeeds, slept)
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

impl Festival {
    fn evening(&self, users: u32, stream: &mut Stream) -> Evening {
        let users: Vec<User> = (0..users).map(|_| User::new(stream)).collect();
        let count = users.len() as u32;
        let mut messages: Vec<Message> = (0..self.messages)
            .map(|_| {
                let sender = stream.below(count);
                let from = users[sender as usize];
                let mut to = users[stream.other(count, sender) as usize];
                if stream.below(100) < self.local_percent {
                    to.city = from.city;
                }
                Message::new(from, to, Micros(stream.below_u64(self.within.0)), stream)
            })
            .collect();
        let printed: Vec<_> = messages.iter().map(|message| message.as_printed(stream)).collect();
        let all = printed.len() as f64;
        let success = printed.iter().filter(|(succeeds, _)| *succeeds).count() as f64 / all;
        let slept = printed.iter().map(|(_, slept)| slept).sum::<f64>() / all;
        Evening {
            longest_wait: deliver(&mut messages, stream).as_seconds(),
            messages,
            printed: (success, slept),
        }
    }

    pub fn report(&self, runs: &Runs) -> Report {
        let users = runs.nodes.unwrap_or(5000);
        let size = users.max(self.messages.saturating_mul(10));
        let all = runs.of("festival", size, |stream| self.evening(users, stream));
        let latencies = |way: Option<Way>, evening: &Evening| {
            let messages = evening.messages.iter();
            let these = messages.filter(|message| way.is_none_or(|way| way == message.way));
            let mut latencies: Vec<f64> = these.map(|message| message.latency).collect();
            latencies.sort_by(f64::total_cmp);
            latencies
        };
        let until = |share: f64, way| {
            let times = all.iter().map(move |evening| quantile(&latencies(way, evening), share));
            times.filter(|time| time.is_finite())
        };
        let hops = |evening: &Evening| {
            let passed: usize = evening.messages.iter().map(|message| message.route.len()).sum();
            passed as f64 / evening.messages.len() as f64
        };
        let capacity = SERVERS.iter().map(|server| server.0 as f64).sum::<f64>();
        let succeed = all.iter().map(|evening| 100.0 * evening.printed.0);
        let slept = all.iter().map(|evening| evening.printed.1);
        let waits = all.iter().map(|evening| 1000.0 * evening.longest_wait);
        let mut rows = vec![
            Row::exact("users", "400+ million (L579)", users.into()),
            Row::exact(
                "messages a day that the servers take",
                "60+ billion (L616)",
                capacity * 86_400.0 / 1e9,
            )
            .label("server capacity in messages per day")
            .unit("billion"),
            Row::mean("succeed, as printed", "prints 97.4 to 98.5 % (L940)", succeed)
                .label("success rate, as printed")
                .unit("%"),
            Row::mean("mean latency, as printed", "prints 0.079 to 0.090 s (L942)", slept)
                .unit("s"),
            Row::mean("servers passed", "prints 1.3 to 1.4 (L964)", all.iter().map(hops))
                .label("servers per message"),
            Row::mean("longest wait for a server", "", waits).unit("ms"),
            Row::mean("95 % have arrived", "", until(0.95, None))
                .label("95th percentile of latency")
                .unit("s"),
        ];
        for (way, name, claim) in WAYS {
            let label = format!("median latency, {name}");
            let name = format!("half have arrived, {name}");
            rows.push(Row::mean(name, claim, until(0.5, Some(way))).label(label).unit("s"));
        }
        let curve = |name: &str, way| {
            let latencies: Vec<_> = all.iter().map(|evening| latencies(way, evening)).collect();
            let share = |these: &Vec<f64>, x| {
                these.partition_point(|latency| *latency <= x) as f64 / these.len().max(1) as f64
            };
            let xs = (-5..=15).map(|fifth| libm::pow(10.0, f64::from(fifth) / 5.0));
            let points = xs.map(|x| (x, Sample::of(latencies.iter().map(|it| share(it, x)))));
            Curve::new(name, points.collect())
        };
        Report {
            title: format!("{} messages among {users} users within {}", self.messages, self.within),
            rows,
            notes: vec![
                "L940, L942: the listing sends no message. It sleeps between two servers, and decides success at random.",
                "L842: the listing gives up after half a second. If servers wait for the phone to reconnect, every message arrives.",
                "L964: the listing counts hops in an attribute that all messages share (L730).",
            ],
            x: "seconds since sending",
            y: "fraction delivered",
            logarithmic: true,
            curves: WAYS.map(|(way, name, _)| curve(name, Some(way))).into(),
        }
    }
}

/// Delivers all messages, and returns the longest wait for a server.
fn deliver(messages: &mut [Message], stream: &mut Stream) -> Micros {
    let mut arrivals = EventQueue::default();
    for (index, message) in messages.iter().enumerate() {
        arrivals.push(message.born + message.from.air(stream), (index, 0));
    }
    let mut busy_until = [Micros::ZERO; SERVERS.len()];
    let mut longest = Micros::ZERO;
    while let Some((now, (index, stop))) = arrivals.pop() {
        let message = &mut messages[index];
        let server = message.route[stop];
        let begin = busy_until[server].max(now);
        longest = longest.max(begin.since(now));
        let end = begin + Micros(1_000_000 / SERVERS[server].0);
        busy_until[server] = end;
        if let Some(next) = message.route.get(stop + 1) {
            let way = Micros::millis((SERVERS[server].1 + SERVERS[*next].1) / 2);
            arrivals.push(end + way + retries(0.05, stream), (index, stop + 1));
        } else {
            let arrived = end + message.to.air(stream);
            message.latency = arrived.since(message.born).as_seconds();
        }
    }
    longest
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
        let (success, slept) = evening(50_000, Micros::seconds(1)).printed;
        assert!((0.974..=0.985).contains(&success), "{success}");
        assert!((0.076..=0.090).contains(&slept), "{slept}");
    }

    #[test]
    fn a_storm_beyond_the_servers_capacity_waits_in_their_queues() {
        assert!(evening(200, Micros::seconds(1)).longest_wait < 0.01);
        assert!(evening(200_000, Micros::millis(500)).longest_wait > 1.0);
    }

    #[test]
    fn about_a_third_of_the_messages_to_an_intermittent_phone_take_over_30_seconds() {
        let evening = evening(50_000, Micros::seconds(1));
        let stored = evening.messages.iter().filter(|it| it.way == Way::StoreForward);
        let stored: Vec<f64> = stored.map(|message| message.latency).collect();
        let late = stored.iter().filter(|latency| **latency > 30.0).count() as f64;
        // The phone is offline with probability 1/2, and then stays offline for over 30 s with
        // probability e^-0.5. A quarter of the senders have such a phone too.
        let share = late / stored.len() as f64;
        assert!((0.30..0.45).contains(&share), "{share}");
    }
}
