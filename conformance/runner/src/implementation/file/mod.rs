//! Implementation files: TOML with the commands and profiles of an implementation.

mod editing;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use toml::Spanned;
use toml::de::DeTable;

use super::misplaced::{self, field_names};
use super::{Implementation, KnownFailure, Source, Transport, check_profiles};
use crate::implementation::command::template::TemplateError;
use crate::implementation::command::{CommandLine, PROGRAM, quote};
use crate::implementation::node::placeholders;
use crate::spec::requirements;

pub(crate) use editing::{add_known_failures, remove_known_failures};

/// Who has written a file. Only the files of this repository can use [`PROGRAM`], and transports
/// other than stdio.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    Repository,
    User,
}

/// The fields of a file.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Fields {
    name: Spanned<String>,
    language: Option<String>,
    version: Option<String>,
    profiles: Option<Spanned<Vec<String>>>,
    directory: Option<Spanned<PathBuf>>,
    build: Option<Spanned<String>>,
    wire: Option<Spanned<String>>,
    adapter: Option<Spanned<String>>,
    transport: Option<Spanned<String>>,
    #[serde(default)]
    environment: BTreeMap<String, Spanned<String>>,
    known_failures: Option<Spanned<Vec<Spanned<Known>>>>,
}

/// The fields of one known failure.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Known {
    case: String,
    reason: Spanned<String>,
    requirement: Option<Spanned<String>>,
    #[serde(default)]
    crashes: bool,
    /// Stored files have this field, which has no effect.
    #[serde(rename = "revision")]
    _revision: Option<u32>,
}

/// An error in an implementation file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct Mistake {
    /// The path of the file.
    pub file: String,
    /// The line number, starting at 1, if the error has one.
    pub line: Option<usize>,
    /// What is wrong, and what is allowed.
    pub what: String,
}

impl fmt::Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            Some(line) => write!(f, "{}:{line}: {}", self.file, self.what),
            None => write!(f, "{}: {}", self.file, self.what),
        }
    }
}

/// Reads an implementation file.
///
/// # Errors
/// The file cannot be read, or has an invalid field.
pub fn read(path: &Path) -> Result<Implementation, Mistake> {
    let shown = path.display().to_string();
    let text = crate::read_text(path).map_err(|error| Mistake {
        file: shown.clone(),
        line: None,
        what: match error.kind() {
            std::io::ErrorKind::NotFound => {
                format!("{error}; create it with `mumbai-conformance init {}`", quote(&shown))
            }
            _ => error.to_string(),
        },
    })?;

    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let folder = parent.unwrap_or(Path::new("."));
    let folder = folder.canonicalize().unwrap_or_else(|_| folder.to_owned());
    let source = Source::File(path.to_owned());
    let implementation = Implementation { source, ..parse(&text, &shown, &folder, Origin::User)? };

    match implementation.missing_directory() {
        Some(directory) => Err(Mistake {
            file: shown,
            line: None,
            what: format!(
                "`directory`: {} is not a directory; the path is relative to the file",
                directory.display()
            ),
        }),
        None => Ok(implementation),
    }
}

/// Parses the text of a file in that folder.
pub(super) fn parse(
    text: &str,
    file: &str,
    folder: &Path,
    origin: Origin,
) -> Result<Implementation, Mistake> {
    let newlines = text.match_indices('\n').map(|(offset, _)| offset).collect();
    let source = FileText { newlines, file };
    if let Some((line, what)) = misplaced::first(text, field_names::<Fields>(), &["environment"]) {
        return Err(Mistake { file: file.to_owned(), line: Some(line), what });
    }

    let fields: Fields = toml::from_str(text).map_err(|error| {
        if let Some(span) = misshapen_known_failures(text) {
            let what = "`known_failures` must be a list of tables; start each entry with \
                        [[known_failures]] in double brackets, followed by `case` and `reason`";
            return source.mistake(span, what.to_owned());
        }
        let what = error.message().to_owned();
        match error.span() {
            Some(span) => source.mistake(span, what),
            None => Mistake { file: file.to_owned(), line: None, what },
        }
    })?;
    source.implementation(fields, folder, origin)
}

/// The place of `known_failures`, if it is anything but a list of tables.
fn misshapen_known_failures(text: &str) -> Option<Range<usize>> {
    let file = DeTable::parse(text).ok()?;
    let list = file.get_ref().get("known_failures")?;
    let Some(entries) = list.get_ref().as_array() else { return Some(list.span()) };
    entries.iter().find(|entry| !entry.get_ref().is_table()).map(Spanned::span)
}

