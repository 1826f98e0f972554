//! The published listing, which sends no message. It sleeps for the servers' latencies, and decides
//! success at random.

use simulation::random::Stream;

use super::{Class, Message, SERVERS, User, Way, detour};
use crate::probability::happens;

/// The listing's results for all messages of an evening.
pub struct Printed {
    pub success_rate: f64,
    /// In seconds.
    pub mean_latency: f64,
}

/// Lets the listing handle all messages.
pub fn as_printed(messages: &[Message], stream: &mut Stream) -> Printed {
    let mut successes = 0_u32;
    let mut slept = 0.0;
    for message in messages {
        let mut listing = Listing { from: message.from, to: message.to, slept: 0.0 };
        if listing.send(message.way, stream) {
            successes += 1;
        }
        slept += listing.slept;
    }

    let count = messages.len() as f64;
    Printed { success_rate: f64::from(successes) / count, mean_latency: slept / count }
}

/// The listing's handling of one message (L757 to L893). Each method that tries a way returns
/// whether the listing counts the message as delivered.
struct Listing {
    from: User,
    to: User,
    /// For how many seconds the listing has slept.
    slept: f64,
}

impl Listing {
    fn send(&mut self, way: Way, stream: &mut Stream) -> bool {
        match way {
            Way::Direct => self.direct(stream),
            Way::MultiHop => self.multi_hop(stream),
            Way::StoreForward => self.store_and_forward(stream),
            Way::Adaptive => {
                self.direct(stream) || self.multi_hop(stream) || self.store_and_forward(stream)
            }
        }
    }

    fn direct(&mut self, stream: &mut Stream) -> bool {
        self.slept += (latency_in_seconds(self.from.city) + latency_in_seconds(self.to.city)) / 2.0;
        let success_rate = if self.to.class == Class::Excellent { 0.98 } else { 0.95 };
        happens(success_rate, stream)
    }

    fn multi_hop(&mut self, stream: &mut Stream) -> bool {
        let mut success_rate = 0.95;
        if self.from.city != self.to.city {
            for city in detour(self.from, self.to, stream) {
                self.slept += latency_in_seconds(city);
                if !happens(success_rate, stream) {
                    return false;
                }
                success_rate *= 0.98;
            }
        }

        self.slept += latency_in_seconds(self.to.city);
        happens(success_rate, stream)
    }

    fn store_and_forward(&mut self, stream: &mut Stream) -> bool {
        for attempt in 0..5 {
            self.slept += 0.1;
            if happens(0.3 + 0.1 * f64::from(attempt), stream) {
                return true;
            }
        }
        false
    }
}

fn latency_in_seconds(city: usize) -> f64 {
    SERVERS[city].latency_ms as f64 / 1000.0
}
