//! Adds what a case does with a peer to the journal of the case.

use serde_json::json;

use super::{Behaviour, UdpPeer};
use crate::journal::{Input, Journal, wording};
use crate::oracle::sealed::own_key;
use crate::spec::message::wall_ms;

impl UdpPeer {
    /// Returns the journal, unless the peer works in the background.
    fn journal(&self) -> Option<&Journal> {
        self.shared.log.journal_of_peer()
    }

    pub(super) fn note_sent(&self, bytes: &[u8]) {
        let Some(journal) = self.journal() else { return };
        journal.note_input(|| Input {
            from: self.address(),
            to: None,
            wall: wall_ms(),
            bytes: bytes.to_vec(),
        });
    }

    /// Notes a step that a short report leaves out.
    pub(in crate::udp) fn note_usual(&self, sentence: &'static str) {
        let Some(journal) = self.journal() else { return };
        journal.note_usual(sentence);
    }

    /// Notes a request that only reads. `request` completes the sentence "The peer sends …".
    pub(super) fn note_read(&self, request: &str) {
        let Some(journal) = self.journal() else { return };
        journal.note_read(format!("{} sends {request}", self.name));
    }

    /// Notes a request for the entry of a key.
    pub(super) fn note_read_back(&self, key: &str) {
        let Some(journal) = self.journal() else { return };
        journal.note_read_back(format!(
            "{} sends a SYNC request with empty digests for a prefix of the path of {}",
            self.name,
            json!(key)
        ));
    }

    /// Notes an action that several peers can take in a row.
    pub(in crate::udp) fn note_action(&self, predicate: &'static str) {
        if let Some(journal) = self.journal() {
            journal.note_shared(&self.name, predicate);
        }
    }

    pub(super) fn note_closing(&self) {
        if let Some(journal) = self.journal() {
            journal.note_closing(&self.name);
        }
    }

    pub(super) fn note_change(&self, old: &Behaviour, new: &Behaviour) {
        match (old.answers, new.answers) {
            (true, false) => self.note_action("answers nothing from now on"),
            (false, true) => self.note_action("answers probes from now on"),
            _ => {}
        }

        let changes = changes(old, new);
        if let Some(journal) = self.journal()
            && !changes.is_empty()
        {
            journal.note(format!("from now on, {} {}", self.name, wording::list(&changes)));
        }
    }
}

/// Describes each difference in what a peer sends.
fn changes(old: &Behaviour, new: &Behaviour) -> Vec<String> {
    // This names every field, so that a new field cannot be left out of the steps.
    let Behaviour {
        id,
        address,
        cluster,
        updated,
        clock,
        answers: _,
        key,
        seals,
        heartbeats,
        run,
        lease,
        sync,
    } = new;

    let mut changes = Vec::new();
    for (field, place, before, now) in [
        ("senderId", "", json!(old.id), json!(id)),
        ("address", "", json!(old.address), json!(address)),
        ("cluster", "", json!(old.cluster), json!(cluster)),
        ("updated", "", json!(old.updated), json!(updated)),
        ("run", "", old.run.clone(), run.clone()),
        ("lease", " in its PONGs", old.lease.clone(), lease.clone()),
        ("heartbeats", " in its answers to a GOSSIP", old.heartbeats.clone(), heartbeats.clone()),
    ] {
        if now != before && now.is_null() {
            changes.push(format!("has no {field}{place}"));
        } else if now != before {
            changes.push(format!("has {field} {now}{place}"));
        }
    }

    if *clock != old.clock {
        changes.push(format!("has a wall clock that is off by {clock:+} ms"));
    }
    if (*key, *seals) != (old.key, old.seals) {
        changes.push(match key {
            _ if !seals => "seals nothing".to_owned(),
            Some(number) => {
                let id = hex::encode(own_key(*number).id());
                format!("seals with key {id}, whichever key the node has first")
            }
            None => "seals with the node's first key, if the node has keys".to_owned(),
        });
    }
    if *sync != old.sync {
        changes.push(match sync {
            Some(data) => format!(
                "responds to each SYNC request with the data {data}, plus that request's prefix"
            ),
            None => "ignores SYNC requests".to_owned(),
        });
    }
    changes
}
