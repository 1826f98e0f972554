//! The scripts of the GitHub action. `tests/repository/test_action.py` tests its uploads.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use conformance_runner::implementation::test_paths::{in_checkout, suite_binary};

use super::{EXIT_ERROR, EXIT_OK, EXIT_USAGE, EXIT_VIOLATION, Job, NODE, PING, expect, scripted};

/// The directory below `RUNNER_TEMP` into which the action installs the suite.
const INSTALLED: &str = "mumbai-conformance/bin";

fn read_from_checkout(file: &str) -> String {
    std::fs::read_to_string(in_checkout(file)).unwrap()
}

fn job_path() -> String {
    std::env::var("PATH").unwrap()
}

impl Job {
    /// Installs a shell script as the suite.
    fn with_suite_script(script: &str) -> Self {
        let job = Self::new();
        std::fs::create_dir_all(job.0.path().join(INSTALLED)).unwrap();
        job.script(&format!("{INSTALLED}/mumbai-conformance"), &format!("#!/bin/sh\n{script}\n"));
        job
    }

    fn with_installed_suite() -> Self {
        let job = Self::new();
        let directory = job.0.path().join(INSTALLED);
        std::fs::create_dir_all(&directory).unwrap();
        std::os::unix::fs::symlink(suite_binary(), directory.join("mumbai-conformance")).unwrap();
        job
    }

    /// Returns the step that runs the suite. As on a runner, the variables in `action.yml` replace
    /// those of the job, even if their inputs are empty.
    fn action(&self, job_variables: &[(&str, &str)], inputs: &[(&str, &str)]) -> Command {
        let directory = self.0.path();
        let mut step = Command::new("bash");
        step.arg(in_checkout(".github/action/run.sh")).current_dir(directory);
        step.env_clear().envs(job_variables.iter().copied());
        step.env("PATH", format!("{}:{}", directory.join(INSTALLED).display(), job_path()));
        step.env("RUNNER_TEMP", directory).env("GITHUB_ACTION_PATH", in_checkout("."));
        step.envs([("GITHUB_STEP_SUMMARY", "summary"), ("GITHUB_OUTPUT", "output")]);

        for line in read_from_checkout("action.yml").lines() {
            let Some((variable, rest)) = line.trim().split_once(": ${{ inputs.") else { continue };
            let input = inputs.iter().find(|(name, _)| rest == format!("{name} }}}}"));
            step.env(variable, input.map_or("", |(_, value)| value));
        }
        step
    }
}

/// Returns the variables in the output of `env`, without those that each shell sets.
fn variables(listing: &str) -> BTreeMap<&str, &str> {
    let all = listing.lines().filter_map(|line| line.split_once('='));
    all.filter(|(name, _)| !["_", "SHLVL", "PWD", "OLDPWD"].contains(name)).collect()
}

#[test]
fn the_action_leaves_the_environment_of_the_job_unchanged() {
    // The job uses each word of the action as a variable, except the action's and the shell's own.
    let sources = read_from_checkout("action.yml") + &read_from_checkout(".github/action/run.sh");
    let words = sources.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
    let names = words
        .filter(|word| word.starts_with(|first: char| first.is_ascii_alphabetic()))
        .filter(|word| !word.starts_with("MUMBAI_ACTION_") && *word != "IFS");
    let names = BTreeSet::from_iter(names.chain(["SEED", "MUMBAI_CONFORMANCE_CHECKOUT"]));
    let job_variables = Vec::from_iter(names.into_iter().map(|name| (name, "the job's")));

    let job = Job::with_suite_script("env >seen");
    for inputs in [
        [("command", "run"), ("wire", "node"), ("cases", "a\nb"), ("seed", "2")],
        [("command", "interop"), ("wire", "node"), ("scenarios", "join"), ("skip", "loss")],
    ] {
        let mut step = job.action(&job_variables, &inputs);
        expect(&mut step, EXIT_OK);

        let given = step.get_envs().map(|(name, value)| (name.to_str(), value.unwrap().to_str()));
        let mut expected =
            BTreeMap::from_iter(given.map(|(name, value)| (name.unwrap(), value.unwrap())));
        expected.retain(|name, _| !name.starts_with("MUMBAI_ACTION_"));

        let seen = job.read("seen");
        let expected = BTreeSet::from_iter(expected);
        let seen = BTreeSet::from_iter(variables(&seen));
        let differences = Vec::from_iter(expected.symmetric_difference(&seen));
        assert!(differences.is_empty(), "{inputs:?}: {differences:?}");
    }
}

