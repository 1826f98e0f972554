//! The application that embeds the Rust library.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mumbai_gossip::sealed::Keyring;
use mumbai_gossip::wire::{self, CanonicalJson, Reason};
use mumbai_gossip::{Config, Node, NodeError, StartError, State, Subscription};
use serde_json::{Map, Value, json};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{Call, Outcome, Settings};
use crate::libraries::native::AsRust;
use crate::libraries::reading::{Change, Entry, Member, Reading, View};
use crate::libraries::values::Conversions;

/// A view to which a background task adds the changes of a subscription.
type Watcher = Arc<Mutex<View>>;

pub struct Application {
    runtime: Runtime,
    settings: Option<Settings>,
    /// The prefixes to watch after each start.
    prefixes: Vec<String>,
    run: Option<Run>,
}

/// One run of the node. A `Node` cannot start again, so each start creates a new one.
struct Run {
    node: Arc<Node>,
    /// The tasks that feed the key watchers.
    tasks: JoinSet<()>,
    lease: Duration,
    key_watchers: Vec<Watcher>,
    member_watcher: Watcher,
}

impl Application {
    pub fn new() -> Self {
        let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
        Self { runtime, settings: None, prefixes: Vec::new(), run: None }
    }

    pub fn handle(&mut self, call: &Call) -> Outcome {
        match call {
            Call::Create(settings) => {
                self.settings = Some(settings.clone());
                self.prefixes = vec![String::new()];
            }
            Call::Start => return self.start(),
            Call::Kill => {
                if let Some(run) = self.run.take() {
                    self.runtime.block_on(run.kill());
                }
            }
            Call::Watch { prefix } => {
                self.prefixes.push(prefix.clone());
                if let Some(run) = &mut self.run {
                    self.runtime.block_on(async { run.watch_keys(prefix) });
                }
            }
            Call::Race { threads } => return Outcome::Returned(json!(self.race(threads))),
            Call::Leftovers => {
                let tasks = self.runtime.metrics().num_alive_tasks();
                return Outcome::Returned(json!(vec!["a Tokio task"; tasks]));
            }
            call => return self.call_node(call),
        }
        Outcome::Returned(Value::Null)
    }

    fn start(&mut self) -> Outcome {
        let settings = self.settings.as_ref().expect("Create comes first");
        let node = match self.runtime.block_on(start_node(settings)) {
            Ok(node) => node,
            Err(StartError::Bind { why, .. }) if why.kind() == ErrorKind::AddrInUse => {
                return Outcome::PortInUse;
            }
            Err(error) => return Outcome::Threw(error.to_string()),
        };

        let lease = Duration::from_millis(settings.lease_ms);
        match self.runtime.block_on(Run::follow(node, lease, &self.prefixes)) {
            Ok(run) => {
                self.run = Some(run);
                Outcome::Returned(Value::Null)
            }
            Err(error) => outcome(Err(error)),
        }
    }

    fn race(&self, threads: &[Vec<Call>]) -> Vec<Vec<Outcome>> {
        let run = |calls: &[Call]| calls.iter().map(|call| self.call_node(call)).collect();
        std::thread::scope(|scope| {
            let running =
                Vec::from_iter(threads.iter().map(|calls| scope.spawn(move || run(calls))));
            running.into_iter().map(|thread| thread.join().unwrap()).collect()
        })
    }

    fn call_node(&self, call: &Call) -> Outcome {
        match &self.run {
            Some(run) => outcome(self.runtime.block_on(run.call(call))),
            None => Outcome::Stopped,
        }
    }
}

fn outcome(result: Result<Value, NodeError>) -> Outcome {
    match result {
        Ok(result) => Outcome::Returned(result),
        Err(NodeError::Stopped) => Outcome::Stopped,
        Err(why @ NodeError::NotLoaded { .. }) => Outcome::Threw(why.to_string()),
        Err(NodeError::Refused(reason)) => Outcome::Refused(reason.code().to_owned()),
    }
}

async fn start_node(settings: &Settings) -> Result<Node, StartError> {
    let address = |port: u16| SocketAddr::from(([127, 0, 0, 1], port));

    let mut config = Config::new(&settings.node_id, address(settings.advertised_port));
    config.cluster.clone_from(&settings.cluster);
    config.keyring = settings.key_file.as_ref().map(|path| Keyring::from_file(path).unwrap());
    config.metadata = CanonicalJson::from_value(&settings.metadata).unwrap();
    for (name, value) in &settings.parameters {
        config.parameters.set(name, *value).unwrap();
    }

    let mut builder = Node::builder(config)
        .listen(address(settings.port))
        .state_dir(&settings.state_dir)
        .lease(Duration::from_millis(settings.lease_ms));
    for &port in &settings.seed_ports {
        builder = builder.seed(address(port).to_string());
    }
    builder.start().await
}

impl Run {
    /// Subscribes to the members and to each prefix of a node that has just started.
    async fn follow(node: Node, lease: Duration, prefixes: &[String]) -> Result<Self, NodeError> {
        let member_watcher = watch_members(&node).await?;
        let mut run = Self {
            node: Arc::new(node),
            tasks: JoinSet::new(),
            lease,
            key_watchers: Vec::new(),
            member_watcher,
        };
        for prefix in prefixes {
            run.watch_keys(prefix);
        }
        Ok(run)
    }

