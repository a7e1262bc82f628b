//! The places at which the compiler reports generated code.

use proc_macro2::{Group, Span, TokenStream, TokenTree};
use quote::ToTokens;

/// Lets the compiler report each error in `tokens` at `place`. It shows equal errors only once.
pub(super) fn at(place: Span, tokens: impl ToTokens) -> TokenStream {
    map(tokens.into_token_stream(), &|token| token.span().located_at(place))
}

/// Marks tokens as the work of this macro, so that lints skip them. An `allow` would not compile in a
/// crate that forbids the lint.
pub(super) fn generated(tokens: TokenStream) -> TokenStream {
    map(tokens, &|token| match token {
        // The meaning of these depends on the crate and the edition that they come from.
        TokenTree::Ident(it) if it == "$crate" || it == "gen" => it.span(),
        _ => token.span().resolved_at(Span::call_site()),
    })
}

fn map(tokens: TokenStream, span_of: &impl Fn(&TokenTree) -> Span) -> TokenStream {
    let change = |mut token| {
        let span = span_of(&token);
        if let TokenTree::Group(it) = &token {
            token = Group::new(it.delimiter(), map(it.stream(), span_of)).into();
        }
        token.set_span(span);
        token
    };
    tokens.into_iter().map(change).collect()
}
