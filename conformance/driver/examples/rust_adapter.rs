//! Serves the Rust node's adapter over standard input and output, for
//! `benchmarks/scaling/longest_step.py`. It exits at the first request that fails.

use std::error::Error;
use std::io::{self, Write};

use conformance_driver::adapter::Adapter;
use conformance_driver::adapter::in_process::RustInProcess;
use serde_json::{Value, json};

fn main() -> Result<(), Box<dyn Error>> {
    let mut adapter = RustInProcess::default();
    for line in io::stdin().lines() {
        let request: Value = serde_json::from_str(&line?)?;
        let id = request["id"].clone();
        let response = json!({"id": id, "ok": adapter.request(request)?}).to_string();
        writeln!(io::stdout(), "{response}")?;
    }
    Ok(())
}
