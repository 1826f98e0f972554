//! The verdicts of a run as an SVG badge, with one row for each implementation.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use super::about::SUITE_VERSION;
use super::printable;
use crate::run::{Conformance, ProfileVerdict, Results};

const LABEL: &str = "Mumbai Gossip";
/// The approximate width of a letter in pixels. The image stretches each text to fit.
const LETTER_WIDTH: usize = 7;
const PADDING: usize = 6;
const ROW_HEIGHT: usize = 20;
/// The distance from the top of a row to the baseline of its text.
const BASELINE: usize = 14;

const DARK: &str = "#444";
const GRAY: &str = "#666";
const GREEN: &str = "#2a7d2e";
const AMBER: &str = "#8a6100";
const RED: &str = "#b3261e";

/// A text and its background color.
type Segment = (String, &'static str);

/// Renders the badge. Profiles with the same verdict share a segment.
pub fn badge(results: &Results) -> String {
    let rows = rows(results);
    let mut shapes = String::new();
    let mut width = 0;
    for (number, row) in rows.iter().enumerate() {
        let mut x = 0;
        let y = number * ROW_HEIGHT;
        for (text, color) in row {
            let length = text.chars().count() * LETTER_WIDTH;
            let _ = writeln!(
                shapes,
                r##"<rect x="{x}" y="{y}" width="{}" height="{ROW_HEIGHT}" fill="{color}"/><text x="{}" y="{}" textLength="{length}" fill="#fff">{}</text>"##,
                length + 2 * PADDING,
                x + PADDING,
                y + BASELINE,
                escape(text)
            );
            x += length + 2 * PADDING;
        }
        width = width.max(x);
    }

    let sentence = |row: &Vec<Segment>| {
        let texts: Vec<&str> = row.iter().map(|(text, _)| text.as_str()).collect();
        format!("{}: {}", texts[0], texts[1..].join("; "))
    };
    let title = escape(&rows.iter().map(sentence).collect::<Vec<_>>().join(". "));
    let height = rows.len() * ROW_HEIGHT;
    format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" role="img">
<title>{title}</title>
<g font-family="Verdana,DejaVu Sans,sans-serif" font-size="11">
{shapes}</g>
</svg>
"#
    )
}

fn rows(results: &Results) -> Vec<Vec<Segment>> {
    let mut first = vec![(LABEL.to_owned(), DARK)];
    // A run can fail for a reason that no profile shows, such as an outdated known failure.
    let explains_status = |profile: &ProfileVerdict| {
        let has_failed = profile.verdict == Conformance::Failed && !profile.is_known_failure;
        has_failed || results.misses(profile)
    };
    let status = results.exit_status();
    let is_unexplained = status != 0 && !results.profiles.iter().any(explains_status);
    if results.profiles.is_empty() || is_unexplained {
        first.push((results.headline(), if status == 1 { RED } else { AMBER }));
    }

    let by_implementation = results.profiles.chunk_by(|a, b| a.implementation == b.implementation);
    let by_implementation: Vec<&[ProfileVerdict]> = by_implementation.collect();
    if let [only] = by_implementation[..] {
        first.extend(segments(only));
    }

    let retried = results.retried().count();
    if retried > 0 {
        first.push((format!("{retried} passed after a retry"), AMBER));
    }

    let mut rows = Vec::new();
    // The label alone is not worth a row.
    if first.len() > 1 {
        rows.push(first);
    }
    if by_implementation.len() > 1 {
        for profiles in by_implementation {
            let label = format!("{LABEL} ({})", printable(&profiles[0].implementation));
            rows.push([(label, DARK)].into_iter().chain(segments(profiles)).collect());
        }
    }

    for row in &mut rows {
        row.push((format!("suite {SUITE_VERSION}"), DARK));
    }
    rows
}

fn segments(profiles: &[ProfileVerdict]) -> Vec<Segment> {
    let mut groups: BTreeMap<Conformance, Vec<&str>> = BTreeMap::new();
    for profile in profiles {
        groups.entry(profile.verdict).or_default().push(&profile.profile);
    }
    let segment = |(verdict, names): (Conformance, Vec<&str>)| {
        let color = match verdict {
            Conformance::Conformant => GREEN,
            Conformance::Partial => AMBER,
            Conformance::NotTested => GRAY,
            Conformance::Failed => RED,
        };
        (format!("{} {}", names.join(", "), verdict.name()), color)
    };
    groups.into_iter().map(segment).collect()
}

fn escape(text: &str) -> String {
    let escaped = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    escaped.replace(['\u{FFFE}', '\u{FFFF}'], "\u{FFFD}")
}
