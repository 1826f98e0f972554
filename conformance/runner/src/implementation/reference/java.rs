//! Builds the Java reference node with Maven.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use sha2::{Digest, Sha256};

use super::class_archive;
use crate::implementation::build::{self, BuildError};
use crate::implementation::command::{CommandLine, spawn};
use crate::implementation::jdk::Jdk;
use crate::oracle::source_files::is_hidden;

/// The oldest Maven that the project supports.
const OLDEST_MAVEN: [u32; 3] = [3, 10, 0];

/// How many lines of warnings, and how many lines of errors, a failed build shows.
const SHOWN_LINES: usize = 12;

/// A JDK, and the node that was built for it.
#[derive(Debug)]
pub(crate) struct Installation {
    pub(crate) jdk: Jdk,
    /// The adapter's jar, whose manifest adds the node's jar to the class path.
    pub(crate) jar: PathBuf,
    archive: OnceLock<Option<PathBuf>>,
}

/// Finds the JDK, and builds the node unless its jars are up to date.
pub(crate) fn installation() -> Result<&'static Installation, String> {
    static INSTALLATION: OnceLock<Result<Installation, String>> = OnceLock::new();
    let set_up = || {
        let jdk = Jdk::find().map_err(|error| error.to_string())?;
        let jar = build_jars(&jdk)?;
        Ok(Installation { jdk, jar, archive: OnceLock::new() })
    };
    INSTALLATION.get_or_init(set_up).as_ref().map_err(Clone::clone)
}

impl Installation {
    /// Returns `java` with its class path. `node` is run to record which classes it loads.
    pub(super) fn program(&self, node: Option<&CommandLine>) -> Vec<String> {
        let archive = self.archive.get_or_init(|| class_archive::of(&self.jdk, &self.jar, node?));
        self.jdk.program(&self.jar, archive.as_deref())
    }
}

/// Returns the adapter's jar. Both jars are rebuilt unless a stamp file has the hashes of the
/// current sources and jars.
fn build_jars(jdk: &Jdk) -> Result<PathBuf, String> {
    let project = build::checkout().map_err(|error| error.to_string())?.join("java-node");
    let target = project.join("target");
    let _lock = build::lock(&target).map_err(|error| error.to_string())?;

    let jars = ["mumbai-gossip-adapter.jar", "mumbai-gossip.jar"].map(|name| target.join(name));
    let stamp = target.join("mumbai-gossip.sources");
    let sources = hash_sources(&project).map_err(|error| error.to_string())?;

    // The stamp covers the jars too, because Maven can replace them with those of other sources.
    let current_stamp = || hash_files(&project, &jars).map(|jars| format!("{sources} {jars}"));
    let recorded = std::fs::read_to_string(&stamp).unwrap_or_default();
    if current_stamp() != Ok(recorded) {
        rebuild(jdk, &project, &jars)?;
        let built = current_stamp().map_err(|error| error.to_string())?;
        std::fs::write(&stamp, built)
            .map_err(|error| BuildError::at(&stamp, &error).to_string())?;
    }

    let [adapter, _] = jars;
    Ok(adapter)
}

/// Builds the jars from scratch.
fn rebuild(jdk: &Jdk, project: &Path, jars: &[PathBuf]) -> Result<(), String> {
    jdk.check_compiler().map_err(|error| error.to_string())?;
    check_maven(jdk, project)?;
    eprintln!("building the Java node with Maven; the first build also downloads its libraries");

    // Maven would keep the classes of other sources if those classes are newer than today's
    // sources.
    for classes in ["classes", "test-classes"] {
        let _ = std::fs::remove_dir_all(project.join("target").join(classes));
    }
    // If Maven skips a jar, the old jar must not be stamped as current.
    for jar in jars {
        let _ = std::fs::remove_file(jar);
    }

    package(jdk, project)
}

fn package(jdk: &Jdk, project: &Path) -> Result<(), String> {
    let mut command = maven(jdk, project);
    // `--quiet` would hide the compiler's warnings, which a user's settings can turn into errors.
    command.args(["--no-transfer-progress", "-DskipTests", "package"]);
    // A user's settings can skip compiling, especially of the tests, which include the adapter.
    command.args(["-Dmaven.main.skip=false", "-Dmaven.test.skip=false"]);

    let output = spawn::output(&mut command)
        .map_err(|error| format!("cannot run `mvn package`: {error}"))?;
    if output.status.success() {
        return Ok(());
    }

    let log = [output.stdout, output.stderr].concat();
    Err(format!(
        "`mvn package` in java-node failed ({}) on the JDK in {}:\n{}\n\
         For the whole log, run `mvn -DskipTests package` in {}",
        output.status,
        jdk.home.display(),
        first_problems(&String::from_utf8_lossy(&log)),
        project.display()
    ))
}

