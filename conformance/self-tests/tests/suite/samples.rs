//! Writes samples of the suite's formats to `target/tmp/schemas/`, which
//! `tests/reports/test_schemas.py` validates, because validators in Rust take long to compile.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::PathBuf;

use conformance_runner::cases::{self, Needs, Procedure};
use conformance_runner::cluster::Scenario;
use conformance_runner::implementation::built_in;
use conformance_runner::implementation::test_paths::scratch_directory;
use conformance_runner::implementation::{Adapter, AdapterError};
use conformance_runner::spec::fixtures::{Digest, load};
use serde_json::{Value, json};

/// The only case that uses the operation `keys`.
const KEY_ROTATION: &str = "MGP1-SEA-005/keys-replaced-step-by-step";

/// Returns the directory of the samples.
pub fn folder() -> PathBuf {
    let folder = scratch_directory().join("schemas");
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

/// Records the requests of a sample of the cases. Returns the schema's definitions that occurred.
pub fn record_adapter_traffic() -> BTreeSet<String> {
    let rust = built_in().into_iter().find(|it| it.name == "rust").expect("the Rust node");
    let file = File::create(folder().join("adapter.jsonl")).expect("it can be written");
    let adapter = rust.adapter().expect("an adapter");
    let mut recorded = Recorded { adapter, lines: BufWriter::new(file), counts: BTreeMap::new() };

    let mut cases = cases::quick(1);
    // Recording every case would take too long, so only one case of each requirement and kind runs.
    let mut seen = BTreeSet::new();
    let digests = load::<Digest>().0;
    cases.retain(|case| match case.needs {
        Needs::Cluster => case.id == KEY_ROTATION,
        _ if digests.iter().any(|vector| vector.id == case.id) => true,
        needs => seen.insert((needs, case.requirements[0].clone())),
    });

    for case in &cases {
        if let Procedure::Adapter(procedure) = &case.procedure {
            procedure(&mut recorded);
        }
    }

    // Only scenarios with state directories use the operation `save`.
    let restart = r#"
        nodes = 2
        duration = "5s"
        state_dirs = true
        events = [{ at = "2s", until = "3s", kill = [1] }]"#;
    toml::from_str::<Scenario>(restart).unwrap().run(&mut recorded).unwrap();

    recorded.counts.into_keys().collect()
}
