//! The macros of Umbel: the attribute `actor`, which `umbel` re-exports and documents, the derive
//! `Message`, the attribute `simulation`, and `DebugAsDisplay` for the errors of its crates.
//!
//! # Invariants
//! - The attribute `actor` generates no logic, only implementations of traits that pass calls on. The one exception
//!   is the call that finds the error in an answer, which `methods::inspection` of `umbel-actors` explains.

mod actor;
mod caller;
mod crate_path;
mod representation;
mod simulation;
mod since;

use proc_macro::TokenStream;
use proc_macro2::{Delimiter, TokenStream as Tokens, TokenTree};
use quote::{ToTokens, quote, quote_spanned};
use syn::{Attribute, Data, DeriveInput, Fields, LitStr, Path, parse_macro_input};

/// Makes the methods of an `impl` block or of a trait the messages of an actor, and generates a handle.
#[proc_macro_attribute]
pub fn actor(options: TokenStream, item: TokenStream) -> TokenStream {
    actor::expand(options.into(), item.into()).into()
}

/// Makes a test of a simulated application's client. `umbel-sims` re-exports and documents it.
#[proc_macro_attribute]
pub fn simulation(options: TokenStream, item: TokenStream) -> TokenStream {
    simulation::expand(options.into(), item.into())
        .unwrap_or_else(syn::Error::into_compile_error)
        .into()
}

/// Implements `Message`, so that actors can receive the type.
///
/// With `#[message(remote)]`, the message can be sent to other nodes. It must then also derive
/// serde's `Serialize` and `Deserialize`. `#[message(name = "..")]` sets the name by which both
/// ends of a link identify the type. The default is the type's own name.
/// `#[message(crate = "..")]` sets the path of a dependency that the manifest has renamed.
///
/// An enum can grow while older nodes run: append a variant and mark it with
/// `#[message(since = "1.2")]`. Older nodes still understand all other variants.
///
/// Some of serde's attributes are not allowed on a remote message. These are the ones that omit a
/// field or a variant on one side although the other side expects it.
#[proc_macro_derive(Message, attributes(message))]
pub fn derive_message(input: TokenStream) -> TokenStream {
    let input = parse_macro_input!(input as DeriveInput);
    message(&input, quote!(::umbel_actors))
}

/// Implements `Message` as the derive of that name does, for programs that depend on the package
/// `umbel`, which exports this one as `Message`.
#[proc_macro_derive(UmbelMessage, attributes(message))]
pub fn derive_message_of_umbel(input: TokenStream) -> TokenStream {
    let input = parse_macro_input!(input as DeriveInput);
    message(&input, quote!(::umbel))
}

/// Implements `Debug` for an error as its `Display`, followed by the causes that are not part of
/// that text.
///
/// If `main` returns a `Result`, Rust prints the error with `Debug`. With this derive, the user
/// sees a sentence.
#[proc_macro_derive(DebugAsDisplay)]
pub fn derive_debug_as_display(input: TokenStream) -> TokenStream {
    let input = parse_macro_input!(input as DeriveInput);
    let ident = &input.ident;
    let (of, with, such) = input.generics.split_for_impl();
    quote! {
        #[automatically_derived]
        impl #of ::core::fmt::Debug for #ident #with #such {
            fn fmt(&self, f: &mut ::core::fmt::Formatter<'_>) -> ::core::fmt::Result {
                let mut text = ::std::string::ToString::to_string(self);
                let mut cause = ::std::error::Error::source(self);
                while let ::core::option::Option::Some(error) = cause {
                    let cause_text = ::std::string::ToString::to_string(error);
                    if !text.contains(&cause_text) {
                        text.push_str(": ");
                        text.push_str(&cause_text);
                    }
                    cause = error.source();
                }
                f.write_str(&text)
            }
        }
    }
    .into()
}

#[derive(Default)]
struct Options {
    remote: bool,
    name: Option<LitStr>,
    crate_path: Option<Path>,
    /// A variant of `Addressee`. Only Umbel's own messages set it.
    addressee: Option<syn::Ident>,
}

fn options(input: &DeriveInput) -> syn::Result<Options> {
    let mut options = Options::default();
    for attribute in input.attrs.iter().filter(|attribute| attribute.path().is_ident("message")) {
        attribute.parse_nested_meta(|meta| {
            if meta.path.is_ident("remote") {
                options.remote = true;
                return Ok(());
            }
            if meta.path.is_ident("name") {
                options.name = Some(meta.value()?.parse()?);
                return Ok(());
            }
            if meta.path.is_ident("crate") {
                options.crate_path = Some(crate_path::read(&meta)?);
                return Ok(());
            }
            if meta.path.is_ident("__addressee") {
                options.addressee = Some(meta.value()?.parse()?);
                return Ok(());
            }
            Err(meta.error("expected `remote`, `name = \"...\"` or `crate = \"...\"`"))
        })?;
    }
    if let Some(name) = &options.name {
        let length = name.value().len();
        if length == 0 || length > 255 {
            return Err(syn::Error::new(name.span(), "a message's name has 1 to 255 bytes"));
        }
    }
    Ok(options)
}

/// Implements `Message`. `root` is the path of `umbel` or of `umbel_actors`.
fn message(input: &DeriveInput, root: Tokens) -> TokenStream {
    expand(input, root).unwrap_or_else(syn::Error::into_compile_error).into()
}

