//! The attribute that marks the scenarios in `tests/scenarios`.

use proc_macro::{TokenStream, TokenTree};

const LINEUPS: [&str; 4] = ["rust", "java", "python", "mixed"];

/// Turns `fn name(lineup: Lineup)` into the tests `name::rust`, `name::java`, `name::python` and
/// `name::mixed`. `#[scenario(java, python)]` makes only the tests that it lists.
#[proc_macro_attribute]
pub fn scenario(arguments: TokenStream, mut function: TokenStream) -> TokenStream {
    let mut lineups = identifiers(arguments);
    if lineups.is_empty() {
        lineups = LINEUPS.map(str::to_owned).into();
    }

    let words = identifiers(function.clone());
    let name = words.iter().skip_while(|word| *word != "fn").nth(1).expect("a function");
    let tests = lineups.iter().map(|lineup| {
        format!(
            "#[test] fn {lineup}() {{ super::{name}(crate::Lineup::new({lineup:?}, {name:?})) }}"
        )
    });

    let module = format!("mod {name} {{ {} }}", tests.collect::<String>());
    function.extend(module.parse::<TokenStream>().expect("the names are identifiers"));
    function
}

fn identifiers(tokens: TokenStream) -> Vec<String> {
    let identifiers = tokens.into_iter().filter(|token| matches!(token, TokenTree::Ident(_)));
    identifiers.map(|identifier| identifier.to_string()).collect()
}
