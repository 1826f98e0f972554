//! Matches a node's PONGs with the probes that it received (MGP1-LIV-001 and MGP1-LIV-002).
//!
//! Several probes can have the same `pingId`, and a node may answer them in any order (chapter 1).
//! A PONG is therefore wrong only if no assignment of all PONGs to those probes explains it.
//!
//! An answer is *long* if it has heartbeats or entries, and *short* otherwise.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde_json::Value;

use crate::Message;
use crate::verdict::Violation;

/// A PONG of the node, with what was known about its recipient at that time.
#[derive(Debug, Clone)]
pub(super) struct Answer {
    pub(super) to: SocketAddr,
    pub(super) data: Value,
    /// Whether the recipient can be a member.
    pub(super) is_to_member: bool,
    /// Whether a probe with this `pingId` has come through NAT, from or for the recipient.
    pub(super) is_through_nat: bool,
}

impl Answer {
    /// Returns the name of a field that only a verified sender's GOSSIP may get. An empty `localData`
    /// has no entries. An empty `heartbeats` counts, because the field itself tells the recipient that
    /// it is verified (MGP1-LIV-014, MGP1-REC-002).
    fn field_for_members(&self) -> Option<&'static str> {
        if !self.data["heartbeats"].is_null() {
            return Some("heartbeats");
        }
        if self.data["localData"].as_object().is_some_and(|entries| !entries.is_empty()) {
            return Some("localData");
        }
        None
    }

    fn is_long(&self) -> bool {
        self.field_for_members().is_some()
    }
}

#[derive(Debug, Clone)]
struct Probe {
    from: SocketAddr,
    message: Message,
    /// The PONG that is assigned to the probe so far.
    answer: Option<Answer>,
}

impl Probe {
    /// Behind NAT, a member gets a long answer at its own address (MGP1-NET-003).
    fn is_addressed_by(&self, answer: &Answer) -> bool {
        self.from == answer.to
            || (answer.is_long() && self.message["address"] == answer.to.to_string())
    }

    fn accepts(&self, answer: &Answer) -> bool {
        self.is_addressed_by(answer) && self.check(answer).is_ok()
    }

    fn check(&self, answer: &Answer) -> Result<(), Violation> {
        let Answer { to, data, is_to_member, is_through_nat } = answer;
        if answer.is_long() && *is_through_nat && self.message["address"] != to.to_string() {
            let expected = "a PONG with heartbeats or entries to go to the member's address";
            return Err(Violation::proven("MGP1-NET-003", expected, format!("it went to {to}")));
        }

        let may_be_long = self.message.kind.is_gossip() && *is_to_member;
        if !may_be_long && let Some(name) = answer.field_for_members() {
            let expected =
                format!("no {name} in the answer to a PING or to a host that is not a member");
            return Err(Violation::proven("MGP1-LIV-002", expected, data[name].to_string()));
        }

        for (address, age) in data["heartbeats"].as_object().into_iter().flatten() {
            let known_age = self.message["data"]["heartbeats"].get(address).and_then(Value::as_u64);
            if let Some(known_age) = known_age
                && Some(known_age) <= age.as_u64()
            {
                let expected = "only heartbeats that the probe lacks or has older, that is, with a \
                    greater number, whatever its time in transit";
                let actual = format!("{address}: {age}; the probe had {known_age}");
                return Err(Violation::proven("MGP1-LIV-002", expected, actual));
            }
        }
        Ok(())
    }
}

/// The probes that a node has received, by `pingId`, until all with that `pingId` are answered.
#[derive(Debug, Clone, Default)]
pub(super) struct ReceivedProbes(BTreeMap<String, Vec<Probe>>);

impl ReceivedProbes {
    pub(super) fn add(&mut self, id: &str, from: SocketAddr, message: &Message) {
        let probe = Probe { from, message: message.clone(), answer: None };
        self.0.entry(id.to_owned()).or_default().push(probe);
    }

    /// Checks a PONG against its probe. Returns `None` if no probe is left for it.
    pub(super) fn answer(&mut self, id: &str, answer: Answer) -> Option<Result<(), Violation>> {
        let probes = self.0.get_mut(id)?;
        let mut is_visited = vec![false; probes.len()];
        let result = match assign(probes, answer, &mut is_visited) {
            Ok(()) => Ok(()),
            Err(answer) => {
                // No probe accepts the answer, so let the closest open probe say what is wrong: a
                // GOSSIP for a long answer, and a PING for a short one.
                let open = probes
                    .iter()
                    .enumerate()
                    .filter(|(_, probe)| probe.answer.is_none() && probe.is_addressed_by(&answer));
                let (place, _) = open
                    .min_by_key(|(_, probe)| probe.message.kind.is_gossip() != answer.is_long())?;
                probes.remove(place).check(&answer)
            }
        };

        if probes.iter().all(|probe| probe.answer.is_some()) {
            self.0.remove(id);
        }
        Some(result)
    }

    /// Forgets all probes, and returns the source and the message of one that has no answer.
    pub(super) fn take_unanswered(&mut self) -> Option<(SocketAddr, Value)> {
        let mut probes = std::mem::take(&mut self.0).into_values().flatten();
        probes.find(|probe| probe.answer.is_none()).map(|probe| (probe.from, probe.message.json))
    }
}

/// Finds a probe for an answer, and moves earlier answers to other probes if that makes room. This
/// is one step of Kuhn's algorithm for bipartite matching. Returns the answer if there is no probe.
fn assign(probes: &mut [Probe], answer: Answer, is_visited: &mut [bool]) -> Result<(), Answer> {
    let is_free = |place: &usize| probes[*place].answer.is_none();
    let (free, taken): (Vec<_>, Vec<_>) = (0..probes.len()).partition(is_free);
    for place in free.into_iter().chain(taken) {
        if is_visited[place] || !probes[place].accepts(&answer) {
            continue;
        }

        is_visited[place] = true;
        if let Some(earlier) = probes[place].answer.take()
            && let Err(earlier) = assign(probes, earlier, is_visited)
        {
            // The earlier answer fits no other probe, so it keeps this one.
            probes[place].answer = Some(earlier);
            continue;
        }

        probes[place].answer = Some(answer);
        return Ok(());
    }
    Err(answer)
}
