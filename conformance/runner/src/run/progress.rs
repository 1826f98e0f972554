//! How a run tells its caller what is happening.

use super::outcome::Outcome;
use super::results::{NotRun, Results};

/// Receives the progress of a run.
pub trait Progress: Sync {
    /// Reports how many test cases all groups of an implementation have together.
    fn plan(&self, _implementation: &str, _cases: usize) {}
    /// Returns whether the totals count the test case with this id. A case that runs only because
    /// other cases need it is not announced either.
    fn counts(&self, _case: &str) -> bool {
        true
    }
    /// Reports that a group of test cases starts.
    fn begin(&self, implementation: &str, transport: &str, cases: usize);
    /// Reports that the suite begins to work on a test case, or to wait for it.
    fn enter(&self, _implementation: &str, _case: &str) {}
    /// Reports the end of what [`Self::enter`] has reported.
    fn leave(&self, _implementation: &str, _case: &str) {}
    /// Reports that a test case has finished.
    fn end(&self, outcome: &Outcome);
    /// Reports that test cases cannot run, if other cases will delay the final report.
    fn cannot_run(&self, _cases: &NotRun) {}
    /// Reports the results of one of several implementations, ahead of the final report.
    fn finish(&self, _implementation: &str, _results: &Results) {}
    /// Returns whether anyone will read the replay commands, which take time to check.
    fn needs_replay_commands(&self) -> bool {
        false
    }
    /// Returns whether this outcome of an adapter case makes the remaining adapter cases needless.
    fn stops_after(&self, _outcome: &Outcome) -> bool {
        false
    }
}

impl dyn Progress + '_ {
    /// Reports that the suite is busy with a test case while `work` runs.
    pub(crate) fn during<T>(
        &self,
        implementation: &str,
        case: &str,
        work: impl FnOnce() -> T,
    ) -> T {
        self.enter(implementation, case);
        let result = work();
        self.leave(implementation, case);
        result
    }
}
