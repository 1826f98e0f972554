//! A model's results and curves, beside the published claims.

use std::iter::once;

use serde::Serialize;

const MAX_PLOTTED_ROUNDS: usize = 40;
/// The most decimal places that a printed number has.
const MAX_DECIMALS: f64 = 6.0;

/// The figures and curves of a model.
#[derive(Debug, Serialize)]
pub struct Report {
    /// The name of the model, with its parameters.
    pub title: String,
    pub rows: Vec<Row>,
    /// Comments on the results. A comment on the published text begins with its line, such as
    /// `L57`.
    pub notes: Vec<&'static str>,
    /// The title of the x axis.
    pub x: &'static str,
    /// The title of the y axis.
    pub y: &'static str,
    /// Whether the x axis is logarithmic.
    pub logarithmic: bool,
    pub curves: Vec<Curve>,
}

/// One result, beside the published claim about it.
#[derive(Debug, Serialize)]
pub struct Row {
    /// Programs select by this name in the JSON output, so it must never change.
    pub name: String,
    /// What tables and charts show.
    #[serde(skip)]
    pub label: String,
    /// The claim and its line; empty if there is none.
    pub published: &'static str,
    pub found: Found,
    pub unit: &'static str,
}

/// What the simulation found.
#[derive(Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub enum Found {
    Exact(f64),
    Text(String),
    /// The number of runs in which an event occurred.
    Runs {
        runs: usize,
        of: usize,
    },
    Sample(Sample),
}

/// The statistics of one value over all runs.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Sample {
    pub mean: f64,
    /// The true mean is within this distance, with a confidence of 95 %.
    pub error: f64,
    /// The 5th percentile. `high` is the 95th.
    pub low: f64,
    pub high: f64,
}

#[derive(Debug, Serialize)]
pub struct Curve {
    /// Programs select by this name in the JSON output, so it must never change.
    pub name: String,
    /// What tables and charts show.
    #[serde(skip)]
    pub label: String,
    pub points: Vec<(f64, Sample)>,
}

impl Sample {
    pub fn of(values: impl IntoIterator<Item = impl Into<f64>>) -> Self {
        let mut sorted: Vec<f64> = values.into_iter().map(Into::into).collect();
        sorted.sort_by(f64::total_cmp);

        let n = sorted.len() as f64;
        let mean = sorted.iter().sum::<f64>() / n;
        let squares: f64 = sorted.iter().map(|value| (value - mean).powi(2)).sum();

        // Approximates Student's t for 95% confidence (Abramowitz and Stegun 26.7.5).
        let freedom = (n - 1.0).max(1.0);
        let student = 1.96 + 2.372 / freedom + 2.823 / freedom.powi(2) + 2.556 / freedom.powi(3);

        Sample {
            mean,
            error: student * (squares / freedom / n).sqrt(),
            low: quantile(&sorted, 0.05),
            high: quantile(&sorted, 0.95),
        }
    }
}

impl Curve {
    pub fn new(name: impl Into<String>, points: Vec<(f64, Sample)>) -> Self {
        let name = name.into();
        Curve { label: name.clone(), name, points }
    }

    pub fn label(self, label: impl Into<String>) -> Self {
        Curve { label: label.into(), ..self }
    }

    /// Plots each run's counts, divided by `whole`, at the start and after each round. A run that
    /// has ended keeps its last value.
    pub fn by_rounds<'a, T: Copy + Into<f64> + 'a>(
        name: impl Into<String>,
        whole: u32,
        runs: impl Iterator<Item = &'a Vec<T>> + Clone,
    ) -> Self {
        let longest = runs.clone().map(Vec::len).max().unwrap_or_default();
        let share = |value: &T| (*value).into() / f64::from(whole);
        let at = |round| {
            let values = runs.clone().filter_map(|run| run.get(round).or(run.last()));
            (round as f64, Sample::of(values.map(share)))
        };
        Curve::new(name, (0..longest.min(1 + MAX_PLOTTED_ROUNDS)).map(at).collect())
    }
}

/// Returns the quantile `q` by the nearest-rank method, or NaN if there are no values.
pub fn quantile(sorted: &[f64], q: f64) -> f64 {
    let rank = (q * sorted.len() as f64).ceil() as usize;
    let value = sorted.get(rank.saturating_sub(1));
    value.copied().unwrap_or(f64::NAN)
}

impl Row {
    pub fn new(name: impl Into<String>, published: &'static str, found: Found) -> Self {
        let name = name.into();
        Row { label: name.clone(), name, published, found, unit: "" }
    }

    pub fn exact(name: impl Into<String>, published: &'static str, value: f64) -> Self {
        Row::new(name, published, Found::Exact(value))
    }

    /// The mean of one value from each run.
    pub fn mean(
        name: impl Into<String>,
        published: &'static str,
        values: impl IntoIterator<Item = impl Into<f64>>,
    ) -> Self {
        Row::new(name, published, Found::Sample(Sample::of(values)))
    }

    /// Counts the runs in which an event occurred.
    pub fn count<T>(
        name: impl Into<String>,
        published: &'static str,
        all: &[T],
        happened: impl Fn(&T) -> bool,
    ) -> Self {
        let runs = all.iter().filter(|run| happened(run)).count();
        let of = all.len();
        Row::new(name, published, Found::Runs { runs, of })
    }

    pub fn label(self, label: impl Into<String>) -> Self {
        Row { label: label.into(), ..self }
    }

    pub fn unit(self, unit: &'static str) -> Self {
        Row { unit, ..self }
    }

