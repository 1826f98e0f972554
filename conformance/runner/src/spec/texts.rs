//! The texts that are part of the program: specification, adapter protocol, vectors and schemas.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Component, Path, PathBuf};

use include_dir::Dir;
use sha2::{Digest, Sha256};

use super::{fixtures, requirements};

/// Name for `spec`, path in the repository, and content.
const PAGES: [(&str, &str, &str); 14] = [
    (
        "test-your-node",
        "docs/test-your-node.md",
        include_str!("../../../../docs/test-your-node.md"),
    ),
    (
        "troubleshooting",
        "docs/suite-troubleshooting.md",
        include_str!("../../../../docs/suite-troubleshooting.md"),
    ),
    ("commands", "docs/suite-commands.md", include_str!("../../../../docs/suite-commands.md")),
    (
        "file",
        "docs/implementation-file.md",
        include_str!("../../../../docs/implementation-file.md"),
    ),
    ("testing", "docs/how-testing-works.md", include_str!("../../../../docs/how-testing-works.md")),
    ("observe", "docs/observe.md", include_str!("../../../../docs/observe.md")),
    ("interop", "docs/interop.md", include_str!("../../../../docs/interop.md")),
    ("results", "docs/results.md", include_str!("../../../../docs/results.md")),
    ("write-adapter", "docs/adapter.md", include_str!("../../../../docs/adapter.md")),
    (
        "go-adapter",
        "examples/go-virtual-time/README.md",
        include_str!("../../../../examples/go-virtual-time/README.md"),
    ),
    ("adapter", "conformance/ADAPTER.md", include_str!("../../../ADAPTER.md")),
    ("vectors", "fixtures/README.md", include_str!("../../../../fixtures/README.md")),
    ("scenarios", "docs/search.md", include_str!("../../../../docs/search.md")),
    ("glossary", "docs/glossary.md", include_str!("../../../../docs/glossary.md")),
];

/// Sections that `spec` prints alone: the section's name, its page's name, and its heading.
const SECTIONS: [(&str, &str, &str); 4] = [
    ("placeholders", "file", "Placeholders"),
    ("ci", "test-your-node", "6. Keep it conformant in CI"),
    ("reports", "results", "Failures and reports"),
    ("retries", "results", "Retries and crashes"),
];

/// Files that the texts name.
const FILES: [(&str, &str); 13] = [
    ("spec/README.md", super::versions::README),
    ("conformance/README.md", include_str!("../../../README.md")),
    ("spec/wireshark/README.md", include_str!("../../../../spec/wireshark/README.md")),
    ("conformance/scenarios/monsoon.toml", include_str!("../../../scenarios/monsoon.toml")),
    ("conformance/adapter.schema.json", include_str!("../../../adapter.schema.json")),
    ("conformance/interop.schema.json", include_str!("../../../interop.schema.json")),
    ("conformance/report.schema.json", include_str!("../../../report.schema.json")),
    (
        "fixtures/schema/vectors.schema.json",
        include_str!("../../../../fixtures/schema/vectors.schema.json"),
    ),
    (
        "spec/schema/message.schema.json",
        include_str!("../../../../spec/schema/message.schema.json"),
    ),
    (
        "spec/wireshark/mumbai-gossip.lua",
        include_str!("../../../../spec/wireshark/mumbai-gossip.lua"),
    ),
    (
        "examples/go-virtual-time/clock.go",
        include_str!("../../../../examples/go-virtual-time/clock.go"),
    ),
    (
        "examples/go-virtual-time/bubble.go",
        include_str!("../../../../examples/go-virtual-time/bubble.go"),
    ),
    // Without this file, an export inside a user's Go module would add a package to that module.
    (
        "examples/go-virtual-time/go.mod",
        include_str!("../../../../examples/go-virtual-time/go.mod"),
    ),
];

/// The licenses and the version. They have their own directory, because an export can go into the
/// root of a project that has files with the same names.
const RELEASE: [(&str, &str); 3] = [
    ("mgp-release/LICENSE-APACHE", include_str!("../../../../LICENSE-APACHE")),
    ("mgp-release/LICENSE-MIT", include_str!("../../../../LICENSE-MIT")),
    ("mgp-release/VERSION", concat!(env!("CARGO_PKG_VERSION"), "\n")),
];

/// The checksums of an export's files, by which the next export tells them from the user's files.
const CHECKSUMS: &str = "mgp-release/CHECKSUMS";

/// A text that `spec` prints.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Text {
    /// Number of a chapter, or a word.
    pub name: String,
    /// Its first heading.
    pub title: &'static str,
    /// Markdown.
    pub content: &'static str,
}

/// The chapters, and then the other texts.
pub fn all() -> Vec<Text> {
    let mut all = Vec::new();
    for content in chapters() {
        let (name, title) = heading(content).split_once(' ').unwrap_or_default();
        all.push(Text { name: name.to_owned(), title, content });
    }

    for (name, _, content) in PAGES {
        all.push(Text { name: name.to_owned(), title: heading(content), content });
    }

    for (name, page, title) in SECTIONS {
        let Some(content) = section_of_page(page, title) else { continue };
        let title = title.split_once(". ").map_or(title, |(_, unnumbered)| unnumbered);
        all.push(Text { name: name.to_owned(), title, content });
    }
    all
}

