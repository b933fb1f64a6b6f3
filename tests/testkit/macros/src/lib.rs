//! The attribute of tests that run on simulated time.

use proc_macro::{Delimiter, Group, TokenStream, TokenTree};

/// Turns an `async fn` into a test that passes its body to `crate::simulation::run`.
///
/// `#[tokio::test]` cannot do this: the randomness must be seeded before the runtime is built.
#[proc_macro_attribute]
pub fn simulated_test(_arguments: TokenStream, function: TokenStream) -> TokenStream {
    let code = |text: &str| text.parse::<TokenStream>().expect("valid tokens");
    let mut signature = Vec::from_iter(function);
    let mut closure = code("|| async");
    closure.extend(signature.pop());
    let mut call = code("crate::simulation::run");
    call.extend([TokenTree::from(Group::new(Delimiter::Parenthesis, closure))]);
    let mut test = code("#[test]");
    test.extend(signature.into_iter().filter(|token| token.to_string() != "async"));
    test.extend([TokenTree::from(Group::new(Delimiter::Brace, call))]);
    test
}
