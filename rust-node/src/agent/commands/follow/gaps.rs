//! A *gap* is an undefined value or none. A template can test a gap, but cannot print it.
//!
//! MiniJinja's lenient mode prints a gap as nothing or as `None`, and its strict modes refuse tests
//! such as `entry.value.role == "backup"`. So templates run in the lenient mode, each operation
//! that would turn a gap into text returns an undefined value, and the formatter refuses gaps.
//! A list that a filter makes of a gap is a gap too, although loops and tests can use it.

use std::sync::{Arc, LazyLock};

use minijinja::value::{Enumerator, Object, ObjectRepr, ValueKind};
use minijinja::{Environment, Error, UndefinedBehavior, Value};

use super::injection::pairs;

/// Has the original filters, and tells an undefined value from an inline `if` without `else`.
pub(super) static STRICT: LazyLock<Environment<'static>> = LazyLock::new(|| {
    let mut environment = Environment::new();
    environment.set_debug(false);
    environment.set_undefined_behavior(UndefinedBehavior::SemiStrict);
    environment
});

/// A list that was made of a gap.
#[derive(Debug)]
pub(super) struct GapList(Vec<Value>);

impl Object for GapList {
    fn repr(self: &Arc<Self>) -> ObjectRepr {
        ObjectRepr::Seq
    }

    fn get_value(self: &Arc<Self>, index: &Value) -> Option<Value> {
        self.0.get(index.as_usize()?).cloned()
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        Enumerator::Seq(self.0.len())
    }
}

/// Makes the result of an operation on a gap unprintable.
pub(super) fn as_gap(result: &Value) -> Result<Value, Error> {
    Ok(match result.kind() {
        ValueKind::Seq | ValueKind::Iterable => {
            Value::from_object(GapList(result.try_iter()?.collect()))
        }
        _ => Value::UNDEFINED,
    })
}

pub(super) fn unless_gap<'a>(
    arguments: impl IntoIterator<Item = &'a Value>,
    operation: impl FnOnce() -> Result<Value, Error>,
) -> Result<Value, Error> {
    if arguments.into_iter().any(has_gap) { Ok(Value::UNDEFINED) } else { operation() }
}

/// An inline `if` without `else` is no gap, although its value is undefined.
pub(super) fn is_gap(value: &Value) -> bool {
    match value.kind() {
        ValueKind::None => true,
        ValueKind::Undefined => STRICT.empty_state().format(value.clone()).is_err(),
        _ => value.downcast_object_ref::<GapList>().is_some(),
    }
}

/// Whether a value is a gap, a list with a gap, or a map with an undefined value.
pub(super) fn has_gap(value: &Value) -> bool {
    is_gap(value)
        || match value.kind() {
            ValueKind::Seq | ValueKind::Iterable => pairs(value).any(|(_, item)| has_gap(&item)),
            ValueKind::Map => has_undefined(value),
            _ => false,
        }
}

/// Whether a value has a gap other than none, at any depth.
pub(super) fn has_undefined(value: &Value) -> bool {
    (is_gap(value) && !value.is_none()) || pairs(value).any(|(_, part)| has_undefined(&part))
}
