//! Finds the Java installation that runs the Java node.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::command::spawn;

/// The oldest release of Java that can build and run the node.
const OLDEST_RELEASE: u32 = 25;

/// The variables through which users pass options to every Java virtual machine.
const OPTION_VARIABLES: [&str; 3] = ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"];

/// A Java installation that has a virtual machine library.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Jdk {
    /// The directory of the installation, as in `JAVA_HOME`.
    pub home: PathBuf,
    /// The library that holds the virtual machine.
    pub libjvm: PathBuf,
}

/// Why the suite found no usable Java, and what to install.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the Java node needs JDK {OLDEST_RELEASE} or newer, but {0}. Install a JDK (on Debian 13: \
     apt-get install openjdk-25-jdk-headless; with Homebrew: brew install openjdk) and point \
     JAVA_HOME to it (with Homebrew: export JAVA_HOME=$(brew --prefix openjdk))"
)]
pub struct NoJdk(String);

impl Jdk {
    /// Returns the JDK in `JAVA_HOME`, or else the JDK of the first `java` on `PATH`.
    ///
    /// # Errors
    /// [`NoJdk`] if there is no Java, or if it is too old.
    pub fn find() -> Result<Self, NoJdk> {
        let jdk = match std::env::var_os("JAVA_HOME").filter(|home| !home.is_empty()) {
            Some(home) => Self::in_java_home(Path::new(&home))?,
            None => Self::of_program(Path::new("java"))
                .map_err(|problem| NoJdk(format!("JAVA_HOME is not set, and {problem}")))?,
        };

        if let Some(version) = jdk.release("JAVA_VERSION")
            && feature_release(&version).is_some_and(|release| release < OLDEST_RELEASE)
        {
            return Err(NoJdk(format!("{} is version {version}", jdk.home.display())));
        }
        Ok(jdk)
    }

    /// Returns the installation in `home`, or else the installation of `bin/java` there. Homebrew
    /// keeps the JDK elsewhere, and only links its commands into the package's prefix.
    fn in_java_home(home: &Path) -> Result<Self, NoJdk> {
        let home = std::path::absolute(home).unwrap_or_else(|_| home.to_owned());
        if let Some(jdk) = Self::at(&home) {
            return Ok(jdk);
        }
        Self::of_program(&home.join("bin/java"))
            .map_err(|_| NoJdk(format!("JAVA_HOME={} is not a Java installation", home.display())))
    }

    /// Asks a `java` command where it is installed, because version managers such as jenv, asdf and
    /// mise put a script on `PATH`, and macOS has a stub there.
    fn of_program(program: &Path) -> Result<Self, String> {
        let mut java = Command::new(program);
        // The stub of macOS would follow this variable, and could start itself again.
        java.args(["-XshowSettings:properties", "-version"]).env_remove("JAVA_HOME");
        let output =
            spawn::output(&mut java).map_err(|error| format!("`java` cannot be run ({error})"))?;

        let settings = String::from_utf8_lossy(&output.stderr);
        let home = settings.lines().find_map(|line| line.trim().strip_prefix("java.home = "));
        let Some(home) = home else {
            let said = settings.lines().next().unwrap_or_default();
            return Err(format!("`java -version` does not work ({}): {said}", output.status));
        };
        Self::at(Path::new(home))
            .ok_or_else(|| format!("`java` belongs to {home}, which is too old or incomplete"))
    }

    /// Returns the installation in `home`, if there is one.
    pub fn at(home: &Path) -> Option<Self> {
        let libjvm = ["lib/server/libjvm.so", "lib/server/libjvm.dylib", "bin/server/jvm.dll"]
            .into_iter()
            .map(|relative| home.join(relative))
            .find(|path| path.is_file())?;
        Some(Self { home: home.to_owned(), libjvm })
    }

    /// Returns a value from the `release` file, such as `25.0.3` for `JAVA_VERSION`.
    pub fn release(&self, name: &str) -> Option<String> {
        let release = std::fs::read_to_string(self.home.join("release")).ok()?;
        let mut values =
            release.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        values.next().map(|value| value.trim_matches('"').to_owned())
    }

    /// Checks that the installation can compile, which a runtime-only package cannot.
    ///
    /// # Errors
    /// [`NoJdk`] if there is no `javac`.
    pub fn check_compiler(&self) -> Result<(), NoJdk> {
        if self.tool("javac").is_file() {
            Ok(())
        } else {
            Err(NoJdk(format!("{} is only a runtime and has no compiler", self.home.display())))
        }
    }

    /// Returns the command that starts a class of `jar`, without the name of the class.
    pub fn program(&self, jar: &Path, archive: Option<&Path>) -> Vec<String> {
        let mut words = vec![self.java().display().to_string()];
        words.extend(fast_start_options().into_iter().map(str::to_owned));
        // The virtual machine logs to standard output, which belongs to the adapter protocol.
        words.push("-Xlog:disable".to_owned());
        if let Some(archive) = archive {
            words.push(format!("-XX:SharedArchiveFile={}", archive.display()));
        }
        words.extend(["-Xshare:auto".to_owned(), "-cp".to_owned(), jar.display().to_string()]);
        words
    }

    /// Returns the path of the `java` binary.
    pub fn java(&self) -> PathBuf {
        self.tool("java")
    }

    fn tool(&self, name: &str) -> PathBuf {
        self.home.join("bin").join(format!("{name}{}", std::env::consts::EXE_SUFFIX))
    }
}

/// Returns the options that suit a virtual machine that runs for only a few seconds.
pub(super) fn fast_start_options() -> Vec<&'static str> {
    let mut options = vec!["-XX:TieredStopAtLevel=1"];
    // Java refuses to start with two garbage collectors, and the user's options may select one.
    if OPTION_VARIABLES.iter().all(|name| std::env::var_os(name).is_none()) {
        options.push("-XX:+UseSerialGC");
    }
    options
}

/// Returns 25 for `25.0.3`, and 8 for `1.8.0_402`.
fn feature_release(version: &str) -> Option<u32> {
    let version = version.trim_prefix("1.");
    version.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_and_new_version_schemes_give_the_feature_release() {
        for (version, release) in [("17.0.15", 17), ("1.8.0_402", 8), ("25", 25), ("26-ea", 26)] {
            assert_eq!(feature_release(version), Some(release));
        }
    }
}
