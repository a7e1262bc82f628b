//! The option `crate`, for a program that knows Umbel by another path.
//!
//! All generated code names `::umbel`. One pass at the end replaces that.

use proc_macro2::{Group, Literal, TokenStream, TokenTree};
use quote::ToTokens;
use syn::meta::ParseNestedMeta;
use syn::{LitStr, Path};

/// The options of serde and schemars in generated code that have a path in a string.
const PATH_OPTIONS: [&str; 2] = ["crate", "skip_serializing_if"];

/// Reads the value of the option.
pub(crate) fn read(meta: &ParseNestedMeta<'_>) -> syn::Result<Path> {
    meta.value()?.parse::<LitStr>()?.parse_with(Path::parse_mod_style)
}

/// Puts `path` in the place of each `::umbel` with which a path begins.
pub(crate) fn replace(tokens: TokenStream, path: &Path) -> TokenStream {
    use TokenTree::{Ident, Punct};

    let mut done = Vec::new();
    for token in tokens {
        match (&done[..], token) {
            (_, TokenTree::Group(old)) => {
                let mut new = Group::new(old.delimiter(), replace(old.stream(), path));
                new.set_span(old.span());
                done.push(new.into());
            }
            ([before @ .., Punct(first), Punct(second)], Ident(name))
                if name == "umbel"
                    && [first.as_char(), second.as_char()] == [':'; 2]
                    && !before.last().is_some_and(is_segment) =>
            {
                done.truncate(before.len());
                for mut token in path.to_token_stream() {
                    token.set_span(name.span());
                    done.push(token);
                }
            }
            ([.., Ident(option), Punct(_)], TokenTree::Literal(text))
                if PATH_OPTIONS.iter().any(|it| option == it) =>
            {
                done.push(replace_in_string(&text, path).unwrap_or(text).into());
            }
            (_, token) => done.push(token),
        }
    }
    done.into_iter().collect()
}

/// Returns whether a `::` after this token continues a path. After a keyword such as `impl`, it begins one.
fn is_segment(token: &TokenTree) -> bool {
    matches!(token, TokenTree::Ident(name) if syn::parse2::<Path>(name.to_token_stream()).is_ok())
}

fn replace_in_string(text: &Literal, path: &Path) -> Option<Literal> {
    let old = text.to_string();
    let rest = old.strip_prefix("\"::umbel::")?.strip_suffix('"')?;
    Some(LitStr::new(&format!("{}::{rest}", path.to_token_stream()), text.span()).token())
}
