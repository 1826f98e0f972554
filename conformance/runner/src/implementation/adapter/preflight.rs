//! Checks an adapter before the cases run, so that its mistakes do not look like mistakes of the
//! implementation.

use serde_json::{Value, json};

use super::fields::without_unknown_fields;
use super::{Adapter, AdapterError};
use crate::implementation::steps::{Problem, SmokeStep, StepResult, Steps, Success};
use crate::implementation::{Needs, check_profiles};
use crate::oracle;
use crate::spec::message;

// Where a problem's rule is documented.
const REQUESTS: &str = "`mumbai-conformance spec adapter`, section requests and responses";
const STDIO: &str = "`mumbai-conformance spec adapter`, section stdio";
const CODEC: &str = "`mumbai-conformance spec adapter`, section codec";
const CORE: &str = "`mumbai-conformance spec adapter`, section core";

/// An adapter that works, and what it says about itself.
#[derive(Debug, Clone, PartialEq)]
pub struct AdapterInfo {
    /// Its name, language and version, in one line.
    pub description: String,
    /// Profiles it claims.
    pub profiles: Vec<String>,
    /// What it offers: `decode` or `codec`, and `core`.
    pub capabilities: Vec<String>,
}

impl AdapterInfo {
    /// Returns whether the adapter offers what test cases with these needs require.
    pub fn offers(&self, needs: Needs) -> bool {
        self.says(capability(needs)) || (needs == Needs::Codec && self.says(DECODE))
    }

    /// Whether it encodes messages.
    pub fn encodes(&self) -> bool {
        self.says(capability(Needs::Codec))
    }

    /// Returns whether several processes of the adapter can run at once.
    pub(crate) fn allows_parallel_processes(&self) -> bool {
        self.says("parallel")
    }

    fn says(&self, capability: &str) -> bool {
        self.capabilities.iter().any(|name| name == capability)
    }
}

/// The capability of an adapter that decodes but does not encode.
const DECODE: &str = "decode";

/// Returns the capability that test cases with these needs require.
pub fn capability(needs: Needs) -> &'static str {
    match needs {
        Needs::Codec => "codec",
        Needs::Core | Needs::Cluster => "core",
        Needs::Wire => "wire",
    }
}

/// Checks that the adapter answers `hello`, refuses an unknown operation, accepts a valid datagram
/// and rejects an invalid one.
///
/// # Errors
/// The failed step, with what it read and expected.
pub fn check(adapter: &mut dyn Adapter) -> Result<AdapterInfo, String> {
    first_steps(adapter, &mut Steps::new(&mut |_| ())).map_err(|step| match step.result {
        Err(problem) => format!("it fails the check \"{}\"\n{problem}", step.name),
        Ok(_) => step.name.to_owned(),
    })
}

/// All steps of `smoke`: those of [`check`], and one for each group of operations.
pub fn smoke(
    adapter: &mut dyn Adapter,
    report: &mut dyn FnMut(&SmokeStep),
) -> Result<AdapterInfo, SmokeStep> {
    let mut steps = Steps::new(report);
    let info = first_steps(adapter, &mut steps)?;

    if info.offers(Needs::Codec) {
        let incomplete = expect_refusal(adapter, json!({"op": "decode"}), "bad-request", REQUESTS);
        steps.step("it refuses an incomplete request", incomplete)?;
        if info.encodes() {
            steps.step("it encodes a message", check_encoding(adapter))?;
        }
    }
    if info.offers(Needs::Core) {
        steps.step("it creates, ticks, reads and destroys a node", check_node_life(adapter))?;
    }

    steps.step("the suite detects wrong answers", detects_wrong_answers(adapter, &info))?;
    Ok(info)
}

fn first_steps(adapter: &mut dyn Adapter, steps: &mut Steps<'_>) -> Result<AdapterInfo, SmokeStep> {
    let hello = steps.step("it answers hello", hello(adapter))?;
    steps.step("it speaks version 1 of the adapter protocol", check_version(&hello))?;
    let info = steps.step("it names its profiles and capabilities", read_claims(&hello))?;
    let unknown =
        expect_refusal(adapter, json!({"op": "no-such-operation"}), "unknown-op", REQUESTS);
    steps.step("it refuses an unknown operation", unknown)?;
    if info.offers(Needs::Codec) {
        steps.step(
            "it accepts a valid datagram and rejects an invalid one",
            check_decoding(adapter),
        )?;
    }
    Ok(info)
}

