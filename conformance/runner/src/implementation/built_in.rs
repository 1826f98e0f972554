//! The implementations of this repository; `implementations/` has a file for each.

use super::reference::Reference;
use super::{Implementation, file};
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
    sorted().0
}

/// The implementations that are not in this checkout.
pub fn absent() -> Vec<Absent> {
    sorted().1
}

fn sorted() -> (Vec<Implementation>, Vec<Absent>) {
    let (mut present, mut absent) = (Vec::new(), Vec::new());
    // The adapter of the Rust node needs no checkout.
    let folder = checkout().map_or_else(|_| ".".into(), |root| root.join("implementations"));
    for (name, text) in FILES {
        let shown = format!("implementations/{name}.toml");
        match file::parse(text, &shown, &folder, format!("--impl {name}"), true) {
            Ok(implementation) => match implementation.missing_directory() {
                None => {
                    let reference = Reference::ALL.into_iter().find(|node| node.name() == name);
                    // The reference nodes must implement every profile.
                    let (profiles, has_given_profiles) = (requirements::profiles(), true);
                    present.push(Implementation {
                        reference,
                        profiles,
                        has_given_profiles,
                        ..implementation
                    });
                }
                Some(directory) => absent.push(Absent {
                    name: name.to_owned(),
                    why: if checkout().is_ok() {
                        let folder = directory.file_name().unwrap_or(directory.as_os_str());
                        format!("this checkout has no {}", folder.display())
                    } else {
                        "the nodes of the project are not installed with the suite; give the \
                         command of a node after --"
                            .to_owned()
                    },
                }),
            },
            Err(mistake) => absent.push(Absent { name: name.to_owned(), why: mistake.to_string() }),
        }
    }
    (present, absent)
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
