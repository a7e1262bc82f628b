//! Generated items that do nothing in a correct program, and explain the mistake in any other.

use proc_macro2::{Span, TokenStream};
use quote::{format_ident, quote, quote_spanned};
use syn::ext::IdentExt;
use syn::spanned::Spanned;
use syn::{Error, Ident, Signature, Type};

use super::block::Block;
use super::method::typed;
use super::spans::at;
use super::{quiet, spelling, streams};

/// A method that cannot be a message. The handle has it nevertheless, so that its calls cause no errors.
pub(super) struct Rejected {
    pub(super) ident: Ident,
    arguments: usize,
    why: Error,
}

impl Rejected {
    pub(super) fn new(signature: &Signature, why: Error) -> Self {
        let is_argument = |of: &Type| {
            matches!(spelling::context(of), Ok(None)) && spelling::inside(of, "Reply").is_none()
        };
        let arguments = typed(signature).filter(|it| is_argument(&it.ty)).count();
        Self { ident: signature.ident.clone(), arguments, why }
    }

    /// Returns the method of the handle.
    pub(super) fn method(&self) -> TokenStream {
        let (ident, why) = (&self.ident, as_type(&self.why));
        let arguments = (0..self.arguments).map(|_| quote!(_: impl ::core::marker::Sized));
        quote!(pub fn #ident(&self, #(#arguments),*) -> #why { ::core::unreachable!() })
    }
}

/// Returns a type that reports an error. The compiler accepts any use of it, because its size is unknown.
pub(super) fn as_type(why: &Error) -> Type {
    let why = why.to_compile_error();
    Type::Verbatim(quote!([(); #why]))
}

/// Returns the checks of an interface's types. They come first, and so do their errors.
pub(super) fn checks(block: &Block) -> TokenStream {
    let ((of, _, such), quiet) = (block.generics.split_for_impl(), quiet());
    let check = |name: &str, of: &Type| {
        let name = format_ident!("{name}");
        at(of.span(), quote!(_: ::umbel::__private::#name<#of>,))
    };
    let is_always_encoded = block.options.entity.is_some() || block.options.durable.is_some();
    let encoded = if is_always_encoded { "Kept" } else { "Encoded" };
    let methods = block.methods.iter().map(|method| {
        let answer = &method.answer;
        let has_serde = block.encodes(method) || block.serves(method);
        let is_tool = block.options.tools.is_some() && block.serves(method);
        let mut checks = TokenStream::new();
        for it in method.arguments() {
            // An attribute may name other functions or types for the argument.
            let is_plain = it.serde.is_empty() && it.schemars.is_empty();
            checks.extend(check("Sent", &it.of));
            checks.extend((has_serde && is_plain).then(|| check(encoded, &it.of)));
            checks.extend((has_serde && it.has_default).then(|| check("Defaulted", &it.of)));
            checks.extend((is_tool && is_plain).then(|| check("Described", &it.of)));
        }
        checks.extend(check("Sent", answer));
        checks.extend(has_serde.then(|| check(encoded, answer)));
        let declared = if method.takes_reply() { answer } else { &method.output };
        let refusal = streams::obstacle(&block.options, method.is_local())
            .filter(|_| block.generics.params.is_empty())
            .and_then(|why| streams::refuse_feed(declared, why));
        quote!(#refusal const _: () = { fn check #of (#checks) #such {} };)
    });
    // A macro cannot see a second block. The compiler first prints the name that both define in one module, or
    // else the trait that both implement.
    let once = format_ident!("__merge_the_actor_blocks_of_{}_into_one", block.ident.unraw());
    let subject = &block.subject;
    quote_spanned! {block.ident.span()=>
        #quiet impl #of ::umbel::__private::MergeTheActorBlocksIntoOne for #subject #such {}
        #quiet const #once: () = { #(#methods)* };
    }
}

/// Returns the check that an actor can move between threads.
pub(super) fn state(block: &Block, actor: &Type) -> TokenStream {
    let ((of, _, such), quiet) = (block.generics.split_for_impl(), quiet());
    let check = at(block.ident.span(), quote!(::umbel::__private::State<#actor>));
    quote!(#quiet const _: () = { fn check #of (_: #check) #such {} };)
}

/// Returns an item that causes a warning at `place`. A macro has no other way than a deprecation.
pub(super) fn warning(place: Span, text: &str) -> TokenStream {
    at(
        place,
        quote! {
            const _: () = {
                #[deprecated = #text]
                const WARNING: () = ();
                WARNING
            };
        },
    )
}

/// Returns code that is `then` if `umbel` has a feature, and `otherwise` if not.
pub(super) fn if_feature(
    feature: &str,
    then: &TokenStream,
    otherwise: &TokenStream,
) -> TokenStream {
    let choose = format_ident!("if_{feature}");
    quote!(::umbel::__private::#choose! { { #then } { #otherwise } })
}

/// Returns `items` if `umbel` has a feature, and otherwise an error at the option that needs it.
pub(super) fn need_feature(feature: &str, option: Span, items: &TokenStream) -> TokenStream {
    let text =
        format!("this option needs the feature `{feature}`: run `cargo add umbel -F {feature}`");
    if_feature(feature, items, &Error::new(option, text).into_compile_error())
}

/// Returns a function of the handle in place of one that it does not have. No type implements `lack`,
/// so a call fails with the advice of that trait.
pub(super) fn absent(name: &str, lack: &str) -> TokenStream {
    let later =
        |of| quote!(::core::future::Ready<::core::result::Result<#of, ::umbel::SpawnError>>);
    let (receiver, output) = match name {
        "register" => (quote!(&self,), later(quote!(()))),
        "resolve" => (quote!(), later(quote!(Self))),
        _ => (quote!(), quote!(Self)),
    };
    let (name, lack) = (format_ident!("{name}"), format_ident!("{lack}"));
    quote! {
        #[doc(hidden)]
        pub fn #name(#receiver _: impl ::umbel::__private::#lack, _: impl ::core::marker::Sized) -> #output {
            ::core::unreachable!()
        }
    }
}
