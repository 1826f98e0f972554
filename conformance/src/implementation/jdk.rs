//! Finds the Java installation for the Java node.

use std::path::{Path, PathBuf};

/// A Java installation that has a virtual machine library.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Jdk {
    /// `JAVA_HOME` of it.
    pub home: PathBuf,
    /// The library that holds the virtual machine.
    pub libjvm: PathBuf,
}

/// Why the suite found no Java, and what to do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "Java is missing: {0}; install a JDK 17 or newer (Debian: apt-get install openjdk-17-jdk-headless) and set JAVA_HOME, \
     or leave Java out: `--impl rust --impl python`, for cargo test `-- --skip java --skip mixed`"
)]
pub struct NoJdk(String);

impl Jdk {
    /// The JDK of `JAVA_HOME`, else the one whose `java` is first on `PATH`.
    ///
    /// # Errors
    /// [`NoJdk`] if there is none, or if `JAVA_HOME` has no virtual machine.
    pub fn find() -> Result<Self, NoJdk> {
        if let Some(home) = std::env::var_os("JAVA_HOME").filter(|home| !home.is_empty()) {
            let home = PathBuf::from(home);
            return Self::at(&home).ok_or_else(|| {
                NoJdk(format!("JAVA_HOME={} holds no virtual machine library", home.display()))
            });
        }
        let java = std::env::var_os("PATH")
            .into_iter()
            .flat_map(|path| std::env::split_paths(&path).collect::<Vec<_>>())
            .map(|folder| folder.join(if cfg!(windows) { "java.exe" } else { "java" }))
            .find(|java| java.is_file())
            .ok_or_else(|| NoJdk("JAVA_HOME is not set and there is no java on PATH".to_owned()))?;
        // `java` on PATH is usually a chain of links into the real installation.
        let real = java.canonicalize().unwrap_or(java);
        real.ancestors().skip(2).take(2).find_map(Self::at).ok_or_else(|| {
            NoJdk(format!(
                "{} belongs to no installation with a virtual machine library",
                real.display()
            ))
        })
    }

    /// The JDK in that folder, if there is one.
    pub fn at(home: &Path) -> Option<Self> {
        let libjvm = ["lib/server/libjvm.so", "lib/server/libjvm.dylib", "bin/server/jvm.dll"]
            .into_iter()
            .map(|relative| home.join(relative))
            .find(|path| path.is_file())?;
        Some(Self { home: home.to_owned(), libjvm })
    }

    /// A value of its `release` file, such as `17.0.15` for `JAVA_VERSION`.
    pub fn release(&self, name: &str) -> Option<String> {
        let release = std::fs::read_to_string(self.home.join("release")).ok()?;
        let mut values =
            release.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        values.next().map(|value| value.trim_matches('"').to_owned())
    }

    /// The command that starts a class of a jar, without the name of the class.
    pub fn program(&self, jar: &Path, archive: Option<&Path>) -> Vec<String> {
        // A node runs for a second or two, and starts fastest with this compiler and collector.
        let mut words = vec![
            self.java().display().to_string(),
            "-XX:TieredStopAtLevel=1".to_owned(),
            "-XX:+UseSerialGC".to_owned(),
            "-Xshare:auto".to_owned(),
        ];
        if let Some(archive) = archive {
            words.push(format!("-XX:SharedArchiveFile={}", archive.display()));
            // Java ignores a wrong archive, but would warn on standard output.
            words.push("-Xlog:disable".to_owned());
        }
        words.extend(["-cp".to_owned(), jar.display().to_string()]);
        words
    }

    /// The command that starts its `java`.
    pub fn java(&self) -> PathBuf {
        self.home.join("bin").join(if cfg!(windows) { "java.exe" } else { "java" })
    }
}
