//! Patterns that select cases.

/// Whether the id of a case matches a pattern. `*` stands for any characters, and the id of a
/// requirement matches all its cases. A pattern for a timeline also matches its case over UDP.
pub fn matches(pattern: &str, id: &str) -> bool {
    let timeline_id = id.strip_suffix(super::OVER_UDP);
    matches_id(pattern, id) || timeline_id.is_some_and(|timeline| matches_id(pattern, timeline))
}

fn matches_id(pattern: &str, id: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else {
        return id
            .strip_prefix(pattern)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    };

    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = id.strip_circumfix(first, last);
    let Some(mut unmatched) = inner else { return false };

    // The leftmost occurrence of each part leaves the most room, so no backtracking is needed.
    for part in middle.split('*') {
        let Some((_, after)) = unmatched.split_once(part) else { return false };
        unmatched = after;
    }
    true
}

#[cfg(test)]
mod tests {
    use super::matches;

    #[test]
    fn the_parts_of_a_pattern_match_in_order_without_overlapping() {
        assert!(matches("a*b**c*", "a-b-c"));
        assert!(!matches("a*c*b*", "a-b-c"));
        assert!(!matches("ab*bc", "abc"));
        assert!(!matches(&format!("{}b", "*a".repeat(34)), &"a".repeat(60)));
    }

    #[test]
    fn a_pattern_selects_by_stars_and_by_requirement() {
        assert!(matches("MGP1-FRM-*", "MGP1-FRM-010/leading-newline"));
        assert!(matches("*/ping", "MGP1-LIV-001/ping/over-udp"));
        assert!(matches("*bomb*", "MGP1-FRM-010/bomb-1400"));
        assert!(matches("MGP1-FRM-010", "MGP1-FRM-010/leading-newline"));
        assert!(!matches("MGP1-FRM-01", "MGP1-FRM-010/leading-newline"));
        assert!(!matches("MGP1-JSN-*", "MGP1-FRM-010/leading-newline"));
    }
}