/// One of the ways to parse a command.
type Parser = fn(&str) -> Result<CommandLine, TemplateError>;

/// A file whose fields are being checked. It turns byte offsets into line numbers for errors.
struct FileText<'a> {
    /// The offset of each line feed.
    newlines: Vec<usize>,
    file: &'a str,
}

impl FileText<'_> {
    fn line(&self, at: Range<usize>) -> usize {
        1 + self.newlines.partition_point(|offset| *offset < at.start)
    }

    fn mistake(&self, at: Range<usize>, what: String) -> Mistake {
        Mistake { file: self.file.to_owned(), line: Some(self.line(at)), what }
    }

    /// Checks all fields, and builds the implementation that they describe.
    fn implementation(
        &self,
        fields: Fields,
        folder: &Path,
        origin: Origin,
    ) -> Result<Implementation, Mistake> {
        let name = fields.name.get_ref();
        check_name(name)
            .map_err(|why| self.mistake(fields.name.span(), format!("`name`: {why}")))?;
        let mut implementation = Implementation::named(name);
        implementation.language.clone_from(&fields.language);
        implementation.version.clone_from(&fields.version);

        if let Some(profiles) = &fields.profiles {
            check_profiles(profiles.get_ref())
                .map_err(|why| self.mistake(profiles.span(), format!("`profiles`: {why}")))?;
            implementation.profiles.clone_from(profiles.get_ref());
            implementation.has_given_profiles = true;
        }
        self.read_commands(&fields, folder, origin, &mut implementation)?;
        if let Some(transport) = &fields.transport {
            implementation.transport = self.transport(transport, origin)?;
        }

        let has_command = fields.wire.is_some() || fields.adapter.is_some();
        if !has_command && implementation.transport == Transport::Stdio {
            return Err(Mistake {
                file: self.file.to_owned(),
                line: None,
                what: "`wire` or `adapter` is required".to_owned(),
            });
        }

        for known in fields.known_failures.map_or_default(Spanned::into_inner) {
            implementation.known_failures.push(self.known_failure(known)?);
        }
        Ok(implementation)
    }

    /// Sets the implementation's commands from `wire`, `adapter` and `build`.
    fn read_commands(
        &self,
        fields: &Fields,
        folder: &Path,
        origin: Origin,
        implementation: &mut Implementation,
    ) -> Result<(), Mistake> {
        let directory = match &fields.directory {
            Some(directory) => folder.join(directory.get_ref()),
            None => folder.to_owned(),
        };
        let environment = self.environment(&fields.environment)?;
        let command = |field: &str, text: &Spanned<String>, parse: Parser| {
            let command = parse(text.get_ref())
                .map_err(|why| self.mistake(text.span(), format!("`{field}`: {why}")))?;
            if origin == Origin::User && command.starts_with(PROGRAM) {
                let what = format!(
                    "`{field}`: {PROGRAM} is only for the implementations of the suite's repository"
                );
                return Err(self.mistake(text.span(), what));
            }
            Ok(command.in_directory(directory.clone()).with_environment(environment.clone()))
        };

        if let Some(wire) = &fields.wire {
            let wire_command = command("wire", wire, CommandLine::parse)?;
            // `{program}` is no placeholder of a node, so any word must stand in for it.
            let stand_in = [fields.name.get_ref().clone()];
            placeholders::check(&wire_command.clone().with_program(&stand_in))
                .map_err(|why| self.mistake(wire.span(), format!("`wire`: {why}")))?;
            implementation.wire_command = Some(wire_command);
        }

        let parse = CommandLine::parse_without_placeholders;
        if let Some(adapter) = &fields.adapter {
            implementation.adapter_command = Some(command("adapter", adapter, parse)?);
        }
        if let Some(build) = &fields.build {
            implementation.build = Some(command("build", build, parse)?);
        }
        Ok(())
    }

    fn environment(
        &self,
        variables: &BTreeMap<String, Spanned<String>>,
    ) -> Result<BTreeMap<String, String>, Mistake> {
        let mut environment = BTreeMap::new();
        for (name, value) in variables {
            let text = placeholders::literal_variable(value.get_ref()).map_err(|why| {
                let advice = format!("to fill it in, begin `wire` with `env {name}=…`");
                self.mistake(value.span(), format!("`{name}`: {why}; {advice}"))
            })?;
            environment.insert(name.clone(), text);
        }
        Ok(environment)
    }

    fn transport(&self, name: &Spanned<String>, origin: Origin) -> Result<Transport, Mistake> {
        match (name.get_ref().as_str(), origin) {
            ("stdio", _) => Ok(Transport::Stdio),
            ("in-process", Origin::Repository) => Ok(Transport::InProcess),
            ("jni", Origin::Repository) => Ok(Transport::Jni),
            ("mixed", Origin::Repository) => Ok(Transport::Mixed),
            (other, _) => Err(self.mistake(
                name.span(),
                format!("`transport`: {other:?}; only \"stdio\" is allowed, and it is the default"),
            )),
        }
    }

    fn known_failure(&self, known: Spanned<Known>) -> Result<KnownFailure, Mistake> {
        let place = format!("{}:{}", self.file, self.line(known.span()));
        let Known { case, reason, requirement, crashes, .. } = known.into_inner();

        if reason.get_ref().trim().is_empty() {
            let what = "`reason` is empty; say why the case fails, for example with a ticket";
            return Err(self.mistake(reason.span(), what.to_owned()));
        }
        if let Some(id) = &requirement
            && requirements::find(id.get_ref()).is_none()
        {
            let what = format!("`requirement`: the specification has no {}", id.get_ref());
            return Err(self.mistake(id.span(), what));
        }

        let reason = reason.into_inner();
        let requirement = requirement.map(Spanned::into_inner);
        Ok(KnownFailure { case, reason, requirement, crashes, place })
    }
}

