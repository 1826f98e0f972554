//! The report as JSON. `report.schema.json` and `interop.schema.json` describe its two forms.

pub(super) mod records;

use serde_json::{Value, json};

use self::records::{InteropReport, RunReport};
use super::about::About;
use crate::cases::Case;
use crate::run::{Mode, Results};

/// Builds the report. `cases` must include the test cases of the run.
pub fn report(results: &Results, about: &About, cases: &[Case]) -> Value {
    match results.mode {
        Mode::Run => json!(RunReport::of(results, about, cases)),
        Mode::Interop => json!(InteropReport::of(results, about)),
    }
}
