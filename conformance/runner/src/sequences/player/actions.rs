//! Turns each action of a sequence into steps.

use serde_json::{Value, json};

use super::{Detail, Flow, Player, TOP_LEVEL};
use crate::oracle::model::{Input, Time};
use crate::oracle::store::Entry;
use crate::sequences::peers::Peers;
use crate::sequences::sequence::{Action, Body};
use crate::virtual_time::WALL;

/// The longest string that a sequence can make the node write.
const MAX_VALUE: usize = 5_000;

impl Player<'_, '_> {
    /// Plays one action, and then checks what readers see.
    pub(super) fn act(&mut self, action: &Action) -> Flow {
        let index = self.steps.len();
        let began = self.mono;
        self.note(Detail::Actions, |player| player.describe(action));
        let flow = self.perform(action);
        if let (Err(_), Action::Wait { ms }) = (&flow, action)
            && self.mono != began + ms
        {
            self.cut_wait(index);
        }
        flow?;
        self.leave_if_done()?;

        // These actions only change a peer, so readers still see what they saw.
        if matches!(action, Action::Crash { .. } | Action::Mute { .. }) {
            return Ok(());
        }
        self.reread_registrations()
    }

    fn perform(&mut self, action: &Action) -> Flow {
        match action {
            Action::Join { peer } => self.join(*peer)?,
            Action::Restart { peer, id, lease, metadata, keeps_updated, pings } => {
                let time = self.peers.time;
                let running = self.peers.get_mut(*peer);
                if let Some(id) = id {
                    running.peer.id.clone_from(id);
                }
                running.peer.lease = lease.clone();
                running.metadata = metadata.clone();
                running.is_up = true;
                running.restarts += 1;
                if !keeps_updated {
                    running.updated = time + running.peer.clock;
                }

                let describe =
                    |player: &Self| format!("it is now {}", player.peers.get(*peer).describe());
                self.note(Detail::Actions, describe);
                if *pings {
                    self.send(*peer, &Body::Ping)?;
                }
            }
            Action::Crash { peer } => self.peers.get_mut(*peer).is_up = false,
            Action::Depart { peer } => {
                self.peers.get_mut(*peer).is_up = false;
                self.send(*peer, &Body::Membership)?;
            }
            Action::Mute { peer, is_muted } => self.peers.get_mut(*peer).is_muted = *is_muted,
            Action::Send(message) => {
                self.deliver(self.peers.compose(message, &self.model), TOP_LEVEL)?
            }
            Action::Replay { ago } => {
                if let Some(datagram) = self.earlier(*ago).cloned() {
                    self.deliver(datagram, TOP_LEVEL)?;
                }
            }
            Action::Set { key, value, registered } => self.set(key, value.clone(), *registered)?,
            Action::SetSized { key, size, registered } => {
                let value = self.value_for_size(key, *size, *registered);
                self.set(key, value, *registered)?;
            }
            Action::Burst { count } => {
                for number in 0..*count {
                    let key = format!("n{number}");
                    let write = Input::Set { key, value: json!(number), registered: false };
                    self.call(&write, TOP_LEVEL)?;
                }
            }
            Action::Delete { key } => self.call(&Input::Delete { key: key.clone() }, TOP_LEVEL)?,
            Action::Wait { ms } => self.wait(*ms, |_| false)?,
            Action::AwaitRequest { ms } => {
                self.wait(*ms, |peers| peers.requested == Some(peers.time))?;
            }
            Action::TickAfter { ms } => {
                self.resume()?;
                self.set_time(self.mono + ms);
                self.call(&Input::Tick, TOP_LEVEL)?;
            }
            Action::Pause { ms, ticks } => {
                self.resume()?;
                self.set_time(self.wake().unwrap_or(self.mono) + ms);
                self.is_paused = true;
                if *ticks {
                    self.resume()?;
                }
            }
            Action::StepClock { ms, with_peers } => {
                let step = ms.unwrap_or(-self.clock);
                self.clock += step;
                if *with_peers {
                    self.peers.step_clocks(step);
                }
                self.set_time(self.mono);
            }
            Action::SetPeerClock { peer, ahead } => {
                self.peers.get_mut(*peer).peer.clock = self.clock + ahead;
            }
            Action::Stop => {
                self.stopped.get_or_insert(self.mono);
                self.call(&Input::Stop, TOP_LEVEL)?;
            }
            Action::Leave => self.leave()?,
        }

        Ok(())
    }

    fn join(&mut self, peer: usize) -> Flow {
        self.peers.get_mut(peer).is_up = true;
        self.send(peer, &Body::Ping)?;

        // A limit can have kept the node from probing the peer again.
        if !self.model.is_live(&self.peers.get(peer).peer.address) {
            let sentence = "it is no live member yet, so it also sends a PONG with the pingId of \
                the last probe to it";
            self.note(Detail::Actions, |_| sentence.to_owned());
            self.send(peer, &Body::Pong { ago: 0, of: None })?;
        }
        Ok(())
    }

    /// A string that gives the node's entry for the key this size in canonical form.
    fn value_for_size(&self, key: &str, size: usize, registered: bool) -> Value {
        let empty = Entry {
            value: json!(""),
            timestamp: WALL,
            source_node: self.node_id.clone(),
            deleted: false,
            registered,
        };
        let length = size.saturating_sub(empty.canonical(key).len());
        json!("x".repeat(length.min(MAX_VALUE)))
    }

    fn set(&mut self, key: &str, value: Value, registered: bool) -> Flow {
        self.call(&Input::Set { key: key.to_owned(), value, registered }, TOP_LEVEL)
    }

    fn send(&mut self, peer: usize, body: &Body) -> Flow {
        self.deliver(self.peers.plain(peer, body, &self.model), TOP_LEVEL)
    }

    /// Lets time pass, and stops early as soon as `is_over` holds.
    fn wait(&mut self, ms: Time, is_over: fn(&Peers) -> bool) -> Flow {
        self.resume()?;
        let end = self.mono + ms;
        for _ in 0..self.max_ticks {
            if is_over(&self.peers) {
                break;
            }
            let Some(wake) = self.wake().filter(|wake| *wake <= end) else {
                self.set_time(end);
                break;
            };
            self.set_time(wake.max(self.mono));
            self.call(&Input::Tick, TOP_LEVEL)?;
            self.leave_if_done()?;
        }
        Ok(())
    }
}
