//! Deliberately broken nodes, and what the suite says about each. They are the Python node and the
//! small Go node with one change. The nodes of `variants` are changed too, but are still correct.

pub(crate) mod detection;
pub mod mutants;
pub(crate) mod variants;

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use crate::cases::glob::matches;
use crate::cases::{Case, Needs};
use crate::implementation::node::placeholders::PLACEHOLDERS;
use crate::implementation::reference::Reference;
use crate::implementation::{self, Implementation};
use crate::report::in_order;
use crate::run::details::Details;
use crate::run::{self, Conformance, Outcome, OutcomeStatus, Progress, Results};
use crate::sequences::CASE_PREFIX;
use crate::spec::requirements;

// Names from earlier releases.
#[doc(hidden)]
pub use {
    self::{Base as Node, DIRECTORY as FILE, FirstFailure as Finding},
    crate::run::in_parallel,
};

/// The directory of the faults, relative to the repository. It has one file for each chapter.
pub const DIRECTORY: &str = "conformance/audit/faults";

/// How many cases may fail through an adapter. These are enough to show a common cause.
const MAX_FAILURES: usize = 5;

/// A correct node that a fault changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Base {
    /// `python-node`.
    Python,
    /// `examples/minimal-node`.
    Go,
}

impl Base {
    /// All nodes that the audit changes.
    pub const ALL: [Self; 2] = [Self::Python, Self::Go];

    /// Its folder, that of its source files, and its implementation file, relative to the repository.
    fn paths(self) -> [&'static str; 3] {
        match self {
            Self::Python => {
                ["python-node", "python-node/mumbai_gossip", "implementations/python.toml"]
            }
            Self::Go => {
                let folder = "examples/minimal-node";
                [folder, folder, "examples/minimal-node/minimal-node.toml"]
            }
        }
    }
}

/// One mistake of an implementer.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    /// What the node does wrong.
    pub name: String,
    /// The requirement that this breaks. It is empty for a mechanical mutant, which may break none.
    pub breaks: String,
    /// Others that the same change breaks.
    #[serde(default)]
    pub also: Vec<String>,
    /// The changed module of the Python node.
    pub file: String,
    /// The text to replace, which the file has exactly once.
    pub old: String,
    /// What takes its place.
    pub new: String,
    /// The same mistake in the Go node.
    pub go: Option<Replacement>,
    /// Why no case can find this fault.
    pub survives: Option<String>,
    /// Why no case over UDP can show it.
    pub udp: Option<String>,
    /// Whether `search` must find the fault too.
    #[serde(default)]
    pub search: bool,
}

/// A change of one source file, with the fields of [`Fault`].
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Replacement {
    file: String,
    old: String,
    new: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Chapter {
    fault: Vec<Fault>,
}

/// Reads all faults, in the order of the chapters.
///
/// # Errors
/// One line that names the file and what is wrong with it.
pub fn read(repository: &Path) -> Result<Vec<Fault>, String> {
    let chapters = read_directory::<Chapter>(repository, DIRECTORY)?;
    Ok(chapters.into_iter().flat_map(|(_, chapter)| chapter.fault).collect())
}

/// Parses the TOML files of a directory, in the order of their names.
fn read_directory<T: DeserializeOwned>(
    repository: &Path,
    directory: &str,
) -> Result<Vec<(PathBuf, T)>, String> {
    let mut files: Vec<PathBuf> = std::fs::read_dir(repository.join(directory))
        .and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect())
        .map_err(|e| format!("{directory}: {e}"))?;
    files.retain(|file| file.extension().is_some_and(|extension| extension == "toml"));
    files.sort();
    let parse = |file: PathBuf| {
        let name = file.display();
        let text = std::fs::read_to_string(&file).map_err(|e| format!("{name}: {e}"))?;
        let content = toml::from_str(&text).map_err(|e| format!("{name}: {e}"))?;
        Ok((file, content))
    };
    files.into_iter().map(parse).collect()
}

impl Fault {
    /// Whether the collection says how that node makes this mistake.
    pub fn is_for(&self, node: Base) -> bool {
        node == Base::Python || self.go.is_some()
    }

    /// The changed file, relative to the repository, and its text.
    ///
    /// # Errors
    /// That the text to replace is missing or not unique, with the name of the fault.
    pub fn apply(&self, repository: &Path, node: Base) -> Result<(PathBuf, String), String> {
        let (file, old, new) = match (node, &self.go) {
            (Base::Python, _) => (&self.file, &self.old, &self.new),
            (Base::Go, Some(change)) => (&change.file, &change.old, &change.new),
            (Base::Go, None) => {
                return Err(format!("{DIRECTORY}: `{}` has no [fault.go]", self.name));
            }
        };
        let (path, text, _) = locate(repository, node, file, old)
            .map_err(|why| format!("{DIRECTORY}: `{}`: {why}", self.name))?;
        Ok((path, text.replacen(old, new, 1)))
    }

