//! Decides whether a node had a reason to mark a member DEAD.

use std::net::SocketAddr;

use simulation::time::Micros;

use super::{Cluster, Report};

impl Cluster<'_> {
    /// Counts a report that marks the member at `address` DEAD. The report is one of these:
    ///
    /// - *wrong* if the reporter could have heard the member for the whole detection time;
    /// - *true* if the member is down or paused, or a partition separates the two nodes;
    /// - *excused* otherwise.
    pub(super) fn classify_death(&mut self, report: &Report, address: SocketAddr) {
        let member = self.hosts.get(&address).map(|number| &self.nodes[*number]);
        let Some(member) = member.filter(|member| member.is_up()) else {
            self.true_deaths += 1;
            return;
        };

        let reporter = &self.nodes[report.node];
        let is_long_ago = |at: Micros, now: Micros| now.since(at) > self.detection_time;
        // The reporter noticed nothing while it was paused, so judge it as of the start of the pause.
        let last_awake = if is_long_ago(reporter.disturbed_at, self.clock.now()) {
            self.clock.now()
        } else {
            reporter.paused_at
        };
        let can_hear = reporter.is_up() && is_long_ago(reporter.separated_at, last_awake);

        let member_number = self.hosts[&address];
        let separates_them =
            |island: &Vec<usize>| island.contains(&report.node) != island.contains(&member_number);

        if can_hear && is_long_ago(member.disturbed_at, last_awake) {
            self.wrong_deaths.push(report.clone());
        } else if self.islands.iter().any(separates_them) {
            self.true_deaths += 1;
        } else {
            self.excused_deaths += 1;
        }
    }
}
