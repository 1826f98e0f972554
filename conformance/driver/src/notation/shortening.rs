//! Shortens a long script, so that a failure fits on a screen.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::{Mark, line};

/// The lines after the start that a script may have without being shortened. Together with the
/// rest of a failure, they fill about one screen.
const MAX_LINES: usize = 20;
/// The most lines that count as the start, which gives the settings and the peers.
const MAX_START_LINES: usize = 10;
/// The lines at the end that always remain.
const LAST_LINES: usize = 10;
/// The earlier steps that remain because they name what the failed expectation names. More would
/// leave too little room for the steps that set the situation up.
const STEPS_OF_SUBJECT: usize = 2;
/// The fewest similar groups of lines that are folded. Folding three would save no line.
const MIN_REPEATS: usize = 4;
/// The most lines in a group that repeats, such as two inputs and an expectation.
const MAX_GROUP: usize = 3;
/// The characters that a line may have without being cut.
const MAX_WIDTH: usize = 400;
/// The characters that a line may have without losing its middle, where whole entries can be.
const MAX_WIDTH_OF_SHORT_WORDS: usize = 2 * MAX_WIDTH;
/// The characters that remain of the beginning of a cut line.
const KEPT_BEGINNING: usize = 280;
/// The characters that remain of the end of a cut line, which often has the deciding field.
const KEPT_END: usize = 90;

/// How far a cut moves so that it does not split a name.
const MAX_NAME: usize = 30;

/// A longer word is the first thing that a long line loses, because it is filler or a hex dump.
const MAX_WORD: usize = 80;
/// The characters that remain of such a word.
const KEPT_OF_WORD: usize = 16;

/// What a line stands for if it replaces steps from several places.
const EARLIER: &str = "more steps up to here";

/// Shortens the lines of a script. `whole` completes the sentence "… 9 more steps, which …", for
/// example with "`explain CASE` shows".
///
/// The start always remains. As long as too many lines follow it, similar lines become the first, a
/// count and the last, then earlier expectations that held are dropped, and then the earlier
/// steps of the most common kinds are.
pub fn shorten(lines: &[String], whole: &str) -> Vec<String> {
    let mut start = parse(lines);
    let all = start.split_off(start_length(&start));
    let mut rest = all.clone();

    if rest.len() > MAX_LINES {
        rest = fold(&rest, whole);
    }
    if rest.len() > MAX_LINES {
        rest = without_earlier_expectations(rest, whole);
    }
    if rest.len() > MAX_LINES {
        rest = without_common_steps(rest, &all, whole);
    }

    for run in rest.chunk_by(|one, next| one.is_gap() && next.is_gap()) {
        start.push(if let [row] = run { row.clone() } else { Row::gap(run, EARLIER, whole) });
    }
    print(&start)
}

/// One line of a script.
#[derive(Clone)]
struct Row {
    text: String,
    /// The time of the step, even if its line does not repeat that time.
    time: String,
    /// The number of steps that this line stands for, if it replaces them.
    replaces: Option<usize>,
}

impl Row {
    /// Returns the line that replaces `rows`.
    fn gap(rows: &[Self], what: &str, whole: &str) -> Self {
        let count = rows.iter().map(|row| row.replaces.unwrap_or(1)).sum();
        let text = line(Mark::None, "", &format!("… {count} {what}, which {whole}"));
        Self { text, time: String::new(), replaces: Some(count) }
    }

    fn is_gap(&self) -> bool {
        self.replaces.is_some()
    }

    /// Returns what similar lines have in common: their words, without numbers and strings.
    fn shape(&self) -> String {
        let (mark, _, sentence) = columns(&self.text).unwrap_or((Mark::None, "", &self.text));
        let mut shape = line(mark, "", "");
        let mut previous = "";
        for (index, part) in sentence.split('"').enumerate() {
            let is_string = index % 2 == 1 && previous.trim_end().ends_with([':', '=']);
            if !is_string {
                shape.extend(part.chars().filter(|character| !character.is_ascii_digit()));
            }
            previous = part;
        }
        shape
    }
}

/// Splits a line into its mark, time and sentence, unless it has another format.
fn columns(text: &str) -> Option<(Mark, &str, &str)> {
    let marks = [Mark::None, Mark::Held, Mark::Failed];
    marks.into_iter().find_map(|mark| {
        if let Some(sentence) = text.strip_prefix(&line(mark, "", "")) {
            return Some((mark, "", sentence));
        }

        let (head, sentence) = text.split_once(" ms  ")?;
        let number = head.rsplit(' ').next()?;
        let time = &text[head.len() - number.len()..head.len() + " ms".len()];
        (line(mark, time, sentence) == text).then_some((mark, time, sentence))
    })
}

