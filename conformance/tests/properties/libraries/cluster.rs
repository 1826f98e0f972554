//! The nodes' settings, files and network.

use std::collections::BTreeMap;
use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use conformance::implementation::node::key_file::KeyFile;
use conformance::implementation::node::process::free_port;
use conformance::implementation::reference::Reference;
use conformance::interop::relay::{Faults, Partition, Record, Relay, Role};
use conformance::oracle::{Extensions, sealed};
use conformance::udp::LOCALHOST;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::application::{Applications, Call, Language, Outcome, Settings};
use super::failure::{Failure, Rule};
use super::pace::Pace;
use super::program::{Joining, Lease, Program};

pub const GOSSIP_INTERVAL_MS: u64 = 40;
pub const FAILURE_TIMEOUT_MS: u64 = 800;

/// In milliseconds, before the slowdown. No rule fails if a node misses a timeout now and then.
const PARAMETERS: [(&str, u64); 7] = [
    ("gossipInterval", GOSSIP_INTERVAL_MS),
    ("suspectTimeout", 600),
    ("failureTimeout", FAILURE_TIMEOUT_MS),
    ("verifyTimeout", 600),
    ("reconnectInterval", 80),
    ("syncInterval", 80),
    ("broadcastInterval", 1),
];

/// Dropping a cluster kills its nodes.
pub struct Cluster<'a> {
    applications: &'a Applications,
    pace: Pace,
    settings: BTreeMap<Language, Settings>,
    joining: Joining,
    relay: Relay,
    faults: Faults,
    _files: (TempDir, Option<KeyFile>),
}

impl<'a> Cluster<'a> {
    /// Creates the program's nodes without starting them.
    pub fn new(
        program: &Program,
        applications: &'a Applications,
        pace: Pace,
    ) -> Result<Self, Failure> {
        let (relay, directory) = (Relay::start(1).unwrap(), TempDir::new().unwrap());
        let key_file = (program.is_encrypted && can_encrypt(program)).then(|| KeyFile::new(&[0]));
        let ports = |node: Language| {
            let port = free_port(SocketAddr::from((LOCALHOST, 0))).unwrap();
            let public = relay.add(Role::Node(node as usize), (LOCALHOST, port).into()).unwrap();
            (node, (port, public.port()))
        };
        let ports = BTreeMap::from_iter(program.languages().into_iter().map(ports));
        let joining = program.joining;
        let uses_seeds = |node| node != Language::Java || joining == Joining::Seeds;
        let settings = ports.iter().map(|(&node, &(port, advertised_port))| {
            let is_seed = |peer| peer != node && uses_seeds(peer) && uses_seeds(node);
            let seeds = ports.iter().filter(|(peer, _)| is_seed(**peer));
            let settings = Settings {
                node_id: node.node_id(),
                cluster: "properties".to_owned(),
                port,
                advertised_port,
                seed_ports: seeds.map(|(_, (_, public))| *public).collect(),
                state_dir: directory.path().join(node.node_id()),
                key_file: key_file.as_ref().map(|file| file.path().to_owned()),
                lease_ms: match program.nodes[&node].lease {
                    Lease::None => 0,
                    Lease::Short => pace.scale(100),
                    Lease::Long => 3_600_000,
                },
                metadata: json!({"language": node, "extra": program.metadata}),
                parameters: PARAMETERS.map(|(name, time)| (name, pace.scale(time))).into(),
            };
            (node, settings)
        });
        let (settings, faults) = (settings.collect(), Faults::default());
        let _files = (directory, key_file);
        let cluster = Self { applications, pace, settings, joining, relay, faults, _files };
        program.languages().into_iter().try_for_each(|node| cluster.create(node))?;
        Ok(cluster)
    }

    pub fn metadata(&self, node: Language) -> &Value {
        &self.settings[&node].metadata
    }

    /// Replaces a node with a new object that has the same state directory, as a new process would.
    pub fn create(&self, node: Language) -> Result<(), Failure> {
        self.applications.ask::<()>(node, &Call::Create(self.settings[&node].clone()))?;
        self.add_nodes_if(Joining::AddNodeBeforeStart, node)
    }

