//! Reads the faults, and applies each to the source of a node.

use std::path::{Path, PathBuf};

use conformance_runner::cases::{Case, Needs};
use conformance_runner::oracle::source_files::is_source;
use conformance_runner::spec::requirements;
use serde::Deserialize;
use serde::de::DeserializeOwned;

/// The directory of the faults, relative to the repository. It has one file for each chapter.
pub const DIRECTORY: &str = "conformance/audit/faults";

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

    pub(super) fn paths(self) -> Paths {
        match self {
            Self::Python => Paths {
                directory: "python-node",
                sources: "python-node/mumbai_gossip",
                implementation_file: "implementations/python.toml",
            },
            Self::Go => Paths {
                directory: "examples/minimal-node",
                sources: "examples/minimal-node",
                implementation_file: "examples/minimal-node/minimal-node.toml",
            },
        }
    }
}

/// Where a node is, relative to the repository.
pub(super) struct Paths {
    pub(super) directory: &'static str,
    /// The directory to which the file of a patch is relative.
    pub(super) sources: &'static str,
    pub(super) implementation_file: &'static str,
}

/// A deliberate bug, as a patch for the Python node and optionally for the Go node.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    /// What the node does wrong.
    pub name: String,
    /// The requirement that the fault violates. It is empty for a mechanical mutant, which may
    /// violate none.
    pub breaks: String,
    /// Further requirements that the fault violates.
    #[serde(default)]
    pub also: Vec<String>,
    /// The changed module of the Python node.
    pub file: String,
    /// The text to replace, which the file has exactly once.
    pub old: String,
    /// The text that replaces `old`.
    pub new: String,
    /// The same bug in the Go node.
    pub go: Option<Replacement>,
    /// Why no case can find this fault.
    pub survives: Option<String>,
    /// Why no case over UDP can find this fault: no peer can see it, or it needs a local write or a
    /// wrong clock.
    pub udp: Option<String>,
    /// Whether `search` must find the fault too.
    #[serde(default)]
    pub search: bool,
}

/// A change of one source file, with the fields of [`Fault`].
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Replacement {
    pub(super) file: String,
    pub(super) old: String,
    pub(super) new: String,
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
pub(super) fn read_directory<T: DeserializeOwned>(
    repository: &Path,
    directory: &str,
) -> Result<Vec<(PathBuf, T)>, String> {
    let mut files: Vec<PathBuf> = std::fs::read_dir(repository.join(directory))
        .and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect())
        .map_err(|error| format!("{directory}: {error}"))?;
    files.retain(|file| is_source(file, "toml"));
    files.sort();

    let parse = |file: PathBuf| {
        let name = file.display();
        let text = std::fs::read_to_string(&file).map_err(|error| format!("{name}: {error}"))?;
        let content = toml::from_str(&text).map_err(|error| format!("{name}: {error}"))?;
        Ok((file, content))
    };
    files.into_iter().map(parse).collect()
}

impl Fault {
    /// Returns whether the fault has a patch for this node.
    pub fn is_for(&self, node: Base) -> bool {
        node == Base::Python || self.go.is_some()
    }

    /// Returns the path of the patched file, relative to the repository, and its new text.
    ///
    /// # Errors
    /// The text to replace is missing or not unique. The message names the fault.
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
            || (case.needs == Needs::Wire && case.requirements.iter().any(|id| self.breaks(id)))
    }

    /// Whether the fault breaks a SHOULD, so that a case reports it as a warning.
    pub(super) fn is_advisory(&self) -> bool {
        requirements::find(&self.breaks).is_some_and(|rule| !rule.keyword.is_absolute())
    }

    /// Returns whether the fault violates this requirement.
    pub fn breaks(&self, requirement: &String) -> bool {
        self.breaks == *requirement || self.also.contains(requirement)
    }
}

/// Finds the only occurrence of `old` in a source file of a node. Returns the file's path, relative
/// to the repository, its text, and the offset of `old`.
pub(super) fn locate(
    repository: &Path,
    node: Base,
    file: &str,
    old: &str,
) -> Result<(PathBuf, String, usize), String> {
    let path = Path::new(node.paths().sources).join(file);
    let text = std::fs::read_to_string(repository.join(&path))
        .map_err(|error| format!("{}: {error}", path.display()))?;
    match Vec::from_iter(text.match_indices(old).map(|(offset, _)| offset))[..] {
        [offset] => Ok((path, text, offset)),
        ref all => Err(format!(
            "{} has the text of `old` {} times instead of once; adapt it to the node",
            path.display(),
            all.len()
        )),
    }
}
