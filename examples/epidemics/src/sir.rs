//! A rumor on a train (L12 to L57), modeled by the SIR equations and person by person.

use clap::{Args, value_parser};
use simulation::random::Stream;

use crate::report::{Curve, Report, Row, Sample};
use crate::runs::Runs;

const STEPS_PER_MINUTE: usize = 1000;
/// The equations are integrated over this many minutes.
const MINUTES: usize = 100;

#[derive(Debug, Args)]
pub struct Sir {
    /// Number of people that a spreader tells per minute
    #[arg(long, default_value_t = 2.5, value_parser = parse_rate)]
    pub beta: f64,
    /// Rate per minute at which spreaders stop
    #[arg(long, default_value_t = 0.1, value_parser = parse_rate)]
    pub gamma: f64,
    /// Number of people who are informed at the start
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u32).range(1..))]
    pub sources: u32,
}

fn parse_rate(text: &str) -> Result<f64, String> {
    text.parse()
        .ok()
        .filter(|rate| (0.001..=100.0).contains(rate))
        .ok_or_else(|| "expected a rate from 0.001 to 100 per minute".to_owned())
}

/// The variables S and I of the equations, as fractions of all people, or their rates of change.
#[derive(Clone, Copy)]
struct Shares {
    uninformed: f64,
    spreading: f64,
}

impl Shares {
    fn informed(self) -> f64 {
        1.0 - self.uninformed
    }

    fn advanced(self, slope: Shares, minutes: f64) -> Shares {
        Shares {
            uninformed: self.uninformed + slope.uninformed * minutes,
            spreading: self.spreading + slope.spreading * minutes,
        }
    }
}

impl Sir {
    /// The SIR equations: dS/dt = -βSI, and dI/dt = βSI - γI.
    fn slope(&self, Shares { uninformed, spreading }: Shares) -> Shares {
        let told = self.beta * uninformed * spreading;
        Shares { uninformed: -told, spreading: told - self.gamma * spreading }
    }

    /// Returns the fractions at the start and after each step of the midpoint method.
    fn equations(&self, people: u32) -> Vec<Shares> {
        let spreading = f64::from(self.sources.min(people)) / f64::from(people);
        let start = Shares { uninformed: 1.0 - spreading, spreading };

        let length = 1.0 / STEPS_PER_MINUTE as f64;
        let next = |now: &Shares| {
            let middle = now.advanced(self.slope(*now), length / 2.0);
            Some(now.advanced(self.slope(middle), length))
        };
        std::iter::successors(Some(start), next).take(STEPS_PER_MINUTE * MINUTES).collect()
    }

    /// Returns the minute at which each person hears the rumor in one random run (Gillespie 1977).
    fn one_by_one(&self, people: u32, stream: &mut Stream) -> Vec<f64> {
        let mut heard = vec![0.0; self.sources.min(people) as usize];
        let mut telling = heard.len();
        let mut time = 0.0;

        // In each event, either one more person hears the rumor, or one spreader stops.
        while telling > 0 && heard.len() < people as usize {
            let uninformed = people as usize - heard.len();
            let hearing_rate = self.beta * uninformed as f64 * telling as f64 / f64::from(people);
            let event_rate = hearing_rate + self.gamma * telling as f64;

            time += stream.exponential() / event_rate;
            if stream.unit() * event_rate < hearing_rate {
                heard.push(time);
                telling += 1;
            } else {
                telling -= 1;
            }
        }
        heard
    }

    pub fn report(&self, runs: &Runs) -> Report {
        let people = runs.nodes.unwrap_or(1000);

        let shares = self.equations(people);
        let at = |minute: f64| shares[(minute * STEPS_PER_MINUTE as f64) as usize];
        let minutes_to = |share: f64| {
            let step = shares.iter().position(|shares| shares.informed() >= share);
            step.map_or(f64::NAN, |step| step as f64 / STEPS_PER_MINUTE as f64)
        };

        let all = runs.of("sir", people, |stream| self.one_by_one(people, stream));
        let most = (u64::from(people) * 95).div_ceil(100) as usize;
        let minutes_to_most: Vec<f64> =
            all.iter().filter_map(|heard| heard.get(most - 1)).copied().collect();
        let informed_at = |minute: f64| {
            let counts = all.iter().map(|heard| heard.partition_point(|time| *time <= minute));
            Sample::of(counts.map(|count| count as f64 / f64::from(people)))
        };

        Report {
            title: format!(
                "A rumor on a train: beta {}, gamma {}, {people} people ({} informed at the start)",
                self.beta, self.gamma, self.sources
            ),
            rows: vec![
                Row::exact("know after 5 min", "all (L12)", 100.0 * at(5.0).informed())
                    .label("informed after 5 min")
                    .unit("%"),
                Row::exact("95 % know", "after 6 to 7 min (L57)", minutes_to(0.95))
                    .label("time until 95% are informed, by the equations")
                    .unit("min"),
                Row::mean("95 % know, person by person", "", minutes_to_most)
                    .label("time until 95% are informed, person by person")
                    .unit("min"),
                Row::count("the rumour dies out before", "", &all, |heard| heard.len() < most)
                    .label("the rumor dies out before it reaches 95%"),
            ],
            notes: vec!["L57: 6 to 7 minutes would need a beta of 1.77 to 1.54 (--beta)."],
            x: "minutes",
            y: "fraction of people",
            logarithmic: false,
            curves: vec![
                curve("know, by the equations", |minute| Sample::of([at(minute).informed()]))
                    .label("informed, by the equations"),
                curve("know, person by person", informed_at).label("informed, person by person"),
                curve("tell, by the equations", |minute| Sample::of([at(minute).spreading]))
                    .label("spreading, by the equations"),
            ],
        }
    }
}

/// Plots a value every quarter of a minute, for eight minutes.
fn curve(name: &str, value_at: impl Fn(f64) -> Sample) -> Curve {
    let minutes = (0..=32).map(|quarter| f64::from(quarter) / 4.0);
    Curve::new(name, minutes.map(|minute| (minute, value_at(minute))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRAIN: Sir = Sir { beta: 2.5, gamma: 0.1, sources: 1 };

    #[test]
    fn the_equations_reach_95_percent_after_4_157_minutes() {
        let shares = TRAIN.equations(1000);
        let known = |minute: f64| shares[(minute * 1000.0) as usize].informed();
        assert!(known(4.155) < 0.95);
        assert!(known(4.159) > 0.95);
        assert!(known(4.937) < 0.99);
        assert!(known(4.941) > 0.99);
    }

    #[test]
    fn one_rumor_in_25_dies_out_and_the_rest_take_4_37_minutes() {
        let runs = Runs { trials: Some(2000), ..Runs::default() };
        let all = runs.of("test", 1, |stream| TRAIN.one_by_one(1000, stream));
        // The time at which the 950th person hears the rumor, in the runs that get that far.
        let times: Vec<f64> = all.iter().filter_map(|heard| heard.get(949)).copied().collect();

        let died = 1.0 - times.len() as f64 / 2000.0;
        assert!((died - 0.04).abs() < 0.018, "{died}");

        let time = Sample::of(times);
        assert!((time.mean - 4.373).abs() < 2.0 * time.error, "{time:?}");
    }
}