    /// Reads in the background, because the read waits for a peer that may start later.
    fn watch_keys(&mut self, prefix: &str) {
        let changes = self.node.watch_keys(prefix);
        let view = watcher(View::getter("watch_keys", prefix, Map::new()));
        self.key_watchers.push(Arc::clone(&view));

        let node = Arc::clone(&self.node);
        let prefix = prefix.to_owned();
        self.tasks.spawn(async move {
            // A stopped node has nothing to watch, and the next start subscribes again.
            let Ok(()) = node.loaded().await else { return };
            let Ok(first) = node.entries(&prefix).await else { return };
            view.lock().unwrap().values = View::getter("", "", first).values;
            record(view, changes, |event| change(event.key, event.before, event.after)).await;
        });
    }

    async fn kill(mut self) {
        self.tasks.shutdown().await;
        Arc::into_inner(self.node).expect("only the tasks share the node").kill().await;
    }

    async fn call(&self, call: &Call) -> Result<Value, NodeError> {
        let node = &self.node;
        match call.clone() {
            Call::Stop { timeout_ms } => {
                let _is_confirmed = node.stop_confirmed(Duration::from_millis(timeout_ms)).await;
            }
            Call::AwaitLoad { timeout_ms } => {
                let _ = timeout(Duration::from_millis(timeout_ms), node.loaded()).await;
                return Ok(json!(node.is_loaded().await?));
            }
            Call::Flush { timeout_ms } => {
                return Ok(json!(node.flush(Duration::from_millis(timeout_ms)).await.is_ok()));
            }
            Call::Set { key, value } => node.try_set(key, value).await?,
            Call::Register { key, value } if self.lease.is_zero() => {
                node.try_register(key, value).await?;
            }
            Call::Register { key, value } => {
                node.try_register_leased(key, value, self.lease).await?
            }
            Call::Delete { key } => {
                return match node.delete(key).await {
                    Err(NodeError::Refused(Reason::EntryUnknown)) => Ok(json!(false)),
                    result => result.map(|()| json!(true)),
                };
            }
            Call::SetNative { key, native } => {
                // What `serde_json` cannot convert never reaches the node.
                let value =
                    serde_json::to_value(AsRust(&native)).map_err(|_| Reason::EntryShape)?;
                node.try_set(key, value).await?;
            }
            Call::Get { key } => return Ok(json!(node.visible_entry(key).await?.map(entry))),
            Call::Convert { key, .. } => {
                let digits = node.get(key).await?.as_ref().and_then(digits);
                return Ok(json!(Conversions { digits, ..Conversions::default() }));
            }
            Call::Read { keys, prefixes } => return Ok(json!(self.read(&keys, &prefixes).await?)),
            other => panic!("{other:?} cannot be part of a race"),
        }
        Ok(Value::Null)
    }

    async fn read(&self, keys: &[String], prefixes: &[String]) -> Result<Reading, NodeError> {
        let node = &self.node;
        let mut by_key = Map::new();
        for key in keys {
            if let Some(value) = node.get(key).await? {
                by_key.insert(key.clone(), value);
            }
        }

        let mut key_views = vec![View::getter("get", "", by_key)];
        for prefix in prefixes {
            key_views.push(View::getter("entries", prefix, node.entries(prefix).await?));
        }
        key_views.extend(self.key_watchers.iter().map(|view| view.lock().unwrap().clone()));

        let entries = node.visible_entries("").await?.into_iter();
        let members = node.members().await?.into_values().map(|member| {
            let metadata = member.metadata.to_value();
            (member.id, Member { state: state(member.state), metadata })
        });
        let statistics = node.statistics().await?;
        let member_views = vec![self.member_watcher.lock().unwrap().clone()];

        Ok(Reading {
            entries: entries.map(|found| (found.key.clone(), entry(found))).collect(),
            members: members.collect(),
            entry_count: Some(statistics.entries),
            alive_count: Some(statistics.alive),
            key_views,
            member_views,
            is_ready: node.is_loaded().await? && node.is_synchronized().await?,
        })
    }
}

async fn watch_members(node: &Node) -> Result<Watcher, NodeError> {
    let changes = node.watch_members();
    let members =
        node.members().await?.into_values().map(|member| (member.id, state(member.state)));
    let view = watcher(View::getter("watch_members", "", BTreeMap::from_iter(members)));
    tokio::spawn(record(Arc::clone(&view), changes, |event| {
        change(event.id, event.before.map(state), event.after.map(state))
    }));
    Ok(view)
}

fn watcher(first: View) -> Watcher {
    Arc::new(Mutex::new(View { changes: Some(Vec::new()), ..first }))
}

/// Adds a subscription's changes to a view, until the subscription ends.
async fn record<T>(view: Watcher, mut changes: Subscription<T>, convert: fn(T) -> Change) {
    while let Some(Ok(change)) = changes.next().await {
        view.lock().unwrap().changes.get_or_insert_default().push(convert(change));
    }
}

fn change(key: String, before: Option<Value>, after: Option<Value>) -> Change {
    let deleted = after.is_none();
    Change { key, before: before.unwrap_or_default(), after: after.unwrap_or_default(), deleted }
}

fn entry(entry: Arc<wire::Entry>) -> Entry {
    let writer = entry.source_node.to_string();
    Entry { value: entry.value.to_value(), writer, timestamp: entry.timestamp }
}

fn state(state: State) -> Value {
    json!(format!("{state:?}").to_uppercase())
}

/// Prints a number without an exponent. Below 10^21, a float prints the digits of its JSON text.
fn digits(value: &Value) -> Option<String> {
    let number = value.as_number()?;
    let float = if number.is_f64() { number.as_f64() } else { None };
    Some(match float {
        Some(float) if float.abs() >= 1e21 => format!("{float:.0}"),
        Some(float) => float.to_string(),
        None => number.to_string(),
    })
}
