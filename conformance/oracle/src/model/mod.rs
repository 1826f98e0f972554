//! A checker for version 1.2, which watches every input and output of one node.
//!
//! The model has no tick and makes no choices. It reads the node's choices from its output, keeps a
//! range for each number that it cannot see, and keeps a set of hypotheses about the exchanges. It
//! does not cover sealing, version 0 or saved state.
//!
//! | module | contents |
//! |---|---|
//! | `state` | the state of chapter 19, and what is uncertain about it |
//! | `checks` | the requirements, one file for each chapter; they only read the state |
//! | `freedoms` | each choice that the model leaves to the node, with the sentence that grants it |
//! | `steps` | the order in which one request is applied to the state and checked |
//! | [`history`] | the checks that datagrams alone can decide, without an adapter |
//!
//! Each rule is a [`Check`], named after its requirement. The crate's README explains how to add
//! one.

mod checks;
mod config;
mod duty;
mod few;
mod finding;
mod freedoms;
pub mod history;
mod ledger;
mod observation;
mod reads;
mod room;
mod spelling;
mod state;
mod steps;
mod stored;
mod time;
mod vetted;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

pub use self::config::BEHAVIOR_PROFILES;
use self::config::Config;
use self::duty::Duty;
pub use self::finding::{Check, Finding};
use self::ledger::Ledger;
pub use self::observation::{Input, Message, Response, Sent, State};
pub use self::reads::{Changes, Reads};
use self::state::node::Node;
use self::steps::Step;
pub use self::stored::Stored;
pub use self::time::Time;
pub use self::vetted::VETTED;

/// What the specification allows one node to do next.
///
/// The `clocks` of each call are the node's monotonic time and its wall clock, in milliseconds.
#[derive(Clone)]
pub struct Model {
    node: Node,
    ledger: Ledger,
}

impl Model {
    /// Creates the model of a node with this `config` of the adapter protocol. The model expects
    /// the behavior of the `implemented` profiles, but checks only the requirements of the
    /// `claimed` ones. The first step must be [`Input::Create`], at the same time.
    pub fn new(
        config: &Value,
        claimed: &[String],
        implemented: &[String],
        clocks: (Time, Time),
    ) -> Self {
        let node = Node::start(Config::read(config, implemented), clocks);
        Self { node, ledger: Ledger::new(claimed) }
    }

    /// Checks one request and its response, given the node's state afterwards. Returns the messages
    /// that the node sent.
    ///
    /// The caller must tick the node at each `wake`, unless it pauses the node. After a pause, the
    /// only input that may come before the tick is a PING, PONG, MEMBERSHIP or GOSSIP without entries.
    ///
    /// # Errors
    /// The first violation that can fail a run. The model cannot continue afterwards.
    pub fn step(
        &mut self,
        clocks: (Time, Time),
        input: &Input,
        response: &Response,
        state: &State,
    ) -> Result<Vec<Sent>, Finding> {
        Step { input, response, state }.follow(&mut self.node, &mut self.ledger, clocks)
    }

    /// Checks the `entry` that the operation `get` returned.
    ///
    /// # Errors
    /// If readers must see something else.
    pub fn check_read(
        &mut self,
        clocks: (Time, Time),
        key: &str,
        entry: &Value,
    ) -> Result<(), Finding> {
        self.node.me.set_clocks(clocks);
        checks::store::read(&self.ledger, &self.node, key, entry)
    }

    /// Checks the response of the operation `digest` for the empty prefix.
    ///
    /// # Errors
    /// If it is not the digest of the entries that the node holds.
    pub fn check_digest(&self, actual: Option<&str>) -> Result<(), Finding> {
        checks::sync::root_digest(&self.ledger, &self.node, actual)
    }

    /// Checks what the node sent when it was told to leave.
    ///
    /// # Errors
    /// The first MUST that the node violated.
    pub fn leave(&mut self, clocks: (Time, Time), response: &Response) -> Result<(), Finding> {
        self.node.me.set_clocks(clocks);
        let sent = steps::output::decode(&mut self.node, &self.ledger, response)?;
        checks::members::leaving(&self.ledger, &self.node, &sent)
    }

    /// Checks the number of datagrams that the node sent after it left.
    ///
    /// # Errors
    /// If there were any.
    pub fn check_silence(&self, count: usize) -> Result<(), Finding> {
        checks::members::silence_after_leaving(&self.ledger, count)
    }

    /// The node's `updated`.
    pub fn updated(&self) -> Time {
        self.node.me.updated()
    }

    /// Whether the address is that of a live member.
    pub fn is_live(&self, address: &str) -> bool {
        self.node.members.is_live(address)
    }

    /// The entries that the node holds.
    pub fn entries(&self) -> &BTreeMap<String, Stored> {
        self.node.store.entries()
    }

    /// Whether readers must see the key, or `None` if the node has a choice.
    pub fn is_shown(&self, key: &str) -> Option<bool> {
        let (duty, _) = self.node.visibility(key);
        (duty != Duty::May).then_some(duty == Duty::Must)
    }

    /// The digests that a request of the node for this prefix would have.
    pub fn digests(&self, prefix: &str) -> BTreeMap<char, u64> {
        stored::digests(self.entries(), prefix)
    }

    /// The checks that have applied to the node so far.
    pub fn reached(&self) -> BTreeSet<Check> {
        self.ledger.reached()
    }

    /// The checks that have warned so far, each with its first violation.
    pub fn advice(&self) -> Vec<Finding> {
        self.ledger.advice()
    }
}