/// Checks that `name` can be the name in an implementation file.
pub(crate) fn check_name(name: &str) -> Result<(), String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if name.is_empty() || !name.chars().all(is_plain) {
        return Err(format!(
            "the name {name:?} may contain only letters, digits, `-`, `_` and `.`"
        ));
    }
    Ok(())
}

/// Returns the file that `init` writes for an implementation with this name.
pub fn template(name: &str) -> String {
    include_str!("../template.toml").replace("my-node", name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Result<Implementation, String> {
        parse(text, "n.toml", Path::new("/there"), Origin::User)
            .map_err(|mistake| mistake.to_string())
    }

    const GOOD: &str = "name = \"n\"\nwire = \"./n {id} {port}\"\n";

    /// Returns the error for a valid file of two lines that is followed by `more`.
    fn mistake(more: &str) -> String {
        parsed(&format!("{GOOD}{more}")).expect_err("a mistake")
    }

    #[test]
    fn a_mistake_is_reported_with_line_field_and_what_is_allowed() {
        let line = mistake("wrie = \"\"");
        assert!(line.starts_with("n.toml:3: unknown field `wrie`"), "{line}");

        let line = mistake("version = 3");
        assert!(line.starts_with("n.toml:3: "), "{line}");

        let line = mistake("profiles = [\"membership\"]");
        assert!(line.starts_with("n.toml:3: `profiles`: `core`"), "{line}");

        let line = mistake("profiles = [\"core\", \"corr\"]");
        assert!(line.contains("no profile `corr`"), "{line}");

        let line = mistake("adapter = \"./a --port {port}\"");
        assert!(line.contains("remove {port}, or write {{port}}"), "{line}");

        let line = mistake("build = \"make {id}\"");
        assert!(line.starts_with("n.toml:3: `build`: only the command of a node"), "{line}");

        let line = mistake("build = \"mkdir out && make\"");
        assert!(line.starts_with("n.toml:3: `build`: the command runs without a shell"), "{line}");

        let line = mistake("transport = \"jni\"");
        assert!(line.starts_with("n.toml:3: `transport`"), "{line}");

        let line = parsed("name = \"n\"\nwire = \"./n {id}\"").expect_err("no port");
        assert!(line.starts_with("n.toml:2: `wire`"), "{line}");
        assert!(line.contains("{port}"), "{line}");

        let line = parsed("name = \"n\"").expect_err("nothing to run");
        assert!(line.contains("`wire` or `adapter`"), "{line}");
    }

    #[test]
    fn known_failures_of_another_shape_get_the_right_one_as_advice() {
        for text in ["known_failures = ['ID']", "[known_failures]\ncase = 'x'\nreason = 'y'"] {
            let line = mistake(text);
            assert!(line.starts_with("n.toml:3: "), "{line}");
            assert!(line.contains("[[known_failures]]"), "{line}");
        }
    }

    #[test]
    fn a_known_failure_needs_a_reason() {
        let line = mistake("[[known_failures]]\ncase = \"MGP1-FRM-010/a\"\n");
        assert!(line.starts_with("n.toml:3: missing field `reason`"), "{line}");

        let line = mistake("[[known_failures]]\ncase = \"x\"\nreason = \" \"\n");
        assert!(line.starts_with("n.toml:5: "), "{line}");

        let good = "[[known_failures]]\ncase = \"x\"\nreason = \"because\"\n";
        let known = &parsed(&format!("{GOOD}{good}")).unwrap().known_failures[0];
        assert_eq!(known.place, "n.toml:3");
    }

    #[test]
    fn a_known_failure_names_only_a_requirement_that_exists() {
        let line = mistake("[[known_failures]]\ncase = 'x'\nreason = 'y'\nrequirement = 'JSN-4'");
        assert!(line.starts_with("n.toml:6: `requirement`"), "{line}");
    }

    #[test]
    fn an_entry_covers_a_crash_only_if_it_says_so() {
        let crashes = |fields: &str| {
            let text = format!("{GOOD}[[known_failures]]\ncase = 'x'\n{fields}");
            parsed(&text).unwrap().known_failures[0].crashes
        };

        assert!(!crashes("reason = 'the process of the node ended'"));
        assert!(crashes("reason = 'ticket 12'\ncrashes = true"));
    }

    #[test]
    fn the_revision_of_an_entry_has_no_effect() {
        let entries = |more: &str| {
            let text = format!("{GOOD}[[known_failures]]\ncase = 'x'\nreason = 'y'\n{more}");
            parsed(&text).unwrap().known_failures
        };
        assert_eq!(entries("revision = 6"), entries(""));
    }

    #[test]
    fn the_file_that_init_writes_can_be_read() {
        let implementation = parsed(&template("their-node")).unwrap();
        assert_eq!(implementation.name, "their-node");
    }

    #[test]
    fn a_field_that_is_appended_to_the_file_of_init_is_refused() {
        let text = template("n") + "adapter = 'a'";
        let line = parsed(&text).unwrap_err();
        let start = format!("n.toml:{}: `adapter` is below", text.lines().count());
        assert!(line.starts_with(&start), "{line}");

        assert!(parsed(&format!("{GOOD}environment = {{ adapter = 'a' }}")).is_ok());
    }

    #[test]
    fn a_variable_can_have_any_name_in_braces_except_that_of_a_placeholder() {
        for value in ["{id}", "node-{PORT}", "{key-file}"] {
            let line = mistake(&format!("[environment]\nA = '{value}'"));
            assert!(line.starts_with("n.toml:4: `A`: only the command of a node"), "{line}");
        }

        let file = format!("{GOOD}[environment]\nA = '{}'", "{time} {{level}} {{id}} ${PORT}");
        let command = parsed(&file).unwrap().wire_command.unwrap();
        assert_eq!(command, command.clone().with_variable("A", "{time} {{level}} {id} ${PORT}"));
    }

    const REFERENCE: &str = include_str!("../../../../../docs/implementation-file.md");

    #[test]
    fn the_manual_documents_every_field_of_an_implementation_file() {
        let (fields, rest) = REFERENCE.split_once("## Placeholders").unwrap();
        let (_, known_failures) = rest.split_once("## Known failures").unwrap();
        let lines = fields.lines().chain(known_failures.lines());
        let rows = lines.filter_map(|line| line.strip_prefix("| `")?.split_once('`'));
        assert_eq!(
            rows.map(|(name, _)| name).collect::<Vec<_>>(),
            [field_names::<Fields>(), field_names::<Known>()].concat(),
            "update the tables in docs/implementation-file.md"
        );
    }

    #[test]
    fn the_examples_of_the_reference_form_a_valid_file() {
        let blocks = REFERENCE.split("```toml").skip(1).filter_map(|rest| rest.split("```").next());
        // A recipe replaces `wire`, so `tests/docs` runs the recipes one by one.
        let blocks = blocks.filter(|block| !block.starts_with("\nwire ="));
        let implementation = parsed(&blocks.collect::<String>()).unwrap();
        assert!(implementation.wire_command.is_some());
        assert!(!implementation.known_failures.is_empty());
    }

    #[test]
    fn a_file_can_have_many_known_failures_with_or_without_patterns() {
        for case in ["x", "*x"] {
            let entries = format!("[[known_failures]]\ncase = '{case}'\nreason = 'y'\n");
            let known = parsed(&format!("{GOOD}{}", entries.repeat(2_000))).unwrap().known_failures;
            assert_eq!(known[1_999].place, "n.toml:6000");
        }
    }
}
