//! Reads the requirements from the pages of the specification, and the reasons why some of them
//! have no test case from `untestable.toml`.

use std::cmp::Ordering;
use std::fmt;
use std::ops::Deref;
use std::sync::LazyLock;

use include_dir::{Dir, include_dir};
use serde::Deserialize;

use crate::source_files::is_source;

/// The embedded directory `spec/v1`.
pub static PAGES: Dir<'_> = include_dir!("$CARGO_MANIFEST_DIR/../../spec/v1");
static REASONS: &str = include_str!("../../../untestable.toml");

/// The RFC 2119 keyword of a requirement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Keyword {
    /// An absolute requirement.
    Must,
    /// An absolute prohibition.
    MustNot,
    /// A recommendation.
    Should,
    /// A recommendation against something.
    ShouldNot,
    /// An option.
    May,
}

impl Keyword {
    /// As the specification writes it.
    pub fn name(self) -> &'static str {
        match self {
            Keyword::Must => "MUST",
            Keyword::MustNot => "MUST NOT",
            Keyword::Should => "SHOULD",
            Keyword::ShouldNot => "SHOULD NOT",
            Keyword::May => "MAY",
        }
    }

    /// Whether violating the requirement makes an implementation non-conformant.
    pub fn is_absolute(self) -> bool {
        matches!(self, Keyword::Must | Keyword::MustNot)
    }
}

/// One requirement: one line of the specification.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Requirement {
    /// Permanent id, `MGP1-FRM-004`.
    pub id: String,
    /// The letters of the id, `FRM`.
    pub group: String,
    /// Profile that it belongs to.
    pub profile: String,
    /// The requirement of an earlier version that it replaces, for nodes that claim its profile.
    pub replaces: Option<String>,
    /// Its one keyword.
    pub keyword: Keyword,
    /// The sentence.
    pub sentence: String,
    /// Number of the chapter.
    pub chapter: u32,
    /// Title of the chapter.
    pub title: String,
}

/// The id of a requirement that exists in the specification. It dereferences to the id's text.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct RequirementId(&'static Requirement);

impl RequirementId {
    /// Looks up an id that is written in the suite's own code or vectors.
    ///
    /// # Panics
    /// If the specification has no such requirement, which is a bug in the suite. Use [`find`] for
    /// ids that come from users.
    pub fn new(id: &str) -> Self {
        Self(find(id).unwrap_or_else(|| panic!("the specification has no requirement {id}")))
    }

    /// The id's text, such as `MGP1-FRM-004`.
    pub fn as_str(self) -> &'static str {
        &self.0.id
    }

    /// The requirement with its profile, keyword and sentence.
    pub fn requirement(self) -> &'static Requirement {
        self.0
    }
}

impl Deref for RequirementId {
    type Target = str;

    fn deref(&self) -> &str {
        self.as_str()
    }
}

impl PartialEq<&str> for RequirementId {
    fn eq(&self, id: &&str) -> bool {
        self.as_str() == *id
    }
}

impl Ord for RequirementId {
    fn cmp(&self, other: &Self) -> Ordering {
        self.as_str().cmp(other.as_str())
    }
}

impl PartialOrd for RequirementId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for RequirementId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl fmt::Debug for RequirementId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

/// Why a requirement has no case.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ReasonKind {
    /// No case is possible.
    Untestable,
    /// No case exists yet.
    Pending,
}

impl ReasonKind {
    /// The word that `untestable.toml` has for it.
    pub fn name(self) -> &'static str {
        match self {
            ReasonKind::Untestable => "untestable",
            ReasonKind::Pending => "pending",
        }
    }
}

/// A requirement without a case, and the reason.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Untested {
    /// Id of the requirement.
    pub id: String,
    /// Whether a case is impossible or only missing.
    pub kind: ReasonKind,
    /// The reason, in one sentence.
    pub reason: String,
}

/// A part of a requirement that no case checks, although cases check its other parts.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, serde::Serialize)]
#[serde(deny_unknown_fields)]
pub struct UncheckedClause {
    /// Id of the requirement.
    #[serde(skip_serializing)]
    pub id: String,
    /// The clause, in a few words.
    pub clause: String,
    /// Why no case checks it, in one or two sentences.
    pub reason: String,
}

/// The content of `untestable.toml`.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Gaps {
    requirement: Vec<Untested>,
    clause: Vec<UncheckedClause>,
}

struct Catalogue {
    requirements: Vec<Requirement>,
    gaps: Gaps,
    faults: Vec<String>,
}

