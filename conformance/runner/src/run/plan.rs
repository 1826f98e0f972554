//! Decides which test cases run on an implementation, and explains why the rest cannot.

use std::collections::BTreeSet;

use super::adapter::{self, OpenAdapter};
use super::case::{applies, needs_profile};
use super::results::{NotRun, Results};
use crate::cases::{Case, Needs};
use crate::implementation::{Implementation, Transport};
use crate::run::outcome::part::Part;

/// The test cases of one implementation, by the way in which they reach it.
pub(super) struct Plan<'a> {
    pub(super) adapter: Option<OpenAdapter>,
    pub(super) adapter_cases: Vec<&'a Case>,
    pub(super) udp_cases: Vec<&'a Case>,
    /// What the implementation lacks. Reports list it after the problems of the run itself.
    pub(super) not_run: Vec<NotRun>,
}

impl<'a> Plan<'a> {
    /// Selects the cases. Starts the adapter first, because it can replace the default profiles.
    pub(super) fn new(
        implementation: &mut Implementation,
        cases: &[&'a Case],
        results: &mut Results,
    ) -> Self {
        let (udp_cases, adapter_cases) =
            cases.iter().copied().partition(|case| case.needs == Needs::Wire);
        let mut plan = Self { adapter: None, adapter_cases, udp_cases, not_run: Vec::new() };
        if implementation.options.is_sealed {
            plan.adapter_cases.clear();
        }
        plan.open_adapter(implementation, results);

        let Implementation { name, profiles, transport, .. } = &*implementation;
        plan.adapter_cases.retain(|case| applies(case, profiles));
        plan.udp_cases.retain(|case| applies(case, profiles) && *transport != Transport::Mixed);
        plan.select_udp_timelines(implementation);
        let timelines = plan.udp_cases.iter().filter(|case| case.timeline().is_some());
        results.timelines.insert(name.clone(), timelines.map(|case| case.id.clone()).collect());

        if !plan.udp_cases.is_empty() && !implementation.offers(Needs::Wire) {
            plan.udp_cases.clear();
            let why = "a command that starts a node (`--wire`) would add the cases over UDP";
            plan.not_run.push(NotRun::by_choice(name, Part::Udp, why.to_owned()));
        }
        plan.not_run.extend(unavailable_profile(implementation, cases));
        plan
    }

    fn open_adapter(&mut self, implementation: &mut Implementation, results: &mut Results) {
        if implementation.offers(Needs::Cluster) {
            self.adapter_cases.retain(|case| implementation.offers(case.needs));
            let has_cases = !self.adapter_cases.is_empty();
            // Even without test cases for it, the adapter may have to name the profiles.
            if has_cases || !implementation.has_given_profiles {
                self.adapter = adapter::open(implementation, has_cases, results);
            }
        } else if !self.adapter_cases.is_empty() {
            let why = if self.udp_cases.is_empty() {
                "the selected cases need an adapter (`--adapter`); a pattern such as \
                 'MGP1-JSN-004*' also selects the cases over UDP"
            } else {
                "an adapter (`--adapter`) would add the cases that run without a network"
            };
            let name = &implementation.name;
            results.not_run.push(NotRun::by_choice(name, Part::Adapter, why.to_owned()));
        }
    }

    /// An adapter cannot show a bug in the socket layer, so a node plays a timeline both ways. Only
    /// a reference node leaves it to the adapter, to keep the README's commands quick.
    fn select_udp_timelines(&mut self, implementation: &Implementation) {
        let has_virtual_time = implementation.offers(Needs::Core)
            && self.adapter.as_ref().is_none_or(|adapter| adapter.offers(Needs::Core));
        let prefers_adapter = has_virtual_time && implementation.reference.is_some();
        let adapter_ids =
            BTreeSet::from_iter(self.adapter_cases.iter().map(|case| case.id.as_str()));
        let is_left_to_adapter = |id: &str| prefers_adapter && adapter_ids.contains(id);

        // Over UDP, each timeline needs a new node without keys.
        let can_play = implementation.target.is_none() && !implementation.options.is_sealed;
        self.udp_cases
            .retain(|case| case.timeline().is_none_or(|id| can_play && !is_left_to_adapter(id)));
    }
}

/// Returns advice if a selected case needs a profile that the node cannot offer on this machine.
fn unavailable_profile(implementation: &Implementation, cases: &[&Case]) -> Option<NotRun> {
    let unavailable = implementation.unavailable_profile()?;
    let is_needed = cases.iter().any(|case| {
        applies(case, &implementation.profiles)
            && implementation.offers(case.needs)
            && needs_profile(case, unavailable.profile)
    });
    if !is_needed {
        return None;
    }
    Some(NotRun::failed(&implementation.name, Part::Profile, unavailable.advice))
}
