//! Declares a test case directly above its body.

use std::panic::Location;

use super::{Case, CaseKind, Description, Level, Needs, Procedure};
use crate::checks::has_checked;
use crate::implementation::Adapter;
use crate::trace::Trace;
use crate::udp::UdpHarness;
use crate::udp::blockers::Scope;
use crate::verdict::{CaseError, verdict_of};

/// Begins a test case. `id` is the requirement that the case is about, a slash and a name. `detects`
/// completes the sentence "This case detects a node that …".
#[track_caller]
pub fn declare(id: &str, detects: &str) -> Declaration {
    let caller = Location::caller();
    let own = id.split('/').next().unwrap_or(id);
    Declaration {
        id: id.to_owned(),
        requirements: vec![own.to_owned()],
        to_check: vec![own.to_owned()],
        detects: detects.to_owned(),
        why: None,
        description: Description::None,
        source: format!("{}:{}", caller.file(), caller.line()),
        profiles: Vec::new(),
        level: Level::Behaviour,
        holds_back: Scope::All,
        runs_last: false,
        watches_slow_timers: false,
        is_optional: false,
        is_conditional: false,
        kind: CaseKind::Procedure,
    }
}

/// A [`Case`] that has no body yet.
#[must_use]
pub struct Declaration {
    id: String,
    requirements: Vec<String>,
    /// The requirements that the body must check before the case can pass.
    to_check: Vec<String>,
    detects: String,
    why: Option<String>,
    description: Description,
    source: String,
    profiles: Vec<&'static str>,
    level: Level,
    holds_back: Scope,
    runs_last: bool,
    watches_slow_timers: bool,
    is_optional: bool,
    is_conditional: bool,
    kind: CaseKind,
}

impl Declaration {
    /// Says what the suite does and what it expects, in whole sentences and in the specification's
    /// words. `explain` prints this text, so it names no Rust item.
    pub fn describe(self, text: impl Into<String>) -> Self {
        Self { description: Description::Prose(text.into()), ..self }
    }

    /// Returns the requirement that the case is about.
    pub(crate) fn requirement(&self) -> &str {
        &self.requirements[0]
    }

    /// Sets [`Case::why`].
    pub(crate) fn because(self, why: Option<String>) -> Self {
        Self { why, ..self }
    }

    /// Describes the case by a script, which is defined in the file `source`.
    pub fn with_script(
        self,
        source: String,
        render: impl Fn() -> Trace + Send + Sync + 'static,
    ) -> Self {
        Self { description: Description::Script(Box::new(render)), source, ..self }
    }

    /// Lists further requirements that the body checks. The case cannot pass without checking them.
    pub fn also(mut self, requirements: &[&str]) -> Self {
        self.requirements.extend(requirements.iter().map(|id| (*id).to_owned()));
        self.to_check.extend(requirements.iter().map(|id| (*id).to_owned()));
        self
    }

    /// Sets the requirements of a golden vector. A vector lists every requirement that it
    /// exercises, but its expectations are only about those in `to_check`.
    pub(super) fn of_vector(self, requirements: Vec<String>, to_check: Vec<String>) -> Self {
        Self { requirements, to_check, kind: CaseKind::Vector, ..self }
    }

    /// Sets [`Case::kind`], which is [`CaseKind::Procedure`] by default.
    pub fn of_kind(self, kind: CaseKind) -> Self {
        Self { kind, ..self }
    }

    /// Adds to [`Case::profiles`].
    pub fn needs_profile(mut self, profile: &'static str) -> Self {
        self.profiles.push(profile);
        self
    }

    /// Sets [`Case::level`], which is [`Level::Behaviour`] by default.
    pub fn at_level(self, level: Level) -> Self {
        Self { level, ..self }
    }

    /// Makes a basic case whose failure holds back only some of the other cases over UDP.
    pub(crate) fn basic_for(self, holds_back: Scope) -> Self {
        Self { holds_back, ..self.at_level(Level::Basic) }
    }

    /// Sets [`Case::runs_last`].
    pub fn running_last(self) -> Self {
        Self { runs_last: true, ..self }
    }

    /// Sets [`Case::watches_slow_timers`].
    pub(crate) fn tolerating_load(self) -> Self {
        Self { watches_slow_timers: true, ..self }
    }

    /// Sets [`Case::is_optional`].
    pub fn may_skip_or_warn(self) -> Self {
        Self { is_optional: true, ..self }
    }

    /// Sets [`Case::is_conditional`].
    pub fn may_skip(self) -> Self {
        Self { is_conditional: true, ..self }
    }

    /// Completes a case that talks to node processes.
    pub fn over_udp(
        self,
        body: impl Fn(&UdpHarness<'_>) -> Result<(), CaseError> + Send + Sync + 'static,
    ) -> Case {
        let declared = self.to_check.clone();
        let run = move |harness: &UdpHarness<'_>| {
            body(harness)?;
            skip_unless_checked(&declared, |id| has_checked(id) || !harness.must_be_asserted(id))?;
            harness.warn_about_late_abort()
        };
        self.complete(Needs::Wire, Procedure::Wire(Box::new(run)))
    }

    /// Completes a case that uses an adapter.
    pub fn through_adapter(
        self,
        needs: Needs,
        body: impl Fn(&mut dyn Adapter) -> Result<(), CaseError> + Send + Sync + 'static,
    ) -> Case {
        let declared = self.to_check.clone();
        let run = move |adapter: &mut dyn Adapter| {
            verdict_of(body(adapter).and_then(|()| skip_unless_checked(&declared, has_checked)))
        };
        self.complete(needs, Procedure::Adapter(Box::new(run)))
    }

    pub(crate) fn complete(self, needs: Needs, procedure: Procedure) -> Case {
        Case {
            id: self.id,
            requirements: self.requirements,
            detects: self.detects,
            why: self.why,
            description: self.description,
            source: self.source,
            profiles: self.profiles,
            needs,
            level: self.level,
            holds_back: self.holds_back,
            runs_last: self.runs_last,
            watches_slow_timers: self.watches_slow_timers,
            is_optional: self.is_optional,
            is_conditional: self.is_conditional,
            kind: self.kind,
            procedure,
        }
    }
}

/// Keeps a case from passing unless it has checked every requirement that it declares.
fn skip_unless_checked(
    declared: &[String],
    is_checked: impl Fn(&str) -> bool,
) -> Result<(), CaseError> {
    match declared.iter().find(|id| !is_checked(id)) {
        Some(id) => Err(CaseError::Skipped(format!("a test case did not reach its check of {id}"))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::{expect, record};
    use crate::implementation::adapter::in_process::RustInProcess;
    use crate::verdict::Verdict;

    fn verdict(case: Declaration) -> Verdict {
        let body = |_: &mut dyn Adapter| expect("MGP1-LIV-007", "x").that(true, "y");
        let Procedure::Adapter(run) = case.through_adapter(Needs::Core, body).procedure else {
            unreachable!()
        };
        record(|| run(&mut RustInProcess::default())).0
    }

    #[test]
    fn a_case_passes_only_if_it_checks_all_that_it_declares() {
        let skipped =
            Verdict::Skipped("a test case did not reach its check of MGP1-LIV-016".into());
        assert_eq!(verdict(declare("MGP1-LIV-007/x", "")), Verdict::Pass);
        assert_eq!(verdict(declare("MGP1-LIV-016/x", "")), skipped);
        assert_eq!(verdict(declare("MGP1-LIV-007/x", "").also(&["MGP1-LIV-016"])), skipped);
    }
}
