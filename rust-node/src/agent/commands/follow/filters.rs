//! MiniJinja's filters, operators and methods, changed so that they pass on [gaps](super::gaps) and
//! [trust](super::injection).

use std::sync::LazyLock;

use minijinja::value::{Kwargs, Rest, ValueKind, ValueOrKwargs};
use minijinja::{Environment, Error, ErrorKind, Expression, State, Value, context, filters};
use minijinja_contrib::pycompat;

use super::gaps::{GapList, STRICT, as_gap, has_undefined, is_gap, unless_gap};
use super::injection::{derived, is_trusted, pairs, trusted, unmarked};

// The filters that take the place of operators.
pub(super) const ADD: &str = "+";
pub(super) const CONCATENATE: &str = "~";
pub(super) const SLICE: &str = "[:]";

/// The built-in filters that would turn a gap into something printable.
const CONVERTING_FILTERS: [&str; 13] = [
    "capitalize",
    "e",
    "escape",
    "float",
    "indent",
    "int",
    "lower",
    "pprint",
    "safe",
    "string",
    "title",
    "trim",
    "upper",
];
/// The built-in filters that would treat an undefined value as an empty collection.
const COLLECTION_FILTERS: [&str; 3] = ["count", "items", "length"];

/// The arguments of a filter, including its keyword arguments, which `Rest<Value>` would refuse.
type Arguments = Rest<ValueOrKwargs>;
/// A built-in operator, which MiniJinja offers only as part of an expression.
type Operator = LazyLock<Result<Expression<'static, 'static>, Error>>;

pub(super) fn install(environment: &mut Environment<'static>) {
    for name in CONVERTING_FILTERS {
        environment.add_filter(name, move |arguments: Arguments| {
            let arguments = arguments.into_values();
            Ok::<_, Error>(derived(convert(name, &arguments)?, &arguments))
        });
    }
    for (name, filter) in list_filters() {
        environment.add_filter(name, move |state: &mut State, arguments: Arguments| {
            let arguments = arguments.into_values();
            list_result(name, filter.call(state, &arguments)?, &arguments)
        });
    }
    for name in COLLECTION_FILTERS {
        environment.add_filter(name, move |value: Value| apply_if_defined(name, value));
    }
    for name in ["max", "min", "sum"] {
        environment.add_filter(name, move |state: &mut State, arguments: Arguments| {
            let arguments = arguments.into_values();
            let operands = operands(state, &arguments, 1)?;
            unless_gap([&operands], || STRICT.empty_state().apply_filter(name, &arguments))
        });
    }
    for name in ["d", "default"] {
        environment.add_filter(name, default);
    }

    environment.add_filter(ADD, add);
    environment.add_filter(CONCATENATE, concatenate);
    environment.add_filter(SLICE, slice);
    environment.add_filter("format", |arguments: Arguments| {
        format(&arguments.into_values(), |arguments| convert("format", arguments))
    });
    environment.add_filter("join", join);
    environment.add_filter("raw", raw);
    environment.add_filter("replace", replace);
    environment.add_filter("slug", slug);
    environment.add_filter("tojson", to_json);
    environment.set_unknown_method_callback(method);
    // The built-in test holds for an undefined value, which a template could then not print.
    environment.add_test("sequence", |value: Value| value.kind() == ValueKind::Seq);
}

