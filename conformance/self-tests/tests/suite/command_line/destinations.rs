//! A report destroys no input, no other output and no log.

use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::symlink;
use std::process::Command;

use super::{EXIT_OK, EXIT_USAGE, Job, expect};

const RUN: [&str; 3] = ["run", "--case", "MGP1-JSN-004/top-level"];

#[test]
fn a_report_is_refused_if_it_would_replace_an_input_or_another_output() {
    let job = Job::new();
    let file =
        "name = 'mine'\nadapter = 'sh node --config=settings'\nbuild = 'sh -c \"./make;\"'\n";
    job.script("mine.toml", file);
    job.script("settings", "");
    job.script("make", "");
    symlink("mine.toml", job.0.path().join("link")).unwrap();
    symlink("r", job.0.path().join("dangling")).unwrap();

    for options in [
        "--json mine.toml",
        "--html link",
        "--junit new/../mine.toml",
        "--json node",
        "--json settings",
        "--json make",
        "--junit r --json ./r",
        "--junit r --json dangling",
        "--bundle b --json b/mine/MGP1-JSN-004.top-level/bundle.json",
    ] {
        let mut run = job.suite(&RUN);
        let text = expect(run.args(["--impl", "mine.toml"]).args(options.split(' ')), EXIT_USAGE);
        assert!(text.contains("give each its own file"), "{options}: {text}");
    }
    assert_eq!(job.read("mine.toml"), file);
}

#[test]
fn a_report_to_a_redirected_stream_keeps_the_other_lines_of_the_log() {
    type Redirect = fn(&mut Command, File) -> &mut Command;
    let streams: [(&str, Redirect); 3] = [
        ("/dev/stdout", |run, log| run.stdout(log)),
        ("/dev/stderr", |run, log| run.stderr(log)),
        ("log", |run, log| run.stdout(log)),
    ];

    for (path, redirect) in streams {
        let job = Job::new();
        let mut log = File::create(job.0.path().join("log")).unwrap();
        writeln!(log, "before").unwrap();
        let mut run = job.suite(&RUN);
        run.args(["--impl", "rust", "--junit", path]);
        expect(redirect(&mut run, log.try_clone().unwrap()), EXIT_OK);
        writeln!(log, "after").unwrap();

        let text = job.read("log");
        assert!(text.starts_with("before\n"), "{path}: {text}");
        assert_eq!(text.matches("</testsuites>").count(), 1, "{path}: {text}");
        assert!(text.ends_with("after\n"), "{path}: {text}");
    }
}
