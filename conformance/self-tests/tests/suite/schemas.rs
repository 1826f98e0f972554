//! The adapter's schema describes no operation that the suite does not use.

use serde_json::Value;

use crate::assert_none;
use crate::samples::record_adapter_traffic;

#[test]
fn the_suite_uses_every_operation_of_an_adapter() {
    let schema: Value = serde_json::from_str(include_str!("../../../adapter.schema.json")).unwrap();
    let definitions = schema["$defs"].as_object().expect("definitions").keys();
    let mut unused: Vec<String> =
        definitions.filter_map(|name| name.strip_prefix("request.")).map(str::to_owned).collect();
    let used = record_adapter_traffic();
    unused.retain(|op| !used.contains(&format!("ok.{op}")));
    assert_none("operations are never used", &unused);
}
