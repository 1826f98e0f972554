//! What playing a sequence has found, and why it ended.

use std::collections::BTreeSet;

use serde_json::Value;

use super::MAX_CALLS;
use crate::implementation::AdapterError;
use crate::oracle::model::{Check, Finding};
use crate::sequences::sequence::Sequence;
use crate::spec::settings::permitted_refusal;
use crate::trace::Step;
use crate::verdict::CaseError;

/// The result of one sequence.
#[derive(Debug, Clone)]
pub struct Played {
    /// The failure at which the sequence ended, if any, and then the warnings.
    pub findings: Vec<Finding>,
    /// The checks that applied.
    pub reached: BTreeSet<Check>,
    /// The number of actions that began.
    pub actions: usize,
    /// The number of requests that the model checked.
    pub calls: usize,
    /// A repeatable measure of the time that it took, from the requests and the sizes of the states.
    pub(in crate::sequences) work: usize,
    /// What happened, in words.
    pub steps: Vec<Step>,
    /// The check at which the sequence ended, if any. The last of the steps is about that check.
    pub(in crate::sequences) ending: Option<Check>,
}

impl Played {
    /// Whether the sequence ended because the node violated a MUST.
    pub fn is_cut_short(&self) -> bool {
        self.findings.first().is_some_and(|finding| finding.check.can_fail())
    }
}

/// A sequence that was played as far as possible.
pub struct Trial {
    pub played: Played,
    pub end: End,
}

/// Why a sequence does not continue.
pub enum End {
    /// No action is left, or the node has left the cluster.
    Done,
    /// The sequence has used up its requests.
    OutOfRequests,
    /// The node has refused a `config` that it may refuse. The text says which, and why.
    Declined(String),
    Violated(Finding),
    /// The adapter did not follow its protocol or ran out of time, or the sequence is invalid.
    Failed(CaseError),
}

impl End {
    /// A node that has not started has received nothing, so it cannot have violated MGP1-ERR-004.
    pub(super) fn of_failed_start(error: CaseError, config: &Value, sequence: &Sequence) -> Self {
        if !matches!(&error, CaseError::Adapter(error) if error.is_refused_config()) {
            return Self::Failed(error);
        }

        match permitted_refusal(config) {
            Some(reason) => Self::Declined(reason),
            None if sequence.may_be_refused => {
                Self::Declined(format!("the node refuses the valid settings {config}: {error}"))
            }
            None => Self::Failed(CaseError::Suite(format!("{error}; the settings are {config}"))),
        }
    }

    /// Says why the model could not check the sequence to its end, unless the reason is a finding.
    pub fn obstacle(&self) -> Option<String> {
        match self {
            Self::Done | Self::Violated(_) => None,
            Self::OutOfRequests => Some(format!(
                "a sequence stops after {MAX_CALLS} requests; shorten its waits, or set `wake` to \
                 the time of the node's next timer"
            )),
            Self::Declined(why) => Some(why.clone()),
            Self::Failed(error) => Some(error.to_string()),
        }
    }
}

impl From<Finding> for End {
    fn from(finding: Finding) -> Self {
        Self::Violated(finding)
    }
}

impl From<CaseError> for End {
    fn from(error: CaseError) -> Self {
        match error {
            CaseError::Adapter(AdapterError::Refused { op, code, message })
                if code == "internal" =>
            {
                Self::Violated(Finding::crash(format!("an internal error on `{op}`: {message}")))
            }
            CaseError::Adapter(died @ AdapterError::Died { .. }) => {
                Self::Violated(Finding::exit(died.to_string()))
            }
            error => Self::Failed(error),
        }
    }
}

impl From<AdapterError> for End {
    fn from(error: AdapterError) -> Self {
        CaseError::from(error).into()
    }
}