fn section_of_page(page: &str, title: &str) -> Option<&'static str> {
    let (_, _, content) = PAGES.into_iter().find(|(name, _, _)| *name == page)?;
    let start = content.find(&format!("## {title}"))?;
    content[start..].split("\n## ").next()
}

/// The section that has a line with this beginning, below the heading of its chapter.
pub fn section_with(beginning: &str) -> Option<String> {
    for chapter in chapters() {
        let has_line = |section: &&str| section.lines().any(|line| line.starts_with(beginning));
        let Some(section) = chapter.split("\n## ").find(has_line) else { continue };

        let has_chapter_heading = section.starts_with("# ");
        if has_chapter_heading {
            return Some(section.to_owned());
        }
        return Some(format!("# {}\n\n## {section}", heading(chapter)));
    }
    None
}

/// Writes the texts, the vectors and the schemas below `folder`, in the folders of the repository,
/// so that their links work. Returns the number of files.
///
/// # Errors
/// The file that could not be written, or that belongs to the user, in one line.
pub fn export(folder: &Path) -> Result<usize, String> {
    let pages = PAGES.iter().map(|(_, path, content)| (*path, *content));
    let mut files: Vec<ExportedFile> = pages
        .chain(FILES)
        .chain(RELEASE)
        .map(|(path, content)| (folder.join(path), content.as_bytes()))
        .collect();
    collect(&requirements::PAGES, &folder.join("spec/v1"), &mut files);
    collect(&fixtures::FILES, &folder.join("fixtures/v1"), &mut files);

    let exported: BTreeSet<&Path> = files.iter().flat_map(|(file, _)| file.ancestors()).collect();
    let linked = files.iter().map(|(file, content)| {
        let content = match std::str::from_utf8(content) {
            Ok(text) if file.extension().is_some_and(|ending| ending == "md") => {
                with_links(text, file, folder, &exported).into_bytes()
            }
            _ => content.to_vec(),
        };
        (file.clone(), content)
    });
    write_export(folder, &Vec::from_iter(linked))?;
    Ok(files.len())
}

/// Writes the files and their checksums, unless that would replace anything but an export.
fn write_export(folder: &Path, files: &[(PathBuf, Vec<u8>)]) -> Result<(), String> {
    let record = folder.join(CHECKSUMS);
    let recorded = crate::files::read_text(&record).unwrap_or_default();
    let checksums = Vec::from_iter(files.iter().map(|(_, content)| checksum(content)));

    for ((file, _), new) in files.iter().zip(&checksums) {
        let old = match std::fs::read(file) {
            Ok(content) => checksum(&content),
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            Err(error) => return Err(format!("{}: {error}", file.display())),
        };
        if old != *new && !recorded.lines().any(|line| line == old) {
            return Err(format!(
                "not replacing {}, because no export wrote its contents; export into an empty \
                 directory",
                file.display()
            ));
        }
    }

    // The record comes last, so that an interrupted export can be repeated.
    let record = (record, (checksums.join("\n") + "\n").into_bytes());
    files.iter().chain([&record]).try_for_each(|(file, content)| {
        create_parent(file)
            .and_then(|()| crate::files::write(file, content))
            .map_err(|error| format!("{}: {error}", file.display()))
    })
}

/// Ignores carriage returns, which Git may add to a committed export.
fn checksum(content: &[u8]) -> String {
    let content = Vec::from_iter(content.iter().copied().filter(|byte| *byte != b'\r'));
    hex::encode(Sha256::digest(content))
}

/// Creates the folder of a file, if it is missing.
pub fn create_parent(file: &Path) -> std::io::Result<()> {
    file.parent().map_or(Ok(()), std::fs::create_dir_all)
}

/// Replaces each link to a file that is not exported with that file's path in the repository.
fn with_links(text: &str, page: &Path, folder: &Path, exported: &BTreeSet<&Path>) -> String {
    // Each part after the first begins with the target of a link.
    let mut parts = text.split("](");
    let mut changed = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let link = part.split([')', '#']).next().unwrap_or_default();
        let target = resolve(page.parent().unwrap_or(folder), link);

        let is_missing = !link.is_empty() && !link.contains(':') && !exported.contains(&*target);
        if is_missing && let Some(start) = changed.rfind('[') {
            let path = target.strip_prefix(folder).unwrap_or(&target).display().to_string();
            let rest = part.split_once(')').map_or("", |(_, rest)| rest);
            changed.remove(start);
            changed += &format!(" (`{}` in the repository){rest}", path.replace('\\', "/"));
        } else {
            changed += &format!("]({part}");
        }
    }
    changed
}

