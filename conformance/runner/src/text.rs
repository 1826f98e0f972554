//! Shortens and escapes the text that passes between the suite and an implementation.

pub(crate) use conformance_driver::text::ascii_json;
pub use conformance_driver::text::shorten;

/// Makes a node's text safe to print. Removes color codes, and names the characters that control
/// a terminal, change the direction of text, or start a command for a CI runner.
pub fn printable(text: &str) -> String {
    // An unfinished escape sequence must not swallow the lines after it.
    let plain = Vec::from_iter(text.split('\n').map(console::strip_ansi_codes)).join("\n");
    let mut printable = String::with_capacity(text.len());
    for character in plain.chars() {
        match character {
            '\n' | '\t' => printable.push(character),
            '\0'..='\u{1f}'
            | '\u{7f}'..='\u{9f}'
            | '\u{61c}'
            | '\u{200e}'..='\u{200f}'
            | '\u{2028}'..='\u{202e}'
            | '\u{2066}'..='\u{2069}' => printable += &format!("«U+{:04X}»", u32::from(character)),
            _ => printable.push(character),
        }
    }
    printable.split_inclusive('\n').map(without_ci_command).collect()
}

/// GitHub's runner obeys a line that starts with `::name::` or contains `##[`, and Azure's runner
/// obeys `##vso[`.
fn without_ci_command(line: &str) -> String {
    let line = line.replace("##[", "#«U+0023»[").replace("##vso[", "#«U+0023»vso[");
    match line.trim_start().strip_prefix("::") {
        Some(rest) if rest.contains("::") => line.replacen(':', "«U+003A»", 1),
        _ => line,
    }
}

/// Returns a number with a noun, as in `1 case` and `2 cases`.
pub(crate) fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Joins the texts that are not empty with semicolons.
pub(crate) fn clauses(texts: &[&str]) -> String {
    Vec::from_iter(texts.iter().copied().filter(|text| !text.is_empty())).join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_line_of_a_node_is_a_command_for_a_ci_runner() {
        let log = printable("up\n  ::error::x\na ##[error]x\n::1 is my address");
        assert_eq!(log, "up\n  «U+003A»:error::x\na #«U+0023»[error]x\n::1 is my address");
    }
}
