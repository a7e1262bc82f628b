//! The replacement of an error without an encoding, such as anyhow's, in an answer that is encoded.
//!
//! After `use anyhow::Result`, the spelling of an answer does not show its error. So a generated constant tests
//! the type, and chooses the answer.

use proc_macro2::{TokenStream, TokenTree};
use quote::{ToTokens, format_ident, quote};
use syn::spanned::Spanned;
use syn::{Generics, Type};

use super::block::Block;
use super::method::Method;
use super::spans::at;
use super::{quiet, spelling};

/// The names of frequent answers that need no test.
const PLAIN: [&str; 9] = ["bool", "i32", "i64", "u32", "u64", "usize", "Option", "String", "Vec"];

/// Lets each answer that is encoded depend on its test. Returns the constants of the tests.
pub(super) fn replace(block: &mut Block) -> TokenStream {
    let (mut methods, mut tests) = (std::mem::take(&mut block.methods), TokenStream::new());
    for method in methods.iter_mut().filter(|it| needs_test(block, it)) {
        let test = format_ident!("__{}HasCarrier", block.arguments_ident(method));
        let (output, quiet) = (&method.output, quiet());
        tests.extend(quote! {
            #quiet
            const #test: bool = {
                use ::umbel::__private::HasNoCarrier as _;
                struct __Method;
                impl ::umbel::__private::Declared for __Method { type Answer = #output; }
                <::umbel::__private::Survey<__Method>>::HAS_CARRIER
            };
        });
        let portable = quote!(<#output as ::umbel::__private::Portable<#test>>);
        method.answer = Type::Verbatim(at(output.span(), quote!(#portable::Answer)));
        method.conversion = Some(at(output.span(), quote!(#portable::answer)));
    }
    block.methods = methods;
    tests
}

/// A `Reply` fixes the type of the answer, and a constant cannot test a generic type.
fn needs_test(block: &Block, method: &Method) -> bool {
    (block.encodes(method) || block.serves(method))
        && !method.takes_reply()
        && spelling::last(&method.output)
            .is_some_and(|it| PLAIN.iter().all(|name| it.ident != name))
        && !may_use(method.output.to_token_stream(), &block.generics)
}

/// Returns whether a type names a parameter, or calls a macro that could do so.
fn may_use(tokens: TokenStream, generics: &Generics) -> bool {
    tokens.into_iter().any(|token| match token {
        TokenTree::Group(it) => may_use(it.stream(), generics),
        TokenTree::Ident(name) => {
            generics.type_params().any(|it| it.ident == name)
                || generics.const_params().any(|it| it.ident == name)
        }
        TokenTree::Punct(it) => it.as_char() == '!' && !generics.params.is_empty(),
        TokenTree::Literal(_) => false,
    })
}
