//! Compiles and runs a template with MiniJinja, so that it prints only values that exist and are
//! [trusted](super::injection).

use minijinja::machinery::{
    Instruction, Instructions, Token, eval, get_compiled_template, make_string_output, tokenize,
};
use minijinja::syntax::SyntaxConfig;
use minijinja::{AutoEscape, Environment, Error, ErrorKind, State, Value};

use super::filters::{self, ADD, CONCATENATE, SLICE};
use super::gaps::has_gap;
use super::injection::{check, trusted};

/// The name of the only template in the environment.
const NAME: &str = "template";
/// The most `elif`s in a template, and the most names and operators in a tag. MiniJinja limits
/// nesting, but also recurses along such chains, and a much longer chain would overflow the stack.
const MAX_CHAIN: usize = 500;

/// A compiled template.
pub(super) struct Program(Environment<'static>);

impl Program {
    pub(super) fn compile(source: String, allows_raw_text: bool) -> Result<Self, Error> {
        check_chains(&source)?;

        let mut environment = Environment::new();
        environment.set_debug(false);
        let mut syntax = SyntaxConfig::builder();
        syntax.keep_trailing_newline(true).trim_blocks(true).lstrip_blocks(true);
        environment.set_syntax(syntax.build()?);
        filters::install(&mut environment);

        environment.set_formatter(move |output, _: &mut State, value| {
            if has_gap(value) {
                let advice = "cannot print an undefined value or none; test it with `if`, or add \
                              `default(VALUE)`, which needs a second argument `true` for none";
                return Err(Error::new(ErrorKind::UndefinedError, advice));
            }
            if !allows_raw_text {
                check(value)?;
            }
            Ok(write!(output, "{value}")?)
        });

        environment.add_template_owned(NAME, source)?;
        Ok(Self(environment))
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

    pub(super) fn run(&self, variables: Value) -> Result<String, Error> {
        let template = self.0.get_template(NAME)?;
        let compiled = get_compiled_template(&template);
        let instructions = rewritten(&compiled.instructions);
        // This marks what macros and blocks have printed, which the formatter has already checked.
        let escape = AutoEscape::Custom("trust".into());

        let mut text = String::new();
        let output = &mut make_string_output(&mut text);
        eval(&self.0, &instructions, variables, &compiled.blocks, output, escape)?;
        Ok(text)
    }
}

/// Fails if a chain may be longer than `MAX_CHAIN`. The parser reports all other mistakes.
fn check_chains(source: &str) -> Result<(), Error> {
    let mut branches = 0;
    let mut operations = 0;
    let starts_in_tag = false;

    let tokens = tokenize(source, starts_in_tag, SyntaxConfig::default());
    for (token, span) in tokens.map_while(Result::ok) {
        match token {
            Token::VariableStart | Token::BlockStart => operations = 0,
            Token::Ident("elif") => branches += 1,
            // A literal list or map may have any length.
            Token::Str(_) | Token::String(_) | Token::Int(_) | Token::Float(_) => {}
            Token::Comma | Token::Colon => {}
            _ => operations += 1,
        }

        if branches.max(operations) > MAX_CHAIN {
            let advice = format!(
                "line {}: a template may have {MAX_CHAIN} `elif`s, and a tag {MAX_CHAIN} names and \
                 operators; look values up in a map, or split the tag",
                span.start_line
            );
            return Err(Error::new(ErrorKind::SyntaxError, advice));
        }
    }
    Ok(())
}

/// Marks the literals as trusted, and turns operators into filters, because MiniJinja lets a
/// program replace only filters.
fn rewritten<'a>(original: &Instructions<'a>) -> Instructions<'a> {
    /// Makes MiniJinja look the filter up by its name.
    const UNCACHED: u8 = u8::MAX;

    let mut copy = Instructions::new(original.name(), original.source());
    for (at, instruction) in (0..).map_while(|at| Some((at, original.get(at)?))) {
        let instruction = match instruction {
            Instruction::LoadConst(literal) => Instruction::LoadConst(trusted(literal.clone())),
            Instruction::Add => Instruction::ApplyFilter(ADD, Some(2), UNCACHED),
            Instruction::Slice => Instruction::ApplyFilter(SLICE, Some(4), UNCACHED),
            Instruction::StringConcat => Instruction::ApplyFilter(CONCATENATE, Some(2), UNCACHED),
            other => other.clone(),
        };
        let line = original.get_line(at).and_then(|line| line.try_into().ok());
        match original.get_span(at) {
            Some(span) => copy.add_with_span(instruction, span),
            None => copy.add_with_line(instruction, line.unwrap_or(0)),
        };
    }
    copy
}
