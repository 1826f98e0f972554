//! Gives the Rust node's adapter one mistake at a time, and checks which rule the diagnosis names.

use serde_json::{Value, json};

use super::rules::*;
use super::*;
use crate::implementation::AdapterError;
use crate::implementation::adapter::fields::FieldWatcher;
use crate::implementation::adapter::in_process::RustInProcess;
use crate::spec::fixtures::{Decode, Legacy, load};
use crate::spec::message::without;
use crate::spec::{parameters, requirements};

type Response = Result<Value, AdapterError>;

/// The Rust adapter behind a function that makes a mistake.
struct Proxy<F>(RustInProcess, F);

impl<F: FnMut(&mut RustInProcess, Value) -> Response + Send> Adapter for Proxy<F> {
    fn request(&mut self, body: Value) -> Response {
        self.1(&mut self.0, body)
    }
}

/// Returns the rules that the diagnosis finds broken if each request goes through `proxy`.
fn broken_by(
    proxy: impl FnMut(&mut RustInProcess, Value) -> Response + Send,
) -> Vec<&'static Rule> {
    let mut adapter = Proxy(RustInProcess::default(), proxy);
    let mistakes = diagnose(&mut adapter, &requirements::profiles(), &mut |_, _| ());
    let mut rules = Vec::from_iter(mistakes.iter().map(|mistake| mistake.rule));
    rules.dedup();
    rules
}

/// Changes one field of each response that has it.
fn broken_by_field(
    path: &str,
    mut change: impl FnMut(Value) -> Value + Send,
) -> Vec<&'static Rule> {
    broken_by(|adapter, request| {
        let mut response = adapter.request(request)?;
        if let Some(field) = response.pointer_mut(path) {
            *field = change(field.take());
        }
        Ok(response)
    })
}

#[test]
fn a_correct_adapter_passes_every_step() {
    diagnose(&mut RustInProcess::default(), &requirements::profiles(), &mut |name, result| {
        assert!(matches!(result, StepResult::Passed), "{name}");
    });
}

#[test]
fn a_missing_field_is_a_mistake_of_the_adapter() {
    for path in ["wake", "outcome", "outcome/skipped", "counters", "synchronized", "entry"] {
        let rules = broken_by(|adapter, request| Ok(without(adapter.request(request)?, path)));
        assert_eq!(rules, [&FIELDS], "{path}");
    }
}

#[test]
fn an_omitted_false_or_empty_list_of_skipped_items_is_no_mistake() {
    for (path, empty) in [("/outcome/skipped", json!([])), ("/synchronized", json!(false))] {
        let omit_if_empty = |field| if field == empty { Value::Null } else { field };
        assert!(broken_by_field(path, omit_if_empty).is_empty());
    }
}

#[test]
fn a_constant_in_a_response_is_noticed() {
    for (path, constant, rule) in [
        ("/wake", json!(250), &WAKE),
        ("/wake", json!(u64::MAX), &TIMERS),
        ("/events", json!([]), &EVENTS),
        ("/outcome", json!({"verdict": "accepted", "skipped": []}), &OUTCOME),
        ("/counters", json!({}), &STATE),
        ("/entries", json!({}), &STATE),
        ("/synchronized", json!(false), &STATE),
        ("", json!(7), &FIELDS),
    ] {
        assert_eq!(broken_by_field(path, |_| constant.clone()), [rule], "{path}");
    }
}

#[test]
fn a_field_that_does_not_reach_the_node_is_noticed() {
    let settings = [
        "maxFutureSkew",
        "tombstoneRetention",
        "maxEntries",
        "metadata",
        "suspectTimeout",
        "failureTimeout",
        "deadRetention",
    ];
    let paths = settings.map(|name| format!("config/{name}"));
    for path in paths.iter().map(String::as_str).chain(["registered"]) {
        let rules = broken_by(|adapter, request| adapter.request(without(request, path)));
        assert_eq!(rules, [&INPUT], "{path}");
    }
}

#[test]
fn a_late_timer_is_not_blamed_on_its_setting() {
    // Each timer is late, whether `config` sets it or leaves it at its default.
    let rules = broken_by(|adapter, mut request| {
        if let Some(config) = request.get_mut("config") {
            for name in ["suspectTimeout", "failureTimeout", "deadRetention"] {
                let given = config[name].as_u64().unwrap_or(parameters::default(name));
                config[name] = json!(given + 2_000);
            }
        }
        adapter.request(request)
    });
    assert!(rules.is_empty(), "{rules:?}");
}

#[test]
fn a_timeout_in_the_wrong_unit_is_noticed() {
    let rules = broken_by(|adapter, mut request| {
        if let Some(timeout) = request.pointer_mut("/config/failureTimeout") {
            *timeout = json!(1_000 * timeout.as_u64().unwrap());
        }
        adapter.request(request)
    });
    assert_eq!(rules, [&INPUT]);
}

#[test]
fn a_node_may_add_metadata_of_its_own() {
    let rules = broken_by(|adapter, mut request| {
        if let Some(config) = request.get_mut("config") {
            config["metadata"]["version"] = json!(1);
        }
        adapter.request(request)
    });
    assert!(rules.is_empty());
}

#[test]
fn a_member_at_a_wrong_address_is_not_blamed_on_the_adapter() {
    let moved = |members: Value| {
        let listed = members.as_object().unwrap().values();
        listed.map(|member| ("127.0.0.1:9002", member.clone())).collect()
    };
    assert!(broken_by_field("/members", moved).is_empty());
}

