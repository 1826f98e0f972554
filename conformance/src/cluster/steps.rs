//! What happens in a scenario, step by step.

use simulation::time::Micros;

use super::{Report, ScenarioEvent};

/// The events of a scenario and what the nodes with these ids reported, one line for each.
pub(super) fn steps(events: &[ScenarioEvent], reports: &[Report], ids: &[String]) -> Vec<String> {
    let mut steps: Vec<(Micros, String)> = Vec::new();
    let names = |nodes: &[usize]| {
        nodes.iter().map(|node| ids[*node].as_str()).collect::<Vec<_>>().join(", ")
    };
    for event in events {
        let mut add = |what: String, end: &str| {
            steps.push((event.at, what.clone()));
            steps.extend(
                event
                    .until
                    .filter(|_| !end.is_empty())
                    .map(|until| (until, format!("{what}: {end}"))),
            );
        };
        for (nodes, what, end) in [
            (&event.cut, "separated", "it ends"),
            (&event.pause, "paused", "it ends"),
            (&event.kill, "killed", "it starts again"),
            (&event.leave, "told to stop", "it starts again"),
        ] {
            if !nodes.is_empty() {
                add(format!("{} {what}", names(nodes)), end);
            }
        }
        if let Some(clock) = event.clock {
            add(format!("the clock of {} jumps by {} ms", ids[clock.node], clock.by_ms), "");
        }
        if let Some(write) = &event.write {
            let verb = match (&write.value, write.registered) {
                (None, _) => "deletes",
                (Some(_), true) => "registers",
                (Some(_), false) => "writes",
            };
            let keys = write
                .keys
                .map_or(String::new(), |count| format!("-0 to -{}", count.saturating_sub(1)));
            add(format!("{} {verb} {}{keys}", ids[write.node], write.key), "");
        }
    }
    for Report { at, node, event } in reports {
        let id = &ids[*node];
        let text = match (event["event"].as_str(), event["to"].as_str()) {
            (Some("member"), Some(to)) => {
                format!("  {id}: {} is {to}", event["id"].as_str().unwrap_or_default())
            }
            (Some("entry"), _) => {
                let what = if event["deleted"] == true { "deletion" } else { "new value" };
                format!("  {id}: {what} of {}", event["key"].as_str().unwrap_or_default())
            }
            (Some("synchronized"), _) => format!("  {id}: synchronized"),
            _ => continue,
        };
        steps.push((*at, text));
    }
    steps.sort_by_key(|(at, _)| *at);
    steps.into_iter().map(|(at, what)| format!("{:>9.3} s  {what}", at.as_seconds())).collect()
}
