//! Shortens consecutive names to a range.

/// The fewest numbered peers that are named as a range.
pub(super) const MIN_RANGE: usize = 4;

/// Joins names with commas, and shortens `p1, p2, p3, p4` to `p1 to p4`.
pub(super) fn list(names: &[String]) -> String {
    let mut parts = Vec::new();
    for run in names.chunk_by(|one, next| are_consecutive(one, next)) {
        match run {
            [first, .., last] if run.len() >= MIN_RANGE => parts.push(format!("{first} to {last}")),
            _ => parts.extend_from_slice(run),
        }
    }
    parts.join(", ")
}

/// Returns whether two names differ only in their final numbers, the second of which is one more.
pub(super) fn are_consecutive(one: &str, next: &str) -> bool {
    let split = |name: &str| {
        let stem = name.trim_end_matches(|letter: char| letter.is_ascii_digit());
        Some((stem.to_owned(), name[stem.len()..].parse::<u32>().ok()?))
    };
    let Some(((stem, number), following)) = split(one).zip(split(next)) else { return false };
    following == (stem, number + 1)
}