fn parse(lines: &[String]) -> Vec<Row> {
    let mut rows = Vec::new();
    let mut time = "";
    for text in lines {
        if let Some((_, shown, _)) = columns(text)
            && !shown.is_empty()
        {
            time = shown;
        }
        rows.push(Row { text: text.clone(), time: time.to_owned(), replaces: None });
    }
    rows
}

/// Counts the lines that have the time of the first line.
fn start_length(rows: &[Row]) -> usize {
    rows.iter().take(MAX_START_LINES).take_while(|row| row.time == rows[0].time).count()
}

/// Keeps only the first and the last of many similar lines, or of many similar groups of lines.
fn fold(rows: &[Row], whole: &str) -> Vec<Row> {
    let shapes = Vec::from_iter(rows.iter().map(Row::shape));
    let mut folded = Vec::new();
    let mut next = 0;
    while next < rows.len() {
        let repetition = (1..=MAX_GROUP).find_map(|size| {
            let group = shapes.get(next..next + size)?;
            let repeats = shapes[next..].chunks(size).take_while(|other| *other == group).count();
            (repeats >= MIN_REPEATS).then_some((size, repeats))
        });
        let Some((size, repeats)) = repetition else {
            folded.push(rows[next].clone());
            next += 1;
            continue;
        };

        let run = &rows[next..next + size * repeats];
        let last_group = run.len() - size;
        folded.extend_from_slice(&run[..size]);
        folded.push(Row::gap(&run[size..last_group], "similar steps", whole));
        folded.extend_from_slice(&run[last_group..]);
        next += run.len();
    }
    folded
}

/// Drops the expectations that held before the last lines, because only inputs are needed to
/// rebuild a situation.
fn without_earlier_expectations(mut rows: Vec<Row>, whole: &str) -> Vec<Row> {
    let last = rows.split_off(rows.len() - LAST_LINES);
    let has_held = |row: &Row| matches!(columns(&row.text), Some((Mark::Held, ..)));
    let (held, mut kept): (Vec<Row>, Vec<Row>) = rows.iter().cloned().partition(has_held);
    if held.len() < 2 {
        return [rows, last].concat();
    }

    kept.push(Row::gap(&held, "expectations that held up to here", whole));
    [kept, last].concat()
}

/// Of the steps before the last lines, keeps the latest about the failure's subject, the first of
/// each kind, and then those whose kind is rarest in `all`, because a rare step is more likely to
/// matter than routine.
fn without_common_steps(mut rows: Vec<Row>, all: &[Row], whole: &str) -> Vec<Row> {
    let last = rows.split_off(rows.len() - LAST_LINES);
    let mut frequencies: BTreeMap<String, usize> = BTreeMap::new();
    for row in all {
        *frequencies.entry(row.shape()).or_default() += 1;
    }

    let shapes = Vec::from_iter(rows.iter().map(Row::shape));
    let mut chosen = Vec::from_iter((0..rows.len()).filter(|index| !rows[*index].is_gap()));
    let subjects = subjects_of_failure(&last);
    let names_subject = |index: &usize| subjects.iter().any(|it| rows[*index].text.contains(it));
    let about_subject =
        Vec::from_iter(chosen.iter().copied().rev().filter(names_subject).take(STEPS_OF_SUBJECT));
    chosen.sort_by_cached_key(|index| {
        let shape = &shapes[*index];
        let frequency = shapes[..*index].contains(shape).then(|| frequencies[shape]);
        (!about_subject.contains(index), frequency)
    });
    chosen.truncate(MAX_LINES - LAST_LINES - 1);

    let mut kept = Vec::new();
    let mut dropped = Vec::new();
    for (index, row) in rows.into_iter().enumerate() {
        if chosen.contains(&index) { kept.push(row) } else { dropped.push(row) }
    }
    kept.push(Row::gap(&dropped, EARLIER, whole));
    [kept, last].concat()
}

/// Returns the quoted strings, such as keys, and the addresses in the expectation that failed.
fn subjects_of_failure(rows: &[Row]) -> Vec<String> {
    let mut subjects = Vec::new();
    for row in rows {
        let Some((Mark::Failed, _, sentence)) = columns(&row.text) else { continue };
        subjects.extend(sentence.split('"').skip(1).step_by(2).map(|text| format!("\"{text}\"")));
        let addresses = sentence.split([' ', ',']).filter(|it| it.parse::<SocketAddr>().is_ok());
        subjects.extend(addresses.map(str::to_owned));
    }
    subjects
}

