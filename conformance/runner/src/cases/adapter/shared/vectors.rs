//! Turns a golden vector into a case.

use crate::cases::{Case, Needs, declare};
use crate::implementation::Adapter;
use crate::spec::fixtures::{Kind, Vector};
use crate::verdict::CaseError;

/// The case of a vector for an adapter.
pub(crate) fn vector_case<D: Kind + Send + Sync + 'static>(
    needs: Needs,
    vector: Vector<D>,
    run: impl Fn(&str, &D, &mut dyn Adapter) -> Result<(), CaseError> + Send + Sync + 'static,
) -> Case {
    case_checking(vector.requirements[..1].to_vec(), needs, vector, run)
}

pub(crate) fn case_checking<D: Kind + Send + Sync + 'static>(
    to_check: Vec<String>,
    needs: Needs,
    vector: Vector<D>,
    run: impl Fn(&str, &D, &mut dyn Adapter) -> Result<(), CaseError> + Send + Sync + 'static,
) -> Case {
    let Vector { id, requirements, fault, data } = vector;
    let rule = requirements[0].clone();

    declare(&id, &fault)
        .of_vector(requirements, to_check)
        .through_adapter(needs, move |adapter| run(&rule, &data, adapter))
}
