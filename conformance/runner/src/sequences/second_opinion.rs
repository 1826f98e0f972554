//! Lets the model watch the nodes of a fixed test case, to find where they first go wrong.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::implementation::{Adapter, AdapterError};
use crate::oracle::model::{Finding, Input, Model, Response, State, Time};

/// The number of steps that the model checks, because a cluster can have very many.
const MAX_STEPS: usize = 10_000;
/// The largest store that the model follows, because it reads the whole state after every step.
const MAX_ENTRIES: usize = 4_096;

/// The settings of a node that the model does not cover.
const NOT_COVERED: [&str; 3] = ["legacy", "keys", "saved"];

/// The result of running a test case while the model checks every response of the adapter.
pub(crate) enum ModelOpinion {
    /// The first violation that can fail a run, with its time.
    Violated(Finding),
    NothingFound,
    /// The case needs a node that the model does not cover.
    NotCovered,
}

/// Runs `case` on an adapter that claims these profiles. The case gets an error from the adapter as
/// soon as the model has seen enough.
pub(crate) fn replay_under_model(
    adapter: &mut dyn Adapter,
    profiles: &[String],
    case: impl FnOnce(&mut dyn Adapter),
) -> ModelOpinion {
    // An adapter has to be `Send` and a model is not, so the models live in their own thread.
    let (sender, steps) = sync_channel(0);
    thread::scope(|scope| {
        let models = thread::Builder::new().spawn_scoped(scope, || check(steps, profiles));
        case(&mut Watched { adapter, steps: sender });
        models.ok().and_then(|models| models.join().ok()).unwrap_or(ModelOpinion::NothingFound)
    })
}

/// A request that returns effects, those effects, and the node's state afterwards.
struct Step {
    request: Value,
    effects: Value,
    state: Value,
}

/// Passes requests on, and sends each step to the models.
struct Watched<'a> {
    adapter: &'a mut dyn Adapter,
    steps: SyncSender<Step>,
}

impl Adapter for Watched<'_> {
    fn request(&mut self, request: Value) -> Result<Value, AdapterError> {
        let effects = self.adapter.request(request.clone())?;

        if input(&request).is_some() {
            // Only the creator of a node can destroy it, so `create` has to return its response.
            let is_create = request["op"] == "create";
            let state = json!({"op": "state", "node": request["node"], "now": request["now"]});
            let state = self.adapter.request(state)?;
            let step = Step { request, effects: effects.clone(), state };

            // The channel closes when the models have seen enough.
            let is_closed = self.steps.send(step).is_err();
            if is_closed && !is_create {
                let op = "state".to_owned();
                return Err(AdapterError::OutOfTime { op, limit: Duration::ZERO });
            }
        }
        Ok(effects)
    }
}

/// The model of one node, and the last `wake` that the node returned.
struct WatchedNode {
    model: Model,
    wake: Option<Time>,
}

/// Lets one model for each node check the steps, until the first violation.
fn check(steps: Receiver<Step>, profiles: &[String]) -> ModelOpinion {
    let mut nodes: BTreeMap<String, WatchedNode> = BTreeMap::new();
    for Step { request, effects, state } in steps.into_iter().take(MAX_STEPS) {
        let config = &request["config"];
        let is_set = |name: &&str| !config[name].is_null() && config[name] != false;
        if NOT_COVERED.iter().any(is_set) {
            return ModelOpinion::NotCovered;
        }

        if state["entries"].as_object().is_some_and(|entries| entries.len() > MAX_ENTRIES) {
            break;
        }

        let now = &request["now"];
        let clocks = now["mono"].as_i64().zip(now["wall"].as_i64());
        let (Some(input), Some(clocks), Ok(state)) = (input(&request), clocks, State::read(state))
        else {
            break;
        };

        let node = nodes.entry(request["node"].to_string()).or_insert_with(|| WatchedNode {
            model: Model::new(config, profiles, profiles, clocks),
            wake: None,
        });
        // A refused write has no effects, so the earlier `wake` still applies.
        node.wake = effects["wake"].as_i64().or(node.wake);

        let response = response(&effects, node.wake);
        if let Err(mut finding) = node.model.step(clocks, &input, &response, &state) {
            finding.actual = format!("at {} ms: {}", clocks.0, finding.actual);
            return ModelOpinion::Violated(finding);
        }
    }
    ModelOpinion::NothingFound
}

/// The model's input for a request, or `None` if the model does not follow such requests.
fn input(request: &Value) -> Option<Input> {
    let text = |name: &str| request[name].as_str().map(str::to_owned);
    Some(match request["op"].as_str()? {
        "create" => Input::Create,
        "tick" => Input::Tick,
        "datagram" => Input::Datagram { from: text("from")?, bytes: payload(request)? },
        "set" => Input::Set {
            key: text("key")?,
            value: request["value"].clone(),
            registered: request["registered"] == true,
        },
        "delete" => Input::Delete { key: text("key")? },
        "stop" => Input::Stop,
        _ => return None,
    })
}

fn response(effects: &Value, wake: Option<Time>) -> Response {
    let list = |name: &str| effects[name].as_array().into_iter().flatten();
    let sent = |item: &Value| Some((item["to"].as_str()?.to_owned(), payload(item)?));
    Response {
        sent: list("sent").filter_map(sent).collect(),
        events: list("events").cloned().collect(),
        outcome: effects["outcome"].clone(),
        refused: effects["refused"].as_str().map(str::to_owned),
        wake,
        unsent: effects["unsent"] == true,
    }
}

fn payload(item: &Value) -> Option<Vec<u8>> {
    hex::decode(item["datagram"].as_str()?).ok()
}
