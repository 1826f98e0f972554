//! The `interop` command and its reports.

use std::path::Path;
use std::process::{Command, Output};

use conformance_runner::implementation::command::{quote, template};
use conformance_runner::implementation::test_paths::suite_binary;
#[cfg(unix)]
use conformance_runner::implementation::test_paths::{in_checkout, scratch_directory};
use serde_json::{Value, json};

const FLAGS: &str =
    "--id {id} --port {port} --seed {seed} --gossip-interval-ms {gossip_interval_ms}";
/// A script that stands in for a node with the wrong exit status, which fails `leave`.
#[cfg(unix)]
const EXITS_WITH_3: &str = "trap 'kill $!; wait; exit 3' TERM; \"$@\" & wait";

fn interop(directory: &Path, arguments: &str) -> Output {
    let arguments = template::split(arguments).unwrap();
    let mut suite = Command::new(suite_binary());
    // The suite keeps the captures of failed attempts in the temporary directory.
    suite.arg("interop").args(arguments).current_dir(directory).env("TMPDIR", directory);
    suite.output().unwrap()
}

fn read(directory: &Path, file: &str) -> String {
    std::fs::read_to_string(directory.join(file)).unwrap()
}

fn cells(directory: &Path) -> Vec<Value> {
    let report: Value = serde_json::from_str(&read(directory, "report.json")).unwrap();
    report["cells"].as_array().unwrap().clone()
}

#[test]
fn a_scenario_that_cannot_run_names_what_is_missing_and_does_not_pass() {
    let directory = tempfile::tempdir().unwrap();
    let node =
        format!("--impl rust --name mine -- {} reference-node run {FLAGS}", quote(&suite_binary()));
    let selection = "--scenario values --scenario loss --scenario late-join";

    let output = interop(directory.path(), &format!("{selection} --json report.json {node}"));
    assert_eq!(output.status.code(), Some(3), "{output:?}");

    let results: Vec<Value> = cells(directory.path())
        .iter()
        .map(|cell| json!([cell["status"], cell["reason"]]))
        .collect();
    assert_eq!(
        json!(results),
        json!([
            ["pass", null],
            ["skipped", "mine does not claim the profile anti-entropy"],
            ["skipped", "the command of mine has no {advertise}"],
        ])
    );
}

#[test]
fn a_node_that_does_not_start_is_an_error() {
    let output = interop(Path::new("."), &format!("--impl rust -- ./no-such-node {FLAGS}"));
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("no-such-node did not take part"), "{text}");
    assert!(text.contains("0 passed"), "{text}");
}

#[cfg(unix)]
#[test]
fn a_failure_is_in_every_report_with_logs_a_capture_and_a_command_that_repeats_it() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    // A report shows only the end of a log.
    let script = format!("last() {{ echo '<script>```' >&2; }}; trap last EXIT; {EXITS_WITH_3}");
    std::fs::write(directory.join("node.sh"), script).unwrap();

    let output = interop(
        directory,
        &format!(
            "--scenario leave --json report.json --junit junit.xml --html report.html --markdown \
             summary.md --bundle failures --impl rust --name wrapped --nodes wrapped,rust -- \
             sh node.sh {} reference-node run {FLAGS}",
            quote(&suite_binary())
        ),
    );
    assert_eq!(output.status.code(), Some(1), "{output:?}");

    let cell = &cells(directory)[0];
    assert_eq!(cell["reason"], "wrapped-1 did not exit cleanly");
    assert_eq!(cell["findings"][0]["requirement"], "MGP1-LIV-020");
    assert_eq!(cell["logs"][1]["node"], "rust-2");
    assert!(directory.join(cell["capture"].as_str().unwrap()).is_file());

    let junit = read(directory, "junit.xml");
    let junit = roxmltree::Document::parse(&junit).unwrap();
    let failure = junit.descendants().find(|node| node.has_tag_name("failure")).unwrap();
    assert_eq!(failure.attribute("type"), Some("MGP1-LIV-020"));
    assert!(failure.text().unwrap().contains("<script>"));
    let html = read(directory, "report.html");
    assert!(html.contains("\\u003cscript\\u003e```"));
    assert!(!html.contains("<script>```"));
    assert!(read(directory, "summary.md").contains("````text\nFAIL wrapped + rust: leave\n"));

    let repeat = cell["repeat"].as_str().unwrap();
    let (_, options) = repeat.split_once(" interop ").unwrap();
    let output = interop(directory, &format!("{options} --bundle again"));
    assert!(String::from_utf8_lossy(&output.stdout).starts_with("FAIL wrapped + rust: leave\n"));
}

