//! Decides whether a value could become syntax in the rendered file.
//!
//! Anyone who can write a key could otherwise add directives to a proxy's configuration. No list of
//! dangerous characters fits every format, so every character is *special* unless it is known to be
//! harmless. Special characters can be printed only from a *trusted* value: a literal of the
//! template, the result of a filter such as `tojson`, or a value that is made only of trusted ones.
//!
//! Trust is MiniJinja's mark for safe strings. An operation that knows nothing of it drops the
//! mark, so an oversight refuses text, but never lets it through.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use minijinja::value::{Enumerator, Kwargs, Object, ObjectRepr, Tuple, ValueKind};
use minijinja::{Error, ErrorKind, Value};
use unicode_xid::UnicodeXID;

use crate::agent::services::Address;

/// The punctuation that may be printed bare, besides letters and digits. The `@` comes before the
/// `:`, because an error that quotes this list would otherwise hide it as a password.
const HARMLESS: &str = "@._-:/+";

/// The characters of identifiers include the combining marks, which many words need.
fn is_special(c: char) -> bool {
    !c.is_alphanumeric() && !UnicodeXID::is_xid_continue(c) && !HARMLESS.contains(c)
}

/// Whether a text may be printed without a filter.
pub(super) fn is_harmless(text: &str) -> bool {
    !text.contains(is_special) || Address::parse(text).is_some()
}

/// A list is not trusted just because its items are. Whoever writes a list in place of a text would
/// otherwise print brackets, quotes and spaces.
pub(super) fn is_trusted(value: &Value) -> bool {
    match (value.as_str(), value.as_object()) {
        (Some(text), _) => value.is_safe() || is_harmless(text),
        _ if value.is_kwargs() => pairs(value).all(|(_, argument)| is_trusted(&argument)),
        (_, Some(object)) => object.downcast_ref::<Trusted>().is_some(),
        _ => true,
    }
}

/// Fails unless the value is trusted.
pub(super) fn check(value: &Value) -> Result<(), Error> {
    if is_trusted(value) {
        return Ok(());
    }
    let specials: BTreeSet<_> = value.to_string().chars().filter(|c| is_special(*c)).collect();
    let specials: String = specials.into_iter().collect();
    let filters = if value.as_str().is_some() { "`tojson`, `slug`" } else { "`tojson`, `join`" };
    let advice = format!(
        "text from the cluster would be printed with {specials:?}, but only addresses, letters, \
         digits and `{HARMLESS}` can be printed bare; add the filter {filters} or `raw`"
    );
    Err(Error::new(ErrorKind::InvalidOperation, advice))
}

/// Marks a value, and everything in it, as trusted.
pub(super) fn trusted(value: Value) -> Value {
    let items = || pairs(&value).map(|(_, item)| trusted(item)).collect::<Vec<_>>();
    match value.kind() {
        ValueKind::String => Value::from_safe_string(value.to_string()),
        _ if value.is_tuple() => Tuple::from(items()).into(),
        _ if value.is_kwargs() => {
            let arguments = pairs(&value).map(|(name, item)| (name.to_string(), trusted(item)));
            arguments.collect::<Kwargs>().into()
        }
        ValueKind::Iterable => Value::from_object(Trusted(items().into())),
        ValueKind::Seq | ValueKind::Map => Value::from_object(Trusted(value)),
        _ => value,
    }
}

/// Removes the mark from a string.
pub(super) fn unmarked(value: &Value) -> Value {
    value.as_str().map_or_else(|| value.clone(), Value::from)
}

/// Marks the result of an operation if all that went into it is trusted.
pub(super) fn derived<'a>(result: Value, sources: impl IntoIterator<Item = &'a Value>) -> Value {
    if sources.into_iter().all(is_trusted) { trusted(result) } else { result }
}

/// The keys and values of a map, or the indices and items of a list.
pub(super) fn pairs(value: &Value) -> impl Iterator<Item = (Value, Value)> {
    value.as_object().and_then(|object| object.try_iter_pairs()).into_iter().flatten()
}

/// A trusted list or map. MiniJinja has a mark only for strings.
#[derive(Debug)]
struct Trusted(Value);

impl Object for Trusted {
    fn repr(self: &Arc<Self>) -> ObjectRepr {
        if self.0.kind() == ValueKind::Map { ObjectRepr::Map } else { ObjectRepr::Seq }
    }

    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        self.0.as_object()?.get_value(key).map(trusted)
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        if self.0.kind() == ValueKind::Map {
            Enumerator::Values(pairs(&self.0).map(|(key, _)| trusted(key)).collect())
        } else {
            Enumerator::Seq(self.0.len().unwrap_or(0))
        }
    }

    fn render(self: &Arc<Self>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}
