//! The scenario about deletions whose tombstones have expired (chapter 21).

use serde_json::{Value, json};

use crate::interop::cluster::{ProcessCluster, StepResult};
use crate::interop::failure::StepFailure;
use crate::interop::model::{ExpectedStore, ObserverWrite};
use crate::interop::observer::StoreContents;
use crate::oracle::store::Entry;
use crate::spec::message::wall_ms;
use crate::spec::parameters;

/// Each node with the profile in turn learns of a deletion that the others have missed.
pub fn old_deletion(cluster: &mut ProcessCluster<'_>) -> StepResult {
    cluster.form(0)?;

    let has_archive = |number: &usize| cluster.nodes[*number].participant.claims("archive");
    let archivists = Vec::from_iter(cluster.numbers().filter(has_archive));

    let mut model = ExpectedStore::default();
    for first in &archivists {
        let key = format!("deleted-at/{}", cluster.nodes[*first].id);
        delete_long_ago(cluster, &key, *first, &archivists)?;

        let live = ObserverWrite::set(*first, format!("live/{first}"), json!(first));
        model.spread(cluster, &[live], cluster.deadline())?;
    }
    Ok(())
}

/// Gives all nodes an old value, and then gives one node its expired tombstone. A node without the
/// profile may keep the value, so only the `archivists` must drop it.
fn delete_long_ago(
    cluster: &mut ProcessCluster<'_>,
    key: &str,
    first: usize,
    archivists: &[usize],
) -> StepResult {
    let deleted_at = wall_ms() - 2 * parameters::default("tombstoneRetention");
    let value = Entry {
        value: json!("old"),
        timestamp: deleted_at - 1,
        source_node: cluster.nodes[first].observer.id.clone(),
        deleted: false,
        registered: false,
    };
    let tombstone =
        Entry { value: Value::Null, timestamp: deleted_at, deleted: true, ..value.clone() };
    let [value, tombstone] =
        [value, tombstone].map(|entry| StoreContents::from([(key.to_owned(), entry)]));

    cluster.wait(cluster.deadline(), "a node did not store an old value", |cluster| {
        let mut lacking = Vec::new();
        for (number, node) in cluster.running() {
            node.observer.send(&value);
            if !holds(cluster, number, key)? {
                lacking.push(format!("{} lacks {key}", node.id, key = json!(key)));
            }
        }
        StepFailure::unless_empty(lacking)
    })?;

    cluster.wait(2 * cluster.deadline(), "a deleted key did not disappear", |cluster| {
        cluster.nodes[first].observer.send(&tombstone);
        let mut keeping = Vec::new();
        for number in archivists {
            if holds(cluster, *number, key)? {
                keeping.push(format!(
                    "{} still has {key}",
                    cluster.nodes[*number].id,
                    key = json!(key)
                ));
            }
        }
        StepFailure::unless_empty(keeping)
    })
}

fn holds(cluster: &ProcessCluster<'_>, number: usize, key: &str) -> Result<bool, StepFailure> {
    let node = &cluster.nodes[number];
    let store = node.observer.store().map_err(|reason| node.unreadable(reason))?;
    Ok(store.contains_key(key))
}
