//! Reaches each language's codec and state machine through its adapter (`conformance/ADAPTER.md`).

use conformance_runner::implementation::reference::Reference;
use conformance_runner::implementation::{Adapter, built_in};

use crate::children;

/// Builds the node if necessary, and starts its adapter. Panics with advice if a toolchain is missing.
pub fn start(language: Reference) -> Box<dyn Adapter> {
    language.set_up().unwrap_or_else(|problem| panic!("{problem}"));

    let node = match language {
        Reference::Python => children::python_with_adapter("adapter.py"),
        _ => {
            let node = built_in().into_iter().find(|node| node.reference == Some(language));
            node.expect("a checkout")
        }
    };
    node.adapter().unwrap_or_else(|problem| panic!("{problem}"))
}
