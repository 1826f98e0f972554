//! Commands of the user, with placeholders. The suite runs them without a shell.

pub mod process_group;
pub mod tail;
pub mod template;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use process_group::Group;
use template::{TemplateError, Values};

/// A command with placeholders that can be filled and started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommandLine {
    words: Vec<String>,
    directory: Option<PathBuf>,
    environment: BTreeMap<String, String>,
}

impl CommandLine {
    /// Splits a command line into words.
    ///
    /// # Errors
    /// What is wrong with it; see [`template::split`].
    pub fn parse(text: &str) -> Result<Self, TemplateError> {
        Ok(Self { words: template::split(text)?, directory: None, environment: BTreeMap::new() })
    }

    /// Runs it in that directory. Relative paths of programs start there.
    #[must_use]
    pub fn in_directory(mut self, directory: PathBuf) -> Self {
        self.directory = Some(directory);
        self
    }

    /// Adds environment variables.
    #[must_use]
    pub fn with_environment(mut self, environment: BTreeMap<String, String>) -> Self {
        self.environment = environment;
        self
    }

    /// Sets an environment variable that neither the command nor the user sets.
    #[must_use]
    pub fn with_default_variable(mut self, name: &str, value: &str) -> Self {
        if std::env::var_os(name).is_none() {
            self.environment.entry(name.to_owned()).or_insert_with(|| value.to_owned());
        }
        self
    }

    /// Sets an environment variable, even if the command or the user sets it too.
    #[must_use]
    pub fn with_variable(mut self, name: &str, value: &str) -> Self {
        self.environment.insert(name.to_owned(), value.to_owned());
        self
    }

    /// Replaces the first word.
    #[must_use]
    pub fn with_executable(mut self, executable: &str) -> Self {
        if let Some(first) = self.words.first_mut() {
            executable.clone_into(first);
        }
        self
    }

    /// Replaces [`PROGRAM`] by these words, if it is the first word.
    #[must_use]
    pub fn with_program(mut self, program: &[String]) -> Self {
        if self.words.first().is_some_and(|word| word == PROGRAM) {
            self.words.splice(0..1, program.iter().cloned());
        }
        self
    }

    /// Its words, with placeholders.
    pub fn words(&self) -> &[String] {
        &self.words
    }

    /// Whether its first word is `word`.
    pub fn starts_with(&self, word: &str) -> bool {
        self.words.first().is_some_and(|first| first == word)
    }

    /// Its first placeholder.
    pub fn placeholder(&self) -> Option<String> {
        self.words.iter().find_map(|word| template::placeholders(word).into_iter().next())
    }

    /// The directory in which it runs, if it has one.
    pub fn directory(&self) -> Option<&Path> {
        self.directory.as_deref()
    }

    /// Whether the command has that placeholder.
    pub fn has(&self, placeholder: &str) -> bool {
        self.words
            .iter()
            .any(|word| template::placeholders(word).iter().any(|name| name == placeholder))
    }

    /// The words with all placeholders filled.
    pub fn fill(&self, values: &Values) -> Result<Vec<String>, TemplateError> {
        template::fill(&self.words, values)
    }

    /// Starts filled words, with standard output and standard error piped.
    ///
    /// # Errors
    /// The error of the system, and what to try.
    pub fn spawn(&self, words: &[String], input: Stdio) -> Result<Group, String> {
        let Some((program, arguments)) = words.split_first() else {
            return Err("the command is empty".to_owned());
        };
        let mut command = Command::new(self.locate(program));
        command
            .args(arguments)
            .envs(&self.environment)
            .stdin(input)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        if let Some(directory) = &self.directory {
            command.current_dir(directory);
        }
        Group::spawn(&mut command).map_err(|error| {
            format!(
                "cannot run `{}`: {error}\n  try: {}",
                show(words),
                self.advice(program, &error)
            )
        })
    }