    /// Whether this case is named after the requirement that the fault breaks. A case over UDP also
    /// counts if it lists any requirement that the fault breaks, because it checks several on each
    /// node that it starts.
    pub fn is_own_case(&self, case: &Case) -> bool {
        case.requirements.first() == Some(&self.breaks)
            || case.needs == Needs::Wire && case.requirements.iter().any(|id| self.breaks(id))
    }

    /// Whether the fault breaks a SHOULD, so that a case reports it as a warning.
    fn is_advisory(&self) -> bool {
        requirements::find(&self.breaks).is_some_and(|it| !it.keyword.is_absolute())
    }

    /// Whether the report may begin with that requirement.
    pub fn breaks(&self, requirement: &String) -> bool {
        self.breaks == *requirement || self.also.contains(requirement)
    }
}

/// Finds the only occurrence of `old` in a source file of a node. Returns the file's path, relative
/// to the repository, its text, and the offset of `old`.
fn locate(
    repository: &Path,
    node: Base,
    file: &str,
    old: &str,
) -> Result<(PathBuf, String, usize), String> {
    let path = Path::new(node.paths()[1]).join(file);
    let text = std::fs::read_to_string(repository.join(&path))
        .map_err(|e| format!("{}: {e}", path.display()))?;
    match Vec::from_iter(text.match_indices(old).map(|(offset, _)| offset))[..] {
        [offset] => Ok((path, text, offset)),
        ref all => Err(format!(
            "{} has the text of `old` {} times instead of once; adapt it to the node",
            path.display(),
            all.len()
        )),
    }
}

/// What the report about one node says.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct FirstFailure {
    /// The first case that failed; none where the fault was not found.
    pub case: Option<String>,
    /// The requirement that the report names first.
    pub names_first: Option<String>,
    /// Whether no case failed, but skipped cases keep the fault's profile from being conformant.
    pub is_partial: bool,
}

impl FirstFailure {
    fn of(results: &Results, counts_warnings: bool) -> Self {
        let first = in_order(results).into_iter().find(|it| is_finding(it, counts_warnings));
        Self {
            case: first.map(|outcome| outcome.case.clone()),
            names_first: first.and_then(|outcome| Details::of(outcome).broken),
            is_partial: false,
        }
    }
}

fn is_finding(outcome: &Outcome, counts_warnings: bool) -> bool {
    match outcome.status() {
        OutcomeStatus::Warning => counts_warnings,
        status => status == OutcomeStatus::Fail,
    }
}

/// The audit loads the machine, and a time limit that it causes says nothing about a test case.
fn allow_for_load(implementation: &mut Implementation) {
    implementation.limits.answer = Duration::from_secs(60);
    implementation.limits.case = Duration::from_secs(600);
}

/// A copy of a node in a folder of its own.
pub struct Copy {
    /// How to reach it.
    pub implementation: Implementation,
    folder: TempDir,
}

impl Copy {
    /// A copy of the Python node with a fault, or without one.
    ///
    /// # Errors
    /// As [`Copy::of`].
    pub fn new(repository: &Path, fault: Option<&Fault>) -> Result<Self, String> {
        Self::of(Base::Python, repository, fault, &[])
    }

    /// Copies a node with a fault or without one, and leaves these placeholders out of its command.
    ///
    /// # Errors
    /// The fault does not apply, or the node cannot be copied.
    pub fn of(
        node: Base,
        repository: &Path,
        fault: Option<&Fault>,
        omitted: &[&str],
    ) -> Result<Self, String> {
        let patched = fault.map(|fault| fault.apply(repository, node)).transpose()?;
        Self::patched(node, repository, patched.as_slice(), omitted)
    }

    fn patched(
        node: Base,
        repository: &Path,
        patched: &[(PathBuf, String)],
        omitted: &[&str],
    ) -> Result<Self, String> {
        let folder = TempDir::new().map_err(|e| format!("cannot copy the {node:?} node: {e}"))?;
        let file = write_node(node, repository, patched, omitted, folder.path())?;
        let mut implementation = implementation::read(&file).map_err(|e| e.to_string())?;
        implementation.reference = (node == Base::Python).then_some(Reference::Python);
        Ok(Self { implementation, folder })
    }
}

/// Copies a node into a directory, with new texts for the `patched` files. Returns the path of the
/// copy's implementation file.
fn write_node(
    node: Base,
    repository: &Path,
    patched: &[(PathBuf, String)],
    omitted: &[&str],
    directory: &Path,
) -> Result<PathBuf, String> {
    let cannot = |e| format!("cannot copy the {node:?} node to {}: {e}", directory.display());
    let [sources, _, file] = node.paths();
    let implementation = directory.join(file);
    copy(&repository.join(sources), &directory.join(sources)).map_err(cannot)?;
    let text = std::fs::read_to_string(repository.join(file)).map_err(cannot)?;
    let text = without_placeholders(&text, omitted).map_err(|e| format!("{file}: {e}"))?;
    std::fs::create_dir_all(implementation.parent().unwrap_or(directory))
        .and_then(|()| std::fs::write(&implementation, text))
        .map_err(cannot)?;
    for (path, text) in patched {
        std::fs::write(directory.join(path), text).map_err(cannot)?;
    }
    Ok(implementation)
}