#[test]
fn each_missing_kind_of_event_is_noticed() {
    for kind in ["member", "restarted", "entry", "idConflict", "clockSkew", "synchronized"] {
        let rules = broken_by_field("/events", |mut events| {
            events.as_array_mut().unwrap().retain(|event| event["event"] != kind);
            events
        });
        assert_eq!(rules, [&EVENTS], "{kind}");
    }
}

#[test]
fn a_decoded_message_lacks_a_field_only_if_it_differs_from_its_vector() {
    let lacks_field = |response: Value| {
        let respond = |_: &mut RustInProcess, _| Ok(response.clone());
        let mut adapter = Proxy(RustInProcess::default(), respond);
        let mut watcher = FieldWatcher::new(&mut adapter);
        watcher.request(json!({"op": "decode"})).unwrap();
        watcher.missing().is_some()
    };

    let vectors = load::<Decode>().0.into_iter().map(|vector| vector.data.expect);
    let legacy = load::<Legacy>().0.into_iter().map(|vector| vector.data.0.expect);
    for right in vectors.chain(legacy) {
        for path in ["skipped", "reason", "message/cluster", "message/data/localData/k/deleted"] {
            let response = without(right.clone(), path);
            assert_eq!(lacks_field(response.clone()), response != right, "{response}");
        }
    }
}

#[test]
fn a_get_that_returns_tombstones_is_noticed() {
    let rules = broken_by(|adapter, mut request| {
        if request["op"] != "get" {
            return adapter.request(request);
        }

        let key = request["key"].as_str().unwrap().to_owned();
        request["op"] = json!("state");
        Ok(json!({"entry": adapter.request(request)?["entries"][key]}))
    });
    assert_eq!(rules, [&READS]);
}

#[test]
fn a_value_that_is_passed_on_as_text_is_noticed() {
    let quote = |value: Value| json!(value.to_string());
    for path in ["/entry/value", "/entries/received/value", "/entries/registered/value"] {
        assert_eq!(broken_by_field(path, quote), [&VALUES], "{path}");
    }

    let mut decoder = Proxy(RustInProcess::default(), |adapter: &mut RustInProcess, request| {
        let mut response = adapter.request(request)?;
        let value = &mut response["message"]["data"]["localData"]["k"]["value"];
        *value = quote(value.take());
        Ok(response)
    });
    assert_eq!(diagnose_decoder(&mut decoder, &mut |_, _| ())[0].rule, &VALUES);
    assert!(matches!(values::decoded(&mut RustInProcess::default()), StepResult::Passed));
}

#[test]
fn a_rounded_wake_is_noticed() {
    let round = |wake: Value| json!(wake.as_u64().unwrap().next_multiple_of(10));
    assert_eq!(broken_by_field("/wake", round), [&EXACT_WAKE]);
}

#[test]
fn effects_in_the_next_response_are_noticed() {
    let mut held = json!([]);
    assert_eq!(broken_by_field("/sent", |sent| std::mem::replace(&mut held, sent)), [&IDLE]);
}

#[test]
fn timers_that_fire_during_a_gap_are_noticed() {
    let mut wake = 0;
    let rules = broken_by(|adapter, request| {
        // Like a stock fake clock, run each timer at its own time on the way to `now`.
        let mut sent = Vec::new();
        while request["op"] == "tick" && Some(wake) < request["now"]["mono"].as_u64() {
            let mut earlier = request.clone();
            earlier["now"]["mono"] = json!(wake);
            let effects = adapter.request(earlier)?;
            sent.extend(effects["sent"].as_array().unwrap().clone());
            wake = effects["wake"].as_u64().unwrap();
        }

        let mut response = adapter.request(request)?;
        wake = response["wake"].as_u64().unwrap_or(wake);
        if let Some(Value::Array(own)) = response.get_mut("sent") {
            own.extend(sent);
        }
        Ok(response)
    });
    assert_eq!(rules, [&PAUSE]);
}

#[test]
fn a_wall_clock_that_follows_the_monotonic_clock_is_noticed() {
    let mut offset = None;
    let rules = broken_by(|adapter, mut request| {
        let now = &request["now"];
        if let Some((wall, mono)) = now["wall"].as_u64().zip(now["mono"].as_u64()) {
            request["now"]["wall"] = json!(mono + *offset.get_or_insert(wall - mono));
        }
        adapter.request(request)
    });
    assert_eq!(rules, [&CLOCKS]);
}

#[test]
fn an_adapter_that_keeps_only_the_last_node_is_noticed() {
    let mut last = Value::Null;
    let rules = broken_by(|adapter, mut request| {
        if request["op"] == "create" {
            last = request["node"].clone();
        }
        request["node"] = last.clone();
        adapter.request(request)
    });
    assert_eq!(rules, [&SEPARATE_NODES]);
}

#[test]
fn an_adapter_that_forgets_a_node_at_leave_is_noticed() {
    let rules = broken_by(|adapter, mut request| {
        if request["op"] == "leave" {
            request["op"] = json!("destroy");
        }
        adapter.request(request)
    });
    assert_eq!(rules, [&AFTER_LEAVE]);
}

#[test]
fn an_adapter_that_has_died_gets_no_further_request() {
    let mut requests = 0;
    let rules = broken_by(|_, _| {
        requests += 1;
        Err(AdapterError::Died { op: "create".to_owned(), why: "exited".to_owned() })
    });
    assert_eq!(rules, [&RESPONDS]);
    assert_eq!(requests, 1);
}