/// Returns the lines. A line gets its time if the line that showed this time was dropped.
fn print(rows: &[Row]) -> Vec<String> {
    let mut lines = Vec::new();
    let mut shown_time = "";
    for row in rows {
        let text = match columns(&row.text) {
            Some((mark, "", sentence)) if row.time != shown_time => line(mark, &row.time, sentence),
            _ => row.text.clone(),
        };
        shown_time = &row.time;
        lines.push(Vec::from_iter(text.split('\n').map(cut)).join("\n"));
    }
    lines
}

/// Cuts the long words of a long line, and then its middle if that is not enough.
fn cut(text: &str) -> String {
    if text.chars().count() <= MAX_WIDTH {
        return text.to_owned();
    }

    let whole = symbols(text);
    let words = whole.split_inclusive(|symbol| is_delimiter(symbol));
    let text = String::from_iter(words.map(cut_word));
    if text.chars().count() <= MAX_WIDTH_OF_SHORT_WORDS {
        return text;
    }

    let symbols = symbols(&text);
    let start = fitting(symbols.iter(), KEPT_BEGINNING);
    let end = symbols.len() - fitting(symbols.iter().rev(), KEPT_END);

    // A cut next to a comma or space splits no name.
    let is_boundary = |index: &usize| matches!(symbols[index - 1], "," | " ");
    let start = (1..=start).rev().take(MAX_NAME).find(is_boundary).unwrap_or(start);
    let end = (end..symbols.len()).take(MAX_NAME).find(is_boundary).unwrap_or(end);
    [symbols[..start].concat(), omission(&symbols[start..end]), symbols[end..].concat()].concat()
}

/// Replaces the end of a long word with its length. `word` includes the delimiter after it.
fn cut_word(word: &[&str]) -> String {
    let length = word.iter().take_while(|symbol| !is_delimiter(symbol)).count();
    if length <= MAX_WORD {
        return word.concat();
    }

    let rest = omission(&word[KEPT_OF_WORD..length]);
    [word[..KEPT_OF_WORD].concat(), rest, word[length..].concat()].concat()
}

fn is_delimiter(symbol: &str) -> bool {
    matches!(symbol, "\"" | " ")
}

/// Splits a string into characters and whole abbreviations, so that truncation never splits `«…»`.
fn symbols(text: &str) -> Vec<&str> {
    let mut symbols = Vec::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let (symbol, after) = rest.split_at(abbreviation_length(rest).unwrap_or(first.len_utf8()));
        symbols.push(symbol);
        rest = after;
    }
    symbols
}

/// Returns the length in bytes of the abbreviation that starts a string. Abbreviations can nest.
fn abbreviation_length(text: &str) -> Option<usize> {
    let mut depth = 0_usize;
    for (index, character) in text.char_indices().take(MAX_WORD) {
        match character {
            '«' => depth += 1,
            '»' if depth == 1 => return Some(index + character.len_utf8()),
            _ if depth == 0 => return None,
            '»' => depth -= 1,
            _ => {}
        }
    }
    None
}

/// Counts the first symbols that together have at most `width` characters.
fn fitting<'a>(symbols: impl Iterator<Item = &'a &'a str>, width: usize) -> usize {
    let mut used = 0;
    let fits = |symbol: &&&str| {
        used += symbol.chars().count();
        used <= width
    };
    symbols.take_while(fits).count()
}

/// Returns the abbreviation that replaces these symbols.
fn omission(symbols: &[&str]) -> String {
    format!("«{} more characters»", characters(symbols))
}