static CATALOGUE: LazyLock<Catalogue> = LazyLock::new(read_catalogue);

fn read_catalogue() -> Catalogue {
    let mut catalogue =
        Catalogue { requirements: Vec::new(), gaps: Gaps::default(), faults: Vec::new() };
    let mut pages: Vec<_> = PAGES.files().filter(|page| is_source(page.path(), "md")).collect();
    pages.sort_by_key(|page| page.path());

    for page in pages {
        let name = format!("spec/v1/{}", page.path().display());
        let Some(text) = page.contents_utf8() else {
            catalogue.faults.push(format!("{name}: the file is not UTF-8"));
            continue;
        };
        let (requirements, faults) = read_page(&name, text);
        catalogue.requirements.extend(requirements);
        catalogue.faults.extend(faults);
    }

    match toml::from_str(REASONS) {
        Ok(gaps) => catalogue.gaps = gaps,
        Err(why) => catalogue.faults.push(format!("untestable.toml: {why}")),
    }
    catalogue
}

/// Every requirement, in the order of the specification.
///
/// # Panics
/// If there are [`faults`], because a verdict would then leave out requirements.
pub fn all() -> &'static [Requirement] {
    assert!(faults().is_empty(), "cannot read the requirements; correct:\n{}", faults().join("\n"));
    &CATALOGUE.requirements
}

/// The requirement of that id.
pub fn find(id: &str) -> Option<&'static Requirement> {
    all().iter().find(|requirement| requirement.id == id)
}

/// Returns the names of all profiles, in the order of the table of versions.
pub fn profiles() -> Vec<String> {
    let profiles = super::versions::all().iter().flat_map(|version| &version.profiles);
    profiles.map(|name| (*name).to_owned()).collect()
}

/// Says why a requirement does not apply to a node that claims these profiles, if it does not.
pub fn reason_not_to_judge(id: &str, profiles: &[String]) -> Option<String> {
    reason_among(all(), id, profiles)
}

fn reason_among(all: &[Requirement], id: &str, profiles: &[String]) -> Option<String> {
    let requirement = all.iter().find(|requirement| requirement.id == id)?;
    if !profiles.contains(&requirement.profile) {
        return Some(format!("profile {} is not claimed", requirement.profile));
    }

    let mut claimed = all.iter().filter(|requirement| profiles.contains(&requirement.profile));
    let later = claimed.find(|requirement| requirement.replaces.as_deref() == Some(id))?;
    Some(format!("profile {} has {} instead", later.profile, later.id))
}

/// The requirements that have no case, and why (`untestable.toml`).
pub fn untested() -> &'static [Untested] {
    &CATALOGUE.gaps.requirement
}

/// The reason why a requirement has no case.
pub fn untested_reason(id: &str) -> Option<&'static Untested> {
    untested().iter().find(|untested| untested.id == id)
}

/// The clauses that no case checks (`untestable.toml`).
pub fn unchecked_clauses() -> &'static [UncheckedClause] {
    &CATALOGUE.gaps.clause
}

/// The clauses of one requirement that no case checks.
pub fn unchecked_clauses_of(id: &str) -> impl Iterator<Item = &'static UncheckedClause> {
    unchecked_clauses().iter().filter(move |unchecked| unchecked.id == id)
}

/// Describes each line of the specification or of `untestable.toml` that could not be read.
pub fn faults() -> &'static [String] {
    &CATALOGUE.faults
}

/// Reads the requirements of one page. Also returns an error message for each malformed one.
pub fn read_page(name: &str, text: &str) -> (Vec<Requirement>, Vec<String>) {
    let mut requirements = Vec::new();
    let mut faults = Vec::new();

    let heading = text.lines().find_map(|line| line.strip_prefix("# "));
    let (number, title) = heading.and_then(|line| line.split_once(' ')).unwrap_or_default();
    let chapter = number.parse().unwrap_or(0);

    for (index, line) in text.lines().enumerate() {
        let Some(line) = line.strip_prefix("- **MGP1-") else {
            continue;
        };
        match read_line(line) {
            Ok(requirement) => {
                requirements.push(Requirement { chapter, title: title.to_owned(), ..requirement });
            }
            Err(why) => faults.push(format!("{name}:{}: {why}", index + 1)),
        }
    }

    if !requirements.is_empty() && chapter == 0 {
        faults.push(format!("{name}: the first heading has no chapter number"));
    }
    (requirements, faults)
}