#[test]
fn the_action_annotates_the_violation_of_a_python_node_and_obeys_none_of_its_output() {
    let job = Job::with_installed_suite();
    let talk = r"printf '::warning::a\r::warning::b\n##[warning]c %%0A::warning::d\n' >&2";
    job.script("talking", &format!("{talk}\nexec \"$@\"\n"));
    let wire = format!("sh talking {}", scripted());

    let mut step = job.action(&[("MODE", "talkative")], &[("wire", &wire), ("cases", PING)]);
    let log = expect(step.env("XDG_CACHE_HOME", job.0.path()), EXIT_VIOLATION);
    assert_eq!(job.read("output"), "exit-status=1\n");

    let (start, rest) = log.split_once('\n').unwrap();
    let token = start.strip_prefix("::stop-commands::").unwrap();
    let (quoted, obeyed) = rest.split_once(&format!("\n::{token}::\n")).unwrap();
    assert!(quoted.contains("warning::a"), "{log}");
    assert!(!log.contains('\r'), "{log}");
    assert!(!log.contains("##["), "{log}");

    assert!(obeyed.lines().all(|line| line.starts_with("::error title=MGP1-")), "{obeyed}");
    let replay = format!("%0Areplay: mumbai-conformance run --case {PING} --seed 1 ");
    assert!(obeyed.contains(&replay), "{obeyed}");
}

#[test]
fn the_action_never_shows_the_summary_of_an_earlier_step() {
    let job = Job::with_installed_suite();
    std::fs::create_dir(job.0.path().join("reports")).unwrap();
    job.script("reports/summary.md", "### Mumbai Gossip: conformant");

    let inputs = [("wire", NODE[1]), ("cases", "no-such-case"), ("reports", "reports")];
    expect(&mut job.action(&[], &inputs), EXIT_USAGE);
    assert!(job.read("summary").starts_with("### Mumbai Gossip: no verdict"));
    assert!(!job.0.path().join("reports/summary.md").exists());
}

#[test]
fn the_action_passes_on_its_switches_and_refuses_a_value_that_is_not_boolean() {
    let job = Job::with_suite_script("echo \"$@\" >arguments");

    for switch in ["require-conformant", "fail-on-retry"] {
        let inputs = [("wire", NODE[1]), (switch, "true")];
        expect(&mut job.action(&[], &inputs), EXIT_OK);
        assert!(job.read("arguments").contains(&format!(" --{switch} ")));

        let log = expect(&mut job.action(&[], &[("wire", NODE[1]), (switch, "yes")]), EXIT_USAGE);
        assert!(log.contains(&format!("write '{switch}: true'")), "{log}");
    }
}

#[test]
fn the_action_builds_with_another_toolchain_only_if_the_pinned_one_is_too_old() {
    let job = Job::with_suite_script("");
    job.script("cargo", "#!/bin/sh\necho cargo ${RUSTUP_TOOLCHAIN:-$PINNED}\n");
    job.script("rustup", "#!/bin/sh\nprintf '%s\\n' $INSTALLED\n");

    let root = &in_checkout(".");
    for (pinned, installed, status, start_of_output) in [
        ("1.80.0", "1.80.0 1.300.0", EXIT_OK, "cargo 1.300.0"),
        ("1.200.0", "1.300.0 1.200.0", EXIT_OK, "cargo 1.200.0"),
        ("1.80.0", "1.80.0", EXIT_ERROR, "::error::building the suite needs Rust 1."),
    ] {
        let mut action = Command::new("bash");
        action.arg(format!("{root}/.github/action/install.sh")).current_dir(job.0.path());
        action.env_clear().env("PATH", format!(".:{}", job_path()));
        action.envs([("GITHUB_ACTION_PATH", root.as_str()), ("RUNNER_TEMP", ".")]);

        let text = expect(action.envs([("PINNED", pinned), ("INSTALLED", installed)]), status);
        assert!(text.starts_with(start_of_output), "{text}");
    }
}
