//! Draws curves as an SVG chart that follows the reader's light or dark theme.

use crate::report::{Curve, Report, number};

const WIDTH: f64 = 640.0;
/// The edges of the plot area.
const LEFT: f64 = 80.0;
const RIGHT: f64 = 610.0;
const TOP: f64 = 50.0;
const BOTTOM: f64 = 330.0;

/// The classes are `a` for the axes, `l` for a line, `b` for a band and `p` for the background.
/// `s0` to `s3` give a curve's stroke its color, and `f0` to `f3` its fill.
///
/// Color-blind readers can tell these colors apart (after Okabe and Ito), on white and on black.
const STYLE: &str = "\
text{font:16px system-ui,sans-serif;fill:#24292f}.a{stroke:#8c959f;fill:none}\
.l{fill:none;stroke-width:2.5}.b{opacity:.18}.p{fill:#fff}\
.s0{stroke:#0072b2}.f0{fill:#0072b2}.s1{stroke:#c44e00}.f1{fill:#c44e00}\
.s2{stroke:#00795a}.f2{fill:#00795a}.s3{stroke:#a8447f}.f3{fill:#a8447f}\
@media(prefers-color-scheme:dark){text{fill:#e6edf3}.p{fill:#0d1117}\
.s0{stroke:#56b4e9}.f0{fill:#56b4e9}.s1{stroke:#ff9d4d}.f1{fill:#ff9d4d}\
.s2{stroke:#35c9a0}.f2{fill:#35c9a0}.s3{stroke:#e48cc0}.f3{fill:#e48cc0}}";

/// Dash patterns, so that color is not the only difference between lines.
const DASHES: [&str; 4] = ["none", "9 5", "2 5", "12 4 2 4"];

/// A range of values along a side of the frame.
struct Axis {
    low: f64,
    high: f64,
    logarithmic: bool,
    /// The coordinate of `low`.
    from: f64,
    /// The coordinate of `high`.
    to: f64,
}

impl Axis {
    /// The coordinate of a value.
    fn place(&self, value: f64) -> f64 {
        let scale = |value: f64| {
            if self.logarithmic { libm::log10(value) } else { value }
        };
        let share = (scale(value) - scale(self.low)) / (scale(self.high) - scale(self.low));
        self.from + share * (self.to - self.from)
    }

    /// Returns powers of ten on a logarithmic axis, and otherwise about five round numbers. The
    /// margins of 0.1% keep rounding errors from dropping a tick.
    fn ticks(&self) -> Vec<f64> {
        if self.logarithmic {
            let powers = (-9..=9).map(|power| libm::pow(10.0, f64::from(power)));
            let inside = self.low * 0.999..=self.high * 1.001;
            return powers.filter(|tick| inside.contains(tick)).collect();
        }

        let rough = (self.high - self.low) / 5.0;
        let power = libm::pow(10.0, libm::log10(rough).floor());
        let steps = [1.0, 2.0, 5.0, 10.0].map(|factor| factor * power);
        let step = steps.into_iter().find(|step| *step >= rough * 0.999).unwrap_or(rough);

        let count = (self.high / step + 0.001) as u32;
        (0..=count).map(|index| f64::from(index) * step).collect()
    }
}

/// Draws the mean of each curve, and shades the range of 90% of the runs.
pub fn picture(report: &Report) -> String {
    let points = || report.curves.iter().flat_map(|curve| &curve.points);
    let x = Axis {
        low: points().map(|(x, _)| *x).fold(f64::INFINITY, f64::min),
        high: points().map(|(x, _)| *x).fold(0.0, f64::max),
        logarithmic: report.logarithmic,
        from: LEFT,
        to: RIGHT,
    };
    let y = Axis {
        low: 0.0,
        high: points().map(|(_, y)| y.high.max(y.mean)).fold(0.0, f64::max),
        logarithmic: false,
        from: BOTTOM,
        to: TOP,
    };

    let height = legend_baseline(report.curves.len());
    let title = escape(&report.title);
    let mut svg = format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" role="img">
<title>{title}</title>
<style>{STYLE}</style>
<rect class="p" width="{WIDTH}" height="{height}"/>
<path class="a" d="M{LEFT} {TOP}V{BOTTOM}H{RIGHT}"/>
<text x="16" y="28">{}</text>
<text text-anchor="end" x="{RIGHT}" y="{}">{}</text>
"#,
        escape(report.y),
        BOTTOM + 46.0,
        escape(report.x)
    );

    svg += &tick_labels(&x, &y);
    for (index, curve) in report.curves.iter().enumerate() {
        svg += &line(index, curve, &x, &y);
    }
    svg + "</svg>\n"
}

fn tick_labels(x: &Axis, y: &Axis) -> String {
    let below = BOTTOM + 22.0;
    let beside = LEFT - 8.0;

    let mut svg = String::new();
    for tick in x.ticks() {
        let at = x.place(tick);
        let label = number(tick, 4);
        svg +=
            &format!("<text text-anchor=\"middle\" x=\"{at:.1}\" y=\"{below}\">{label}</text>\n");
    }
    for tick in y.ticks() {
        let at = y.place(tick) + 5.0;
        let label = number(tick, 4);
        svg += &format!("<text text-anchor=\"end\" x=\"{beside}\" y=\"{at:.1}\">{label}</text>\n");
    }
    svg
}

/// The y coordinate of this line of the legend.
fn legend_baseline(index: usize) -> f64 {
    BOTTOM + 70.0 + 24.0 * index as f64
}

/// Draws a curve's band, its mean and its line in the legend.
fn line(index: usize, Curve { label, points, .. }: &Curve, x: &Axis, y: &Axis) -> String {
    let place = |at: f64, value: f64| format!("{:.1},{:.1} ", x.place(at), y.place(value));
    let mean: String = points.iter().map(|(at, sample)| place(*at, sample.mean)).collect();
    let upper = points.iter().map(|(at, sample)| place(*at, sample.high));
    let lower = points.iter().rev().map(|(at, sample)| place(*at, sample.low));
    let band: String = upper.chain(lower).collect();

    let color = index % DASHES.len();
    let dashes = DASHES[color];
    let legend = legend_baseline(index);
    format!(
        r#"<polygon class="b f{color}" points="{}"/>
<polyline class="l s{color}" stroke-dasharray="{dashes}" points="{}"/>
<path class="l s{color}" stroke-dasharray="{dashes}" d="M{LEFT} {}h36"/>
<text x="{}" y="{legend}">{}</text>
"#,
        band.trim_end(),
        mean.trim_end(),
        legend - 5.0,
        LEFT + 46.0,
        escape(label)
    )
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn linear(low: f64, high: f64) -> Axis {
        Axis { low, high, logarithmic: false, from: 0.0, to: 90.0 }
    }

    fn logarithmic(low: f64, high: f64) -> Axis {
        Axis { logarithmic: true, ..linear(low, high) }
    }

    #[test]
    fn ticks_are_round_numbers() {
        assert_eq!(linear(0.0, 8.0).ticks(), [0.0, 2.0, 4.0, 6.0, 8.0]);
        assert_eq!(logarithmic(0.1, 100.0).ticks().len(), 4);
    }

    #[test]
    fn equal_ratios_are_equally_far_apart_on_a_logarithmic_axis() {
        let axis = logarithmic(1.0, 1000.0);
        assert_eq!([1.0, 10.0, 1000.0].map(|value| axis.place(value).round()), [0.0, 30.0, 90.0]);
    }
}
