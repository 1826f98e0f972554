//! The datagrams that prove a failure.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use crate::oracle::sealed;
use crate::verdict::{Direction, LoggedDatagram, Violation};

/// How many datagrams a failure shows.
const MAX_DATAGRAMS: usize = 12;

/// The places of the datagrams to show: those with a `pingId`, key or prefix that the failure
/// quotes; otherwise the last ones between the addresses that it names, or the last ones of all.
pub fn select(failure: &Violation, datagrams: &[LoggedDatagram]) -> Vec<usize> {
    let text = format!("{} {}", failure.expected, failure.actual);
    let quoted: BTreeSet<&str> = text.split('"').skip(1).step_by(2).collect();
    let quoted: Vec<String> = quoted
        .into_iter()
        .filter(|word| !word.is_empty())
        .map(|word| format!("\"{word}\""))
        .collect();
    let proof = places(datagrams, |logged| {
        let readable = sealed::readable(&logged.bytes);
        let Ok((_, content)) = crate::oracle::frame::text_of(&readable) else { return false };
        let content = String::from_utf8_lossy(&content);
        quoted.iter().any(|word| content.contains(word))
    });
    if !proof.is_empty() {
        return last(proof);
    }
    let addresses: Vec<SocketAddr> =
        text.split([' ', ',', ';']).filter_map(|word| word.parse().ok()).collect();
    let named =
        places(datagrams, |logged| logged.peer.is_some_and(|address| addresses.contains(&address)));
    if !named.is_empty() {
        return last(named);
    }
    // The node mishandled one of those that the suite sent without a request.
    let unrequested = places(datagrams, |logged| {
        let pong: &[u8] = b"\"type\":\"PONG\"";
        logged.direction == Direction::Received
            && !logged.bytes.windows(pong.len()).any(|part| part == pong)
    });
    let mut shown: BTreeSet<usize> =
        unrequested.into_iter().rev().take(MAX_DATAGRAMS / 2).collect();
    for place in (0..datagrams.len()).rev() {
        if shown.len() == MAX_DATAGRAMS {
            break;
        }
        shown.insert(place);
    }
    shown.into_iter().collect()
}

fn places(datagrams: &[LoggedDatagram], is_shown: impl Fn(&LoggedDatagram) -> bool) -> Vec<usize> {
    (0..datagrams.len()).filter(|place| is_shown(&datagrams[*place])).collect()
}

fn last(mut places: Vec<usize>) -> Vec<usize> {
    places.split_off(places.len().saturating_sub(MAX_DATAGRAMS))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(expected: &str, actual: &str) -> Vec<usize> {
        let logged = |place: usize| LoggedDatagram {
            at_ms: 0,
            direction: Direction::Sent,
            peer: Some(([127, 0, 0, 1], 9_000 + place as u16).into()),
            bytes: format!("{{\"data\":{{\"pingId\":\"id-{place}\"}}}}").into_bytes(),
        };
        let datagrams: Vec<LoggedDatagram> = (0..40).map(logged).collect();
        let failure = Violation::new("MGP1-LIV-001", expected.to_owned(), actual.to_owned());
        select(&failure, &datagrams)
    }

    #[test]
    fn a_failure_shows_the_datagrams_that_have_what_it_quotes() {
        assert_eq!(shown("a PONG with the pingId \"id-7\"", "none"), [7]);
    }

    #[test]
    fn it_shows_those_of_the_addresses_that_it_names() {
        assert_eq!(shown("one probe", "probes to 127.0.0.1:9003 and 127.0.0.1:9005"), [3, 5]);
    }

    #[test]
    fn it_shows_the_last_ones_if_it_names_none() {
        assert_eq!(shown("a message", "nothing"), Vec::from_iter(28..40));
    }
}
