//! Finds the services on which a template fails, and renders the others.
//!
//! An entry cannot be tried alone, because a template may need others, such as a primary or a
//! setting. So the entries are reduced to a *scene*, a few on which the template fails in the same
//! place. The *culprit* is the entry at fault there. A scene can mislead, so the skipped services
//! are tried again in the end, together with all that remain.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use minijinja::ErrorKind;

use super::item::Item;
use super::variables::Trace;

/// Each skipped service costs one run on all entries. After this many, they are found in batches.
const SINGLE_SKIPS: usize = 16;
/// About how many entries are rendered to try skipped services again, until one of them passes.
const RETRY_BUDGET: usize = 20_000;

/// The text and the trace of a run, unless it has failed.
pub(super) type Outcome = Result<(String, Trace), Failure>;
/// The error for each key that is left out.
pub(super) type Skips = BTreeMap<String, String>;

/// A failed run of a template.
pub(super) struct Failure {
    pub(super) message: String,
    pub(super) kind: ErrorKind,
    /// The bytes of the template's expression that has failed.
    pub(super) place: Option<Range<usize>>,
    pub(super) trace: Trace,
}

/// Renders some entries, and trusts all the text of its second argument.
type Run<'a> = &'a dyn Fn(&[Arc<Item>], Option<&Item>) -> Outcome;

/// Leaves out the services on which the template fails, so that they do not hold up the rest. Any
/// other failure is an error, because a file without a setting or without any service may be worse
/// than an old file. The `items` must be sorted by key.
pub(super) fn render_or_skip(
    items: &[Arc<Item>],
    run: Run<'_>,
) -> Result<(String, Trace, Skips), String> {
    let mut skips = Skips::new();
    // A service returns only once, so that two services cannot displace each other forever.
    let mut returned = BTreeSet::new();

    loop {
        let (skipped, kept): (Vec<_>, Vec<_>) =
            items.iter().cloned().partition(|item| skips.contains_key(&item.key));
        let outcome = run(&kept, None);
        if let Err(failure) = &outcome {
            let search = Search { entries: &kept, failure, run };
            if let Some((culprit, scene)) = search.culprit() {
                if !culprit.is_service() {
                    return Err(at_key(&culprit.key, &failure.message));
                }
                skips.insert(culprit.key.clone(), failure.message.clone());
                if skips.len() > SINGLE_SKIPS {
                    skips.extend(search.alike(&scene).filter(|(key, _)| !returned.contains(key)));
                }
                continue;
            }
        }

        let candidates: Vec<_> =
            skipped.iter().filter(|item| !returned.contains(&item.key)).collect();
        let healthy = passing(&candidates, &kept, run);
        if healthy.is_empty() {
            return conclude(outcome, &kept, skips);
        }
        skips.retain(|key, _| !healthy.contains(key));
        returned.extend(healthy);
    }
}

/// The keys of the `skipped` services that pass together with the `kept` entries.
///
/// Trying them all would take quadratic time, so a sample comes first if both groups are large. A
/// misleading scene leaves few entries, and then the sample is complete.
fn passing(skipped: &[&Arc<Item>], kept: &[Arc<Item>], run: Run<'_>) -> BTreeSet<String> {
    let passes = |item: &&&Arc<Item>| run(&with(kept, item), None).is_ok();
    let step = 1 + skipped.len() * kept.len() / RETRY_BUDGET;
    if !skipped.iter().step_by(step).any(|item| passes(&item)) {
        return BTreeSet::new();
    }
    skipped.iter().filter(passes).map(|item| item.key.clone()).collect()
}

/// The result once no service is left to skip or to bring back.
fn conclude(
    outcome: Outcome,
    kept: &[Arc<Item>],
    skips: Skips,
) -> Result<(String, Trace, Skips), String> {
    let first_skip = skips.first_key_value().map(|(key, message)| at_key(key, message));
    match (outcome, first_skip) {
        (_, Some(skip)) if !kept.iter().any(|item| item.is_service()) => Err(skip),
        (Ok((text, trace)), _) => Ok((text, trace, skips)),
        (Err(failure), Some(skip)) => Err(format!("{skip}; without it: {}", failure.message)),
        (Err(failure), None) => Err(failure.message),
    }
}

