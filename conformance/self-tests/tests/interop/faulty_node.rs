//! Nodes with one deliberate bug each. They run the Rust state machine on a thread, and the bug
//! alters the datagrams on their way in or out.

use std::collections::HashMap;
use std::net::{SocketAddr, UdpSocket};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use conformance_runner::implementation::{
    Launcher, NodeProcess, NodeSettings, NotLaunched, Timing,
};
use conformance_runner::oracle::{frame, sealed};
use conformance_runner::spec::message::wall_ms;
use mumbai_gossip::protocol::{Machine, Now};
use mumbai_gossip::sealed::Keyring;
use mumbai_gossip::{Config, State};
use serde_json::{Value, json};

use crate::node_socket;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// Discards the entries in every message that it receives.
    IgnoresEntries,
    /// Reads and writes digests with their hex digits reversed, as if it hashed differently.
    DifferentDigests,
    /// Never contacts a member again after marking it DEAD, although it still answers it.
    NeverRejoins,
    /// Keeps only 15 significant digits of the numbers in values that it receives.
    RoundsNumbers,
    /// Answers politely, but never reports a member or an entry.
    DoesNothing,
}

impl Launcher for Bug {
    fn launch(&self, settings: &NodeSettings) -> Result<Box<dyn NodeProcess>, NotLaunched> {
        let socket = node_socket::bind(settings.listen)
            .map_err(|error| NotLaunched::Failed(error.to_string()))?;
        let mut node = FaultyNode::new(*self, settings.clone(), socket);

        let signals = Arc::new(Signals::default());
        let thread = std::thread::spawn({
            let signals = Arc::clone(&signals);
            move || node.run(&signals)
        });
        Ok(Box::new(NodeThread { address: settings.listen, signals, thread: Some(thread) }))
    }

    fn timing(&self, settings: &NodeSettings) -> Timing {
        Timing::scaled(settings.gossip_interval_ms)
    }
}

#[derive(Default)]
struct Signals {
    terminate: AtomicBool,
    kill: AtomicBool,
}

struct FaultyNode {
    bug: Bug,
    settings: NodeSettings,
    socket: UdpSocket,
    machine: Machine,
    started: Instant,
    last_heard: HashMap<SocketAddr, Instant>,
}

impl FaultyNode {
    fn new(bug: Bug, settings: NodeSettings, socket: UdpSocket) -> Self {
        let mut config = Config::new(&settings.id, settings.advertise.unwrap_or(settings.listen));
        config.seeds.clone_from(&settings.seeds);
        config.keyring = keys(&settings);

        let timing = bug.timing(&settings);
        for (name, value) in [
            ("gossipInterval", timing.gossip_interval),
            ("suspectTimeout", timing.suspect_timeout),
            ("failureTimeout", timing.failure_timeout),
            ("verifyTimeout", timing.verify_timeout),
            ("reconnectInterval", timing.reconnect_interval),
            ("syncInterval", timing.sync_interval),
            // `has_given_up_on` relies on DEAD members staying in the list.
            ("deadRetention", 86_400_000),
        ] {
            config.parameters.set(name, value).unwrap();
        }

        let now = Now { wall: wall_ms(), mono: 0 };
        let mut machine = Machine::new(config, now, rand::random()).unwrap();
        for (key, value) in &settings.set {
            machine.set(now, key, value).unwrap();
        }
        for (key, value) in &settings.register {
            machine.register(now, key, value).unwrap();
        }

        Self { bug, settings, socket, machine, started: Instant::now(), last_heard: HashMap::new() }
    }

    fn now(&self) -> Now {
        Now { wall: wall_ms(), mono: u64::try_from(self.started.elapsed().as_millis()).unwrap() }
    }

    fn run(&mut self, signals: &Signals) {
        let mut buffer = vec![0; 65_536];
        while !signals.kill.load(Ordering::Relaxed) && !self.machine.has_left() {
            let wait = self.machine.wake().saturating_sub(self.now().mono).max(1);
            self.socket.set_read_timeout(Some(Duration::from_millis(wait))).unwrap();
            if let Ok((length, source)) = self.socket.recv_from(&mut buffer) {
                self.receive(source, &buffer[..length]);
            }

            if let Some(keyring) = keys(&self.settings) {
                self.machine.replace_keys(keyring).unwrap();
            }
            self.machine.tick(self.now());
            if signals.terminate.load(Ordering::Relaxed) {
                self.machine.leave(self.now());
            }

            for transmit in self.machine.take_effects().sent {
                self.send(transmit.to, transmit.datagram);
            }
        }
    }

