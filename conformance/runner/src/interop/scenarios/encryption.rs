//! Scenarios in which the nodes encrypt their traffic (chapter 15).

use std::time::Duration;

use super::values::one_per_node;
use crate::implementation::node::key_file::KeyFile;
use crate::interop::cluster::{ProcessCluster, StepResult};
use crate::interop::failure::StepFailure;
use crate::interop::model::ExpectedStore;
use crate::oracle::sealed::key_line;

/// The numbers of two of the suite's test keys.
const OLD_KEY: u8 = 0;
const NEW_KEY: u8 = 1;
/// How long a node may take to load a changed key file, whatever its timing (MGP1-SEA-013).
const RELOAD_TIME: Duration = Duration::from_secs(5);

pub fn encrypted(cluster: &mut ProcessCluster<'_>) -> StepResult {
    form_with_key(cluster)?;
    let writes = one_per_node(cluster, "encrypted");
    ExpectedStore::default().spread(cluster, &writes, cluster.deadline())
}

/// Follows the rotation procedure of chapter 15.
pub fn key_rotation(cluster: &mut ProcessCluster<'_>) -> StepResult {
    form_with_key(cluster)?;
    let mut model = ExpectedStore::default();

    // From here on the observers use the new key, so an answer shows that a node has loaded it.
    for number in cluster.numbers() {
        write_keys(cluster, number, &[OLD_KEY, NEW_KEY]);
        cluster.nodes[number].observer.use_key(NEW_KEY);
    }
    expect_sending_key(cluster, "the nodes did not accept a second key", |_| OLD_KEY)?;

    write_keys(cluster, 0, &[NEW_KEY, OLD_KEY]);
    let mixed = |number| if number == 0 { NEW_KEY } else { OLD_KEY };
    expect_sending_key(cluster, "the first node did not switch to the new key", mixed)?;
    model.spread(cluster, &one_per_node(cluster, "mixed-keys"), cluster.deadline())?;

    cluster.numbers().for_each(|number| write_keys(cluster, number, &[NEW_KEY, OLD_KEY]));
    expect_sending_key(cluster, "the nodes did not switch to the new key", |_| NEW_KEY)?;

    // Removing a key that nobody uses has no visible effect, so allow the full time for it.
    cluster.numbers().for_each(|number| write_keys(cluster, number, &[NEW_KEY]));
    cluster.run_for(RELOAD_TIME, |_| ())?;
    cluster.expect_connected("the nodes did not stay connected after the rotation")?;
    model.spread(cluster, &one_per_node(cluster, "new-key"), cluster.deadline())
}

fn form_with_key(cluster: &mut ProcessCluster<'_>) -> StepResult {
    for node in &mut cluster.nodes {
        node.settings.key_file = Some(KeyFile::new(&[OLD_KEY]));
        node.observer.use_key(OLD_KEY);
    }
    cluster.form(0)?;
    expect_sending_key(cluster, "the nodes did not encrypt their traffic", |_| OLD_KEY)
}

fn write_keys(cluster: &ProcessCluster<'_>, number: usize, keys: &[u8]) {
    if let Some(file) = &cluster.nodes[number].settings.key_file {
        file.write(&keys.iter().copied().map(key_line).collect::<String>());
    }
}

/// Waits until each node answers its observer, encrypted with the key that `key_of` returns.
fn expect_sending_key(
    cluster: &mut ProcessCluster<'_>,
    summary: &str,
    key_of: impl Fn(usize) -> u8,
) -> StepResult {
    cluster.wait(RELOAD_TIME + cluster.deadline(), summary, |cluster| {
        let differences = cluster.running().filter_map(|(number, node)| {
            let reason = match node.observer.is_answered_with_key(key_of(number)) {
                Ok(true) => return None,
                Ok(false) => "does not encrypt with the first key in its key file",
                Err(reason) => reason,
            };
            Some(format!("{} {reason}", node.id))
        });
        StepFailure::unless_empty(differences.collect())
    })
}