/// Counts the characters for which symbols stand, including those that they abbreviate.
fn characters(of: &[&str]) -> usize {
    let abbreviated = |symbol: &str| {
        let (count, what) = symbol.strip_prefix('«')?.strip_suffix('»')?.split_once(' ')?;
        let each = match what.strip_prefix("× ") {
            Some("space") | None => 1,
            Some(unit) => characters(&symbols(unit)),
        };
        count.parse::<usize>().ok()?.checked_mul(each)
    };
    of.iter().map(|symbol| abbreviated(symbol).unwrap_or(1)).fold(0, usize::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::notation::{Step, lines};

    fn step(mark: Mark, at_ms: u64, sentence: impl Into<String>) -> Step {
        Step { mark, at_ms: Some(at_ms), sentence: sentence.into() }
    }

    /// Shortens a script that has these steps between its start and its failure.
    fn shortened(middle: impl IntoIterator<Item = Step>) -> Vec<String> {
        let mut steps = vec![step(Mark::None, 0, "the node starts")];
        steps.extend(middle);
        steps.push(step(Mark::Failed, 9_000, "expect more"));
        shorten(&lines(&steps), "`explain` shows")
    }

    /// Returns a sentence that is unlike that of any other number.
    fn unique(number: u64) -> String {
        "x".repeat(usize::try_from(number).unwrap())
    }

    #[test]
    fn the_last_step_that_names_the_key_of_the_failure_remains() {
        let keys = ('a'..='z').chain('A'..='Z');
        let mut script =
            Vec::from_iter(keys.map(|key| line(Mark::None, "", &format!("p1 writes \"{key}\""))));
        script.push(line(Mark::Failed, "", "expect that \"z\" is stored"));

        let text = shorten(&script, "`explain` shows").join("\n");
        assert!(text.contains("p1 writes \"z\""), "{text}");
        assert!(!text.contains("p1 writes \"y\""), "{text}");
    }

    #[test]
    fn a_short_script_keeps_its_similar_lines() {
        let writes = (1..=19).map(|at| step(Mark::None, at, "the node writes"));
        assert_eq!(shortened(writes).len(), 21);
    }

    #[test]
    fn similar_groups_become_the_first_a_count_and_the_last() {
        let pair =
            |at| [step(Mark::None, at, format!("p{at} sends")), step(Mark::Held, at, "expect")];
        let expected = [
            "          0 ms  the node starts",
            "          1 ms  p1 sends",
            "ok              expect",
            "                … 56 similar steps, which `explain` shows",
            "         30 ms  p30 sends",
            "ok              expect",
            "FAIL   9000 ms  expect more",
        ];
        assert_eq!(shortened((1..=30).flat_map(pair)), expected);
    }

    #[test]
    fn inputs_outlast_the_expectations_that_held_and_keep_their_times() {
        let pair = |at| [step(Mark::Held, at, unique(at)), step(Mark::None, at, unique(at))];
        let lines = shortened((1..=12).flat_map(pair));
        assert_eq!(lines[1..3], ["          1 ms  x", "          2 ms  xx"]);
        assert!(lines[8].ends_with("… 8 expectations that held up to here, which `explain` shows"));
    }

    #[test]
    fn a_script_of_many_different_inputs_loses_its_middle() {
        let lines = shortened((1..=30).map(|at| step(Mark::None, at, unique(at))));
        assert_eq!(lines.len(), 1 + MAX_LINES);
        assert_eq!(lines[10].trim(), "… 12 more steps up to here, which `explain` shows");
    }

    #[test]
    fn rare_steps_outlast_common_ones_and_no_two_gaps_are_neighbors() {
        let sentence = |at| match at {
            20 | 27 | 38 => "the keys change".to_owned(),
            _ => unique(1 + at % 4),
        };
        let lines = shortened((1..=60).map(|at| step(Mark::None, at, sentence(at))));
        assert_eq!(lines.iter().filter(|line| line.ends_with("the keys change")).count(), 3);
        assert_eq!(lines.iter().filter(|line| line.contains('…')).count(), 1);
    }

    #[test]
    fn a_cut_line_keeps_both_ends_and_says_how_much_is_missing() {
        let line = cut(&format!("a{}z", "é ".repeat(499)));
        assert!(line.starts_with("aé"));
        assert!(line.contains("«632 more characters»"));
        assert!(line.ends_with("é z"));
    }

    #[test]
    fn a_cut_goes_through_no_abbreviation_and_counts_what_the_abbreviations_stand_for() {
        let line = cut(&"«100 × ab» ".repeat(100));
        let expected = format!(
            "{}«{} more characters»{}",
            "«100 × ab» ".repeat(25),
            67 * 201,
            "«100 × ab» ".repeat(8)
        );
        assert_eq!(line, expected);
    }

    #[test]
    fn a_long_line_loses_its_filler_before_its_structure() {
        let line = cut(&format!(r#"{{"a":"{0}","b":"{0}"}}"#, "x".repeat(516)));
        let value = format!("{}«500 more characters»", "x".repeat(KEPT_OF_WORD));
        assert_eq!(line, format!(r#"{{"a":"{value}","b":"{value}"}}"#));
    }
}