/// The built-in filters that would take a gap for an empty list or an empty string.
fn list_filters() -> [(&'static str, Value); 18] {
    [
        ("batch", Value::from_function(filters::batch)),
        ("chain", Value::from_function(filters::chain)),
        ("first", Value::from_function(filters::first)),
        ("groupby", Value::from_function(filters::groupby)),
        ("last", Value::from_function(filters::last)),
        ("lines", Value::from_function(filters::lines)),
        ("list", Value::from_function(filters::list)),
        ("map", Value::from_function(filters::map)),
        ("reject", Value::from_function(filters::reject)),
        ("rejectattr", Value::from_function(filters::rejectattr)),
        ("reverse", Value::from_function(filters::reverse)),
        ("select", Value::from_function(filters::select)),
        ("selectattr", Value::from_function(filters::selectattr)),
        ("slice", Value::from_function(filters::slice)),
        ("sort", Value::from_function(filters::sort)),
        ("split", Value::from_function(filters::split)),
        ("unique", Value::from_function(filters::unique)),
        ("zip", Value::from_function(filters::zip)),
    ]
}

/// Marks the result of an operation on lists as a gap or as trusted, according to its arguments.
fn list_result(name: &str, result: Value, arguments: &[Value]) -> Result<Value, Error> {
    let lists = if [ADD, "chain", "zip"].contains(&name) { arguments.len() } else { 1 };
    if arguments.iter().take(lists).any(is_gap) {
        return as_gap(&result);
    }
    // The filter that `map` applies has already decided about each item.
    Ok(if name == "map" { result } else { derived(result, arguments) })
}

/// Applies a built-in filter. It sees no marks and sets none, because `format` would escape HTML,
/// and `safe` would trust anything.
fn convert(filter: &str, arguments: &[Value]) -> Result<Value, Error> {
    unless_gap(arguments, || {
        let arguments: Vec<_> = arguments.iter().map(unmarked).collect();
        Ok(unmarked(&STRICT.empty_state().apply_filter(filter, &arguments)?))
    })
}

/// Applies a built-in filter, or fails. An undefined result would make `x | length == 0` false.
fn apply_if_defined(filter: &str, value: Value) -> Result<Value, Error> {
    if value.is_undefined() {
        let advice = format!("`{filter}` got an undefined value; add `default` before it");
        return Err(Error::new(ErrorKind::UndefinedError, advice));
    }
    STRICT.empty_state().apply_filter(filter, &[value])
}

/// Applies an operator. An error gets its place from the template, not from the expression.
fn evaluate(operator: &Operator, operands: Value) -> Result<Value, Error> {
    let without_place = |error: &Error| match error.detail() {
        Some(detail) => Error::new(error.kind(), detail.to_owned()),
        None => error.kind().into(),
    };
    operator.as_ref().map_err(without_place)?.eval(operands).map_err(|error| without_place(&error))
}

/// The operator `+`, which would refuse untrusted text even if that is never printed.
fn add(left: Value, right: Value) -> Result<Value, Error> {
    static SUM: Operator = LazyLock::new(|| STRICT.compile_expression("left + right"));
    let sum = evaluate(&SUM, context! { left => left.clone(), right => right.clone() })?;
    list_result(ADD, sum, &[left, right])
}

fn concatenate(left: Value, right: Value) -> Result<Value, Error> {
    let parts = [&left, &right];
    unless_gap(parts, || Ok(derived(format!("{left}{right}").into(), parts)))
}

/// A slice, which MiniJinja would print as `[]` for a gap.
fn slice(value: Value, start: Value, stop: Value, step: Value) -> Result<Value, Error> {
    static PART: Operator = LazyLock::new(|| STRICT.compile_expression("value[start:stop:step]"));
    if value.is_undefined() || value.is_none() {
        return Ok(Value::UNDEFINED);
    }
    let part = evaluate(&PART, context! { value => value.clone(), start, stop, step })?;
    list_result(SLICE, part, &[value])
}

/// Fills a pattern. `%c` and `{:c}` turn a number into any character, so their result is not
/// trusted. They are the only conversions that refuse a negative number.
fn format(
    arguments: &[Value],
    mut fill: impl FnMut(&[Value]) -> Result<Value, Error>,
) -> Result<Value, Error> {
    let text = fill(arguments)?;
    let negative: Vec<_> = arguments.iter().map(with_negative_numbers).collect();
    Ok(if fill(&negative).is_ok() { derived(text, arguments) } else { text })
}

fn with_negative_numbers(value: &Value) -> Value {
    let parts = || pairs(value).map(|(key, part)| (key, with_negative_numbers(&part)));
    match value.kind() {
        ValueKind::Number | ValueKind::Bool => (-1).into(),
        ValueKind::Seq | ValueKind::Iterable => parts().map(|(_, item)| item).collect(),
        ValueKind::Map => {
            parts().map(|(name, part)| (name.to_string(), part)).collect::<Kwargs>().into()
        }
        _ => value.clone(),
    }
}

/// The built-in filter. The text that it replaces is no part of the result, so it needs no trust.
fn replace(value: Value, old: Value, new: Value, rest: Arguments) -> Result<Value, Error> {
    let mut arguments = [vec![value.clone(), old, "".into()], rest.into_values()].concat();
    let remainder = if is_trusted(&value) { value } else { convert("replace", &arguments)? };
    arguments[2] = new.clone();
    Ok(derived(convert("replace", &arguments)?, [&remainder, &new]))
}

/// The built-in filter, whose result consists of the items rather than the list.
fn join(state: &mut State, arguments: Arguments) -> Result<Value, Error> {
    let arguments = arguments.into_values();
    let items = operands(state, &arguments, 2)?;
    let separator = argument(&arguments, 1, "d");

    let text = unless_gap([&items], || convert("join", &arguments))?;
    let sources: Vec<_> = items.try_iter()?.chain(separator).collect();
    Ok(derived(text, &sources))
}

/// The items of a filter's list, or one attribute of each. The built-in filters would skip the
/// items that lack it.
fn operands(state: &mut State, arguments: &[Value], attribute_at: usize) -> Result<Value, Error> {
    let list = arguments.first().cloned().unwrap_or_default();
    let Some(attribute) = argument(arguments, attribute_at, "attribute") else { return Ok(list) };
    state.apply_filter("map", &[list, Kwargs::from_iter([("attribute", attribute)]).into()])
}

/// An argument that can be passed by its position or by its name.
fn argument(arguments: &[Value], position: usize, name: &str) -> Option<Value> {
    let positional = arguments.get(position).filter(|value| !value.is_kwargs()).cloned();
    let named = || arguments.last().filter(|last| last.is_kwargs())?.get_attr(name).ok();
    positional.or_else(named).filter(|value| !value.is_undefined())
}

/// Python's methods, such as `split`, `items` and `get`.
fn method(state: &mut State, value: &Value, name: &str, rest: &[Value]) -> Result<Value, Error> {
    let arguments = [std::slice::from_ref(value), rest].concat();
    let mut call = |rest: &[Value]| pycompat::unknown_method_callback(state, value, name, rest);
    match (value.kind(), name, rest) {
        (ValueKind::String, "format", _) => {
            format(&arguments, |arguments| unless_gap(arguments, || call(&arguments[1..])))
        }
        (ValueKind::String, "join", [list]) => {
            state.apply_filter(name, &[list.clone(), value.clone()])
        }
        (ValueKind::String, "replace", _) => state.apply_filter(name, &arguments),
        _ => Ok(derived(call(rest)?, &arguments)),
    }
}

/// The built-in filter, which here also replaces a list that was made of a gap.
fn default(state: &mut State, arguments: Arguments) -> Result<Value, Error> {
    let mut arguments = arguments.into_values();
    if let Some(value) = arguments.first_mut()
        && value.downcast_object_ref::<GapList>().is_some()
    {
        *value = Value::UNDEFINED;
    }
    Value::from_function(filters::default).call(state, &arguments)
}

/// The built-in filter. JSON has `null` for none, but nothing for an undefined value.
fn to_json(arguments: Arguments) -> Result<Value, Error> {
    let arguments = arguments.into_values();
    match arguments.first() {
        Some(value) if value.is_undefined() => Ok(value.clone()),
        Some(value) if has_undefined(value) => Ok(Value::UNDEFINED),
        _ => STRICT.empty_state().apply_filter("tojson", &arguments).map(trusted),
    }
}

fn raw(value: Value) -> Value {
    if is_gap(&value) { value } else { trusted(value) }
}

/// Makes any text safe to use as a name in a configuration file.
fn slug(value: Value) -> Result<Value, Error> {
    let is_replaced = |c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c);
    unless_gap([&value], || Ok(value.to_string().replace(is_replaced, "-").into()))
}
