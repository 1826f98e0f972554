//! How many SYNC requests an exchange keeps open at once.
//!
//! A request is repeated after half a `gossipInterval` (MGP1-SYN-005). If a slow link or partner
//! needs longer than that for all open requests, every request is repeated, which slows the link or
//! partner further. So the *window* is the number of responses in the last quarter interval, which
//! leaves room for the rate to halve.

use alloc::collections::VecDeque;

use super::Parameters;
use super::time::{Millis, Mono};

/// Enough to load 65,536 small plaintext entries in seconds.
const MIN_OPEN: usize = 16;
/// Only for small responses. With keys, responses are not compressed, so a store needs more
/// of them.
const MAX_OPEN: usize = 64;
/// The longest text of a small response, in bytes: one Ethernet packet.
const SMALL_RESPONSE: usize = 1_500;

/// The window of one exchange.
#[derive(Debug)]
pub(super) struct Window {
    quarter_interval: Millis,
    /// When the latest responses arrived, the oldest first.
    responses: VecDeque<Mono>,
}

impl Window {
    pub(super) fn new(parameters: &Parameters) -> Self {
        Self { quarter_interval: parameters.tick_interval(), responses: VecDeque::new() }
    }

    /// Records the response to an open request.
    pub(super) fn on_response(&mut self, now: Mono) {
        if self.responses.len() == MAX_OPEN {
            self.responses.pop_front();
        }
        self.responses.push_back(now);
    }

    /// How many requests may be open. `max_text` is the longest text that a response can have.
    pub(super) fn size(&self, now: Mono, max_text: usize) -> usize {
        if max_text > SMALL_RESPONSE {
            return MIN_OPEN;
        }

        let is_recent = |arrival: &&Mono| now.since(**arrival) < self.quarter_interval;
        self.responses.iter().filter(is_recent).count().max(MIN_OPEN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_follows_the_responses_of_the_last_quarter_interval() {
        let mut window = Window::new(&Parameters::default());
        assert_eq!(window.size(Mono(0), SMALL_RESPONSE), 16);

        for now in [0; 20].into_iter().chain([100; 30]) {
            window.on_response(Mono(now));
        }
        assert_eq!(window.size(Mono(249), SMALL_RESPONSE), 50);
        assert_eq!(window.size(Mono(250), SMALL_RESPONSE), 30);
        assert_eq!(window.size(Mono(350), SMALL_RESPONSE), 16);
    }
}