fn expand(input: &DeriveInput, root: Tokens) -> syn::Result<Tokens> {
    let options = options(input)?;
    let actors = options.crate_path.map_or(root, Path::into_token_stream);
    if let Data::Union(data) = &input.data {
        return Err(syn::Error::new(data.union_token.span, "a union cannot be a message"));
    }
    if options.remote && !input.generics.params.is_empty() {
        return Err(syn::Error::new_spanned(
            &input.generics,
            "a message that crosses nodes cannot be generic: the other node must know its type",
        ));
    }
    if options.remote {
        representation::check(input)?;
    }
    let ident = &input.ident;
    let mut generics = input.generics.clone();
    {
        let params: Vec<_> = generics.type_params().map(|param| param.ident.clone()).collect();
        let clause = generics.make_where_clause();
        for param in params {
            clause.predicates.push(syn::parse_quote!(#param: ::core::marker::Send + 'static));
        }
    }
    let (of, with, such) = generics.split_for_impl();
    let name = options.name.map_or_else(|| ident.to_string(), |name| name.value());
    let fingerprint = fingerprint(&name, input)?;
    let codec = if options.remote {
        // Use the span of the type's name, so that the compiler reports missing serde derives
        // there.
        quote_spanned! {ident.span()=> #actors::__private::derive::codec::<#ident>() }
    } else {
        quote! { ::core::option::Option::None }
    };
    let remote = options.remote.then(|| {
        quote! { impl #actors::__private::derive::CrossesNodes for #ident {} }
    });
    let caller = caller::generate(&input.data, &actors);
    let addressee = options.addressee.map(|variant| {
        let of = quote!(#actors::__private::derive::Addressee);
        quote! { const ADDRESSEE: #of = #of::#variant; }
    });
    Ok(quote! {
        #[automatically_derived]
        impl #of #actors::__private::derive::ractor::Message for #ident #with #such {
            fn from_boxed(
                boxed: #actors::__private::derive::ractor::message::BoxedMessage,
            ) -> ::core::result::Result<
                Self,
                #actors::__private::derive::ractor::message::BoxedDowncastErr,
            > {
                #actors::__private::derive::unpack(boxed)
            }

            fn box_message(
                self,
                to: &#actors::__private::derive::ractor::ActorId,
            ) -> ::core::result::Result<
                #actors::__private::derive::ractor::message::BoxedMessage,
                #actors::__private::derive::ractor::message::BoxedDowncastErr,
            > {
                #actors::__private::derive::pack(self, to)
            }
        }

        #[automatically_derived]
        impl #of #actors::Message for #ident #with #such {
            const NAME: &'static str = #name;
            const FINGERPRINT: u32 = #fingerprint;
            const CODEC: ::core::option::Option<#actors::__private::derive::Codec<Self>> = #codec;
            #addressee
            #caller
        }

        #remote
    })
}

/// Returns the 32-bit FNV-1a hash of everything in the declaration that decides the encoding: the
/// name, the variants and fields as they are written, and serde's attributes. Visibility,
/// documentation, other attributes and variants with `since` are ignored.
///
/// The hash does not include the definitions of the fields' types. It detects a change of the
/// message itself, but not of the types that it contains.
fn fingerprint(name: &str, input: &DeriveInput) -> syn::Result<u32> {
    let mut text = format!("{name};");
    serde_attributes(&mut text, &input.attrs);
    match &input.data {
        Data::Struct(data) => fields(&mut text, &data.fields),
        Data::Enum(data) => {
            for variant in since::original_variants(data)? {
                serde_attributes(&mut text, &variant.attrs);
                text.push_str(&variant.ident.to_string());
                text.push('|');
                fields(&mut text, &variant.fields);
            }
        }
        Data::Union(_) => {}
    }
    let add = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    Ok(text.bytes().fold(0x811c_9dc5, add))
}

fn fields(text: &mut String, fields: &Fields) {
    for field in fields {
        serde_attributes(text, &field.attrs);
        if let Some(ident) = &field.ident {
            text.push_str(&ident.to_string());
        }
        text.push(':');
        tokens(text, field.ty.to_token_stream());
        text.push(',');
    }
    text.push(';');
}

fn serde_attributes(text: &mut String, attributes: &[Attribute]) {
    for attribute in attributes.iter().filter(|attribute| attribute.path().is_ident("serde")) {
        tokens(text, attribute.meta.to_token_stream());
        text.push('#');
    }
}

/// Appends each token after a space. The compiler's own formatting of a token stream may change
/// between versions. Two nodes built from the same source would then reject each other's messages.
fn tokens(text: &mut String, stream: Tokens) {
    for token in stream {
        text.push(' ');
        match token {
            TokenTree::Group(group) => {
                text.push(match group.delimiter() {
                    Delimiter::Parenthesis => '(',
                    Delimiter::Brace => '{',
                    Delimiter::Bracket => '[',
                    Delimiter::None => ' ',
                });
                tokens(text, group.stream());
                text.push_str(" ;");
            }
            TokenTree::Ident(ident) => text.push_str(&ident.to_string()),
            TokenTree::Punct(punct) => text.push(punct.as_char()),
            TokenTree::Literal(literal) => text.push_str(&literal.to_string()),
        }
    }
}
