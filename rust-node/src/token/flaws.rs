//! Recognizes text that has ended up in a token file by mistake. No message repeats the text.

/// Shortest token, in characters.
pub(super) const MIN_TOKEN: usize = 16;
/// The length of the output of `mumbai-gossip token`.
const GENERATED_TOKEN: usize = 64;
/// Introduces a further token that an agent accepts.
pub(super) const ALSO_ACCEPT: &str = "also-accept=";

/// Why a word cannot be a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Invalid {
    #[error("there is no token outside `#` comments; generate one with `mumbai-gossip token`")]
    Missing,
    #[error("only `#` starts a comment; remove the other comments")]
    OtherComment,
    #[error("the token follows the word `Bearer`; remove that word and anything before it")]
    Header,
    #[error("`{ALSO_ACCEPT}` must follow the token that clients send; put that token first")]
    OnlyFurtherToken,
    #[error(
        "a token must have at least {MIN_TOKEN} printable ASCII characters, and no others; remove \
         typographic quotes and invisible characters"
    )]
    NotAscii,
    #[error(
        "a token must have at least {MIN_TOKEN} printable ASCII characters, but the first word has \
         {0}; generate one with `mumbai-gossip token`"
    )]
    Short(usize),
}

/// Why a valid token is probably a text that anybody can guess.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Guessable {
    #[error(
        "the only token starts with `#` like a comment; replace it with the output of `mumbai-gossip token`"
    )]
    Comment,
    #[error("the token starts with `$`, but variables are not expanded; write the token itself")]
    Variable,
    #[error("the token looks like an unfilled template; write the token itself")]
    Template,
    #[error("the token looks like an error message; check the program that writes it")]
    Message,
}

/// Why a token works, but perhaps not as the user meant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Remark {
    #[error("the quotes are part of the token; remove them unless clients send them too")]
    Quoted,
    #[error("the name before `=` is part of the token; remove it unless clients send it too")]
    Named,
    #[error(
        "text was appended directly to the token and is part of it; put a space before that text"
    )]
    Appended,
    #[error(
        "only the first token is used; start other lines with `#`, or write `{ALSO_ACCEPT}TOKEN` \
         to accept a second token"
    )]
    Ignored,
}

/// Checks a word, given the words that follow it on its line.
pub(super) fn check(word: &str, rest: &[&str]) -> Result<(), Invalid> {
    let is_ascii = word.bytes().all(|byte| byte.is_ascii_graphic());
    if word.starts_with(ALSO_ACCEPT) {
        Err(Invalid::OnlyFurtherToken)
    } else if is_ascii && word.len() >= MIN_TOKEN {
        Ok(())
    } else if ["//", "/*", ";", "--"].iter().any(|start| word.starts_with(start)) {
        Err(Invalid::OtherComment)
    } else if [word].iter().chain(rest.first()).any(|it| it.eq_ignore_ascii_case("bearer")) {
        Err(Invalid::Header)
    } else if is_ascii {
        Err(Invalid::Short(word.len()))
    } else {
        Err(Invalid::NotAscii)
    }
}

/// Judges a valid token, given the words that follow it on its line.
pub(super) fn guessable(token: &str, rest: &[&str]) -> Option<Guessable> {
    let line = [&[token], rest].concat().join(" ");
    let inner = assigned_value(token).unwrap_or(token);
    let inner = unquoted(inner).unwrap_or(inner);
    if token.starts_with('$') {
        Some(Guessable::Variable)
    } else if is_message(token, &line) {
        Some(Guessable::Message)
    } else if is_template(&line) || is_template(inner) || inner.len() < MIN_TOKEN {
        Some(Guessable::Template)
    } else {
        None
    }
}

pub(super) fn remark(token: &str) -> Option<Remark> {
    let after_digits = token.trim_start_matches(|c: char| c.is_ascii_hexdigit());
    let follows_generated = token.len() - after_digits.len() == GENERATED_TOKEN;
    if token.contains(ALSO_ACCEPT) || (follows_generated && after_digits.starts_with('#')) {
        Some(Remark::Appended)
    } else if unquoted(token).is_some() {
        Some(Remark::Quoted)
    } else {
        assigned_value(token).map(|_| Remark::Named)
    }
}

/// JSON, markup, the name of an exception, or a sentence. A note after a random token is no sentence.
fn is_message(token: &str, line: &str) -> bool {
    let is_random = token.contains(|c: char| c.is_ascii_digit())
        && token.chars().all(|c| c.is_ascii_alphanumeric() || "+/=-_".contains(c));
    ["{\"", "{'", "[{", "[\"", "<?", "<!", "<html"].iter().any(|start| token.starts_with(start))
        || ["Error", "Exception"].iter().any(|end| token.trim_end_matches(':').ends_with(end))
        || (line != token && !is_random && !line.contains("{{"))
}

/// A placeholder, the name of a variable, or a reference to a secret store.
fn is_template(text: &str) -> bool {
    let around =
        [("{", "}"), ("[", "]"), ("(", ")"), ("<", ">"), ("%", "%"), ("@", "@"), ("__", "__")];
    let within = [("{{", "}}"), ("${", "}"), ("$(", ")"), ("ENC[", "]")];
    let has = |(open, close): &(&str, &str)| {
        text.split_once(open).is_some_and(|(_, rest)| rest.contains(close))
    };
    around.iter().any(|(open, close)| text.starts_with(open) && text.ends_with(close))
        || within.iter().any(has)
        || is_variable_name(text.trim_start_matches('$'))
        || text.contains("://")
        || text.starts_with("vault:")
}

fn is_variable_name(text: &str) -> bool {
    text.contains('_') && text.chars().all(|c| c.is_ascii_uppercase() || c == '_')
}

fn unquoted(token: &str) -> Option<&str> {
    ['"', '\''].into_iter().find_map(|quote| token.strip_prefix(quote)?.strip_suffix(quote))
}

/// The value in `NAME=VALUE`. The padding of Base64 is no assignment.
fn assigned_value(token: &str) -> Option<&str> {
    let (name, value) = token.split_once('=')?;
    let is_name = name.len() >= "token".len()
        && name.chars().all(|c| c.is_ascii_alphabetic() || "_-".contains(c))
        && (name == name.to_ascii_lowercase() || name == name.to_ascii_uppercase());
    let is_padding = value.chars().all(|c| c == '=') && !is_variable_name(name);
    (is_name && !is_padding).then_some(value)
}