    /// Makes a relative path start in the new working directory; systems differ in this.
    fn locate(&self, program: &str) -> PathBuf {
        let path = Path::new(program);
        match &self.directory {
            Some(directory) if path.is_relative() && path.components().count() > 1 => {
                directory.join(path.strip_prefix(".").unwrap_or(path))
            }
            _ => path.to_owned(),
        }
    }

    fn advice(&self, program: &str, error: &io::Error) -> String {
        let from = self
            .directory
            .clone()
            .or_else(|| std::env::current_dir().ok())
            .map_or_else(|| "?".to_owned(), |path| path.display().to_string());
        match error.kind() {
            io::ErrorKind::NotFound if program.contains(" -") => {
                "the whole command is one word: remove the quotes around it".to_owned()
            }
            io::ErrorKind::NotFound if Path::new(program).components().count() > 1 => {
                format!("{program} does not exist in {from}; build it, or change the directory")
            }
            io::ErrorKind::NotFound => {
                format!(
                    "`{program}` is not in PATH; for a program in {from} write `./{program}`. The suite uses no shell, so `cd`, `&&` and `~` do not work"
                )
            }
            io::ErrorKind::PermissionDenied => {
                format!(
                    "`{program}` is not executable; use chmod +x, or put its interpreter in front"
                )
            }
            _ => format!("run it in a terminal in {from}"),
        }
    }
}

/// The placeholder for a program that the suite builds, in the files of this repository.
pub const PROGRAM: &str = "{program}";

/// Quotes words for a POSIX shell, or for those of Windows. [`template::split`] reads them again.
pub fn show(words: &[String]) -> String {
    words.iter().map(|word| quote(word)).collect::<Vec<_>>().join(" ")
}

/// The same for one word, if it needs quotes. Placeholders such as `{id}` need them in PowerShell.
pub fn quote(word: &str) -> String {
    quote_for(word, cfg!(windows))
}

fn quote_for(word: &str, windows: bool) -> String {
    let others = if windows { r"-_./:=,@%+\" } else { "-_./:=,@%+{}" };
    let is_plain = |c: char| c.is_ascii_alphanumeric() || others.contains(c);
    // A shell expands `{a,b}` to two words.
    let expands = word.contains('{') && word.contains(',');
    if !word.is_empty() && word.chars().all(is_plain) && !expands {
        word.to_owned()
    } else if windows {
        format!("\"{}\"", word.replace('"', r#""'"'""#))
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_is_quoted_only_where_a_shell_would_change_it() {
        assert_eq!(quote("--seed=127.0.0.1:9"), "--seed=127.0.0.1:9");
        assert_eq!(quote("a b"), "'a b'");
        assert_eq!(quote("it's"), r"'it'\''s'");
        assert_eq!(quote(""), "''");
        assert_eq!(quote("--listen={host}:{port}"), "--listen={host}:{port}");
        assert_eq!(quote("{a,b}"), "'{a,b}'");
        assert_eq!(quote_for("{id}", true), "\"{id}\"");
        assert_eq!(quote_for(r"C:\n.exe", true), r"C:\n.exe");
        assert_eq!(quote_for(r"C:\my nodes\n.exe", true), r#""C:\my nodes\n.exe""#);
    }

    #[test]
    fn a_missing_program_is_reported_with_the_directory() {
        let command = CommandLine::parse("./no-such-node").unwrap();
        let words = command.fill(&Values::new()).unwrap();
        let line = command.spawn(&words, Stdio::null()).err().unwrap();
        assert!(line.contains("./no-such-node"), "{line}");
        assert!(line.contains("does not exist in"), "{line}");
    }

    #[test]
    fn a_built_program_replaces_its_placeholder() {
        let command = CommandLine::parse("{program} adapter").unwrap();
        let command = command.with_program(&["java".into(), "-jar".into(), "x.jar".into()]);
        assert_eq!(command.fill(&Values::new()).unwrap(), ["java", "-jar", "x.jar", "adapter"]);
    }
}
