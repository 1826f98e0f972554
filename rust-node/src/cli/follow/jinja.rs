//! Runs MiniJinja so that a *gap*, which is an undefined value or none, can be tested but not printed.
//!
//! MiniJinja's lenient mode prints a gap as nothing or as `None`, and its strict modes refuse tests
//! such as `entry.value.role == "backup"`. So templates run in the lenient mode, each operation
//! that would turn a gap into text returns an undefined value, and the formatter refuses gaps.
//! A list that a filter makes of a gap is a gap too, although loops and tests can use it.

use std::sync::{Arc, LazyLock};

use minijinja::machinery::{
    Instruction, Instructions, eval, get_compiled_template, make_string_output,
};
use minijinja::syntax::SyntaxConfig;
use minijinja::value::{Enumerator, Object, ObjectRepr, Rest, ValueKind, ValueOrKwargs};
use minijinja::{
    AutoEscape, Environment, Error, ErrorKind, State, UndefinedBehavior, Value, context, filters,
};

use super::variables::Reader;

/// The name of the only template in the environment.
const NAME: &str = "template";
/// The filter that takes the place of the operator `~`.
const CONCATENATE: &str = "~";
/// The filter that takes the place of a slice, which MiniJinja would print as `[]` for a gap.
const SLICE: &str = "[:]";
/// The filters after which text from the cluster may have any character.
const TRUSTED_FILTERS: [&str; 2] = ["raw", "tojson"];
/// The built-in filters that would turn a gap into something printable.
const CONVERTING_FILTERS: [&str; 16] = [
    "capitalize",
    "e",
    "escape",
    "float",
    "format",
    "indent",
    "int",
    "join",
    "lower",
    "pprint",
    "replace",
    "safe",
    "string",
    "title",
    "trim",
    "upper",
];
/// The built-in filters that would treat an undefined value as an empty collection.
const COLLECTION_FILTERS: [&str; 3] = ["count", "items", "length"];

/// Has the original filters, and tells an undefined value from an inline `if` without `else`.
static STRICT: LazyLock<Environment<'static>> = LazyLock::new(|| {
    let mut environment = Environment::new();
    environment.set_undefined_behavior(UndefinedBehavior::SemiStrict);
    environment
});

/// The arguments of a filter, including its keyword arguments, which `Rest<Value>` would refuse.
type Arguments = Rest<ValueOrKwargs>;

/// A compiled template.
pub(super) struct Program(Environment<'static>);

impl Program {
    pub(super) fn compile(source: String) -> Result<Self, Error> {
        let mut environment = Environment::new();
        environment.set_auto_escape_callback(|_| AutoEscape::None);
        let mut syntax = SyntaxConfig::builder();
        syntax.keep_trailing_newline(true).trim_blocks(true).lstrip_blocks(true);
        environment.set_syntax(syntax.build()?);

        for name in CONVERTING_FILTERS {
            environment.add_filter(name, move |arguments: Arguments| {
                let arguments = arguments.into_values();
                unless_gap(&arguments, || STRICT.empty_state().apply_filter(name, &arguments))
            });
        }
        for (name, filter) in list_filters() {
            environment.add_filter(name, move |state: &mut State, arguments: Arguments| {
                let arguments = arguments.into_values();
                let result = filter.call(state, &arguments)?;
                if arguments.first().is_some_and(is_gap) { as_gap(&result) } else { Ok(result) }
            });
        }
        for name in COLLECTION_FILTERS {
            environment.add_filter(name, move |value: Value| apply_if_defined(name, value));
        }
        // The built-in test holds for an undefined value, which a template could then not print.
        environment.add_test("sequence", |value: Value| value.kind() == ValueKind::Seq);
        for name in ["d", "default"] {
            environment.add_filter(name, default);
        }
        environment.add_filter(CONCATENATE, |left: Value, right: Value| {
            unless_gap([&left, &right], || Ok(format!("{left}{right}").into()))
        });
        environment.add_filter(SLICE, slice);
        environment.add_filter("slug", |value: Value| {
            unless_gap([&value], || Ok(slug(&value.to_string()).into()))
        });
        environment.add_filter("raw", |value: Value| value);
        environment.add_filter("tojson", to_json);

        environment.add_template_owned(NAME, source)?;
        Ok(Self(environment))
    }

    /// The same program, but its trusted filters print no special characters.
    pub(super) fn without_trusted_text(&self) -> Self {
        let mut environment = self.0.clone();
        for name in TRUSTED_FILTERS {
            environment.add_filter(name, move |_: Arguments| name);
        }
        Self(environment)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.get_template(NAME).is_ok_and(|template| template.source().is_empty())
    }

    /// The variables that the template uses, but that neither it nor MiniJinja defines.
    pub(super) fn free_variables(&self) -> Result<Vec<String>, Error> {
        let template = self.0.get_template(NAME)?;
        let mut names = template.undeclared_variables(false);
        names.retain(|name| self.0.globals().all(|(global, _)| global != name));

        // MiniJinja reports a variable that is assigned inside a branch as undeclared.
        let compiled = &get_compiled_template(&template).instructions;
        for instruction in (0..).map_while(|at| compiled.get(at)) {
            if let Instruction::StoreLocal(assigned) = instruction {
                names.remove(*assigned);
            }
        }
        Ok(names.into_iter().collect())
    }

    /// Renders the template, and adds what its expressions print to the reader's trace.
    pub(super) fn run(&self, variables: Value, reader: Reader) -> Result<String, Error> {
        let template = self.0.get_template(NAME)?;
        let compiled = get_compiled_template(&template);
        let instructions = rewritten(&compiled.instructions, &reader);

        let mut environment = self.0.clone();
        environment.set_formatter(move |output, _: &mut State, value| {
            if has_gap(value) {
                let advice = "cannot print an undefined value or none; test it with `if`, or add \
                              `default(VALUE)`, which needs a second argument `true` for none";
                return Err(Error::new(ErrorKind::UndefinedError, advice));
            }
            let text = value.to_string();
            reader.trace().printed.add(&text);
            Ok(output.write_str(&text)?)
        });

        let mut text = String::new();
        let output = &mut make_string_output(&mut text);
        eval(&environment, &instructions, variables, &compiled.blocks, output, AutoEscape::None)?;
        Ok(text)
    }
}

/// Turns operators into filters, because MiniJinja lets a program replace only filters, and passes
/// the literals of comparisons through the `reader`.
fn rewritten<'a>(original: &Instructions<'a>, reader: &Reader) -> Instructions<'a> {
    /// Makes MiniJinja look the filter up by its name.
    const UNCACHED: u8 = u8::MAX;

    let mut copy = Instructions::new(original.name(), original.source());
    for (at, instruction) in (0..).map_while(|at| Some((at, original.get(at)?))) {
        let is_compared = matches!(
            original.get(at + 1),
            Some(Instruction::Eq | Instruction::Ne | Instruction::In)
        );
        let instruction = match instruction {
            Instruction::LoadConst(literal) if is_compared => {
                Instruction::LoadConst(reader.literal(literal))
            }
            Instruction::Slice => Instruction::ApplyFilter(SLICE, Some(4), UNCACHED),
            Instruction::StringConcat => Instruction::ApplyFilter(CONCATENATE, Some(2), UNCACHED),
            other => other.clone(),
        };
        let line = original.get_line(at).and_then(|line| line.try_into().ok());
        copy.add_with_line(instruction, line.unwrap_or(0));
    }
    copy
}

