//! The adapters of the reference nodes.

use std::cell::RefCell;
use std::sync::Mutex;

use conformance_runner::implementation::adapter::envelope;
use conformance_runner::implementation::adapter::jni::JavaClass;
use conformance_runner::implementation::command::CommandLine;
use conformance_runner::implementation::{Adapter, AdapterError, built_in};
use serde_json::Value;

use super::Language;

/// The adapters that no network uses now. Starting Python takes longer than most scenarios.
static IDLE: Mutex<Vec<(Language, Box<dyn Adapter>)>> = Mutex::new(Vec::new());

/// An adapter that belongs to one network.
pub struct Connection {
    pub language: Language,
    /// `None` only while the connection is dropped.
    adapter: Option<RefCell<Box<dyn Adapter>>>,
}

impl Connection {
    pub fn open(language: Language) -> Self {
        let idle = IDLE.lock().unwrap().extract_if(.., |(of, _)| *of == language).next();
        let adapter = idle.map_or_else(|| start(language), |(_, adapter)| adapter);
        Self { language, adapter: Some(RefCell::new(adapter)) }
    }

    pub fn request(&self, body: Value) -> Result<Value, AdapterError> {
        self.adapter.as_ref().unwrap().borrow_mut().request(body)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let adapter = self.adapter.take().unwrap().into_inner();
        IDLE.lock().unwrap().push((self.language, adapter));
    }
}

/// The suite's bridge to Java renames the node of a request, which would break `inherit`.
struct Java(JavaClass);

impl Adapter for Java {
    fn request(&mut self, body: Value) -> Result<Value, AdapterError> {
        let (op, request) = envelope::wrap(body, 0)?;
        let response = self.0.handle(&serde_json::to_vec(&request).unwrap()).unwrap();
        envelope::unwrap(&op, 0, serde_json::from_slice(&response).unwrap())
    }
}

/// Builds the node if necessary, and starts its adapter. Panics with advice if a tool is missing.
fn start(language: Language) -> Box<dyn Adapter> {
    language.set_up().unwrap_or_else(|problem| panic!("{problem}"));
    if language == Language::Java {
        return Box::new(Java(JavaClass::load("mumbai/gossip/adapter/Adapter").unwrap()));
    }

    let node = built_in().into_iter().find(|node| node.reference == Some(language));
    let mut node = node.expect("a checkout");
    if language == Language::Python {
        let directory = node.adapter_command.as_ref().and_then(CommandLine::directory).unwrap();
        let command = CommandLine::parse("python3 tests/private_adapter.py").unwrap();
        node.adapter_command = Some(command.in_directory(directory.to_owned()));
    }
    node.adapter().unwrap_or_else(|problem| panic!("{problem}"))
}
