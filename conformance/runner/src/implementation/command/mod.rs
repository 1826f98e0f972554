//! The user's commands, with placeholders. The suite runs them without a shell.

mod diagnosis;
pub(crate) mod excerpt;
pub mod process_group;
mod process_table;
pub(crate) mod reach;
pub mod scratch;
mod shell_syntax;
pub mod spawn;
pub(crate) mod subject;
pub mod tail;
pub mod template;
#[cfg(unix)]
mod termination;
#[cfg(unix)]
mod watchdog;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use diagnosis::Program;
use process_group::Group;
use subject::Subject;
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
    /// The text is empty, has an unclosed quote, or needs a shell.
    pub fn parse(text: &str) -> Result<Self, TemplateError> {
        let words = template::split(text)?;
        shell_syntax::check(text)?;
        Ok(Self { words, directory: None, environment: BTreeMap::new() })
    }

    /// Works like [`Self::parse`] for the command of an adapter or a build, which has no
    /// placeholders.
    pub fn parse_without_placeholders(text: &str) -> Result<Self, TemplateError> {
        let command = Self::parse(text)?;
        let arguments = command.words.iter().skip(usize::from(command.starts_with(PROGRAM)));
        let first = arguments.flat_map(|word| template::placeholders(word)).next();
        first.map_or(Ok(command), |name| Err(TemplateError::Misplaced(name)))
    }

    /// Sets the working directory, from which a relative program path also starts.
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

    /// Returns the words, with their placeholders unfilled.
    pub fn words(&self) -> &[String] {
        &self.words
    }

    /// Returns whether the first word is `word`.
    pub fn starts_with(&self, word: &str) -> bool {
        self.words.first().is_some_and(|first| first == word)
    }

    /// Returns the working directory, if one is set.
    pub fn directory(&self) -> Option<&Path> {
        self.directory.as_deref()
    }

    /// Returns whether the command has a placeholder with this name.
    pub fn has(&self, placeholder: &str) -> bool {
        self.words
            .iter()
            .any(|word| template::placeholders(word).iter().any(|name| name == placeholder))
    }

    /// Returns the words with all placeholders filled.
    pub fn fill(&self, values: &Values) -> Result<Vec<String>, TemplateError> {
        template::fill(&self.words, values)
    }

    /// Starts filled words, with standard output and standard error piped.
    ///
    /// # Errors
    /// A message with the cause of the failure, and what to do.
    pub fn spawn(&self, words: &[String], input: Stdio) -> Result<Group, String> {
        self.spawn_for(words, input, Subject::default())
    }

    /// Works like [`Self::spawn`], for an application about which more is known.
    pub(crate) fn spawn_for(
        &self,
        words: &[String],
        input: Stdio,
        subject: Subject,
    ) -> Result<Group, String> {
        let Some((program, arguments)) = words.split_first() else {
            return Err("the command is empty".to_owned());
        };
        let diagnosis = self.program(program);
        if let Some(problem) = diagnosis.script_problem() {
            return Err(format!("cannot run `{}`: {problem}", show(words)));
        }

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

        let subject = Subject { command: show(words), ..subject };
        Group::spawn_for(&mut command, subject).map_err(|error| {
            let cause = match super::shortage::note(&error) {
                Some(shortage) => shortage.to_string(),
                None => diagnosis.explain(&error),
            };
            format!("cannot run `{}`: {cause}\n  system error: {error}", show(words))
        })
    }

    /// Returns a cause for an early exit of the command that its own output would not reveal.
    pub fn explain_exit(&self, words: &[String]) -> Option<String> {
        diagnosis::shell_script_with_crlf(words, &self.working_directory())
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

    fn working_directory(&self) -> PathBuf {
        let current = || std::env::current_dir().unwrap_or_else(|_| ".".into());
        self.directory.clone().unwrap_or_else(current)
    }

    fn program<'a>(&self, name: &'a str) -> Program<'a> {
        let path =
            self.environment.get("PATH").map(Into::into).or_else(|| std::env::var_os("PATH"));
        let search_path = std::env::split_paths(&path.unwrap_or_default()).collect();
        Program { name, directory: self.working_directory(), search_path }
    }
}

/// The placeholder for a program that the suite builds, in the files of this repository.
pub const PROGRAM: &str = "{program}";

/// Quotes words for this system's shell, in a form that [`template::split`] can read back.
pub fn show(words: &[String]) -> String {
    words.iter().map(|word| quote(word)).collect::<Vec<_>>().join(" ")
}

/// Quotes one word if a shell would change it. PowerShell also changes placeholders such as `{id}`.
pub fn quote(word: &str) -> String {
    quote_for(word, cfg!(windows))
}

fn quote_for(word: &str, windows: bool) -> String {
    let others = if windows { r"-_./:=,@%+\" } else { "-_./:=,@%+{}" };
    let is_plain = |c: char| c.is_ascii_alphanumeric() || others.contains(c);
    // Shells expand `{a,b}` and `{1..3}`. Zsh also expands `=name`, and refuses an unpaired brace.
    let expands = !windows && (word.starts_with('=') || !has_only_literal_braces(word));

    if !word.is_empty() && word.chars().all(is_plain) && !expands {
        word.to_owned()
    } else if windows {
        format!("\"{}\"", word.replace('"', r#""'"'""#))
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

/// Returns whether all braces are in pairs around a name, as in `{host}:{port}`.
fn has_only_literal_braces(word: &str) -> bool {
    let is_name = |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    let closes_once = |part: &str| {
        part.split_once('}').is_some_and(|(name, rest)| is_name(name) && !rest.contains('}'))
    };
    let mut parts = word.split('{');
    parts.next().is_some_and(|first| !first.contains('}')) && parts.all(closes_once)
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
        for word in ["{a,b}", "/data{1..3}", "{a..c}", "{{id},b}", "}", "a}", "{", "=sh"] {
            assert_eq!(quote(word), format!("'{word}'"));
        }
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
