//! The first lines of a script: the node, its settings, its peers, and what the player does
//! by itself.

use std::net::{Ipv4Addr, SocketAddr};

use serde_json::{Map, Value, json};

use super::ranges::{MIN_RANGE, are_consecutive, list};
use super::rows::Row;
use super::{Medium, Narrator, Process};
use crate::journal::wording;
use crate::notation::values;
use crate::oracle::sealed;
use crate::spec::fixtures::{Arrival, PeerSpec, Timeline, one_peer};
use crate::spec::{parameters, requirements};
use crate::trace::{Moment, Step};
use crate::virtual_time::{FirstProbes, Playback, config};

/// The node's address, unless it is a process.
const NODE: &str = "127.0.0.1:9000";

impl Narrator<'_> {
    /// Returns the rows before the first step. `playback` is absent for a plan.
    pub(super) fn start(&self, playback: Option<&Playback>) -> Vec<Row> {
        let began = Moment::at(playback.map_or(0, |playback| playback.began_ms));
        let mut steps = vec![self.introduction(began), self.settings()];
        steps.extend(self.writes_at_start().map(Step::setup));
        let peers = self.peers().into_iter();
        steps.extend(
            peers.map(|step| if self.has_only_usual_seeds() { step.usual() } else { step }),
        );
        steps.extend(self.envelope());
        steps.extend(self.exceptions());
        steps.push(self.conduct());

        let row = |step| Row::new(Some(began), step);
        let mut rows = Vec::from_iter(steps.into_iter().map(row));

        if self.seeds().is_empty() {
            return rows;
        }
        match playback {
            None => {
                rows.push(row(Step::setup("the steps begin once the node has probed its seeds")))
            }
            Some(Playback { first_probes: Some(probes), .. }) => {
                rows.push(Row::new(Some(Moment::at(probes.at_ms)), self.first_probes(probes)));
            }
            Some(_) => {}
        }
        rows
    }

    /// Returns whether the names of the seeds say all about the peers.
    fn has_only_usual_seeds(&self) -> bool {
        let peers = &self.script.peers;
        let addresses = peers.iter().map(|peer| peer.address.to_string());
        !peers.is_empty() && self.are_names_enough() && addresses.eq(self.seeds())
    }

    fn are_names_enough(&self) -> bool {
        let peers = &self.script.peers;
        self.named_peers().len() == peers.len()
            && peers.iter().all(|peer| peer.address.ip() == Ipv4Addr::LOCALHOST)
    }

    fn introduction(&self, began: Moment) -> Step {
        let id = values::string(self.node_id());
        let t = self.script.wall;
        let start = match &self.medium {
            Medium::Adapter { .. } => {
                format!("the node {id} starts at {NODE}; its wall clock and `updated` are T = {t}")
            }
            Medium::Udp { process: None, .. } => format!(
                "the node {id} starts as a process; T is its `updated`, and each run replaces its \
                 address {NODE} and all others with free ones"
            ),
            Medium::Udp { process: Some(process), .. } => format!(
                "the node {id} at {} sends its first datagram; its `updated` is T = {t}, and its \
                 wall clock shows {}",
                process.address,
                values::timestamp(process.first_timestamp, t)
            ),
        };
        let brief = match &self.medium {
            Medium::Udp { process: Some(Process { address, first_timestamp, .. }), .. } => {
                let clock = values::timestamp(*first_timestamp, t);
                format!("the node {id} at {address}, whose clock shows {clock} at {began}")
            }
            _ => format!("the node {id} at {NODE}"),
        };
        Step::setup(format!("{start}; the case needs {}", self.profiles())).in_brief(brief)
    }

    fn profiles(&self) -> String {
        let mut profiles = vec!["core"];
        let of_steps = self.steps().iter().filter_map(|step| step.requirement.as_deref());
        let rules = of_steps.chain([self.rule]).filter_map(requirements::find);
        profiles.extend(rules.map(|rule| rule.profile.as_str()));
        if self.script.config.contains_key("keys") {
            profiles.push("sealed");
        }
        if let Medium::Udp { profiles: further, .. } = &self.medium {
            profiles.extend(further);
        }

        profiles.sort_unstable();
        profiles.dedup();
        let noun = if profiles.len() == 1 { "profile" } else { "profiles" };
        format!("the {noun} {}", profiles.join(", "))
    }

    fn settings(&self) -> Step {
        let config = &self.script.config;
        let seeds = self.seeds();
        let mut settings = vec![match &seeds[..] {
            [] => "no seeds".to_owned(),
            _ => format!("seeds [{}]", self.names(&seeds)),
        }];
        for (name, value) in config {
            match (name.as_str(), value) {
                ("seeds" | "nodeId", _) => {}
                ("keys", Value::String(text)) => {
                    settings.push(format!("key file {}", key_file(text)));
                }
                _ => settings.push(format!("{name} {}", values::json(value, None))),
            }
        }
        let defaults = self.named_defaults();
        let brief = [&settings[..], &defaults].concat().join(", ");
        if let Medium::Adapter { random_seed: Some(seed) } = self.medium {
            settings.push(format!("randomSeed {seed}"));
        }

        let mut sentence = format!("settings: {}; the rest are defaults", settings.join(", "));
        if !defaults.is_empty() {
            sentence += &format!(", so {}", defaults.join(" and "));
        }
        Step::setup(sentence).in_brief(brief)
    }

    /// Returns the values of the parameters that the rule names and the script does not set.
    fn named_defaults(&self) -> Vec<String> {
        let sentence = requirements::find(self.rule).map_or("", |rule| rule.sentence.as_str());
        let mut defaults = Vec::new();
        for parameter in parameters::all() {
            let is_named = sentence.contains(&format!("`{}`", parameter.name));
            if is_named && !self.script.config.contains_key(parameter.name) {
                defaults.push(format!("{} is {}", parameter.name, parameter.default));
            }
        }
        defaults
    }

    fn seeds(&self) -> Vec<String> {
        let Timeline { config, peers, .. } = self.script;
        match config.get("seeds").and_then(Value::as_array) {
            Some(seeds) => seeds.iter().filter_map(Value::as_str).map(str::to_owned).collect(),
            None => peers.iter().map(|peer| peer.address.to_string()).collect(),
        }
    }

    /// A process takes its writes from its command line.
    fn writes_at_start(&self) -> Option<String> {
        let writes = self.steps().iter().filter_map(|step| step.set.as_ref());
        let writes = Vec::from_iter(writes.map(super::inputs::write));
        (self.is_over_udp() && !writes.is_empty())
            .then(|| format!("by its command line, the node {} at its start", writes.join(", ")))
    }

    /// Says who the peers are, and what every peer does.
    pub(super) fn peers(&self) -> Vec<Step> {
        let peers = &self.script.peers;
        if peers.is_empty() {
            return vec![Step::setup("no address answers the node")];
        }

        let roster = format!("peers: {}", roster(peers));
        let whole = Step::setup(format!("{roster}; no other address answers"));
        let names = list(&Vec::from_iter(peers.iter().map(|peer| peer.id.clone())));
        let brief = if self.are_names_enough() { format!("peers: {names}") } else { roster };
        let answer = if peers.iter().all(|peer| peer.answers) {
            " (they answer probes)"
        } else {
            " (they answer probes, unless noted)"
        };
        let conduct = "by default, a peer answers each probe at once with PONG \
            {\"pingId\":…,\"metadata\":{}}, plus \"heartbeats\":{} for a GOSSIP, ignores SYNC \
            requests, and sends nothing else";
        vec![whole.in_brief(brief + answer), Step::setup(conduct).usual()]
    }

    /// Says how some peers differ from the defaults.
    pub(super) fn exceptions(&self) -> Vec<Step> {
        let peers = &self.script.peers;
        let usual = config(json!(one_peer()[0]));
        let differences = |peer: &PeerSpec| {
            let mut fields = config(json!(peer));
            fields.retain(|name, value| {
                !["id", "address"].contains(&name.as_str()) && usual.get(name) != Some(value)
            });
            fields
        };

        let mut steps = Vec::new();
        for alike in peers.chunk_by(|one, next| differences(one) == differences(next)) {
            let fields = differences(&alike[0]);
            if !fields.is_empty() {
                let addresses = Vec::from_iter(alike.iter().map(|peer| peer.address.to_string()));
                let each = if alike.len() == 1 { "" } else { "each of " };
                let names = self.names(&addresses);
                let sentence = format!("{each}{names} {}", self.traits(&fields));
                steps.push(Step::setup(format!("but {sentence}")).in_brief(sentence));
            }
        }
        steps
    }

    /// Says what these fields make a peer do.
    pub(super) fn traits(&self, fields: &Map<String, Value>) -> String {
        let traits = fields.iter().map(|(name, value)| self.one_trait(name, value));
        Vec::from_iter(traits).join(", and ")
    }

    fn one_trait(&self, name: &str, value: &Value) -> String {
        let shown = self.json(value);
        match (name, value) {
            ("id", _) => format!("has the id {shown}"),
            ("updated", _) => format!("has `updated` {shown}"),
            ("metadata", _) => format!("has the metadata {shown} in its automatic PONGs"),
            ("answers", Value::Bool(true)) => "answers probes".to_owned(),
            ("answers", _) => "answers nothing by itself".to_owned(),
            ("clock", _) => match value.as_i64().unwrap_or_default() {
                0 => "has the same wall clock as the node".to_owned(),
                ms @ 1.. => format!("has a wall clock {ms} ms ahead of the node's"),
                ms => format!("has a wall clock {} ms behind the node's", ms.unsigned_abs()),
            },
            ("run" | "lease", Value::Null) => format!("has no `{name}` in its automatic replies"),
            ("run", _) => format!("has \"run\":{shown} in the envelope of its automatic replies"),
            ("lease", _) => format!("has \"lease\":{shown} in the envelope of its automatic PONGs"),
            ("source", Value::String(source)) => {
                format!("sends its automatic replies from the UDP source address {source}")
            }
            ("sync", Value::Null) => "ignores SYNC requests".to_owned(),
            ("sync", Value::Object(responses)) => {
                let mut sentence =
                    "responds to each SYNC request at once with its prefix".to_owned();
                for (prefix, data) in responses {
                    let prefix = values::string(prefix);
                    sentence += &format!(", plus {} for the prefix {prefix}", self.json(data));
                }
                sentence + if responses.is_empty() { " and no entries" } else { "" }
            }
            _ => format!("{} {name}", values::UNKNOWN),
        }
    }

    /// Says what the messages of the script and the replies of the peers have in common.
    fn envelope(&self) -> Option<Step> {
        let Timeline { config, peers, steps, .. } = self.script;
        let has_message = |arrival: &Arrival| arrival.message.is_some();
        if peers.is_empty()
            && !steps.iter().filter_map(|step| step.receive.as_ref()).any(has_message)
        {
            return None;
        }

        let usual = "by default, a peer's message is uncompressed, and its envelope has only \
            protocolVersion 1, the sender's id and address, `updated` T, and as timestamp the \
            sender's wall clock, which equals the node's";
        let sealing = "peers seal each message with the first key at its timestamp, unless a step \
            gives the datagram's bytes";
        Some(if config.contains_key("keys") {
            Step::setup(format!("{usual}; {sealing}")).in_brief(sealing)
        } else {
            Step::setup(usual).usual()
        })
    }

    /// Says what the player does between the lines.
    fn conduct(&self) -> Step {
        let sentence = match self.medium {
            Medium::Adapter { .. } => {
                "time is virtual: the node's due timers and the peers' replies finish before the \
                 next line"
            }
            Medium::Udp { .. } => {
                "time is real: the suite reads the node's state with further probes and SYNC \
                 requests, from a peer or a new member \"observer\"; a peer that has answered before \
                 repeats that answer's envelope, so a read is no new sign of life; no expectation \
                 counts the replies"
            }
        };
        Step::setup(sentence).usual()
    }

    fn first_probes(&self, probes: &FirstProbes) -> Step {
        let names = |addresses: &[&SocketAddr]| {
            self.names(&Vec::from_iter(addresses.iter().map(ToString::to_string)))
        };
        let peers = &self.script.peers;
        let answers = |address: &&SocketAddr| {
            peers.iter().any(|peer| peer.address == **address && peer.answers)
        };
        let (answered, unanswered): (Vec<_>, Vec<_>) = probes.to.iter().partition(answers);

        let mut sentence = match (&answered[..], &unanswered[..]) {
            ([], []) => "the node has probed no seed yet".to_owned(),
            (_, []) => format!("the node has probed {}, and has been answered", names(&answered)),
            ([], _) => format!("the node has probed {}, without an answer", names(&unanswered)),
            _ => format!(
                "the node has probed {}, and has been answered; it has probed {} without an answer",
                names(&answered),
                names(&unanswered)
            ),
        };
        let mut is_usual = unanswered.is_empty() && !answered.is_empty();
        match self.medium {
            Medium::Adapter { .. } if probes.at_ms > 0 => {
                sentence += "; its wall clock has stood still at T until now";
                is_usual = false;
            }
            Medium::Udp { process: Some(process), .. }
                if process.gets_answers_twice && !answered.is_empty() =>
            {
                sentence += "; in case a busy node has lost those answers, this attempt sends \
                    them twice, so the node may log pong.unsolicited";
            }
            _ => {}
        }
        if is_usual {
            Step::setup(sentence).in_brief("the seeds answer probes")
        } else {
            Step::action(sentence)
        }
    }

    /// Returns the names of addresses.
    pub(super) fn names(&self, addresses: &[String]) -> String {
        list(&Vec::from_iter(addresses.iter().map(|address| self.name(address))))
    }
}

