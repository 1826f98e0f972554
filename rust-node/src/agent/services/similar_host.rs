//! Guesses which host an operator meant by a name that is not a node id.

/// The number of edits that still count as a typo.
const MAX_TYPOS: usize = 2;

/// The closest likeness comes first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Likeness {
    Address,
    /// The names differ only in letter case, or because one has a domain.
    Name,
    Typos(usize),
}

/// `hosts` has each host's id with one of its addresses. Of equally similar hosts, the first wins.
pub(super) fn find<'a>(name: &str, hosts: &[(&'a str, Option<&str>)]) -> Option<&'a str> {
    let name = name.to_ascii_lowercase();
    let similar =
        hosts.iter().filter_map(|(id, address)| Some((likeness(&name, id, *address)?, *id)));
    similar.min_by(|a, b| a.0.cmp(&b.0)).map(|(_, id)| id)
}

fn likeness(name: &str, id: &str, address: Option<&str>) -> Option<Likeness> {
    let id = id.to_ascii_lowercase();
    let is_short_for = |short: &str, long: &str| long.split('.').next() == Some(short);
    if address == Some(name) {
        Some(Likeness::Address)
    } else if name == id || is_short_for(name, &id) || is_short_for(&id, name) {
        Some(Likeness::Name)
    } else {
        let typos = strsim::osa_distance(name, &id);
        let is_mostly_right = 2 * typos < name.len();
        (typos <= MAX_TYPOS && is_mostly_right).then_some(Likeness::Typos(typos))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_found_by_its_address_another_form_of_its_name_or_a_typo() {
        let hosts =
            [("web-1", None), ("web-2", Some("10.0.0.2")), ("db.example", None), ("a", None)];
        for name in ["10.0.0.2", "WEB-2", "web-2.example", "wbe-2"] {
            assert_eq!(find(name, &hosts), Some("web-2"), "{name}");
        }
        assert_eq!(find("db", &hosts), Some("db.example"));
        assert_eq!(find("cache", &hosts), None);
        assert_eq!(find("b", &hosts), None, "too short to be a typo of `a`");
    }
}
