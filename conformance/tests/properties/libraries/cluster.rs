//! The nodes' settings, files and network.

use std::collections::BTreeMap;
use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use conformance_runner::implementation::node::key_file::KeyFile;
use conformance_runner::implementation::node::process::free_port;
use conformance_runner::implementation::reference::Reference;
use conformance_runner::interop::relay::{Faults, Partition, Record, Relay, Role};
use conformance_runner::oracle::{Extensions, sealed};
use conformance_runner::udp::LOCALHOST;
use conformance_runner::verdict::MessageKind;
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

/// A node listens on its own port, but its peers know only the port of the relay in front of it.
#[derive(Clone, Copy)]
struct Ports {
    own: u16,
    relayed: u16,
}

/// Dropping a cluster kills its nodes.
pub struct Cluster<'a> {
    applications: &'a Applications,
    pace: Pace,
    settings: BTreeMap<Language, Settings>,
    joining: Joining,
    relay: Relay,
    /// The faults that the relay currently injects.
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
        let random_seed = 1;
        let relay = Relay::start(random_seed).unwrap();
        let directory = TempDir::new().unwrap();
        let key_file = (program.is_encrypted && can_encrypt(program)).then(|| KeyFile::new(&[0]));

        let mut ports = BTreeMap::new();
        for node in program.languages() {
            let own = free_port(SocketAddr::from((LOCALHOST, 0))).unwrap();
            let relayed = relay.add(Role::Node(node as usize), (LOCALHOST, own).into()).unwrap();
            ports.insert(node, Ports { own, relayed: relayed.port() });
        }

        let settings_of = |node: Language| Settings {
            node_id: node.node_id(),
            cluster: "properties".to_owned(),
            port: ports[&node].own,
            advertised_port: ports[&node].relayed,
            seed_ports: seed_ports(node, &ports, program.joining),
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
        let settings = ports.keys().map(|&node| (node, settings_of(node))).collect();

        let cluster = Self {
            applications,
            pace,
            settings,
            joining: program.joining,
            relay,
            faults: Faults::default(),
            _files: (directory, key_file),
        };
        for node in program.languages() {
            cluster.create(node)?;
        }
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

    /// Tells the Java node about its peers, if the program has it join in this way.
    fn add_nodes_if(&self, joining: Joining, node: Language) -> Result<(), Failure> {
        if node != Language::Java || self.joining != joining {
            return Ok(());
        }

        for (peer, settings) in self.settings.iter().filter(|(peer, _)| **peer != node) {
            let call = Call::AddNode { id: peer.node_id(), port: settings.advertised_port };
            self.applications.ask::<()>(node, &call)?;
        }
        Ok(())
    }

    /// Returns the messages of one type that a node has sent so far.
    pub fn messages(&self, node: Language, kind: MessageKind) -> Vec<Value> {
        let sent = self.relay.records(|record| record.from == Role::Node(node as usize));
        sent.iter()
            .filter_map(Record::message)
            .filter(|message| kind.covers(message.kind))
            .map(|message| message.json)
            .collect()
    }

    /// Partitions a node from its peers until [`Self::heal`].
    pub fn isolate(&mut self, node: Language) {
        let inside = node as usize..node as usize + 1;
        let partition = Some(Partition { inside, heals_from_inside: false });
        self.set_faults(Faults { partition, ..self.faults.clone() });
    }

    /// Drops, duplicates and delays datagrams until [`Self::heal`].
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
        let is_answer =
            |record: &&Record| record.message().is_some_and(|message| message.kind.is_pong());
        let lease =
            |record: &Record| Extensions::of_datagram(&sealed::readable(&record.payload)).lease;

        for (&node, settings) in &self.settings {
            let sent = self.relay.records(|record| record.from == Role::Node(node as usize));
            let announced = sent.iter().rfind(is_answer).map(lease);
            Rule::Leases.require(announced == Some(settings.lease_ms), || {
                format!("{node:?} announces {announced:?} instead of {} ms", settings.lease_ms)
            })?;
        }
        Ok(())
    }

    /// Checks that the nodes, which have all stopped, left nothing behind.
    pub fn check_leftovers(&self) -> Result<(), Failure> {
        for (&node, settings) in &self.settings {
            self.pace.eventually(|| {
                let mut found: Vec<String> = self.applications.ask(node, &Call::Leftovers)?;
                if let Err(error) = UdpSocket::bind((LOCALHOST, settings.port)) {
                    found.push(format!("its port ({error})"));
                }
                Rule::Leftovers.require(found.is_empty(), || format!("{node:?} left {found:?}"))
            })?;
        }
        Ok(())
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

/// All nodes are each other's seeds, except for a Java node that joins through `addNode`. Each node
/// is its own seed too, as the manual recommends.
fn seed_ports(node: Language, ports: &BTreeMap<Language, Ports>, joining: Joining) -> Vec<u16> {
    let uses_seeds = |node| node != Language::Java || joining == Joining::Seeds;
    let is_seed = |peer| peer == node || (uses_seeds(peer) && uses_seeds(node));
    ports.iter().filter(|(peer, _)| is_seed(**peer)).map(|(_, ports)| ports.relayed).collect()
}

/// The Python node needs an optional package for encryption.
fn can_encrypt(program: &Program) -> bool {
    if program.nodes.contains_key(&Language::Python)
        && let Some(missing) = Reference::Python.unavailable_profile()
    {
        eprintln!("playing without encryption, because {}", missing.reason);
        return false;
    }
    true
}
