//! The attribute that marks the scenarios in `tests/scenarios`.

use proc_macro::{Delimiter, Group, Ident, Punct, Spacing, Span, TokenStream, TokenTree};

/// Keeps a function, and appends `tests_of! { NAME ARGUMENTS }`. That macro writes the tests, but
/// `macro_rules!` cannot define an attribute.
#[proc_macro_attribute]
pub fn scenario(arguments: TokenStream, mut function: TokenStream) -> TokenStream {
    let mut signature = function.clone().into_iter().skip_while(|token| token.to_string() != "fn");
    let name = signature.nth(1).expect("#[scenario] belongs on a function");
    let input = TokenStream::from_iter([name.into(), arguments]);

    function.extend::<[TokenTree; 3]>([
        Ident::new("tests_of", Span::call_site()).into(),
        Punct::new('!', Spacing::Alone).into(),
        Group::new(Delimiter::Brace, input).into(),
    ]);
    function
}