/// Converts an error of the adapter. `expected` and `documented` are used if the error has none.
fn problem_of(error: AdapterError, expected: &str, documented: &'static str) -> Problem {
    match error {
        AdapterError::NoAnswer { got, expected, .. } => {
            Problem { read: format!("{got} on standard output"), expected, documented: STDIO }
        }
        AdapterError::TimedOut { within, last_words, .. } => Problem {
            read: format!("nothing within {} s; {last_words}", within.as_secs_f64()),
            expected: format!("{expected}, in one line that is flushed"),
            documented: STDIO,
        },
        AdapterError::Garbage { got, expected: wanted, .. } => {
            Problem { read: got, expected: format!("{wanted}: {expected}"), documented }
        }
        AdapterError::NotStarted(why) => Problem::new(why, expected, documented),
        AdapterError::Slow { .. } | AdapterError::OutOfTime { .. } => {
            Problem::new(error, expected, documented)
        }
        AdapterError::Died { why, .. } => Problem::new(format!("it {why}"), expected, documented),
        AdapterError::Refused { code, message, .. } => {
            Problem::new(format!("the error {code}: {message}"), expected, documented)
        }
    }
}

fn hello(adapter: &mut dyn Adapter) -> StepResult<Value> {
    match adapter.request(json!({"op": "hello", "adapter": 1})) {
        Ok(hello) => Ok(Success { seen: "a valid response".to_owned(), value: hello }),
        Err(error) => Err(problem_of(
            error,
            r#"{"id":…,"ok":{"adapter":1,"name":…,"language":…,"version":…,"profiles":[…],"capabilities":[…]}}"#,
            REQUESTS,
        )),
    }
}

fn check_version(hello: &Value) -> StepResult {
    if hello.get("adapter") == Some(&json!(1)) {
        return Ok(Success::seeing("1"));
    }
    Err(Problem::new(
        format!("\"adapter\":{}", hello.get("adapter").unwrap_or(&Value::Null)),
        "\"adapter\":1",
        REQUESTS,
    ))
}

/// Reads the profiles, capabilities and description from the response to `hello`.
fn read_claims(hello: &Value) -> StepResult<AdapterInfo> {
    let text = |name: &str| {
        hello.get(name).and_then(Value::as_str).map(str::to_owned).ok_or_else(|| {
            Problem::new(
                format!("no string {name:?} in {hello}"),
                "`name`, `language` and `version` as strings",
                REQUESTS,
            )
        })
    };
    let list = |name: &str| -> Option<Vec<String>> {
        let names = hello.get(name)?.as_array()?.iter();
        names.map(|name| name.as_str().map(str::to_owned)).collect()
    };

    let profiles = list("profiles").unwrap_or_default();
    check_profiles(&profiles).map_err(|why| {
        Problem::new(
            format!("\"profiles\":{profiles:?}: {why}"),
            "a list of profiles of chapter 1, `core` among them",
            REQUESTS,
        )
    })?;

    let capabilities = list("capabilities").unwrap_or_default();
    if !capabilities.iter().any(|name| [DECODE, "codec", "core"].contains(&name.as_str())) {
        return Err(Problem::new(
            format!("\"capabilities\":{capabilities:?}"),
            "a list with `decode` or `codec`, or `core`, or both: what the adapter can be asked for",
            REQUESTS,
        ));
    }

    let description = format!("{} {} ({})", text("name")?, text("version")?, text("language")?);
    let seen = format!(
        "{description}, profiles {}, offers {}",
        profiles.join(", "),
        capabilities.join(", ")
    );
    Ok(Success { seen, value: AdapterInfo { description, profiles, capabilities } })
}

/// Checks that the adapter refuses a request with that code.
fn expect_refusal(
    adapter: &mut dyn Adapter,
    request: Value,
    wanted: &str,
    documented: &'static str,
) -> StepResult {
    let asked = request.to_string();
    let expected = format!(
        r#"{{"id":…,"error":{{"code":"{wanted}","message":…}}}}, and answers to later requests"#
    );
    match adapter.request(request) {
        Err(AdapterError::Refused { code, .. }) if code == wanted => {
            Ok(Success::seeing(format!("the code is {wanted}")))
        }
        Err(error) => Err(problem_of(error, &expected, documented)),
        Ok(ok) => Err(Problem::new(format!("ok {ok} to {asked}"), &expected, documented)),
    }
}

/// A valid message.
fn ping() -> Value {
    message::envelope("PING", "q", ([127, 0, 0, 1], 9).into(), 1, 1, json!({"pingId": "q1"}))
}

fn decode(adapter: &mut dyn Adapter, datagram: &[u8]) -> Result<Value, Problem> {
    adapter
        .request(json!({"op": "decode", "datagram": hex::encode(datagram)}))
        .map(without_unknown_fields)
        .map_err(|error| problem_of(error, "the answer of chapter 10", CODEC))
}

fn check_decoding(adapter: &mut dyn Adapter) -> StepResult {
    for (datagram, expected) in
        [(ping().to_string().into_bytes(), "accepted"), (b"not a message".to_vec(), "rejected")]
    {
        let answer = decode(adapter, &datagram)?;
        if answer.get("verdict").and_then(Value::as_str) != Some(expected) {
            return Err(Problem::new(
                format!("{answer} for the datagram `{}`", String::from_utf8_lossy(&datagram)),
                &format!("\"verdict\":\"{expected}\""),
                CODEC,
            ));
        }
    }
    Ok(Success::seeing("a PING is accepted, text is rejected"))
}

