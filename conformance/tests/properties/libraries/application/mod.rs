//! One small application for each library, which makes the [`Call`]s that the test asks for.
//!
//! The applications use only public API. They are `rust.rs`, `python.py`, and `Application.java`
//! in `java-node/src/test/java/mumbai/gossip/adapter/library`.

mod rust;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Sender};
use std::time::Duration;

use conformance_runner::implementation::Adapter;
use conformance_runner::implementation::adapter::jni::JavaClass;
use conformance_runner::implementation::reference::Reference;
use conformance_runner::implementation::test_paths::in_checkout;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::failure::{Failure, Rule};
use super::native::Native;
use crate::children;

/// A call that takes longer has hung.
const HANG: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Language {
    Rust,
    Java,
    Python,
}

impl Language {
    pub fn node_id(self) -> String {
        format!("{self:?}")
    }
}

/// What the test asks an application to do with its node.
#[derive(Debug, Clone, Serialize)]
#[serde(tag = "op", rename_all = "snake_case")]
pub enum Call {
    /// Replaces the node with a new object, and watches all its keys and members.
    Create(Settings),
    Start,
    Stop {
        timeout_ms: u64,
    },
    Kill,
    /// Returns whether the running node is ready in time.
    AwaitLoad {
        timeout_ms: u64,
    },
    /// Returns whether peers have confirmed the node's writes.
    Flush {
        timeout_ms: u64,
    },
    /// Only for Java.
    AddNode {
        id: String,
        port: u16,
    },
    /// Only for Java. Returns whether the node has this member.
    PingNode {
        id: String,
    },
    Set {
        key: String,
        value: Value,
    },
    Register {
        key: String,
        value: Value,
    },
    /// Returns whether the key existed.
    Delete {
        key: String,
    },
    /// Builds a value in the language's own types, writes it, and then modifies the original.
    SetNative {
        key: String,
        native: Native,
    },
    /// Returns the key's [`Entry`](super::reading::Entry), or null.
    Get {
        key: String,
    },
    /// Returns the key's [`Conversions`](super::values::Conversions).
    Convert {
        key: String,
        written: Option<Native>,
    },
    /// Follows a prefix in every way that the library offers. Like the manuals' examples, it
    /// subscribes first and then reads, and does both again if a stop has ended the subscription.
    Watch {
        prefix: String,
    },
    /// Returns a [`Reading`](super::reading::Reading), with each getter called for these arguments.
    Read {
        keys: Vec<String>,
        prefixes: Vec<String>,
    },
    /// Runs each list of calls in a thread of its own, and returns their [`Outcome`]s.
    Race {
        threads: Vec<Vec<Call>>,
    },
    /// Returns the errors that were logged, and the node's threads that are alive.
    Leftovers,
}

/// The configuration of one node. All ports are on the loopback address.
#[derive(Debug, Clone, Serialize)]
pub struct Settings {
    pub node_id: String,
    pub cluster: String,
    pub port: u16,
    pub advertised_port: u16,
    pub seed_ports: Vec<u16>,
    pub state_dir: PathBuf,
    pub key_file: Option<PathBuf>,
    pub lease_ms: u64,
    pub metadata: Value,
    /// By their names in the specification.
    pub parameters: BTreeMap<&'static str, u64>,
}

/// How a [`Call`] ended.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    Returned(Value),
    /// The library refused a write, with this reason code.
    Refused(String),
    /// The call needs a running node.
    Stopped,
    PortInUse,
    /// Any other exception.
    Threw(String),
}

/// A way to make calls in one language.
type Transport = Box<dyn FnMut(&Call) -> Result<Outcome, String> + Send>;

/// A call, and where to send its outcome.
type Request = (Call, Sender<Outcome>);

/// The applications of one test. Each has its own thread, so that the test can report a hang.
pub struct Applications(BTreeMap<Language, Sender<Request>>);

impl Applications {
    /// Panics with advice if a language's toolchain is missing.
    pub fn start(references: &[Reference]) -> Self {
        let start = |reference: &Reference| {
            reference.set_up().unwrap_or_else(|advice| panic!("{advice}"));
            let (language, transport) = match reference {
                Reference::Rust => (Language::Rust, on_tokio()),
                Reference::Java => (Language::Java, through_jni()),
                Reference::Python => (Language::Python, in_child_process()),
            };
            (language, serve_in_thread(transport))
        };
        Self(references.iter().map(start).collect())
    }

    pub fn languages(&self) -> Vec<Language> {
        self.0.keys().copied().collect()
    }

    /// Makes a call. A hang or an unexpected exception is a failure.
    pub fn call(&self, language: Language, call: &Call) -> Result<Outcome, Failure> {
        let (caller, outcome) = mpsc::channel();
        // If the application's thread has panicked, receiving fails too.
        drop(self.0[&language].send((call.clone(), caller)));

        let problem = match outcome.recv_timeout(HANG) {
            Ok(Outcome::Threw(exception)) => format!("threw {exception}"),
            Ok(outcome) => return Ok(outcome),
            Err(error) => format!("did not return ({error})"),
        };
        Err(Rule::Returns.violated(format!("{language:?} {problem} in {}", json!(call))))
    }

    /// Makes a call that must succeed, and returns its result.
    pub fn ask<T: DeserializeOwned>(&self, language: Language, call: &Call) -> Result<T, Failure> {
        let problem = match self.call(language, call)? {
            Outcome::Returned(result) => match T::deserialize(&result) {
                Ok(result) => return Ok(result),
                Err(error) => format!("returned {result} ({error})"),
            },
            other => format!("reported {other:?}"),
        };
        Err(Rule::Returns.violated(format!("{language:?} {problem} in {}", json!(call))))
    }
}

/// Starts a thread that makes the requested calls one after the other.
fn serve_in_thread(mut transport: Transport) -> Sender<Request> {
    let (requests, waiting) = mpsc::channel::<Request>();
    std::thread::spawn(move || {
        for (call, caller) in waiting {
            // Sending fails if the caller has timed out.
            let _ = caller.send(transport(&call).unwrap_or_else(Outcome::Threw));
        }
    });
    requests
}

fn on_tokio() -> Transport {
    let mut application = rust::Application::new();
    Box::new(move |call| Ok(application.handle(call)))
}

fn through_jni() -> Transport {
    children::start_helpers();

    // All tests share one virtual machine, in which this number selects the application.
    static APPLICATIONS: AtomicU64 = AtomicU64::new(0);
    let number = APPLICATIONS.fetch_add(1, Ordering::Relaxed);
    let class = JavaClass::load("mumbai/gossip/adapter/library/Application").unwrap();

    Box::new(move |call| {
        let request = json!({"application": number, "call": call});
        let response = class.handle(request.to_string().as_bytes())?;
        serde_json::from_slice(&response).map_err(|error| error.to_string())
    })
}

/// Starts the application in place of the Python node's adapter, so that it gets the same
/// interpreter and packages.
fn in_child_process() -> Transport {
    let script = in_checkout("conformance/tests/properties/libraries/application/python.py");
    let mut python = children::python_with_adapter(&script);
    python.options.limits.answer = Some(HANG);
    let mut process = python.stdio_adapter().unwrap();

    Box::new(move |call| {
        let response = process.request(json!(call)).map_err(|error| error.to_string())?;
        serde_json::from_value(response).map_err(|error| error.to_string())
    })
}
