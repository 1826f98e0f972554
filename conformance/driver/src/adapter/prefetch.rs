//! Saves round trips for a caller that reads a node's state after every step.

use serde_json::{Value, json};

use super::{Adapter, AdapterError, TimeLimit};

/// The capability of an adapter that adds the state to its effects on request.
const CAPABILITY: &str = "with-state";
/// The operations after which the state is fetched.
const STEPS: [&str; 6] = ["create", "datagram", "tick", "set", "delete", "stop"];

/// Asks for the state together with each step, and answers the next request from it if that request
/// is `state`. Changes nothing unless the adapter's response to `hello` has the capability.
pub struct StatePrefetcher<'a> {
    adapter: &'a mut dyn Adapter,
    has_capability: bool,
    prefetched: Option<Prefetched>,
}

/// The state of a node at a time.
struct Prefetched {
    node: Value,
    now: Value,
    state: Value,
}

impl<'a> StatePrefetcher<'a> {
    pub fn new(adapter: &'a mut dyn Adapter) -> Self {
        Self { adapter, has_capability: false, prefetched: None }
    }
}

impl Adapter for StatePrefetcher<'_> {
    fn request(&mut self, mut body: Value) -> Result<Value, AdapterError> {
        let prefetched = self.prefetched.take();
        match body["op"].as_str().unwrap_or_default() {
            "hello" => {
                let hello = self.adapter.request(body)?;
                let mut capabilities = hello["capabilities"].as_array().into_iter().flatten();
                self.has_capability = capabilities.any(|name| name == CAPABILITY);
                Ok(hello)
            }
            "state" => match prefetched {
                Some(Prefetched { node, now, state })
                    if node == body["node"] && now == body["now"] =>
                {
                    Ok(state)
                }
                _ => self.adapter.request(body),
            },
            op if self.has_capability && STEPS.contains(&op) => {
                let node = body["node"].clone();
                let now = body["now"].clone();
                body["withState"] = json!(true);
                let mut effects = self.adapter.request(body)?;

                let state = effects.as_object_mut().and_then(|fields| fields.remove("state"));
                self.prefetched = state.map(|state| Prefetched { node, now, state });
                Ok(effects)
            }
            _ => self.adapter.request(body),
        }
    }

    fn take_log(&mut self) -> Option<String> {
        self.adapter.take_log()
    }

    fn set_time_limit(&mut self, limit: TimeLimit) {
        self.adapter.set_time_limit(limit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An adapter whose state is its number of ticks.
    #[derive(Default)]
    struct Counter {
        capabilities: Vec<&'static str>,
        ticks: u64,
        requests: Vec<Value>,
    }

    impl Adapter for Counter {
        fn request(&mut self, body: Value) -> Result<Value, AdapterError> {
            self.requests.push(body.clone());
            self.ticks += u64::from(body["op"] == "tick");
            Ok(match body["op"].as_str() {
                Some("hello") => json!({"capabilities": self.capabilities}),
                Some("state") => json!(self.ticks),
                Some("tick") if body["withState"] == true => json!({"state": self.ticks}),
                _ => json!({}),
            })
        }
    }

    /// Sends `hello` and these requests. Returns the last response, and what the adapter received.
    fn ask(capability: &'static str, requests: &[(&str, &str, u64)]) -> (Value, Vec<Value>) {
        let mut counter = Counter { capabilities: vec![capability], ..Counter::default() };
        let mut prefetcher = StatePrefetcher::new(&mut counter);
        let mut last = prefetcher.request(json!({"op": "hello"})).unwrap();
        for (op, node, now) in requests {
            last = prefetcher.request(json!({"op": op, "node": node, "now": now})).unwrap();
        }
        (last, counter.requests.split_off(1))
    }

    #[test]
    fn the_state_after_a_step_needs_no_request_of_its_own() {
        let (state, sent) =
            ask(CAPABILITY, &[("tick", "a", 1), ("tick", "a", 1), ("state", "a", 1)]);
        assert_eq!(state, json!(2));
        assert_eq!(sent.len(), 2);
    }

    #[test]
    fn an_adapter_without_the_capability_gets_the_requests_unchanged() {
        let (_, sent) = ask("core", &[("tick", "a", 1), ("state", "a", 1)]);
        assert_eq!(sent, ["tick", "state"].map(|op| json!({"op": op, "node": "a", "now": 1})));
    }

    #[test]
    fn the_state_of_another_node_or_time_or_after_another_request_is_requested() {
        for rest in [
            // Another node.
            &[("state", "b", 1)][..],
            // Another time.
            &[("state", "a", 2)],
            // Another request in between.
            &[("leave", "a", 1), ("state", "a", 1)],
            &[("set", "a", 1), ("state", "a", 1)],
        ] {
            let (_, sent) = ask(CAPABILITY, &[&[("tick", "a", 1)], rest].concat());
            assert_eq!(sent.last().unwrap()["op"], "state", "{rest:?}");
        }
    }
}
