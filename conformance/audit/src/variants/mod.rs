//! Permitted variants: patches that make the Python node take another option that the specification
//! allows. Faults show that a test case can fail, and variants show that it accepts a correct node
//! that differs from the reference nodes.

pub(crate) mod alarms;
pub(crate) mod changes;
pub(crate) mod groups;

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};

use conformance_runner::cases::glob::matches;
use conformance_runner::cases::seed::Seed;
use conformance_runner::cases::{Case, CaseKind, Needs, declare};
use conformance_runner::checks::expect;
use conformance_runner::implementation::Adapter;
use conformance_runner::sequences::{Detail, Sequence, Subject, Tally, fresh_sequence};
use conformance_runner::spec::requirements::{self, Keyword};
use conformance_runner::verdict::CaseError;
use serde::Deserialize;

use super::copies::write_node;
use super::faults::{locate, read_directory};
use super::{Base, Copy, Replacement, allow_for_load};

/// The directory of the variants, relative to the repository.
pub(crate) const DIRECTORY: &str = "conformance/audit/variants";

/// A `[[variant]]` as it stands in its file. `conformance/audit/README.md` describes the fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Listed {
    name: String,
    allowed_by: Vec<String>,
    #[serde(default)]
    ignores: Vec<String>,
    #[serde(default)]
    conflicts: Vec<String>,
    extends: Option<String>,
    shown_by: Option<String>,
    demo: Option<String>,
    file: String,
    old: String,
    new: String,
    #[serde(default)]
    more: Vec<Replacement>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Chapter {
    #[serde(default)]
    variant: Vec<Listed>,
    /// Only the test that compares the variants with the specification reads the exemptions.
    #[serde(default, rename = "exemption")]
    _exemptions: Vec<toml::Table>,
}

/// A correct node that differs from the Python node in one choice.
#[derive(Debug, Clone, Default)]
pub(crate) struct Variant {
    /// What the node does differently.
    pub(crate) name: String,
    /// The name of the variant's file without its extension, such as `06-store`.
    pub(crate) chapter: String,
    /// The sentences that permit the variant.
    pub(crate) allowed_by: Vec<String>,
    /// The SHOULDs that the node ignores. The suite may warn about these and no others.
    ignores: Vec<String>,
    /// The variants, by name or file, that are not permitted with this variant or that it hides.
    conflicts: Vec<String>,
    /// The id of a test case in which the node behaves differently.
    pub(crate) shown_by: Option<String>,
    /// Python code that prints something else on this node, if no test case shows the change.
    demo: Option<String>,
    edits: Vec<Edit>,
}

/// A replacement with its position in the unpatched file, so that variants can be combined.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Edit {
    file: PathBuf,
    range: Range<usize>,
    new: String,
}

/// Reads all variants, in the order of their files.
///
/// # Errors
/// One line for each variant whose patch does not apply, or that names something unknown.
pub(crate) fn read(repository: &Path) -> Result<Vec<Variant>, String> {
    let mut variants = Vec::new();
    let mut problems = Vec::new();
    for (file, chapter) in read_directory::<Chapter>(repository, DIRECTORY)? {
        let stem = file.file_stem().unwrap_or_default().to_string_lossy();
        for listed in chapter.variant {
            let place = format!("{DIRECTORY}/{stem}.toml: `{}`", listed.name);
            match Variant::new(repository, &stem, listed, &variants) {
                Ok(variant) => variants.push(variant),
                Err(why) => problems.push(format!("{place}: {why}")),
            }
        }
    }

    problems.extend(check_names(&variants));
    if problems.is_empty() { Ok(variants) } else { Err(problems.join("\n")) }
}

/// Returns a line for each name that two variants share, and for each unknown name in `conflicts`.
fn check_names(variants: &[Variant]) -> Vec<String> {
    let mut problems = Vec::new();
    let mut names = BTreeSet::new();
    for Variant { name, .. } in variants {
        let is_new = names.insert(name);
        if !is_new {
            problems.push(format!("{DIRECTORY}: two variants are named `{name}`; rename one"));
        }
    }

    names.extend(variants.iter().map(|variant| &variant.chapter));
    for Variant { name, conflicts, .. } in variants {
        for other in conflicts {
            if !names.iter().any(|known| matches(other, known)) {
                problems.push(format!(
                    "{DIRECTORY}: `{name}` conflicts with `{other}`, which is no variant or file"
                ));
            }
        }
    }
    problems
}

impl Variant {
    fn new(
        repository: &Path,
        chapter: &str,
        listed: Listed,
        earlier: &[Self],
    ) -> Result<Self, String> {
        let Listed { name, allowed_by, ignores, conflicts, shown_by, demo, file, old, new, .. } =
            listed;

        let is_should = |id: &str| {
            requirements::find(id)
                .is_some_and(|rule| !rule.keyword.is_absolute() && rule.keyword != Keyword::May)
        };
        if let Some(id) = ignores.iter().find(|id| !is_should(id)) {
            return Err(format!("`ignores` lists {id}, which is not a SHOULD"));
        }

        let mut edits: Vec<Edit> = Vec::new();
        if let Some(base) = listed.extends {
            let Some(base) = earlier.iter().find(|variant| variant.name == base) else {
                return Err(format!("`extends` names `{base}`, which is not an earlier variant"));
            };
            edits.clone_from(&base.edits);
        }
        for Replacement { file, old, new } in
            std::iter::once(Replacement { file, old, new }).chain(listed.more)
        {
            let (file, _, start) = locate(repository, Base::Python, &file, &old)?;
            let edit = Edit::new(file, start, &old, &new);
            if edits.iter().any(|earlier| earlier.collides_with(&edit)) {
                return Err("two of its replacements overlap; merge them".to_owned());
            }
            edits.push(edit);
        }

        let chapter = chapter.to_owned();
        Ok(Self { name, chapter, allowed_by, ignores, conflicts, shown_by, demo, edits })
    }

