//! Finds the addresses of peers in the lines of a report, and replaces them with names.

use std::net::SocketAddr;
use std::ops::Range;

/// Replaces each address that has a name. An address in quotes is part of a message, and stays.
pub(super) fn apply(text: &str, names: &[(SocketAddr, String)]) -> String {
    let mut text = text.to_owned();
    for (address, name) in names {
        let introduction = format!("{name} at ");
        for place in places(&text, *address).into_iter().rev() {
            if is_quoted(&text, &place) {
                continue;
            }
            let before = &text[..place.start];
            let start = before.strip_suffix(&introduction).unwrap_or(before).len();
            text.replace_range(start..place.end, name);
        }
    }
    text
}

/// Returns whether a line has the address in any form.
pub(super) fn mentions(text: &str, address: SocketAddr) -> bool {
    !places(text, address).is_empty()
}

/// Returns whether a line has the address in quotes.
pub(super) fn quotes(text: &str, address: SocketAddr) -> bool {
    places(text, address).iter().any(|place| is_quoted(text, place))
}

/// Returns whether a line has the address outside of quotes.
pub(super) fn has_bare(text: &str, address: SocketAddr) -> bool {
    places(text, address).iter().any(|place| !is_quoted(text, place))
}

/// Returns where a line has the address, and not merely a longer one that contains it.
fn places(text: &str, address: SocketAddr) -> Vec<Range<usize>> {
    let address = address.to_string();
    let is_digit = |character: char| character.is_ascii_digit();
    let is_whole = |place: &Range<usize>| {
        !text[..place.start].ends_with(is_digit) && !text[place.end..].starts_with(is_digit)
    };
    let places = text.match_indices(&address).map(|(start, _)| start..start + address.len());
    places.filter(is_whole).collect()
}

fn is_quoted(text: &str, place: &Range<usize>) -> bool {
    text[..place.start].ends_with('"') || text[place.end..].starts_with('"')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_address_outside_of_a_message_becomes_a_name() {
        let names = [(SocketAddr::from(([127, 0, 0, 1], 900)), "p1".to_owned())];
        let text = r#"p1 at 127.0.0.1:900, 127.0.0.1:900, 127.0.0.1:9001, {"127.0.0.1:900":1}"#;
        assert_eq!(apply(text, &names), r#"p1, p1, 127.0.0.1:9001, {"127.0.0.1:900":1}"#);
    }
}
