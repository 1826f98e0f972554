//! Turns a golden vector into a case.

use std::sync::Arc;

use crate::cases::{Case, Needs, declare};
use crate::implementation::Adapter;
use crate::spec::fixtures::{self, Kind, Vector};
use crate::trace::Trace;
use crate::verdict::CaseError;

/// Returns the golden vectors of one kind in `fixtures/v1`.
pub(crate) fn vectors<D: Kind>() -> impl Iterator<Item = Vector<D>> {
    fixtures::all().into_iter()
}

/// Returns the lines of a vector for `explain`, given its first requirement and its data.
pub(crate) type Plan<D> = fn(&str, &D) -> Trace;

/// Makes a case that must check the vector's first requirement, which `run` gets as its `rule`.
pub(crate) fn vector_case<D: Kind + Send + Sync + 'static>(
    needs: Needs,
    vector: Vector<D>,
    plan: Plan<D>,
    run: impl Fn(&str, &D, &mut dyn Adapter) -> Result<(), CaseError> + Send + Sync + 'static,
) -> Case {
    vector_case_checking(vector.requirements[..1].to_vec(), needs, vector, plan, run)
}

/// Like [`vector_case`], but the case passes only if it has checked each requirement in `to_check`.
pub(crate) fn vector_case_checking<D: Kind + Send + Sync + 'static>(
    to_check: Vec<String>,
    needs: Needs,
    vector: Vector<D>,
    plan: Plan<D>,
    run: impl Fn(&str, &D, &mut dyn Adapter) -> Result<(), CaseError> + Send + Sync + 'static,
) -> Case {
    let Vector { id, requirements, fault, file, data } = vector;
    let rule = requirements[0].clone();
    let data = Arc::new(data);
    let render = {
        let rule = rule.clone();
        let data = Arc::clone(&data);
        move || plan(&rule, &data)
    };

    declare(&id, &fault)
        .with_script(file, render)
        .of_vector(requirements, to_check)
        .through_adapter(needs, move |adapter| run(&rule, &data, adapter))
}