    pub fn start(&self, node: Language) -> Result<(), Failure> {
        // While another test starts a process, that process holds copies of all sockets here,
        // including one that a node has just closed.
        self.pace.eventually(|| match self.applications.call(node, &Call::Start)? {
            Outcome::Returned(_) => Ok(()),
            Outcome::PortInUse => Err(Rule::Leftovers.violated(format!("{node:?} keeps its port"))),
            other => Err(Rule::Returns.violated(format!("{node:?} reported {other:?} in start"))),
        })?;
        self.add_nodes_if(Joining::AddNodeAfterStart, node)
    }

    fn add_nodes_if(&self, joining: Joining, node: Language) -> Result<(), Failure> {
        if node != Language::Java || self.joining != joining {
            return Ok(());
        }
        self.settings.iter().filter(|(peer, _)| **peer != node).try_for_each(|(peer, settings)| {
            let call = Call::AddNode { id: peer.node_id(), port: settings.advertised_port };
            self.applications.ask(node, &call)
        })
    }

    /// Returns the messages of one type that a node has sent so far.
    pub fn messages(&self, node: Language, kind: &str) -> Vec<Value> {
        let sent = self.relay.records(|record| record.from == Role::Node(node as usize));
        sent.iter().filter_map(Record::message).filter(|it| it["type"] == kind).collect()
    }

    pub fn isolate(&mut self, node: Language) {
        let inside = node as usize..node as usize + 1;
        let partition = Some(Partition { inside, heals_from_inside: false });
        self.set_faults(Faults { partition, ..self.faults.clone() });
    }

    pub fn disturb(&mut self) {
        let max_delay = Duration::from_millis(30);
        self.set_faults(Faults { loss: 0.3, duplication: 0.3, max_delay, ..self.faults.clone() });
    }

    pub fn heal(&mut self) {
        self.set_faults(Faults::default());
    }

    fn set_faults(&mut self, faults: Faults) {
        self.relay.set_faults(faults.clone());
        self.faults = faults;
    }

    /// Reads each node's lease from its last answer, because no program outlasts a long lease.
    pub fn check_leases(&self) -> Result<(), Failure> {
        let is_answer = |record: &&Record| record.message().is_some_and(|it| it["type"] == "PONG");
        let lease =
            |record: &Record| Extensions::of_datagram(&sealed::readable(&record.payload)).lease;
        self.settings.iter().try_for_each(|(&node, settings)| {
            let sent = self.relay.records(|record| record.from == Role::Node(node as usize));
            let announced = sent.iter().rfind(is_answer).map(lease);
            Rule::Leases.require(announced == Some(settings.lease_ms), || {
                format!("{node:?} announces {announced:?} instead of {} ms", settings.lease_ms)
            })
        })
    }

    /// Checks that the nodes, which have all stopped, left nothing behind.
    pub fn check_leftovers(&self) -> Result<(), Failure> {
        self.settings.iter().try_for_each(|(&node, settings)| {
            self.pace.eventually(|| {
                let mut found: Vec<String> = self.applications.ask(node, &Call::Leftovers)?;
                let port = UdpSocket::bind((LOCALHOST, settings.port));
                found.extend(port.err().map(|error| format!("its port ({error})")));
                Rule::Leftovers.require(found.is_empty(), || format!("{node:?} left {found:?}"))
            })
        })
    }
}

impl Drop for Cluster<'_> {
    fn drop(&mut self) {
        for node in self.settings.keys() {
            // This can fail only after another failure, which is the one to report.
            drop(self.applications.call(*node, &Call::Kill));
        }
    }
}

/// The Python node needs an optional package for encryption.
fn can_encrypt(program: &Program) -> bool {
    let has_python = program.nodes.contains_key(&Language::Python);
    let missing = has_python.then(|| Reference::Python.unavailable_profile()).flatten();
    missing.inspect(|it| eprintln!("playing without encryption, because {}", it.reason)).is_none()
}
