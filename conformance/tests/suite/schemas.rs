//! Writes what travels between the suite and an adapter to `target/tmp/schemas/`.
//! `tests/reports/test_schemas.py` validates it: validators in Rust take long to compile.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

use conformance::cases::{self, Needs, Procedure};
use conformance::implementation::built_in;
use conformance::implementation::{Adapter, AdapterError};
use serde_json::{Value, json};

/// Where tests leave what the script validates.
pub fn folder() -> PathBuf {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("schemas");
    std::fs::create_dir_all(&folder).expect("a folder below target");
    folder
}

/// Passes requests on and writes both directions, each with its definition in the schema.
struct Recorded {
    adapter: Box<dyn Adapter>,
    lines: BufWriter<File>,
    counts: BTreeMap<String, usize>,
}

impl Recorded {
    fn write(&mut self, definition: String, value: &Value) {
        let count = self.counts.entry(definition.clone()).or_default();
        *count += 1;
        // Validation is slow, and most lines are alike.
        if *count <= 20 || count.is_multiple_of(50) {
            writeln!(self.lines, "{}", json!({"definition": definition, "value": value}))
                .expect("it can be written");
        }
    }
}

impl Adapter for Recorded {
    fn request(&mut self, body: Value) -> Result<Value, AdapterError> {
        let op = body["op"].as_str().unwrap_or_default().to_owned();
        self.write(format!("request.{op}"), &body);
        let answered = self.adapter.request(body);
        if let Ok(ok) = &answered {
            self.write(format!("ok.{op}"), ok);
        }
        answered
    }
}

#[test]
fn cases_use_every_operation_of_an_adapter() {
    let rust = built_in().into_iter().find(|it| it.name == "rust").expect("the Rust node");
    let file = File::create(folder().join("adapter.jsonl")).expect("it can be written");
    let adapter = rust.adapter().expect("an adapter");
    let mut recorded = Recorded { adapter, lines: BufWriter::new(file), counts: BTreeMap::new() };
    let (core, codec): (Vec<_>, Vec<_>) = cases::all(1)
        .into_iter()
        .filter(|case| matches!(case.needs, Needs::Core | Needs::Codec))
        .partition(|case| case.needs == Needs::Core);
    // The cases of codecs are all alike.
    for case in core.into_iter().step_by(5).chain(codec.into_iter().step_by(10)) {
        if let Procedure::Adapter(procedure) = &case.procedure {
            procedure(&mut recorded);
        }
    }
    for op in
        ["decode", "encode", "create", "datagram", "tick", "set", "delete", "state", "destroy"]
    {
        assert!(recorded.counts.contains_key(&format!("ok.{op}")), "no case asked {op}");
    }
}
