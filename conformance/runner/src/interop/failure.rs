//! The failure of one step of a scenario.

use super::Blame;

/// What a scenario itself observed when a step failed.
#[derive(Debug, Default)]
pub(super) struct StepFailure {
    pub summary: String,
    pub differences: Vec<String>,
    pub findings: Vec<Blame>,
}

impl StepFailure {
    pub fn new(summary: impl Into<String>) -> Self {
        Self::default().titled(summary)
    }

    pub fn with_differences(differences: impl IntoIterator<Item = String>) -> Self {
        Self { differences: differences.into_iter().collect(), ..Self::default() }
    }

    /// Fails if there are any differences.
    pub fn unless_empty(differences: Vec<String>) -> Result<(), Self> {
        differences.is_empty().ok_or_else(|| Self::with_differences(differences))
    }

    pub fn titled(self, summary: impl Into<String>) -> Self {
        Self { summary: summary.into(), ..self }
    }

    pub fn blaming(mut self, finding: Blame) -> Self {
        self.findings.push(finding);
        self
    }
}
