//! Null adapters. All except `silent` and `echo` answer `hello` and refuse unknown operations.

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};

use super::Kind;
use conformance_runner::implementation::adapter::envelope;
use conformance_runner::implementation::{Adapter, AdapterError};
use conformance_runner::oracle::reasons::REASONS;

/// An adapter that ignores the contents of requests.
pub struct NullAdapter {
    kind: Kind,
    random: ChaCha8Rng,
}

impl NullAdapter {
    /// An adapter of that kind. Answers of the random one depend on the seed.
    pub fn new(kind: Kind, random_seed: u64) -> Self {
        Self { kind, random: ChaCha8Rng::seed_from_u64(random_seed) }
    }

    /// The answer to a request, if it answers.
    fn answer(&mut self, request: &Value) -> Option<Value> {
        let id = request.get("id").cloned().unwrap_or(Value::Null);
        let op = request.get("op").and_then(Value::as_str).unwrap_or("");

        match self.kind {
            Kind::Silent => None,
            Kind::Echo => Some(json!({"id": id, "ok": request})),
            _ => Some(match self.ok(op, request) {
                Some(ok) => json!({"id": id, "ok": ok}),
                None => {
                    let message = format!("no operation {op}");
                    json!({"id": id, "error": {"code": "unknown-op", "message": message}})
                }
            }),
        }
    }

    /// The `ok` of the response, or `None` for an unknown operation.
    fn ok(&mut self, op: &str, request: &Value) -> Option<Value> {
        let mut effects = json!({
            "sent": [],
            "events": [],
            "wake": request["now"]["mono"].as_u64().unwrap_or(0) + 1_000,
        });

        Some(match op {
            "hello" => hello(self.kind),
            "decode" => self.verdict(),
            "encode" => self.encoded(),
            "create" | "tick" | "leave" => effects,
            "datagram" => {
                effects["outcome"] = self.verdict();
                effects
            }
            "set" | "delete" => {
                if self.accepts() {
                    effects
                } else {
                    json!({"refused": self.reason()})
                }
            }
            "get" => json!({"entry": null}),
            "state" => json!({
                "self": {"id": "iut", "address": "127.0.0.1:9000", "metadata": {}, "updated": 0},
                "members": {}, "entries": {}, "counters": {}, "synchronized": false,
            }),
            "digest" => json!({"digest": null}),
            "destroy" => json!({}),
            _ => return None,
        })
    }

    fn accepts(&mut self) -> bool {
        match self.kind {
            Kind::Random => self.random.random_bool(0.5),
            kind => kind == Kind::Accept,
        }
    }

    fn reason(&mut self) -> &'static str {
        match self.kind {
            Kind::Random => REASONS[self.random.random_range(0..REASONS.len())].0,
            _ => "json.syntax",
        }
    }

    fn verdict(&mut self) -> Value {
        if self.accepts() {
            let kind = ["PING", "PONG", "GOSSIP"][self.random.random_range(0..3_usize)];
            json!({"verdict": "accepted", "message": {"type": kind, "data": {}}, "skipped": []})
        } else {
            json!({"verdict": "rejected", "reason": self.reason()})
        }
    }

    fn encoded(&mut self) -> Value {
        if self.accepts() {
            let mut bytes = vec![0; self.random.random_range(0..64_usize)];
            self.random.fill(&mut bytes[..]);
            json!({"datagram": hex::encode(bytes)})
        } else {
            json!({"refused": self.reason()})
        }
    }
}

impl Adapter for NullAdapter {
    fn request(&mut self, body: Value) -> Result<Value, AdapterError> {
        let (op, request) = envelope::wrap(body, 1)?;
        match self.answer(&request) {
            Some(answer) => envelope::unwrap(&op, 1, answer),
            None => Err(AdapterError::TimedOut {
                op,
                within: std::time::Duration::ZERO,
                last_words: "standard error: nothing".to_owned(),
            }),
        }
    }
}

fn hello(kind: Kind) -> Value {
    json!({
        "adapter": 1,
        "name": format!("null-{}", kind.name()),
        "language": "Rust",
        "version": env!("CARGO_PKG_VERSION"),
        "profiles": ["core", "membership", "anti-entropy"],
        "capabilities": ["codec", "core"],
    })
}
