//! Changes the key file of a deployed node, and checks its other settings after each change.

use super::settings::Deployed;
use crate::cases::udp::shared::keys::{KEY_CHANGE, Rotation};
use crate::checks::expect;
use crate::implementation::node::key_file::Replacement;
use crate::oracle::Plain;
use crate::oracle::sealed::key_line;
use crate::spec::requirements::RequirementId;
use crate::verdict::{CaseError, Violation};

pub(super) struct KeyChanges {
    pub(super) replacement: Replacement,
    /// The node's mode, if its command has `{plain}`.
    pub(super) plain: Plain,
    /// The description and contents of an invalid key file (MGP1-SEA-012), which is installed
    /// first.
    pub(super) invalid: (&'static str, fn() -> String),
}

impl KeyChanges {
    /// The key 0 is valid throughout, and it is the only key at the start and at the end.
    pub(super) fn check(&self, deployed: &Deployed<'_>) -> Result<(), CaseError> {
        let rotation = Rotation::of(deployed.harness, &deployed.node)?;
        let check_settings = |change: &str| {
            deployed.check_settings().map_err(|mut error| {
                if let CaseError::Violated(violation) = &mut error {
                    violation.steps.push(format!("the node passed this check until {change}"));
                }
                error
            })
        };
        self.check_invalid_file_is_ignored(&rotation)?;
        check_settings("its key file became invalid")?;

        // The file's syntax must not be stricter than at the start (MGP1-SEA-011).
        let added = format!(
            "# new\r\n\t{} # first\n\n{}",
            key_line(1).trim().to_uppercase(),
            key_line(0).trim()
        );
        for (text, change, has_key) in
            [(added, "a key was added", true), (key_line(0), "a key was removed", false)]
        {
            rotation.change_keys(&text);
            let is_used =
                rotation.wait(KEY_CHANGE, change, || Ok(rotation.opens(1)? == has_key))?;
            let expected = format!("the new keys 5 s after {change} by {}", self.replacement);
            expect("MGP1-SEA-013", expected).that(is_used, "the old keys")?;
            if deployed.node.settings().plain != Plain::Send {
                let first = u8::from(has_key);
                let seals = rotation.wait(KEY_CHANGE / 5, change, || rotation.seals_with(first))?;
                expect("MGP1-SEA-001", format!("a seal with the first key after {change}"))
                    .that(seals, "another key id")?;
            }
            check_settings(change)?;
        }
        Ok(())
    }

    fn check_invalid_file_is_ignored(&self, rotation: &Rotation<'_>) -> Result<(), CaseError> {
        let (state, text) = self.invalid;
        let result = rotation.check_warns(state, || rotation.change_keys(&text())).and_then(|()| {
            rotation.wait(KEY_CHANGE / 2, &format!("the key file is {state}"), || Ok(false))
        });
        match result {
            // The members notice that the node has lost its keys.
            Err(CaseError::Violated(lost)) if lost.requirement == "MGP1-SEA-013" => {
                Err(Violation { requirement: RequirementId::new("MGP1-SEA-014"), ..*lost }.into())
            }
            result => result.map(drop),
        }
    }
}