    /// Returns whether one node can have both variants.
    fn combines_with(&self, other: &Self) -> bool {
        let collides = |edit: &Edit| other.edits.iter().any(|theirs| theirs.collides_with(edit));
        !self.excludes(other) && !other.excludes(self) && !self.edits.iter().any(collides)
    }

    fn excludes(&self, other: &Self) -> bool {
        let names_other =
            |pattern: &String| matches(pattern, &other.name) || matches(pattern, &other.chapter);
        self.name != other.name && self.conflicts.iter().any(names_other)
    }
}

impl Edit {
    /// A replacement that only adds lines before or after `old` becomes an insertion, so that several
    /// variants can use the same anchor.
    fn new(file: PathBuf, start: usize, old: &str, new: &str) -> Self {
        let end = start + old.len();
        let before =
            new.strip_suffix(old).filter(|lines| lines.trim_end_matches(' ').ends_with('\n'));
        let after =
            new.strip_prefix(old).filter(|lines| lines.starts_with('\n') || old.ends_with('\n'));
        let (range, new) = match (before, after) {
            (Some(lines), _) => (start..start, lines),
            (_, Some(lines)) => (end..end, lines),
            (None, None) => (start..end, new),
        };
        Self { file, range, new: new.to_owned() }
    }

    /// Identical edits do not collide, so that several variants can add the same helper.
    fn collides_with(&self, other: &Self) -> bool {
        self.range.start < other.range.end
            && other.range.start < self.range.end
            && self.file == other.file
            && self != other
    }
}

/// Returns each file that these compatible variants change, with its new text.
fn patch(repository: &Path, group: &[&Variant]) -> Result<Vec<(PathBuf, String)>, String> {
    let mut edits: Vec<&Edit> = group.iter().flat_map(|variant| &variant.edits).collect();
    edits.sort_by_key(|edit| (&edit.file, edit.range.start, edit.range.end, &edit.new));
    edits.dedup();

    let patch_file = |edits: &[&Edit]| {
        let file = &edits[0].file;
        let mut text = std::fs::read_to_string(repository.join(file))
            .map_err(|error| format!("{}: {error}", file.display()))?;
        // Going backward keeps the positions of the remaining edits valid.
        for edit in edits.iter().rev() {
            text.replace_range(edit.range.clone(), &edit.new);
        }
        Ok((file.clone(), text))
    };
    edits.chunk_by(|a, b| a.file == b.file).map(patch_file).collect()
}

/// Writes a node with these variants to a directory, and returns its implementation file.
pub(crate) fn write(
    repository: &Path,
    group: &[&Variant],
    directory: &Path,
) -> Result<PathBuf, String> {
    write_node(Base::Python, repository, &patch(repository, group)?, &[], directory)
}

/// The unpatched Python node, from which the nodes with variants are copied.
pub(crate) struct Original(Copy);

impl Original {
    /// Copies the node and runs it once, so that further copies inherit its compiled modules.
    pub(crate) fn new(repository: &Path) -> Result<Self, String> {
        let original = Self(node_with(repository, &[])?);
        let hello = serde_json::json!({"op": "hello", "adapter": 1});
        original.0.implementation.adapter()?.request(hello).map_err(|error| error.to_string())?;
        Ok(original)
    }

    fn with(&self, group: &[&Variant]) -> Result<Copy, String> {
        node_with(self.0.folder.path(), group)
    }
}

fn node_with(repository: &Path, group: &[&Variant]) -> Result<Copy, String> {
    let mut copy = Copy::patched(Base::Python, repository, &patch(repository, group)?, &[])?;
    allow_for_load(&mut copy.implementation);
    Ok(copy)
}

/// Returns a test case for each of the first sequences that `sequences --seed` generates.
pub(crate) fn sequence_cases(seed: u64, count: u64) -> impl Iterator<Item = Case> {
    (0..count).map(move |number| {
        let seed = Seed(seed).number(&format!("sequence {number}"));
        declare(&format!("MGP1-ERR-004/sequence-{number}"), "departs from the model")
            .of_kind(CaseKind::FreshSequence(number))
            .may_skip_or_warn()
            .through_adapter(Needs::Core, move |adapter| {
                play(adapter, &fresh_sequence(number, seed))
            })
    })
}

fn sequence_number(case: &Case) -> Option<u64> {
    let CaseKind::FreshSequence(number) = case.kind else { return None };
    Some(number)
}

fn play(adapter: &mut dyn Adapter, sequence: &Sequence) -> Result<(), CaseError> {
    let mut tally = Tally::default();
    tally.add(sequence, &Subject::new(adapter)?.play(sequence, Detail::Actions)?);
    let findings = tally.failed.into_values().map(|(found, _)| found);
    match findings.min_by_key(|found| !found.finding.check.is_absolute()) {
        Some(found) => Err(found.violation().into()),
        None => expect("MGP1-ERR-004", "a node that handles every input").that(true, ""),
    }
}

#[cfg(test)]
mod tests;