/// Reads `FRM-004** (core) A receiver MUST …` or `… (new, instead of MGP1-FRM-004) …`.
fn read_line(line: &str) -> Result<Requirement, String> {
    let (tail, rest) = line
        .split_once("** (")
        .ok_or("a requirement has the form `- **id** (profile) sentence`")?;
    let id = format!("MGP1-{tail}");
    let group = group_of(&id).ok_or(format!("{id} is not a valid requirement id"))?;

    let (profile, sentence) = rest.split_once(") ").ok_or(format!("{id} names no profile"))?;
    let (profile, replaces) = match profile.split_once(", instead of ") {
        Some((profile, replaced)) => (profile, Some(replaced.to_owned())),
        None => (profile, None),
    };
    if let Some(wrong) = replaces.as_deref().filter(|replaced| group_of(replaced).is_none()) {
        return Err(format!("{id} replaces {wrong}, which is not a valid requirement id"));
    }

    let keywords = keywords_in(sentence);
    let [keyword] = keywords[..] else {
        return Err(format!("{id} has {} keywords, not one", keywords.len()));
    };

    Ok(Requirement {
        group: group.to_owned(),
        profile: profile.to_owned(),
        replaces,
        keyword,
        sentence: sentence.to_owned(),
        chapter: 0,
        title: String::new(),
        id,
    })
}

/// Returns the group of a valid id, such as `FRM` for `MGP1-FRM-004`.
fn group_of(id: &str) -> Option<&str> {
    let (group, number) = id.strip_prefix("MGP1-")?.split_once('-')?;
    let is_valid = group.len() == 3
        && group.bytes().all(|byte| byte.is_ascii_uppercase())
        && number.len() == 3
        && number.bytes().all(|byte| byte.is_ascii_digit());
    is_valid.then_some(group)
}

/// The RFC 2119 keywords of a sentence, in order.
fn keywords_in(sentence: &str) -> Vec<Keyword> {
    let words: Vec<&str> = sentence
        .split(|character: char| !character.is_ascii_alphanumeric())
        .filter(|word| !word.is_empty())
        .collect();
    let is_negated = |index: usize| words.get(index + 1) == Some(&"NOT");

    words
        .iter()
        .enumerate()
        .filter_map(|(index, word)| match (*word, is_negated(index)) {
            ("MUST" | "SHALL" | "REQUIRED", false) => Some(Keyword::Must),
            ("MUST" | "SHALL", true) => Some(Keyword::MustNot),
            ("SHOULD" | "RECOMMENDED", false) => Some(Keyword::Should),
            ("SHOULD", true) => Some(Keyword::ShouldNot),
            ("MAY" | "OPTIONAL", _) => Some(Keyword::May),
            _ => None,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = "# 5 Members\n\
        - **MGP1-LIV-001** (core) A node MUST answer to the source.\n\
        - **MGP1-LIV-901** (later, instead of MGP1-LIV-001) A node MUST answer to the address.\n\
        - **MGP1-LIV-902** (later) A node SHOULD answer quickly.\n";

    fn judged(claimed: &[&str]) -> Vec<String> {
        let (all, faults) = read_page("05-members.md", PAGE);
        assert_eq!(faults, [""; 0]);
        let claimed: Vec<String> = claimed.iter().map(|profile| (*profile).to_owned()).collect();
        let ids = all.iter().map(|requirement| requirement.id.clone());
        ids.filter(|id| reason_among(&all, id, &claimed).is_none()).collect()
    }

    #[test]
    #[should_panic(expected = "no requirement MGP1-LIV-999")]
    fn an_id_must_exist_in_the_specification() {
        RequirementId::new("MGP1-LIV-999");
    }

    #[test]
    fn a_later_requirement_judges_only_nodes_that_claim_its_profile() {
        assert_eq!(judged(&["core"]), ["MGP1-LIV-001"]);
    }

    #[test]
    fn a_requirement_of_a_claimed_profile_replaces_the_requirement_that_it_names() {
        assert_eq!(judged(&["core", "later"]), ["MGP1-LIV-901", "MGP1-LIV-902"]);
    }

    #[test]
    fn a_requirement_that_replaces_an_invalid_id_is_reported() {
        let page = PAGE.replace("instead of MGP1-LIV-001", "instead of LIV-1");
        let (_, faults) = read_page("05-members.md", &page);
        assert_eq!(
            faults,
            ["05-members.md:3: MGP1-LIV-901 replaces LIV-1, which is not a valid requirement id"]
        );
    }
}
