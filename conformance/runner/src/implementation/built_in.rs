//! The implementations of this repository; `implementations/` has a file for each.

use std::path::Path;

use super::Implementation;
use super::file::{self, Origin};
use super::reference::Reference;
use crate::implementation::build::checkout;
use crate::spec::requirements;

/// Names and files. They are part of the program, so `--impl java` needs no path.
const FILES: [(&str, &str); 4] = [
    ("rust", include_str!("../../../../implementations/rust.toml")),
    ("java", include_str!("../../../../implementations/java.toml")),
    ("python", include_str!("../../../../implementations/python.toml")),
    ("mixed", include_str!("../../../../implementations/mixed.toml")),
];

/// An implementation that is not in this checkout.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Absent {
    /// Its name.
    pub name: String,
    /// What is missing.
    pub why: String,
}

/// Returns the names of all built-in implementations, including those that this checkout lacks.
pub fn names() -> Vec<&'static str> {
    FILES.iter().map(|(name, _)| *name).collect()
}

/// The implementations in this checkout.
pub fn built_in() -> Vec<Implementation> {
    load_all().filter_map(Result::ok).collect()
}

/// The implementations that are not in this checkout.
pub fn absent() -> Vec<Absent> {
    load_all().filter_map(Result::err).collect()
}

fn load_all() -> impl Iterator<Item = Result<Implementation, Absent>> {
    // The adapter of the Rust node needs no checkout.
    let folder = checkout().map_or_else(|_| ".".into(), |root| root.join("implementations"));
    FILES.into_iter().map(move |(name, text)| {
        load(name, text, &folder).map_err(|why| Absent { name: name.to_owned(), why })
    })
}

/// Parses a built-in file, or says why its implementation is absent.
fn load(name: &str, text: &str, folder: &Path) -> Result<Implementation, String> {
    let shown = format!("implementations/{name}.toml");
    let implementation = file::parse(text, &shown, folder, Origin::Repository)
        .map_err(|mistake| mistake.to_string())?;
    if let Some(directory) = implementation.missing_directory() {
        return Err(explain_missing(directory));
    }

    Ok(Implementation {
        reference: Reference::ALL.into_iter().find(|node| node.name() == name),
        // The reference nodes must implement every profile.
        profiles: requirements::profiles(),
        has_given_profiles: true,
        ..implementation
    })
}

fn explain_missing(directory: &Path) -> String {
    if checkout().is_ok() {
        let folder = directory.file_name().unwrap_or(directory.as_os_str());
        format!("this checkout has no {}", folder.display())
    } else {
        "the nodes of the project are not installed with the suite; give the command of a node \
         after --"
            .to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_file_is_valid() {
        for absent in absent() {
            assert!(absent.why.starts_with("this checkout has no "), "{absent:?}");
        }
        for implementation in built_in() {
            assert!(names().contains(&implementation.name.as_str()));
        }
        assert!(built_in().iter().any(|implementation| implementation.name == "rust"));
    }
}
