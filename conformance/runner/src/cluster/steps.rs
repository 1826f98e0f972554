//! Tells what happened in a cluster, step by step.

use simulation::time::Micros;

use super::{Cluster, Report};

/// The explanation of a failure shows at most this many actions and this many reports.
const EXCERPT_LENGTH: usize = 20;

/// Something that a case or scenario did to the cluster.
#[derive(Debug, Clone)]
pub(super) struct RecordedAction {
    at: Micros,
    text: String,
    /// For a write, its subject and verb. Writes that share them and the time form one action.
    write: Option<String>,
    /// How many keys the action has written besides the key in `text`.
    further_keys: usize,
}

/// An action or a report, as one line of text.
struct Step {
    at: Micros,
    text: String,
}

impl RecordedAction {
    fn to_step(&self) -> Step {
        let text = match self.further_keys {
            0 => self.text.clone(),
            1 => format!("{} and 1 more key", self.text),
            count => format!("{} and {count} more keys", self.text),
        };
        Step { at: self.at, text }
    }
}

impl Cluster<'_> {
    /// Records an action on a node, such as "is paused".
    pub(super) fn log(&mut self, node: usize, what: &str) {
        self.log_text(format!("{} {what}", self.nodes[node].id));
    }

    pub(super) fn log_text(&mut self, text: String) {
        self.actions.push(RecordedAction { at: self.now, text, write: None, further_keys: 0 });
    }

    pub(super) fn log_write(&mut self, node: usize, verb: &str, key: &str) {
        let at = self.now;
        let write = format!("{} {verb}", self.nodes[node].id);
        match self.actions.last_mut() {
            Some(last) if last.at == at && last.write.as_ref() == Some(&write) => {
                last.further_keys += 1;
            }
            _ => {
                let text = format!("{write} {}", key.escape_debug());
                self.actions.push(RecordedAction { at, text, write: Some(write), further_keys: 0 });
            }
        }
    }

    /// Every action and every report so far, one line each.
    pub fn steps(&self) -> Vec<String> {
        let reports = self.reports.iter().filter_map(|report| self.report_step(report));
        format_in_order(self.actions.iter().map(RecordedAction::to_step).chain(reports))
    }

    /// The last steps up to the time of a failure. Reports about entries appear only for `key`.
    pub(super) fn steps_before(&self, at: Micros, key: Option<&str>) -> Vec<String> {
        let is_relevant = |report: &&Report| {
            report.at <= at
                && (report.event["event"] != "entry" || report.event["key"].as_str() == key)
        };
        let reports = self.reports.iter().filter(is_relevant);
        let reports: Vec<_> = reports.filter_map(|report| self.report_step(report)).collect();
        let actions = self.actions.iter().filter(|action| action.at <= at);
        let actions: Vec<_> = actions.map(RecordedAction::to_step).collect();

        let omitted_actions = actions.len().saturating_sub(EXCERPT_LENGTH);
        let omitted_reports = reports.len().saturating_sub(EXCERPT_LENGTH);
        let last_actions = actions.into_iter().skip(omitted_actions);
        let last_reports = reports.into_iter().skip(omitted_reports);
        let mut lines = format_in_order(last_actions.chain(last_reports));

        let omitted = omitted_actions + omitted_reports;
        if omitted > 0 {
            lines.insert(0, format!("({omitted} earlier steps are not shown)"));
        }
        lines
    }

    /// Describes a report, unless its kind of event explains no failure.
    fn report_step(&self, Report { at, node, event }: &Report) -> Option<Step> {
        let text = |name: &str| event[name].as_str().unwrap_or_default().escape_debug();
        let what = match event["event"].as_str()? {
            "member" => format!("{} is {}", text("id"), event["to"].as_str()?),
            "entry" if event["deleted"] == true => format!("{} disappears", text("key")),
            "entry" => format!("new value of {}", text("key")),
            "synchronized" => "synchronized".to_owned(),
            _ => return None,
        };
        Some(Step { at: *at, text: format!("  {}: {what}", self.nodes[*node].id) })
    }
}

fn format_in_order(steps: impl Iterator<Item = Step>) -> Vec<String> {
    let mut steps: Vec<_> = steps.collect();
    steps.sort_by_key(|step| step.at);
    steps.iter().map(|step| format!("{:>9.3} s  {}", step.at.as_seconds(), step.text)).collect()
}
