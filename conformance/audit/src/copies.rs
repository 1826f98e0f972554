//! Makes patched copies of a node, which the suite can test like any other implementation.

use std::path::{Path, PathBuf};

use conformance_runner::cases::glob::matches;
use conformance_runner::implementation::command::scratch;
use conformance_runner::implementation::node::placeholders::PLACEHOLDERS;
use conformance_runner::implementation::reference::Reference;
use conformance_runner::implementation::{self, Implementation};
use conformance_runner::oracle::source_files::is_source;
use tempfile::TempDir;

use super::faults::{Base, Fault, Paths};

/// A copy of a node in a folder of its own.
pub struct Copy {
    /// How to reach it.
    pub implementation: Implementation,
    pub(super) folder: TempDir,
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

    pub(super) fn patched(
        node: Base,
        repository: &Path,
        patched: &[(PathBuf, String)],
        omitted: &[&str],
    ) -> Result<Self, String> {
        let folder = scratch::directory()
            .map_err(|error| format!("cannot copy the {node:?} node: {error}"))?;
        let file = write_node(node, repository, patched, omitted, folder.path())?;
        let mut implementation = implementation::read(&file).map_err(|error| error.to_string())?;
        implementation.reference = (node == Base::Python).then_some(Reference::Python);
        Ok(Self { implementation, folder })
    }
}

/// Copies a node into a directory, with new texts for the `patched` files. Returns the path of the
/// copy's implementation file.
pub(super) fn write_node(
    node: Base,
    repository: &Path,
    patched: &[(PathBuf, String)],
    omitted: &[&str],
    directory: &Path,
) -> Result<PathBuf, String> {
    let cannot =
        |error| format!("cannot copy the {node:?} node to {}: {error}", directory.display());
    let Paths { directory: root, implementation_file: file, .. } = node.paths();
    copy(&repository.join(root), &directory.join(root)).map_err(cannot)?;

    let implementation = directory.join(file);
    let text = std::fs::read_to_string(repository.join(file)).map_err(cannot)?;
    let text = without_placeholders(&text, omitted).map_err(|error| format!("{file}: {error}"))?;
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
        let path = entry.path();
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy(&path, &target)?;
        } else if ["py", "pyc", "go", "mod"].iter().any(|extension| is_source(&path, extension)) {
            std::fs::copy(&path, &target)?;
            let time = entry.metadata()?.modified()?;
            std::fs::File::options().write(true).open(&target)?.set_modified(time)?;
        }
    }
    Ok(())
}