/// Returns the optional placeholders that match a pattern, in which `*` stands for any characters.
pub fn optional_placeholders(pattern: &str) -> impl Iterator<Item = &'static str> {
    let names = PLACEHOLDERS.iter().map(|(name, _)| *name);
    names.filter(move |name| !["id", "port"].contains(name) && matches(pattern, name))
}

/// Removes placeholders, each with the flag before it, from the node command of an implementation
/// file.
fn without_placeholders(file: &str, omitted: &[&str]) -> Result<String, toml::de::Error> {
    // A variant's patch refers to positions in the original text.
    if omitted.is_empty() {
        return Ok(file.to_owned());
    }
    let mut table: toml::Table = file.parse()?;
    if let Some(toml::Value::String(command)) = table.get_mut("wire") {
        let mut words = Vec::new();
        for word in command.split_whitespace() {
            if omitted.iter().any(|name| word == format!("{{{name}}}")) {
                words.pop();
            } else {
                words.push(word);
            }
        }
        *command = words.join(" ");
    }
    Ok(table.to_string())
}

/// Copies the source files of a directory tree. The copies keep their modification times, because
/// Python would otherwise compile each file again.
fn copy(from: &Path, to: &Path) -> std::io::Result<()> {
    std::fs::create_dir_all(to)?;
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let (path, target) = (entry.path(), to.join(entry.file_name()));
        let ending = path.extension().and_then(|ending| ending.to_str()).unwrap_or_default();
        if entry.file_type()?.is_dir() {
            copy(&path, &target)?;
        } else if ["py", "pyc", "go", "mod"].contains(&ending) {
            std::fs::copy(&path, &target)?;
            let time = entry.metadata()?.modified()?;
            std::fs::File::options().write(true).open(&target)?.set_modified(time)?;
        }
    }
    Ok(())
}

struct Silent;

impl Progress for Silent {
    fn begin(&self, _: &str, _: &str, _: usize) {}
    fn end(&self, _: &Outcome) {}
}

/// How the suite reaches a broken node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Way {
    /// All cases over UDP, as for an author who has only the command that starts a node.
    Udp(Base),
    /// The adapter of the Python node.
    Adapter,
    /// The model's sequences and clusters of the Python node, through its adapter. They are slow.
    Clusters,
}

/// Runs the cases on a node with a fault or without one. Its command lacks the `omitted`
/// placeholders.
///
/// # Errors
/// The fault does not apply, or the node cannot be copied, built or started. A node that does not
/// start says nothing about the test cases, because a typo in the patch has the same effect.
pub fn find(
    repository: &Path,
    cases: &[&Case],
    way: Way,
    fault: Option<&Fault>,
    omitted: &[&str],
) -> Result<FirstFailure, String> {
    // The functions of an adapter are much faster than the state machine, and often enough.
    let (node, groups, failures): (_, &[Needs], _) = match way {
        Way::Udp(node) => (node, &[Needs::Wire], None),
        Way::Adapter => (Base::Python, &[Needs::Codec, Needs::Core], Some(MAX_FAILURES)),
        Way::Clusters => (Base::Python, &[Needs::Core, Needs::Cluster], Some(1)),
    };
    let mut copy = Copy::of(node, repository, fault, omitted)?;
    copy.implementation.limits.failures = failures;
    // Several audits run at once, and their nodes must not wait for each other to start.
    copy.implementation.limits.is_shared = true;
    let mut found = FirstFailure::default();
    for needs in groups {
        // The optional cases check defaults or run the model, which is tried only after the written
        // cases.
        let is_wanted = |case: &&Case| match (way, needs) {
            (Way::Clusters, Needs::Core) => case.id.starts_with(CASE_PREFIX),
            _ => case.needs == *needs && !case.is_optional,
        };
        let cases: Vec<&Case> = cases.iter().copied().filter(is_wanted).collect();
        if cases.is_empty() {
            continue;
        }
        let results = run::run(&[copy.implementation.clone()], &cases, 1, &Silent);
        found = FirstFailure::of(&results, fault.is_some_and(Fault::is_advisory));
        if found.case.is_some() {
            break;
        }
        if let Some(part) = results.not_run.iter().find(|part| !part.asked) {
            return Err(part.why.clone());
        }
        let profile = fault.and_then(|it| requirements::find(&it.breaks)).map(|it| &it.profile);
        found.is_partial = !omitted.is_empty()
            && run::assess(&results, cases, |_| true).iter().any(|verdict| {
                Some(&verdict.profile) == profile
                    && verdict.verdict != Conformance::Conformant
                    && verdict.skipped_cases > 0
            });
    }
    Ok(found)
}