#[cfg(unix)]
#[test]
fn the_github_action_runs_the_selected_scenarios_and_shows_the_matrix() {
    let directory = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(suite_binary(), directory.path().join("mumbai-conformance"))
        .unwrap();
    let binaries = directory.path().display();

    let output = Command::new("bash")
        .arg(in_checkout(".github/action/run.sh"))
        .env("PATH", format!("{binaries}:{}", std::env::var("PATH").unwrap()))
        .envs([("MUMBAI_ACTION_COMMAND", "interop"), ("MUMBAI_ACTION_IMPLEMENTATION", "rust")])
        .env("MUMBAI_ACTION_SCENARIOS", "join\n")
        .envs([("GITHUB_STEP_SUMMARY", "step-summary"), ("GITHUB_OUTPUT", "step-output")])
        .env("TMPDIR", directory.path())
        .current_dir(&directory)
        .output()
        .unwrap();

    assert_eq!(read(directory.path(), "step-output"), "exit-status=0\n", "{output:?}");
    let summary = read(directory.path(), "step-summary");
    assert!(summary.contains("rust + rust"), "{summary}");
    assert!(summary.contains("1 passed, 0 failed"), "{summary}");
}

#[cfg(unix)]
#[test]
fn the_github_action_gives_an_installed_suite_the_python_node_and_quotes_no_command() {
    let directory = tempfile::tempdir().unwrap();
    let installed = tempfile::tempdir_in(scratch_directory()).unwrap();
    std::fs::hard_link(suite_binary(), installed.path().join("mumbai-conformance")).unwrap();
    let root = &in_checkout(".");

    let output = Command::new("bash")
        .arg(format!("{root}/.github/action/run.sh"))
        .env("PATH", format!("{}:{}", installed.path().display(), std::env::var("PATH").unwrap()))
        .envs([("MUMBAI_ACTION_COMMAND", "interop"), ("MUMBAI_ACTION_IMPLEMENTATION", "python")])
        .env("MUMBAI_ACTION_SCENARIOS", "join")
        .env("GITHUB_ACTION_PATH", root)
        // With this variable, the suite would find the checkout without the action's help.
        .env_remove("CARGO_MANIFEST_DIR")
        .env_remove("GITHUB_STEP_SUMMARY")
        .env("TMPDIR", directory.path())
        .current_dir(&directory)
        .output()
        .unwrap();

    let log = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{output:?}");
    assert!(log.contains("python + python"), "{output:?}");
    let token = log.lines().next().unwrap().strip_prefix("::stop-commands::").unwrap();
    assert_eq!(token.len(), 32, "{log}");
    assert!(log.ends_with(&format!("\n::{token}::\n")), "{log}");
}

#[cfg(unix)]
#[test]
fn the_github_action_is_incomplete_without_java_and_python_unless_the_user_chooses_the_nodes() {
    // This checkout has no sources, so neither its Java node nor its Python node can run.
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    for folder in ["implementations", "java-node"] {
        std::fs::create_dir(directory.join(folder)).unwrap();
    }
    std::fs::write(directory.join("java-node/pom.xml"), "").unwrap();
    std::os::unix::fs::symlink(suite_binary(), directory.join("mumbai-conformance")).unwrap();

    for (chosen, status) in [("", 3), ("rust", 0)] {
        let output = Command::new("bash")
            .arg(in_checkout(".github/action/run.sh"))
            .env("PATH", format!("{}:{}", directory.display(), std::env::var("PATH").unwrap()))
            .envs([("MUMBAI_ACTION_COMMAND", "interop"), ("MUMBAI_ACTION_SCENARIOS", "join")])
            .env("MUMBAI_ACTION_WIRE", format!("mumbai-conformance reference-node run {FLAGS}"))
            .env("MUMBAI_ACTION_REFERENCE_NODES", chosen)
            .envs(["GITHUB_ACTION_PATH", "JAVA_HOME", "TMPDIR"].map(|name| (name, directory)))
            .env_remove("GITHUB_STEP_SUMMARY")
            .current_dir(directory)
            .output()
            .unwrap();

        let log = String::from_utf8_lossy(&output.stdout);
        assert_eq!(output.status.code(), Some(status), "{log}");
        for text in ["java did not take", "python did not take", "`reference-nodes: rust`"] {
            assert_eq!(log.contains(text), status == 3, "{log}");
        }
    }
}

#[cfg(unix)]
fn node_that_cannot_leave(directory: &Path) -> String {
    std::fs::write(directory.join("node.sh"), EXITS_WITH_3).unwrap();
    format!("--name mine -- sh node.sh {} reference-node run {FLAGS}", quote(&suite_binary()))
}

