//! The tables that `members` and `services` print.

use serde_json::Value;

use crate::agent::services::{Instance, dns_problem, duration_text};
use crate::cli::terminal::one_line;

pub(super) fn members(members: &Value) -> String {
    let head = ["NODE", "ADDRESS", "STATE", "SILENT", "METADATA"];
    let mut rows = vec![head.map(str::to_owned)];
    for member in members.as_array().into_iter().flatten() {
        let text = |name: &str| member[name].as_str().unwrap_or_default().to_owned();
        let silence = match member["self"].as_bool() {
            Some(true) => "-".to_owned(),
            _ => format!("{:.1} s", member["silence"].as_f64().unwrap_or_default()),
        };
        let metadata = member["metadata"].to_string();
        rows.push([text("id"), text("address"), text("state"), silence, metadata]);
    }
    aligned(&rows, "SILENT")
}

pub(super) fn services(instances: Vec<Instance>) -> String {
    let head = ["SERVICE", "INSTANCE", "ADDRESS", "STATE", "FOR", "SERVED", "HOST", "DETAIL"];
    let mut rows = vec![head.map(str::to_owned)];
    rows.extend(instances.into_iter().map(service_row));
    aligned(&rows, "FOR")
}

fn service_row(instance: Instance) -> [String; 8] {
    let or_dash = |text: String| if text.is_empty() { "-".to_owned() } else { text };
    let served = if instance.served && instance.address.is_some() { "yes" } else { "no" };
    let detail = if !instance.detail.is_empty() {
        instance.detail
    } else if instance.address.is_none() {
        "the value has no HOST:PORT".to_owned()
    } else {
        dns_problem(&instance.service).unwrap_or_default()
    };

    let cells = [
        instance.service,
        or_dash(instance.instance),
        or_dash(instance.address.unwrap_or_default()),
        instance.state,
        duration_text(instance.age),
        served.to_owned(),
        instance.host,
        detail,
    ];
    cells.map(|cell| one_line(&cell))
}

/// Pads the cells to form columns. The first row has the headings, and `right_aligned` is the
/// heading of the only column that is aligned to the right.
fn aligned<const N: usize>(rows: &[[String; N]], right_aligned: &str) -> String {
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
    let widths: [usize; N] = std::array::from_fn(|column| width(column).unwrap_or(0));
    let padded = |(column, text): (usize, &String)| {
        let width = widths[column];
        if rows[0][column] == right_aligned {
            format!("{text:>width$}")
        } else {
            format!("{text:width$}")
        }
    };

    let mut lines = Vec::new();
    for row in rows {
        let cells: Vec<_> = row.iter().enumerate().map(padded).collect();
        lines.push(cells.join("  ").trim_end().to_owned());
    }
    lines.join("\n")
}
