//! A value in one language's own types is refused as the manual says, or reads back equal in all.

use std::collections::BTreeMap;
use std::fmt::{self, Display};

use conformance_runner::oracle::{json_equal, store};
use proptest::prelude::*;
use proptest::sample::select;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::application::{Applications, Call, Language, Outcome};
use super::cluster::Cluster;
use super::failure::{Failure, Rule};
use super::native::{Native, natives};
use super::pace::Pace;
use super::program::{NodePlan, Program};
use super::reading::Entry;

const KEY: &str = "key";

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NativeWrite {
    pub writer: Language,
    pub native: Native,
}

impl Display for NativeWrite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        json!(self).fmt(f)
    }
}

/// What an application gets when it reads a value in its own types.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Conversions {
    /// A number with all its digits, and without an exponent.
    pub digits: Option<String>,
    /// A number as each of Java's numeric classes, or `None` where that read throws.
    pub typed: BTreeMap<String, Option<String>>,
    /// What Java reads as the class that it wrote, unless that equals what it wrote.
    pub changed: Option<String>,
}

pub fn writes(languages: Vec<Language>) -> impl Strategy<Value = NativeWrite> {
    (select(languages), natives())
        .prop_filter("the language has no such type", |(writer, native)| native.exists_in(*writer))
        .prop_map(|(writer, native)| NativeWrite { writer, native })
}

pub fn start_cluster(applications: &Applications) -> Cluster<'_> {
    let nodes = applications.languages().into_iter().map(|node| (node, NodePlan::default()));
    let program = Program { nodes: nodes.collect(), ..Program::default() };
    let cluster = Cluster::new(&program, applications, Pace::SLOWEST);
    let cluster = cluster.unwrap_or_else(|failure| panic!("{failure}"));

    for node in applications.languages() {
        cluster.start(node).unwrap_or_else(|failure| panic!("{failure}"));
    }
    cluster
}

/// Writes a value in one library, and reads it in all. The cluster must be running.
pub fn check(write: &NativeWrite, applications: &Applications) -> Result<(), Failure> {
    let writer = write.writer;
    let native = write.native.clone();
    let key = KEY.to_owned();
    let is_registration = false;
    let expected =
        native.expected(writer).filter(|value| fits(writer, KEY, value, is_registration));

    let before = agreed_entry(applications)?;
    let outcome = applications.call(writer, &Call::SetNative { key, native })?;
    let after = agreed_entry(applications)?;

    match (outcome, expected) {
        (Outcome::Refused(_), None) => Rule::Refusals.require(after == before, || {
            format!("{writer:?} refused the value, but the nodes now have {}", json!(after))
        }),
        (Outcome::Returned(_), Some(expected)) => {
            let is_stored = after.as_ref().is_some_and(|entry| json_equal(&entry.value, &expected));
            Rule::Values.require(is_stored, || {
                format!("the nodes have {} instead of {expected}", json!(after))
            })?;
            let check = |reader| check_conversions(write, &expected, reader, applications);
            applications.languages().into_iter().try_for_each(check)
        }
        (outcome, expected) => {
            let expected = match expected {
                Some(value) => format!("store {value}"),
                None => "refuse the value".to_owned(),
            };
            Err(Rule::Refusals.violated(format!("{writer:?} must {expected}, but {outcome:?}")))
        }
    }
}

/// Asks the oracle whether peers would accept an entry (MGP1-STO-005).
pub fn fits(writer: Language, key: &str, value: &Value, is_registration: bool) -> bool {
    // Every timestamp from 2001 to 2286 has this many digits.
    let timestamp = 1_000_000_000_000_u64;
    let entry = json!({
        "value": value,
        "timestamp": timestamp,
        "sourceNode": writer.node_id(),
        "registered": is_registration,
    });
    store::Entry::check(key, &entry).is_ok()
}

/// Waits until all nodes have the same entry.
fn agreed_entry(applications: &Applications) -> Result<Option<Entry>, Failure> {
    Pace::SLOWEST.eventually(|| {
        let mut entries: BTreeMap<Language, Option<Entry>> = BTreeMap::new();
        for node in applications.languages() {
            entries.insert(node, applications.ask(node, &Call::Get { key: KEY.to_owned() })?);
        }

        let first = entries.values().next().cloned().flatten();
        Rule::Agreement.require(entries.values().all(|entry| *entry == first), || {
            format!("the nodes have {}", json!(entries))
        })?;
        Ok(first)
    })
}

/// Checks what a reader gets when it converts the written value to its own types.
fn check_conversions(
    write: &NativeWrite,
    expected: &Value,
    reader: Language,
    applications: &Applications,
) -> Result<(), Failure> {
    let written = (reader == write.writer).then(|| write.native.clone());
    let read: Conversions =
        applications.ask(reader, &Call::Convert { key: KEY.to_owned(), written })?;

    if let Native::Integer(digits) | Native::Counter(digits) = &write.native {
        Rule::Values.require(read.digits.as_ref() == Some(digits), || {
            format!("{reader:?} reads {digits} as {:?}", read.digits)
        })?;
    }

    if let Some(changed) = read.changed {
        return Err(Rule::Values.violated(format!("{reader:?} reads its own value as {changed}")));
    }

    for (class, text) in &read.typed {
        let found = text.as_ref().map(|text| text.parse::<f64>().unwrap());
        let narrow = |number: f64| if class == "Float" { f64::from(number as f32) } else { number };
        let held = expected.as_f64().filter(|number| holds(class, *number));
        Rule::Values.require(found.map(narrow) == held.map(narrow), || {
            let found = text.as_deref().unwrap_or("an exception");
            format!("{reader:?} reads {expected} as a {class}, and gets {found}")
        })?;
    }
    Ok(())
}

/// Whether a numeric class of Java can hold a number.
fn holds(class: &str, number: f64) -> bool {
    let is_integer = number.fract() == 0.0;
    let has_bits = |bits| is_integer && (-2_f64.powi(bits)..2_f64.powi(bits)).contains(&number);
    match class {
        "Byte" => has_bits(7),
        "Short" => has_bits(15),
        "Integer" => has_bits(31),
        // The JSON text of -2^63 is -9223372036854776000, which is out of range.
        "Long" => is_integer && number.abs() < 2_f64.powi(63),
        "BigInteger" => is_integer,
        "Float" => (number as f32).is_finite(),
        _ => true,
    }
}
