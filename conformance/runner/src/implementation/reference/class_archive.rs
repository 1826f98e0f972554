//! A class-data archive of the Java node. It halves the CPU time of each start, and a run starts
//! hundreds of nodes.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::json;

use crate::implementation::command::CommandLine;
use crate::implementation::jdk::Jdk;
use crate::implementation::node::key_file::KeyFile;
use crate::implementation::node::process::ProcessLauncher;
use crate::implementation::{Launcher, Limits, NodeSettings, SetupClock, build};

/// How long the recorded node gossips. A class that is not used by then only loads more slowly.
const TRAFFIC_TIME: Duration = Duration::from_millis(700);
/// Time limit for the recorded node to leave.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the archive for that jar and JDK, and creates it if necessary. Returns `None` if that
/// fails, because nodes can start without an archive.
pub(super) fn of(jdk: &Jdk, jar: &Path, node: &CommandLine) -> Option<PathBuf> {
    // Only a Unix signal can make the recorded node exit cleanly.
    if !cfg!(unix) {
        return None;
    }

    let _lock = build::lock(jar.parent()?).ok()?;
    let version = jdk.release("JAVA_VERSION").unwrap_or_default();
    let archive = jar.with_file_name(format!("classes-{version}.jsa"));
    let modified = |path: &Path| path.metadata().and_then(|data| data.modified()).ok();
    // Java ignores the archive of an earlier jar. The adapter's jar refers to that of the node.
    let last_build = modified(jar).max(modified(&jar.with_file_name("mumbai-gossip.jar")));
    if modified(&archive) > last_build {
        return Some(archive);
    }

    eprintln!("running two Java nodes to record their classes, which speeds up later starts");
    let scratch = tempfile::tempdir_in(jar.parent()?).ok()?;
    let list = scratch.path().join("classes");
    let unfinished = scratch.path().join("archive");
    record_classes(jdk, jar, node, &list)?;

    // Nodes start faster from this static archive than from one of `-XX:ArchiveClassesAtExit`.
    let mut dump = Command::new(jdk.java());
    dump.arg("-Xshare:dump")
        // This saves another quarter of each start's CPU time.
        .arg("-XX:+AOTClassLinking")
        .arg(format!("-XX:SharedClassListFile={}", list.display()))
        .arg(format!("-XX:SharedArchiveFile={}", unfinished.display()))
        .arg("-cp")
        .arg(jar);
    build::run(&mut dump, "`java -Xshare:dump`").ok()?;
    std::fs::rename(unfinished, &archive).ok()?;
    Some(archive)
}

/// Lists the classes that a node loads while it joins a peer, exchanges entries and leaves.
fn record_classes(jdk: &Jdk, jar: &Path, node: &CommandLine, list: &Path) -> Option<()> {
    let launch = |id: &str, program: &[String], seeds| {
        let settings = NodeSettings {
            id: id.to_owned(),
            seeds,
            set: vec![(format!("entry/{id}"), json!({"list": [1, 0.5, true, null]}))],
            register: vec![(format!("service/{id}"), json!("address"))],
            sync_intervals: Some(2),
            // The ciphers take as long to load as all other classes.
            key_file: Some(KeyFile::new(&[0])),
            ..NodeSettings::patient()
        };
        let command = node.clone().with_program(program);
        let launcher =
            ProcessLauncher::new(command, Limits::default().start, SetupClock::default());
        launcher.ok()?.launch(&settings).ok()
    };

    let mut program = jdk.program(jar, None);
    let peer = launch("peer", &program, Vec::new())?;

    program.push(format!("-XX:DumpLoadedClassList={}", list.display()));
    let mut recorded = launch("recorded", &program, vec![peer.address()])?;
    std::thread::sleep(TRAFFIC_TIME);
    recorded.terminate(LEAVE_TIMEOUT).map(drop)
}