    fn receive(&mut self, source: SocketAddr, datagram: &[u8]) {
        self.last_heard.insert(source, Instant::now());
        let datagram = edit(datagram, |data| match self.bug {
            Bug::IgnoresEntries => clear(data, "localData"),
            Bug::DifferentDigests => reverse_digests(data),
            Bug::NeverRejoins | Bug::DoesNothing => {}
            Bug::RoundsNumbers => data.get_mut("localData").into_iter().for_each(round_numbers),
        });
        // The machine counts the datagrams that it rejects, and there is nothing else to do.
        let _ = self.machine.receive(self.now(), source, &datagram);
    }

    fn send(&self, to: SocketAddr, datagram: Vec<u8>) {
        let datagram = match self.bug {
            Bug::NeverRejoins if self.has_given_up_on(to) => return,
            Bug::DifferentDigests => edit(&datagram, reverse_digests),
            Bug::DoesNothing => edit(&datagram, |data| {
                clear(data, "heartbeats");
                clear(data, "localData");
            }),
            _ => datagram,
        };
        let _ = self.socket.send_to(&datagram, to);
    }

    /// Returns whether the member is DEAD and has been silent for more than two gossip rounds. The
    /// node therefore still answers a DEAD member that contacts it, but never makes contact itself.
    fn has_given_up_on(&self, address: SocketAddr) -> bool {
        let round = Duration::from_millis(self.settings.gossip_interval_ms);
        self.machine.member_state(address) == Some(State::Dead)
            && self.last_heard.get(&address).is_none_or(|heard| heard.elapsed() > 2 * round)
    }
}

/// Reads the key file twice, because a read during a write can join the halves of two keys.
fn keys(settings: &NodeSettings) -> Option<Keyring> {
    let read = || std::fs::read_to_string(settings.key_file.as_ref()?.path()).ok();
    let text = read()?;
    if read()? == text { text.parse().ok() } else { None }
}

/// Where the header of a sealed datagram has the id of its key.
const KEY_ID: Range<usize> = 1..5;

/// Changes the `data` of the message in a datagram, which may be compressed or encrypted.
fn edit(datagram: &[u8], change: impl FnOnce(&mut Value)) -> Vec<u8> {
    let text = frame::text_of(&sealed::readable(datagram)).map(|(_, text)| text);
    let Ok(original) = serde_json::from_slice::<Value>(&text.unwrap_or_default()) else {
        return datagram.to_vec();
    };

    let mut message = original.clone();
    change(&mut message["data"]);
    if message == original {
        return datagram.to_vec();
    }

    // If the datagram was sealed, seal the new text with the same key.
    let text = message.to_string().into_bytes();
    match sealed::own_keys().iter().find(|key| datagram[KEY_ID] == key.id()) {
        Some(key) => key.seal(&text, sealed::time(datagram)),
        None => text,
    }
}

fn clear(data: &mut Value, field: &str) {
    if let Some(items) = data.get_mut(field) {
        *items = json!({});
    }
}

fn reverse_digests(data: &mut Value) {
    let Some(Value::Object(digests)) = data.get_mut("digests") else { return };
    for digest in digests.values_mut() {
        *digest = json!(digest.as_str().unwrap().chars().rev().collect::<String>());
    }
}

fn round_numbers(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(round_numbers),
        Value::Object(fields) => fields.values_mut().for_each(round_numbers),
        Value::Number(number) => {
            let exact = number.as_f64().unwrap();
            let rounded: f64 = format!("{exact:.14e}").parse().unwrap();
            if rounded != exact && rounded.is_finite() {
                *value = json!(rounded);
            }
        }
        _ => {}
    }
}

struct NodeThread {
    address: SocketAddr,
    signals: Arc<Signals>,
    thread: Option<JoinHandle<()>>,
}

impl NodeProcess for NodeThread {
    fn address(&self) -> SocketAddr {
        self.address
    }

    fn is_running(&mut self) -> bool {
        self.thread.as_ref().is_some_and(|thread| !thread.is_finished())
    }

    fn terminate(&mut self, _deadline: Duration) -> Option<i32> {
        self.signals.terminate.store(true, Ordering::Relaxed);
        let has_panicked = self.thread.take()?.join().is_err();
        Some(i32::from(has_panicked))
    }

    fn kill(&mut self) {
        self.signals.kill.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // A panic on that thread has been printed, and `is_running` has reported it.
            let _ = thread.join();
        }
    }

    fn unexpected_exit(&mut self) -> Option<String> {
        // `terminate` and `kill` take the thread.
        self.thread.as_ref()?.is_finished().then(|| "its thread panicked".to_owned())
    }

    fn log_tail(&self) -> String {
        "a faulty node has no log".to_owned()
    }
}

impl Drop for NodeThread {
    fn drop(&mut self) {
        self.kill();
    }
}