/// Follows a relative link from a directory, without looking at the file system.
fn resolve(directory: &Path, link: &str) -> PathBuf {
    let mut target = directory.to_owned();
    for step in Path::new(link).components() {
        match step {
            Component::ParentDir => drop(target.pop()),
            step => target.push(step),
        }
    }
    target
}

type ExportedFile = (PathBuf, &'static [u8]);

fn collect(from: &'static Dir<'_>, folder: &Path, files: &mut Vec<ExportedFile>) {
    files.extend(from.files().map(|file| (folder.join(file.path()), file.contents())));
    from.dirs().for_each(|inner| collect(inner, folder, files));
}

fn chapters() -> Vec<&'static str> {
    let mut pages: Vec<_> = requirements::PAGES.files().collect();
    pages.sort_by_key(|page| page.path());
    pages.into_iter().filter_map(|page| page.contents_utf8()).collect()
}

fn heading(text: &'static str) -> &'static str {
    text.lines().find_map(|line| line.strip_prefix("# ")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_requirement_is_in_a_section() {
        for requirement in requirements::all() {
            let section = section_with(&format!("- **{}**", requirement.id));
            assert!(
                section.is_some_and(|section| section.contains(&requirement.sentence)),
                "{requirement:?}"
            );
        }
    }

    #[test]
    fn each_text_has_its_own_name_and_a_title() {
        let all = all();
        for (index, text) in all.iter().enumerate() {
            assert!(!text.name.is_empty(), "{text:?}");
            assert!(!text.title.is_empty(), "{text:?}");
            assert!(all[..index].iter().all(|other| other.name != text.name), "{}", text.name);
        }

        assert_eq!(all[4].name, "5");
        for (name, _, title) in SECTIONS {
            assert!(all.iter().any(|text| text.name == name), "the heading `{title}` is gone");
        }
    }

    #[test]
    fn the_exported_vectors_are_those_of_the_repository() {
        let folder = tempfile::tempdir().unwrap();
        export(folder.path()).unwrap();

        let exported = std::fs::read_dir(folder.path().join("fixtures/v1/decode")).unwrap().count();
        // Cargo runs a test in the directory of its package.
        let own = "../../fixtures/v1/decode";
        assert_eq!(exported, std::fs::read_dir(own).unwrap().count());
        assert!(exported > 0);
    }

    #[test]
    fn the_export_has_its_licenses_and_version_and_keeps_a_projects_own() {
        let folder = tempfile::tempdir().unwrap();
        let files = [
            ("LICENSE-APACHE", "Apache License"),
            ("LICENSE-MIT", "free of charge"),
            ("VERSION", env!("CARGO_PKG_VERSION")),
        ];
        for (name, _) in files {
            std::fs::write(folder.path().join(name), "own").unwrap();
        }

        export(folder.path()).unwrap();

        let read = |path: &str| std::fs::read_to_string(folder.path().join(path)).unwrap();
        for (name, part) in files {
            assert!(read(&format!("mgp-release/{name}")).contains(part), "{name}");
            assert_eq!(read(name), "own");
        }
    }

    #[test]
    fn an_export_replaces_another_export_but_writes_nothing_if_a_file_is_the_users() {
        let folder = tempfile::tempdir().unwrap();
        let [first, second] = ["first", "second"].map(|name| folder.path().join(name));
        let write = |text: &str| {
            write_export(folder.path(), &[&first, &second].map(|file| (file.clone(), text.into())))
        };

        std::fs::write(&second, "my notes").unwrap();
        assert!(write("one\n").unwrap_err().contains("second"));
        assert!(!first.exists());

        std::fs::remove_file(&second).unwrap();
        write("one\n").unwrap();
        std::fs::write(&first, "one\r\n").unwrap();
        write("two\n").unwrap();

        std::fs::write(&second, "two, with my notes").unwrap();
        assert!(write("three\n").is_err());
        assert_eq!(std::fs::read_to_string(&first).unwrap(), "two\n");
    }

    #[test]
    fn the_export_has_the_files_that_a_go_adapter_copies() {
        let folder = tempfile::tempdir().unwrap();
        export(folder.path()).unwrap();

        let example = folder.path().join("examples/go-virtual-time");
        for file in ["README.md", "clock.go", "bubble.go", "go.mod"] {
            assert!(example.join(file).is_file(), "{file}");
        }
    }

    #[test]
    fn exported_pages_link_to_exported_files_or_to_the_repository() {
        let folder = tempfile::tempdir().unwrap();
        export(folder.path()).unwrap();
        let page = folder.path().join("docs/test-your-node.md");
        let text = std::fs::read_to_string(&page).unwrap();

        assert!(text.contains("](interop.md)"));
        assert!(text.contains("(`action.yml` in the repository)"));

        for link in text.split("](").skip(1) {
            let link = link.split([')', '#']).next().unwrap();
            let target = page.parent().unwrap().join(link);
            assert!(link.is_empty() || link.contains("://") || target.exists(), "{link}");
        }
    }
}