    /// The label, the claim, the result, and the range of the result.
    fn cells(&self) -> [String; 4] {
        let (found, spread) = match &self.found {
            Found::Exact(value) if value.is_nan() => ("never".to_owned(), String::new()),
            Found::Exact(value) => (number(*value, 4), String::new()),
            Found::Text(text) => (text.clone(), String::new()),
            Found::Runs { runs, of } => (format!("{runs} of {of} runs"), String::new()),
            Found::Sample(sample) if sample.mean.is_nan() => ("never".to_owned(), String::new()),
            Found::Sample(sample) if sample.error == 0.0 => (number(sample.mean, 4), String::new()),
            Found::Sample(Sample { mean, error, low, high }) => {
                // Show the decimal places up to the error's first significant digit.
                let digits = (-libm::log10(*error)).ceil().clamp(0.0, MAX_DECIMALS) as usize;
                let found = format!("{mean:.digits$} ± {error:.digits$}");
                (found, format!("{} to {}", number(*low, 3), number(*high, 3)))
            }
        };

        let unit = if found == "never" { "" } else { self.unit };
        let found = format!("{found} {unit}");
        [self.label.clone(), self.published.to_owned(), found, spread]
    }
}

/// Part of the name of every row and curve that comes from a published listing.
const PRINTED: &str = "as printed";
/// Part of the name of the corrected counterpart of such a row or curve.
const CORRECTED: &str = "corrected";

impl Report {
    /// Removes the results of the published listings, and the published claims.
    pub fn without_text(mut self) -> Self {
        self.notes.retain(|note| !note.starts_with('L'));
        self.rows.retain(|row| !row.name.contains(PRINTED));

        for row in &mut self.rows {
            row.label = row.label.replace(&format!(", {CORRECTED}"), "");
            if row.published.contains("(L") {
                row.published = "";
            }
        }

        self.curves.retain(|curve| !curve.name.contains(PRINTED));
        for curve in &mut self.curves {
            if curve.name.starts_with(CORRECTED) {
                self.y.clone_into(&mut curve.label);
            }
        }
        self
    }

    /// Renders the results, the notes and a sparkline of each curve for a terminal.
    pub fn text(&self) -> String {
        let notes: String = self.notes.iter().map(|note| format!("{note}\n")).collect();
        format!("{}\n\n{}\n{notes}{}", self.title, self.table(), self.sparklines())
    }

    fn table(&self) -> String {
        let has_claims = self.rows.iter().any(|row| !row.published.is_empty());
        let head = if has_claims {
            ["", "published", "simulated", "range of 90% of runs"]
        } else {
            ["", "", "mean", "range of 90% of runs"]
        };
        let head = head.map(str::to_owned);
        let lines: Vec<_> = once(head).chain(self.rows.iter().map(Row::cells)).collect();

        let width = |column: usize| {
            let cells = lines.iter().map(|line| line[column].chars().count());
            cells.max().unwrap_or_default()
        };
        let [label_width, claim_width, found_width] = [0, 1, 2].map(width);

        let mut text = String::new();
        for [label, published, found, spread] in &lines {
            let claim =
                if has_claims { format!("{published:claim_width$}  ") } else { String::new() };
            let line = format!("{label:label_width$}  {claim}{found:found_width$}  {spread}");
            text += &format!("{}\n", line.trim_end());
        }
        text
    }

    /// One line for each curve. All curves have the same scale.
    fn sparklines(&self) -> String {
        let points = self.curves.iter().flat_map(|curve| &curve.points);
        let top = points.map(|(_, sample)| sample.mean).fold(0.0, f64::max);

        let mut text = String::new();
        for curve in &self.curves {
            let bars = curve.points.iter().map(|(_, sample)| bar(sample.mean / top));
            text += &format!("{} {}\n", bars.collect::<String>(), curve.label);
        }
        text
    }
}

/// The block character for a height from 0 to 1.
fn bar(height: f64) -> char {
    const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
    BARS[((height * 7.0).round() as usize).min(7)]
}

/// Rounds the decimal places of a number to this many significant digits.
pub fn number(value: f64, digits: u8) -> String {
    let magnitude = libm::log10(value.abs()).floor();
    let decimals = (f64::from(digits) - 1.0 - magnitude).clamp(0.0, MAX_DECIMALS) as usize;

    let text = format!("{value:.decimals$}");
    if !text.contains('.') {
        return text;
    }
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use simulation::random::Stream;

    #[test]
    fn the_confidence_interval_contains_the_true_mean_in_95_of_100_samples() {
        for size in [5, 100] {
            let held = (0..2000).filter(|trial| {
                let mut stream = Stream::indexed(1, "coverage", *trial);
                let sample = Sample::of((0..size).map(|_| stream.normal()));
                sample.mean.abs() <= sample.error
            });
            let held = held.count();
            assert!((1860..=1940).contains(&held), "{held} of 2000, {size} values");
        }
    }

    #[test]
    fn nine_of_ten_values_are_within_the_spread() {
        let sample = Sample::of(1..=100);
        assert_eq!(sample.mean, 50.5);
        assert_eq!(sample.low, 5.0);
        assert_eq!(sample.high, 95.0);
    }

    #[test]
    fn a_mean_is_rounded_to_the_precision_of_its_error() {
        let cells = Row::mean("rounds", "4 to 5", [6, 6, 6, 7, 5, 6]).cells();
        assert_eq!(cells, ["rounds", "4 to 5", "6.0 ± 0.7 ", "5 to 7"]);

        assert_eq!(
            [0.0, 1.0, 4.15664, 72_000.0].map(|value| number(value, 4)),
            ["0", "1", "4.157", "72000"]
        );
    }

    #[test]
    fn the_mean_of_no_samples_is_printed_as_never() {
        let none: [f64; 0] = [];
        assert_eq!(Row::mean("x", "", none).cells()[2], "never ");
    }
}
