//! Changes the key file of a deployed node, and checks its other settings after each change.

use std::time::Duration;

use super::settings::Deployed;
use crate::cases::udp::shared::keys::{KEY_CHANGE, Rotation};
use crate::checks::expect;
use crate::implementation::node::key_file::Replacement;
use crate::oracle::Plain;
use crate::oracle::sealed::key_line;
use crate::spec::requirements::RequirementId;
use crate::verdict::{CaseError, Violation};

/// How long the node may take to seal with its new first key: a fifth of [`KEY_CHANGE`]. The node
/// has already shown that it uses the new file, so a correct node needs no time. A node that
/// reloads only the keys that it accepts fails.
const SEAL_DELAY: Duration = KEY_CHANGE.checked_div(5).expect("the divisor is not 0");

/// How a deployment replaces the node's key file.
pub(super) struct KeyChanges {
    pub(super) replacement: Replacement,
    /// The node's mode, if its command has `{plain}`.
    pub(super) plain: Plain,
    /// The description and contents of an invalid key file (MGP1-SEA-012), which is installed
    /// first.
    pub(super) invalid: (&'static str, fn() -> String),
}

impl KeyChanges {
    pub(super) fn describe(&self) -> String {
        let Self { replacement, invalid: (invalid, _), .. } = self;
        let deadline = KEY_CHANGE.as_secs_f64();
        format!(
            "By {replacement}, the suite makes the file {invalid}, then puts a new key in upper \
             case and with comments before the old key, and then removes the new key. The node \
             must log a line about the invalid file and keep its key, and must follow the other \
             two changes within {deadline} s each. After each change, the settings must still have \
             their effects, and the node must accept unsealed messages if and only if `plain` \
             allows them."
        )
    }

    /// The key 0 is valid throughout, and it is the only key at the start and at the end, so the
    /// repeated cases can use it.
    pub(super) fn check(&self, deployed: &Deployed<'_>) -> Result<(), CaseError> {
        let rotation = Rotation::of(deployed.harness, &deployed.node)?;
        // This comes first, because the peers that check the settings die afterward. Log lines
        // about their death and removal would pass for the warning.
        self.check_invalid_file_is_ignored(&rotation)?;
        check_settings_after(deployed, "its key file became invalid")?;

        // The file's syntax must not be stricter than at the start (MGP1-SEA-011).
        let added = format!(
            "# new\r\n\t{} # first\n\n{}",
            key_line(1).trim().to_uppercase(),
            key_line(0).trim()
        );
        // Each row has the new file, what has changed, and the key with which the node must seal.
        let changes = [(added, "a key was added", 1), (key_line(0), "a key was removed", 0)];
        for (text, change, first_key) in changes {
            rotation.change_keys(&text);

            let has_key_1 = first_key == 1;
            let uses_new_keys = || Ok(rotation.ask_if_opens(1)? == has_key_1);
            let is_used = rotation.wait_until(KEY_CHANGE, change, uses_new_keys)?;
            let expected = format!("the new keys 5 s after {change} by {}", self.replacement);
            let actual = if has_key_1 {
                "no answer to a PING that is sealed with the added key"
            } else {
                "an answer to a PING that is sealed with the removed key"
            };
            expect("MGP1-SEA-013", expected).that(is_used, actual)?;

            if deployed.node.settings().plain != Plain::Send {
                let uses_first_key = || rotation.ask_if_seals_with(first_key);
                let seals = rotation.wait_until(SEAL_DELAY, change, uses_first_key)?;
                expect("MGP1-SEA-001", format!("a seal with the first key after {change}"))
                    .that(seals, "another key id")?;
            }

            check_settings_after(deployed, change)?;
        }
        Ok(())
    }

    fn check_invalid_file_is_ignored(&self, rotation: &Rotation<'_>) -> Result<(), CaseError> {
        let (state, text) = self.invalid;
        let result = rotation
            .check_warns(state, || rotation.change_keys(&text()))
            .and_then(|()| rotation.check_keeps_key(&format!("the key file is {state}")));
        match result {
            // The members notice that the node has lost its keys.
            Err(CaseError::Violated(lost)) if lost.requirement == "MGP1-SEA-013" => {
                Err(Violation { requirement: RequirementId::new("MGP1-SEA-014"), ..*lost }.into())
            }
            result => result,
        }
    }
}

/// Checks the node's settings, and names the last change of its keys in a failure.
fn check_settings_after(deployed: &Deployed<'_>, change: &str) -> Result<(), CaseError> {
    let mut result = deployed.check_settings();
    if let Err(CaseError::Violated(violation)) = &mut result {
        violation.trace.notes.push(format!("the node failed this check after {change}"));
    }
    result
}