/// Quotes a key file. Its keys are hidden if it has even half of one of the suite's own keys. Any
/// other key is public test data, whose digits can be what a vector is about.
pub fn key_file(text: &str) -> String {
    let lower_case = text.to_lowercase();
    let has_own_key = (0..sealed::OWN_KEYS).map(sealed::key_line).any(|line| {
        let (first, second) = line.trim().split_at(line.len() / 2);
        lower_case.contains(first) || lower_case.contains(second)
    });
    if has_own_key { values::text(&wording::key_file(text)) } else { values::string(text) }
}

/// Returns the id and the address of each peer.
fn roster(peers: &[PeerSpec]) -> String {
    let follows = |one: &PeerSpec, next: &PeerSpec| {
        are_consecutive(&one.id, &next.id)
            && are_consecutive(&one.address.to_string(), &next.address.to_string())
    };
    let id = |peer: &PeerSpec| values::string(&peer.id);

    let mut parts = Vec::new();
    for run in peers.chunk_by(follows) {
        match run {
            [first, .., last] if run.len() >= MIN_RANGE => parts.push(format!(
                "{} to {} at {} to {}",
                id(first),
                id(last),
                first.address,
                last.address
            )),
            _ => parts.extend(run.iter().map(|peer| format!("{} at {}", id(peer), peer.address))),
        }
    }
    parts.join(", ")
}
