//! Error annotations for GitHub Actions, as workflow commands.

use crate::report::description::heading;
use crate::report::facts::replay_command;
use crate::report::{in_order, printable, shorten};
use crate::run::{Outcome, OutcomeStatus, Results};
use crate::spec::requirements;
use crate::verdict::Verdict;

/// GitHub shows ten errors of a step, and the summary has the other failures.
const MAX_ANNOTATIONS: usize = 5;
/// The number of characters in each text that can quote a node. GitHub cuts off long annotations.
const MAX_TEXT: usize = 500;

/// One reason for which an outcome has failed.
struct Failure {
    /// Names the violated requirement, or the scenario if the traffic shows no violation.
    title: String,
    facts: Vec<(&'static str, String)>,
}

/// Renders one line for each of the first violated requirements, in the order of the other reports.
pub fn annotations(results: &Results) -> String {
    let mut titles = Vec::new();
    let mut text = String::new();
    for outcome in in_order(results) {
        for failure in failures(outcome) {
            if titles.len() < MAX_ANNOTATIONS && !titles.contains(&failure.title) {
                text += &command(outcome, &failure);
                titles.push(failure.title);
            }
        }
    }
    text
}

/// Returns the failures of an outcome, without warnings and known failures.
fn failures(outcome: &Outcome) -> Vec<Failure> {
    if outcome.status() != OutcomeStatus::Fail {
        return Vec::new();
    }

    let mut failures = Vec::new();
    let further = Vec::from_iter(outcome.further_findings().map(|(_, alone)| alone));
    for finding in std::iter::once(outcome).chain(&further) {
        if let (Verdict::Fail(found), OutcomeStatus::Fail) = (finding.verdict(), finding.status()) {
            failures.extend(violation(found.requirement.as_str(), &found.expected, &found.actual));
        }
    }

    if let Some(cluster) = &outcome.cluster {
        for blame in &cluster.findings {
            let actual = format!("{}: {}", blame.node, blame.actual);
            failures.extend(violation(blame.requirement, &blame.expected, &actual));
        }
        if failures.is_empty() {
            let title = format!("The scenario {} failed", cluster.scenario);
            failures.push(Failure { title, facts: vec![("problem", outcome.summary())] });
        }
    }
    failures
}

/// Describes the violation of a requirement, unless the requirement is only a recommendation.
fn violation(id: &str, expected: &str, actual: &str) -> Option<Failure> {
    let requirement = requirements::find(id).filter(|found| found.keyword.is_absolute())?;
    let facts = vec![
        ("rule", requirement.sentence.clone()),
        ("expected", expected.to_owned()),
        ("actual", actual.to_owned()),
    ];
    Some(Failure { title: format!("{id} is violated"), facts })
}

fn command(outcome: &Outcome, failure: &Failure) -> String {
    // The replay command is never shortened, and comes early so that GitHub does not cut it off.
    let mut lines = vec![heading(outcome), format!("replay: {}", replay_command(outcome))];
    for (label, text) in &failure.facts {
        lines.push(format!("{label}: {}", shorten(text, MAX_TEXT)));
    }

    // A title holds only an id or a scenario's name, so it needs no escapes.
    format!("::error title={}::{}\n", failure.title, escape(&lines.join("\n")))
}

/// Keeps a message on one line, and keeps the runner from decoding the `%0A` in a node's text. The
/// runner writes the decoded message to the log, so that message must not hold a command either.
fn escape(message: &str) -> String {
    // `printable` has replaced each carriage return.
    printable(message).replace('%', "%25").replace('\n', "%0A")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::implementation::Source;
    use crate::interop::{Blame, ClusterEvidence};

    fn failed(case: &str, requirement: &'static str, actual: &str) -> Outcome {
        Outcome {
            implementation: "node".to_owned(),
            case: case.to_owned(),
            ..Verdict::fail(requirement, "a PONG", actual).into()
        }
    }

    fn render(mut outcomes: Vec<Outcome>) -> String {
        for Outcome { invocation, .. } in &mut outcomes {
            invocation.sources = vec![Source::File("node.toml".into())];
            invocation.options.seed = 7;
        }
        annotations(&Results { outcomes, ..Results::default() })
    }

    fn titles(text: &str) -> Vec<&str> {
        let commands = text.lines().map(|line| line.strip_prefix("::error title=").unwrap());
        commands.map(|command| command.split_once("::").unwrap().0).collect()
    }

    fn ids(is_absolute: bool) -> impl Iterator<Item = &'static str> {
        let all = requirements::all().iter();
        all.filter(move |it| it.keyword.is_absolute() == is_absolute).map(|it| it.id.as_str())
    }

    #[test]
    fn each_of_the_first_requirements_gets_one_annotation() {
        let twice = |id| [failed("first", id, "nothing"), failed("second", id, "nothing")];
        let text = render(ids(true).take(MAX_ANNOTATIONS + 1).flat_map(twice).collect());

        let expected = ids(true).take(MAX_ANNOTATIONS).map(|id| format!("{id} is violated"));
        assert_eq!(titles(&text), Vec::from_iter(expected));
        assert!(!text.contains("second"), "{text}");
    }

    #[test]
    fn warnings_and_known_failures_get_no_annotation() {
        let warning = failed("warning", ids(false).next().unwrap(), "nothing");
        let known_failure = Some("a bug".to_owned());
        let known = Outcome { known_failure, ..failed("known", "MGP1-LIV-001", "nothing") };
        assert_eq!(render(vec![warning, known]), "");
    }

    #[test]
    fn the_text_of_a_node_stays_text() {
        let actual = "100%0A\r::warning::a\n::warning::b ##[error]c";
        let text = render(vec![failed("case", "MGP1-LIV-001", actual)]);

        let escaped =
            "actual: 100%250A«U+000D»::warning::a%0A«U+003A»:warning::b #«U+0023»[error]c"
                .to_owned();
        assert!(text.ends_with(&(escaped + "\n")), "{text}");
        assert_eq!(text.lines().count(), 1, "{text}");
    }

    #[test]
    fn a_failed_cluster_names_its_violations_or_else_its_scenario() {
        let cluster = |scenario, findings| Outcome {
            cluster: Some(Box::new(ClusterEvidence { scenario, findings, ..Default::default() })),
            ..Verdict::ClusterFailed("no convergence".to_owned()).into()
        };
        let Verdict::Fail(violation) = Verdict::fail("MGP1-LIV-001", "a PONG", "nothing") else {
            unreachable!()
        };
        let blame = Blame::new("node", "n1", *violation);
        let text = render(vec![cluster("join", vec![blame]), cluster("loss", Vec::new())]);

        assert_eq!(titles(&text), ["MGP1-LIV-001 is violated", "The scenario loss failed"]);
        assert!(text.contains(" interop --scenario loss --seed 7 "), "{text}");
    }
}