fn slice(value: Value, start: Value, stop: Value, step: Value) -> Result<Value, Error> {
    if value.is_undefined() || value.is_none() {
        return Ok(Value::UNDEFINED);
    }
    let expression = STRICT.compile_expression("value[start:stop:step]")?;
    let part = expression.eval(context! { value => value.clone(), start, stop, step })?;
    if is_gap(&value) { as_gap(&part) } else { Ok(part) }
}

/// The built-in filters that would take a gap for an empty list or an empty string.
fn list_filters() -> [(&'static str, Value); 18] {
    [
        ("batch", Value::from_function(filters::batch)),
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
        ("sum", Value::from_function(filters::sum)),
        ("unique", Value::from_function(filters::unique)),
        ("zip", Value::from_function(filters::zip)),
    ]
}

/// A list that was made of a gap.
#[derive(Debug)]
struct GapList(Vec<Value>);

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

/// Applies a built-in filter, or fails. An undefined result would make `x | length == 0` false.
fn apply_if_defined(filter: &str, value: Value) -> Result<Value, Error> {
    if value.is_undefined() {
        let advice = format!("`{filter}` got an undefined value; add `default` before it");
        return Err(Error::new(ErrorKind::UndefinedError, advice));
    }
    STRICT.empty_state().apply_filter(filter, &[value])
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
        _ => STRICT.empty_state().apply_filter("tojson", &arguments),
    }
}

/// Makes the result of an operation on a gap unprintable.
fn as_gap(result: &Value) -> Result<Value, Error> {
    Ok(match result.kind() {
        ValueKind::Seq | ValueKind::Iterable => {
            Value::from_object(GapList(result.try_iter()?.collect()))
        }
        _ => Value::UNDEFINED,
    })
}

fn unless_gap<'a>(
    arguments: impl IntoIterator<Item = &'a Value>,
    operation: impl FnOnce() -> Result<Value, Error>,
) -> Result<Value, Error> {
    if arguments.into_iter().any(has_gap) { Ok(Value::UNDEFINED) } else { operation() }
}

/// An inline `if` without `else` is no gap, although its value is undefined.
fn is_gap(value: &Value) -> bool {
    match value.kind() {
        ValueKind::None => true,
        ValueKind::Undefined => STRICT.empty_state().format(value.clone()).is_err(),
        _ => value.downcast_object_ref::<GapList>().is_some(),
    }
}

/// Whether a value is a gap, a list with a gap, or a map with an undefined value.
fn has_gap(value: &Value) -> bool {
    is_gap(value)
        || match value.kind() {
            ValueKind::Seq | ValueKind::Iterable => parts(value).any(|item| has_gap(&item)),
            ValueKind::Map => has_undefined(value),
            _ => false,
        }
}

/// Whether a value has a gap other than none, at any depth.
fn has_undefined(value: &Value) -> bool {
    (is_gap(value) && !value.is_none()) || parts(value).any(|part| has_undefined(&part))
}

/// The items of a list, or the values of a map.
fn parts(value: &Value) -> impl Iterator<Item = Value> {
    let items = value.as_object().and_then(|object| object.try_iter_pairs());
    items.into_iter().flatten().map(|(_, part)| part)
}

/// The `slug` filter, which makes any text safe to use as a name in a configuration file.
fn slug(text: &str) -> String {
    text.replace(|c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c), "-")
}
