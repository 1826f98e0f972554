//! The rules for a single token, which docs/http.md summarizes. No message repeats the
//! token.

/// Shortest token, in characters.
pub(super) const MIN_TOKEN: usize = 16;
/// The length of the output of `mumbai-gossip token`.
const GENERATED_TOKEN: usize = 64;
/// Introduces a further token that an agent accepts.
pub(super) const ALSO_ACCEPT: &str = "also-accept=";
const QUOTES: [char; 2] = ['"', '\''];

/// The start and the end of a JSON object, a web page, and unfilled templates.
const AROUND_TEXT: [(&str, &str); 5] =
    [("{\"", "}"), ("<html", ">"), ("{{", "}}"), ("${", "}"), ("$(", ")")];
/// Random passwords often start and end like these placeholders, so only a name counts in between.
const AROUND_NAME: [(&str, &str); 3] = [("$", ""), ("%", "%"), ("<", ">")];

/// Why a word is refused as a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Flaw {
    #[error("there is no token outside `#` comments; generate one with `mumbai-gossip token`")]
    Missing,
    #[error("`{ALSO_ACCEPT}` must follow the token that clients send; put that token first")]
    OnlyFurtherToken,
    #[error(
        "a token must be one word of at least {MIN_TOKEN} printable ASCII characters; remove any \
         text before it, or generate one with `mumbai-gossip token`"
    )]
    Malformed,
    #[error("the token starts with `#` like a comment; generate one with `mumbai-gossip token`")]
    Comment,
    #[error("the token is a placeholder, JSON or HTML; check the program that writes it")]
    Placeholder,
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
        "the words after the token are ignored; start a comment with `#`, or write \
         `{ALSO_ACCEPT}TOKEN` to accept a second token"
    )]
    Ignored,
}

/// Checks a token. The words that follow it matter because a placeholder can contain spaces.
pub(super) fn flaw(token: &str, following: &[&str]) -> Option<Flaw> {
    if token.starts_with(ALSO_ACCEPT) {
        Some(Flaw::OnlyFurtherToken)
    } else if token.len() < MIN_TOKEN || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        Some(Flaw::Malformed)
    } else if token.starts_with('#') {
        Some(Flaw::Comment)
    } else if is_placeholder(token, following) {
        Some(Flaw::Placeholder)
    } else {
        None
    }
}

pub(super) fn remark(token: &str) -> Option<Remark> {
    let follows_generated = token.split_at_checked(GENERATED_TOKEN).is_some_and(|(start, rest)| {
        is_generated(start) && rest.starts_with(|c: char| c.is_ascii_punctuation())
    });
    if token.contains(ALSO_ACCEPT) || follows_generated {
        Some(Remark::Appended)
    } else if token.starts_with(QUOTES) && token.ends_with(QUOTES) {
        Some(Remark::Quoted)
    } else if assigned_value(token).is_some() {
        Some(Remark::Named)
    } else {
        None
    }
}

pub(super) fn is_generated(text: &str) -> bool {
    text.len() == GENERATED_TOKEN && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Whether the token is empty, or has a form of [`AROUND_TEXT`] or [`AROUND_NAME`], even in quotes
/// or after `…TOKEN=`.
fn is_placeholder(token: &str, following: &[&str]) -> bool {
    let text = assigned_value(token).unwrap_or(token).trim_matches(QUOTES);
    let is_closed =
        |end| [text].iter().chain(following).any(|word| word.trim_matches(QUOTES).ends_with(end));
    let inside = |(start, end)| text.strip_circumfix(start, end);

    text.is_empty()
        || AROUND_TEXT.into_iter().any(|(start, end)| text.starts_with(start) && is_closed(end))
        || AROUND_NAME.into_iter().filter_map(inside).any(is_name)
}

/// Letters of one case, digits, `_` and `-`.
fn is_name(text: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c))
        && !(text.contains(char::is_lowercase) && text.contains(char::is_uppercase))
}

/// The value in `…TOKEN=VALUE`, as in a file of environment variables.
fn assigned_value(token: &str) -> Option<&str> {
    let (name, value) = token.split_once('=')?;
    name.to_ascii_uppercase().ends_with("TOKEN").then_some(value)
}