fn check_encoding(adapter: &mut dyn Adapter) -> StepResult {
    let wanted = oracle::decode(ping().to_string().as_bytes()).to_value();
    let expected = "`datagram` in lower-case hex, which decodes to the same meaning";
    let answer = match adapter.request(json!({"op": "encode", "message": wanted["message"]})) {
        Ok(answer) => answer,
        Err(error) if error.is_unknown_op() => {
            return Ok(Success::seeing("not offered, so the cases that need it will be skipped"));
        }
        Err(error) => return Err(problem_of(error, expected, CODEC)),
    };

    let bytes = answer
        .get("datagram")
        .and_then(Value::as_str)
        .and_then(|text| hex::decode(text).ok())
        .ok_or_else(|| Problem::new(&answer, expected, CODEC))?;

    let got = oracle::decode(&bytes).to_value();
    if oracle::json_equal(&got["message"], &wanted["message"]) {
        return Ok(Success::seeing(format!("{} bytes", bytes.len())));
    }
    Err(Problem::new(
        format!("{answer}, which means {got}"),
        &format!("a datagram that means {}", wanted["message"]),
        CODEC,
    ))
}

/// Takes one node through its life, and checks only that each response has its fields.
fn check_node_life(adapter: &mut dyn Adapter) -> StepResult {
    let now = |mono: u64| json!({"wall": 1_760_000_000_000_u64 + mono, "mono": mono});
    let config = json!({"nodeId": "smoke", "host": "127.0.0.1", "port": 9000, "randomSeed": 1});
    let effects = "effects: `sent`, `events` and `wake`";

    let effect_fields = &["sent", "events", "wake"][..];
    // Each row has a request, the fields that its response needs, and a description of them.
    let exchanges = [
        (
            json!({"op": "create", "node": "smoke", "now": now(0), "config": config}),
            effect_fields,
            effects,
        ),
        (json!({"op": "tick", "node": "smoke", "now": now(1_000)}), effect_fields, effects),
        (
            json!({"op": "state", "node": "smoke", "now": now(1_000)}),
            &["self", "members", "entries"],
            "the state: `self`, `members`, `entries`, …",
        ),
        (json!({"op": "destroy", "node": "smoke"}), &[], "an empty object"),
    ];

    for (request, fields, expected) in exchanges {
        let asked = request.to_string();
        let answer = adapter.request(request).map_err(|error| problem_of(error, expected, CORE))?;
        if let Some(missing) = fields.iter().find(|name| answer.get(**name).is_none()) {
            return Err(Problem::new(
                format!("{answer} to {asked}, without `{missing}`"),
                expected,
                CORE,
            ));
        }
    }

    let tick = json!({"op": "tick", "node": "smoke", "now": now(2_000)});
    expect_refusal(adapter, tick, "unknown-node", CORE)?;
    Ok(Success::seeing("the node is gone afterward"))
}

/// Changes right answers and checks that the oracle notices.
fn detects_wrong_answers(adapter: &mut dyn Adapter, info: &AdapterInfo) -> StepResult {
    if !info.offers(Needs::Codec) {
        return Ok(Success::seeing("not checked without `codec`"));
    }

    let datagram = ping().to_string().into_bytes();
    let right = oracle::decode(&datagram).to_value();
    let answer = decode(adapter, &datagram)?;
    if !oracle::json_equal(&answer, &right) {
        return Err(Problem::new(
            format!("{answer} for the datagram `{}`", ping()),
            &right.to_string(),
            CODEC,
        ));
    }

    let wrong = [
        json!({"verdict": "rejected", "reason": "json.syntax"}),
        json!({"verdict": "accepted"}),
        message::with(answer.clone(), "message/timestamp", json!(2)),
        message::with(answer, "message/data/pingId", json!("another")),
    ];
    match wrong.iter().find(|answer| oracle::json_equal(answer, &right)) {
        Some(unnoticed) => Err(Problem::new(
            format!("the suite accepts {unnoticed}"),
            "an error of the suite; please report it",
            CODEC,
        )),
        None => Ok(Success::seeing(format!("{} of {0} wrong answers", wrong.len()))),
    }
}

/// Returns the last step, which checks that the adapter exits when its input is closed.
pub fn ends(finished: Result<(), String>) -> SmokeStep {
    SmokeStep {
        name: "it exits when its input ends",
        result: match finished {
            Ok(()) => Ok("exit status 0".to_owned()),
            Err(read) => Err(Problem::new(read, "exit status 0 after the end of input", STDIO)),
        },
    }
}