pub(super) fn at_key(key: &str, message: &str) -> String {
    format!("at the key {key:?}: {message}")
}

/// The search for the cause of one failure.
struct Search<'a> {
    entries: &'a [Arc<Item>],
    failure: &'a Failure,
    run: Run<'a>,
}

impl Search<'_> {
    /// The entry that causes the failure, and the rest of its scene.
    fn culprit(&self) -> Option<(Arc<Item>, Vec<Arc<Item>>)> {
        // Keeping the usual suspect prevents a group that fails only because it lacks something.
        let last = self.failure.trace.last_read.as_ref()?;
        let scene = self.reduced(self.entries, |item| item.is_service() && item.key != last.key);
        let group = self.reduced(&scene, |item| !item.is_service() && item.key != last.key);

        // Trust changes no branch of the template, so this finds the owner of refused text.
        let owner = group.iter().find(|item| self.repeat(&group, Some(item)).is_none());
        let culprit = owner.or_else(|| self.cause(&group, last))?;
        Some((Arc::clone(culprit), without(&scene, culprit)))
    }

    /// A missing value has no owner, so take the entry without which the template gets furthest.
    fn cause<'a>(&self, group: &'a [Arc<Item>], last: &'a Arc<Item>) -> Option<&'a Arc<Item>> {
        let causes: Vec<_> =
            group.iter().filter(|item| !self.recurs(&without(group, item))).collect();
        let progress = |item: &&Arc<Item>| match (self.run)(&without(self.entries, item), None) {
            Ok((_, trace)) | Err(Failure { trace, .. }) => (trace.reads, item.key == last.key),
        };
        match causes[..] {
            // An expression such as `weights | min` fails on an empty list too.
            [] => (!self.recurs(&without(self.entries, last))).then_some(last),
            [only] => Some(only),
            _ => causes.into_iter().max_by_key(progress),
        }
    }

    /// The keys and messages of the services that fail likewise in the culprit's place.
    fn alike(&self, scene: &[Arc<Item>]) -> impl Iterator<Item = (String, String)> {
        let others = if self.recurs(scene) { &[] } else { self.entries };
        others.iter().filter(|item| item.is_service()).filter_map(move |item| {
            let failure = self.repeat(&with(scene, item), None)?;
            Some((item.key.clone(), failure.message))
        })
    }

    /// Removes ever shorter stretches of the optional entries, as long as the failure recurs.
    fn reduced(&self, group: &[Arc<Item>], is_optional: impl Fn(&Item) -> bool) -> Vec<Arc<Item>> {
        let mut group = group.to_vec();
        let mut length = group.len();
        while length > 0 && group.iter().any(|item| is_optional(item)) {
            let mut end = group.len();
            while end > 0 {
                let start = end.saturating_sub(length);
                let mut rest = group.clone();
                let removed = rest.extract_if(start..end, |item| is_optional(item)).count();
                if removed > 0 && self.recurs(&rest) {
                    group = rest;
                }
                end = start;
            }
            length /= 2;
        }
        group
    }

    fn recurs(&self, group: &[Arc<Item>]) -> bool {
        self.repeat(group, None).is_some()
    }

    /// The failure of a run, if it is the same one.
    fn repeat(&self, group: &[Arc<Item>], trusted: Option<&Item>) -> Option<Failure> {
        let Failure { kind, place, .. } = self.failure;
        let failure = (self.run)(group, trusted).err()?;
        (failure.kind == *kind && failure.place == *place).then_some(failure)
    }
}

fn with(entries: &[Arc<Item>], item: &Arc<Item>) -> Vec<Arc<Item>> {
    let mut entries = entries.to_vec();
    if let Err(at) = entries.binary_search_by_key(&&item.key, |other| &other.key) {
        entries.insert(at, Arc::clone(item));
    }
    entries
}

fn without(entries: &[Arc<Item>], item: &Item) -> Vec<Arc<Item>> {
    entries.iter().filter(|other| other.key != item.key).cloned().collect()
}