/// Returns the first warnings and the first errors of Maven's log. Its end has only general advice.
fn first_problems(log: &str) -> String {
    let log = console::strip_ansi_codes(log);
    let problems =
        log.lines().filter(|line| !line.trim().is_empty() && !line.starts_with("[INFO]"));
    let problems: Vec<&str> = problems.collect();

    let first_error = problems.iter().position(|line| line.starts_with("[ERROR]"));
    let (warnings, errors) = problems.split_at(first_error.unwrap_or(0));
    let shown = warnings.iter().take(SHOWN_LINES).chain(errors.iter().take(SHOWN_LINES));
    Vec::from_iter(shown.copied()).join("\n")
}

fn maven(jdk: &Jdk, project: &Path) -> Command {
    let mut maven = Command::new(if cfg!(windows) { "mvn.cmd" } else { "mvn" });
    // Maven compiles with the JDK that runs it.
    maven.arg("--batch-mode").env("JAVA_HOME", &jdk.home).current_dir(project);
    if std::env::var_os("MAVEN_OPTS").is_none() {
        // The build is too short to benefit from the optimizing compiler.
        maven.env("MAVEN_OPTS", "-XX:TieredStopAtLevel=1");
    }
    maven
}

fn check_maven(jdk: &Jdk, project: &Path) -> Result<(), String> {
    let problem = match spawn::output(maven(jdk, project).arg("--version")) {
        Err(error) => format!("`mvn` cannot be run ({error})"),
        Ok(output) if !output.status.success() => {
            let said = String::from_utf8_lossy(&output.stderr);
            format!("`mvn --version` fails ({}): {}", output.status, said.trim())
        }
        Ok(output) => match maven_version(&String::from_utf8_lossy(&output.stdout)) {
            Some(found) if found < OLDEST_MAVEN => format!("`mvn` is version {}", dotted(found)),
            _ => return Ok(()),
        },
    };
    Err(format!(
        "the Java node needs Maven {} or newer, but {problem}. Install Maven (from \
         https://maven.apache.org; with Homebrew: brew install maven)",
        dotted(OLDEST_MAVEN)
    ))
}

fn maven_version(output: &str) -> Option<[u32; 3]> {
    let (_, version) = output.split_once("Apache Maven ")?;
    let mut numbers =
        version.split(|c: char| !c.is_ascii_digit()).map(|number| number.parse().ok());
    Some([numbers.next()??, numbers.next()??, numbers.next()??])
}

fn dotted([major, minor, patch]: [u32; 3]) -> String {
    format!("{major}.{minor}.{patch}")
}

/// Hashes the sources of both jars. Modification times would change with every checkout.
fn hash_sources(project: &Path) -> Result<String, BuildError> {
    let mut files = vec![project.join("pom.xml")];
    collect_files(&project.join("src/main"), &mut files)?;
    collect_files(&project.join("src/test/java/mumbai/gossip/adapter"), &mut files)?;
    files.sort();
    hash_files(project, &files)
}

fn hash_files(project: &Path, files: &[PathBuf]) -> Result<String, BuildError> {
    let mut hash = Sha256::new();
    for path in files {
        let content = std::fs::read(path).map_err(|error| BuildError::at(path, &error))?;
        hash.update(path.strip_prefix(project).unwrap_or(path).to_string_lossy().as_bytes());
        hash.update((content.len() as u64).to_be_bytes());
        hash.update(&content);
    }
    Ok(hex::encode(hash.finalize()))
}

/// Adds the files below a directory, except for hidden ones.
fn collect_files(directory: &Path, files: &mut Vec<PathBuf>) -> Result<(), BuildError> {
    let cannot_read = |error| BuildError::at(directory, &error);
    for entry in std::fs::read_dir(directory).map_err(cannot_read)? {
        let path = entry.map_err(cannot_read)?.path();
        if is_hidden(&path) {
            continue;
        }
        if path.is_dir() { collect_files(&path, files)? } else { files.push(path) }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_log_shows_its_first_warning_and_its_first_error() {
        let lines = |level| String::from_iter((0..100).map(|n| format!("[{level}] line {n}\n")));
        let shown = first_problems(&["INFO", "WARNING", "ERROR"].map(lines).concat());
        assert!(shown.starts_with("[WARNING] line 0\n"), "{shown}");
        assert!(shown.contains("[ERROR] line 0\n"), "{shown}");
        assert_eq!(shown.lines().count(), 2 * SHOWN_LINES);
    }

    #[test]
    fn the_version_of_maven_is_read_from_plain_and_colored_output() {
        assert_eq!(maven_version("Apache Maven 3.9.11 (3e54c93)\n"), Some([3, 9, 11]));
        assert_eq!(maven_version("\u{1b}[1mApache Maven 3.8.7\u{1b}[m\n"), Some([3, 8, 7]));
        assert_eq!(maven_version("Apache Maven 4.0.0-rc-4"), Some([4, 0, 0]));
    }
}
