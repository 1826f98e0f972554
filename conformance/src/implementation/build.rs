//! Builds the nodes of this repository when a run needs them.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use sha2::{Digest, Sha256};

use crate::implementation::command::template::Values;
use crate::implementation::command::{CommandLine, show};
use crate::implementation::jdk::Jdk;

/// Why a build failed, and what to do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BuildError {
    /// This is an installed suite, or its repository no longer exists.
    #[error("this needs a checkout of the repository: use `cargo run -p conformance --` there")]
    NoCheckout,
    /// Maven is not installed.
    #[error(
        "Maven is missing ({0}); install it (Debian: apt-get install maven), \
         or leave Java out: `--impl rust --impl python`, for cargo test `-- --skip java --skip mixed`"
    )]
    NoMaven(String),
    /// The build command failed.
    #[error("{what} failed ({status}); its last lines:\n{tail}")]
    Failed {
        /// The command.
        what: String,
        /// Its exit status.
        status: String,
        /// The last lines of its output.
        tail: String,
    },
    /// A file could not be read or written.
    #[error("{0}")]
    Io(String),
}

/// The repository in which this suite was built, if it still is in cargo's target folder. An
/// installed suite tests only the nodes that its user names.
pub fn checkout() -> Result<PathBuf, BuildError> {
    profile_folder()?;
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let root = root.canonicalize().ok().filter(|root| root.join("java-node/pom.xml").is_file());
    root.ok_or(BuildError::NoCheckout)
}

/// `target/<profile>`, where this program is or in whose `deps` it is.
fn profile_folder() -> Result<PathBuf, BuildError> {
    let own = std::env::current_exe().map_err(|e| BuildError::Io(e.to_string()))?;
    let mut folders = own.ancestors().skip(1).take(2);
    let folder = folders.find(|folder| folder.join("deps").is_dir());
    folder.map(Path::to_owned).ok_or(BuildError::NoCheckout)
}

/// Builds the Java node and its adapter if their sources have changed. Returns the path of the
/// adapter's jar, whose manifest adds the jar of the node to the class path. If several processes
/// do this at the same time, one builds and the others wait.
///
/// # Errors
/// [`BuildError`]. An old jar stays.
pub fn java_jar(jdk: &Jdk) -> Result<PathBuf, BuildError> {
    let project = checkout()?.join("java-node");
    let target = project.join("target");
    let _lock = lock_java()?;
    let jar = target.join("mumbai-gossip-adapter.jar");
    let stamp = target.join("mumbai-gossip.sources");
    let sources = hash_sources(&project)?;
    if jar.is_file() && std::fs::read_to_string(&stamp).is_ok_and(|built| built == sources) {
        return Ok(jar);
    }
    eprintln!("building java-node with Maven (once; the first time it downloads its libraries) …");
    let mut maven = Command::new(if cfg!(windows) { "mvn.cmd" } else { "mvn" });
    maven.args(["-q", "-B", "-DskipTests", "package"]).current_dir(&project);
    // Maven compiles with the JDK that runs it, so this must have a compiler.
    if jdk.home.join("bin").join(if cfg!(windows) { "javac.exe" } else { "javac" }).is_file() {
        maven.env("JAVA_HOME", &jdk.home);
    }
    run(maven, "mvn package in java-node", |e| BuildError::NoMaven(e.to_string()))?;
    std::fs::write(&stamp, sources).map_err(|e| io(&stamp, &e))?;
    Ok(jar)
}

/// Locks `java-node/target` against other builds until it is dropped.
pub(super) fn lock_java() -> Result<File, BuildError> {
    let target = checkout()?.join("java-node/target");
    std::fs::create_dir_all(&target).map_err(|e| io(&target, &e))?;
    let path = target.join("conformance.lock");
    let lock = File::create(&path).map_err(|e| io(&path, &e))?;
    lock.lock().map_err(|e| io(&path, &e))?;
    Ok(lock)
}

/// Builds the Rust node in the profile of this suite, and returns the path of its binary.
pub fn rust_binary() -> Result<PathBuf, BuildError> {
    let root = checkout()?;
    let profile_dir = profile_folder()?;
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["build", "--quiet", "--bin", "mumbai-gossip"]).current_dir(&root);
    // With the features of the suite, so that nothing is compiled again.
    cargo.args(["--package", "conformance", "--package", "mumbai-gossip"]);
    if profile_dir.file_name().is_some_and(|name| name == "release") {
        cargo.arg("--release");
    }
    if let Some(target) = profile_dir.parent() {
        cargo.arg("--target-dir").arg(target);
    }
    run(cargo, "cargo build of rust-node", |e| {
        BuildError::Io(format!("cargo cannot be run: {e}"))
    })?;
    Ok(profile_dir.join(if cfg!(windows) { "mumbai-gossip.exe" } else { "mumbai-gossip" }))
}

/// Runs the build command of an implementation file.
///
/// # Errors
/// [`BuildError::Failed`] with its last lines, [`BuildError::Io`] if it cannot start.
pub fn by_command(command: &CommandLine) -> Result<(), BuildError> {
    let words = command
        .fill(&Values::new())
        .map_err(|error| BuildError::Io(format!("the build command: {error}")))?;
    eprintln!("building: {}", show(&words));
    let child = command.spawn(&words, Stdio::null()).map_err(BuildError::Io)?;
    let output = child.wait_with_output().map_err(|error| BuildError::Io(error.to_string()))?;
    check(output, &format!("`{}`", show(&words)))
}

fn run(
    mut command: Command,
    what: &str,
    cannot_start: impl FnOnce(std::io::Error) -> BuildError,
) -> Result<(), BuildError> {
    let output = command.stdin(Stdio::null()).output().map_err(cannot_start)?;
    check(output, what)
}

/// Returns an error with the last lines of a failed build.
fn check(output: Output, what: &str) -> Result<(), BuildError> {
    if output.status.success() {
        return Ok(());
    }
    let printed = [output.stdout, output.stderr].concat();
    let printed = String::from_utf8_lossy(&printed);
    let lines: Vec<&str> = printed.lines().filter(|line| !line.trim().is_empty()).collect();
    Err(BuildError::Failed {
        what: what.to_owned(),
        status: output.status.to_string(),
        tail: lines[lines.len().saturating_sub(20)..].join("\n"),
    })
}

/// A hash of all sources of the jars. File times are no help after a checkout.
fn hash_sources(project: &Path) -> Result<String, BuildError> {
    let mut files = vec![project.join("pom.xml")];
    collect(&project.join("src/main"), &mut files)?;
    collect(&project.join("src/test/java/mumbai/gossip/adapter"), &mut files)?;
    files.sort();
    let mut hash = Sha256::new();
    for path in files {
        let content = std::fs::read(&path).map_err(|e| io(&path, &e))?;
        hash.update(path.strip_prefix(project).unwrap_or(&path).to_string_lossy().as_bytes());
        hash.update((content.len() as u64).to_be_bytes());
        hash.update(&content);
    }
    Ok(hex::encode(hash.finalize()))
}

fn collect(folder: &Path, files: &mut Vec<PathBuf>) -> Result<(), BuildError> {
    for entry in std::fs::read_dir(folder).map_err(|e| io(folder, &e))? {
        let path = entry.map_err(|e| io(folder, &e))?.path();
        if path.is_dir() { collect(&path, files)? } else { files.push(path) }
    }
    Ok(())
}

fn io(path: &Path, error: &std::io::Error) -> BuildError {
    BuildError::Io(format!("{}: {error}", path.display()))
}