#[cfg(unix)]
#[test]
fn a_recorded_failure_is_known_until_it_passes() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let options = "--scenario leave --impl rust --bundle b";
    let node = node_that_cannot_leave(directory);
    let status = |more: &str| interop(directory, &format!("{options} {more}")).status.code();

    assert_eq!(status(&format!("--write-known-failures n.toml {node}")), Some(1));
    assert!(read(directory, "n.toml").contains("case = \"interop/leave/mine+rust\""));
    assert_eq!(status("--impl n.toml --json report.json"), Some(0));
    assert_eq!(cells(directory)[0]["status"], "known");

    std::fs::write(directory.join("node.sh"), "exec \"$@\"").unwrap();
    assert_eq!(status("--impl n.toml --json report.json"), Some(1));
    assert!(read(directory, "report.json").contains("passes: interop/leave/mine+rust"));
}

#[test]
fn only_the_selected_cells_with_the_users_nodes_run() {
    let directory = tempfile::tempdir().unwrap();
    // Without {seed} every scenario is skipped at once, but still has its cell.
    let node = quote(&format!(
        "{} reference-node run --id {{id}} --port {{port}}",
        quote(&suite_binary())
    ));
    let options = format!(
        "--impl rust --name a --wire {node} --name b --wire {node} --only-mine --scenario join \
         --scenario loss --scenario nat --skip nat --skip 'loss/*rust' --json - --junit junit.xml"
    );

    let output = interop(directory.path(), &options);
    assert_eq!(output.status.code(), Some(3), "{output:?}");

    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let ids = report["cells"].as_array().unwrap().iter().map(|cell| cell["id"].as_str().unwrap());
    let expected = ["join/a+rust", "join/b+rust", "join/a+b", "loss/a+b", "join/a+b+rust"];
    assert_eq!(Vec::from_iter(ids), expected.map(|id| format!("interop/{id}")));
    assert!(read(directory.path(), "junit.xml").contains("<error"));

    for mistake in ["--skip no-such-scenario", "--json r --junit r", "--only-mine"] {
        let output = interop(directory.path(), &format!("--impl rust {mistake}"));
        assert_eq!(output.status.code(), Some(2), "{output:?}");
    }
}

#[test]
fn no_scenario_starts_after_the_time_for_the_run() {
    let output = interop(Path::new("."), "--impl rust --jobs 1 --run-timeout 1");
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stdout).contains("raise --run-timeout"), "{output:?}");
}

#[cfg(unix)]
#[test]
fn a_crash_fails_its_scenario_without_a_retry() {
    let directory = tempfile::tempdir().unwrap();
    // The first start only checks the command, and every start after the second works.
    let script = "echo >>starts; if [ $(wc -l <starts) = 2 ]; then echo last words; kill -SEGV $$; fi; exec \"$@\"";
    std::fs::write(directory.path().join("node.sh"), script).unwrap();
    let node =
        format!("--name mine -- sh node.sh {} reference-node run {FLAGS}", quote(&suite_binary()));

    let output =
        interop(directory.path(), &format!("--scenario join --impl rust --bundle b {node}"));
    let text = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "{text}");
    for expected in ["mine-2 crashed", "SIGSEGV", "last words"] {
        assert!(text.contains(expected), "{text}");
    }
}

#[cfg(unix)]
#[test]
fn an_interrupted_run_reports_the_scenarios_that_have_finished() {
    use std::process::Stdio;
    use std::time::{Duration, Instant};

    use rustix::process::{Pid, Signal, kill_process};

    let directory = tempfile::tempdir().unwrap();
    // The node hangs in `own-writes`, which runs after `join` has finished.
    let script = "case $* in *--set*) touch busy; exec sleep 600;; esac; exec \"$@\"";
    std::fs::write(directory.path().join("node.sh"), script).unwrap();

    let arguments = format!(
        "interop --scenario join --scenario own-writes --impl rust --json report.json --bundle b -- \
         sh node.sh {} reference-node run {FLAGS} --set {{set}}",
        quote(&suite_binary())
    );
    let mut suite = Command::new(suite_binary());
    suite.args(template::split(&arguments).unwrap()).current_dir(&directory);
    suite.env("TMPDIR", directory.path());
    let suite = suite.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();

    let deadline = Instant::now() + Duration::from_secs(120);
    while !directory.path().join("busy").exists() && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(20));
    }

    kill_process(Pid::from_child(&suite), Signal::TERM).unwrap();
    assert_eq!(suite.wait_with_output().unwrap().status.code(), Some(143));

    let report: Value = serde_json::from_str(&read(directory.path(), "report.json")).unwrap();
    assert_eq!(report["exitStatus"], 143);
    assert_eq!(report["cells"][0]["status"], "pass");
}
