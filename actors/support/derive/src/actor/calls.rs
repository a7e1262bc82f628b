//! The enum of all calls, and a struct for the arguments of each method.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::ext::IdentExt;
use syn::spanned::Spanned;
use syn::{WhereClause, parse_quote};

use super::block::{Block, Form};
use super::method::{Argument, Method};
use super::quiet;
use super::types::Host;

pub(super) fn generate(block: &Block) -> TokenStream {
    let Block { subject, visibility, generics, methods, .. } = block;
    let ((of, with, such), quiet, name) = (generics.split_for_impl(), quiet(), block.name());
    let (calls, message, handle) =
        (block.named("Calls"), block.named("Message"), block.named("Ref"));
    let names = methods.iter().map(|method| format!("{name}::{}", method.name));
    let variants = methods.iter().map(|method| {
        let (cfgs, variant, arguments) = (&method.cfgs, method.variant(), block.arguments(method));
        quote!(#(#cfgs)* #variant(#arguments, ::umbel::methods::Responder<#subject, #arguments>))
    });
    let indexes = methods.iter().enumerate().map(|(index, method)| {
        let (cfgs, variant) = (&method.cfgs, method.variant());
        quote!(#(#cfgs)* #calls::#variant(..) => #index)
    });
    let structs = methods.iter().enumerate().map(|(index, method)| arguments(block, method, index));
    let encoding = block.options.is_remote.then(|| {
        quote!(
            const ENCODING: ::umbel::methods::Encoding<Self> = ::umbel::methods::Encoding::REMOTE;
        )
    });
    let timed = (block.host != Some(Host::Entity))
        .then(|| quote!(#quiet impl #of ::umbel::methods::Timed for #subject #such {}));
    let declares = matches!(block.form, Form::Trait).then(|| {
        let ident = &block.ident;
        quote!(#quiet impl #of ::umbel::methods::Declares for dyn #ident #with #such { type Interface = #subject; })
    });
    let about_calls = format!("The calls of `{}`, with a variant for each method.", block.ident);
    let about_message = format!("A call of `{}`, as the message of an address.", block.ident);
    quote! {
        #[doc = #about_calls]
        #quiet
        #visibility enum #calls #of #such { #(#variants),* }

        #[doc = #about_message]
        #quiet
        #[allow(type_alias_bounds)]
        #visibility type #message #of = ::umbel::methods::Invocation<#subject>;

        #quiet
        impl #of ::umbel::methods::Interface for #subject #such {
            const NAME: &'static str = #name;
            const METHODS: &'static [&'static str] = &[#(#names),*];
            #encoding
            type Calls = #calls #with;
            type Handle = #handle #with;

            #[inline]
            fn index(call: &Self::Calls) -> usize {
                match *call { #(#indexes),* }
            }
        }

        #timed
        #declares
        #(#structs)*
    }
}

/// Returns the initializer of the field that uses the parameters of a generic actor, if it has some.
pub(super) fn marker(block: &Block) -> Option<TokenStream> {
    (!block.generics.params.is_empty()).then(|| quote!(_actor: ::core::marker::PhantomData))
}

/// Returns the struct of a method's arguments, and its `impl Method`.
fn arguments(block: &Block, method: &Method, index: usize) -> TokenStream {
    let Block { subject, visibility, generics, .. } = block;
    let Method { cfgs, name, .. } = method;
    let ((of, with, such), quiet) = (generics.split_for_impl(), quiet());
    let (ident, calls, variant) =
        (block.arguments_ident(method), block.named("Calls"), method.variant());
    let has_serde = block.encodes(method) || block.serves(method);
    let is_tool = block.options.has_tools && block.serves(method);
    let fields = method.arguments().map(|argument| {
        let Argument { ident, of, docs, schemars, .. } = argument;
        let (serde, schemars) =
            (has_serde.then(|| serde(argument)), schemars.iter().filter(|_| is_tool));
        quote!(#(#docs)* #serde #(#schemars)* pub #ident: #of)
    });
    let marker = marker(block).map(|_| {
        let skip = has_serde.then(|| quote!(#[serde(skip)]));
        quote!(#skip _actor: ::core::marker::PhantomData<fn(&#subject)>)
    });
    let title = variant.unraw().to_string();
    let serde = has_serde.then(|| {
        quote! {
            #[derive(::umbel::methods::serde::Serialize, ::umbel::methods::serde::Deserialize)]
            #[serde(crate = "::umbel::methods::serde", rename = #title, deny_unknown_fields, bound = "")]
        }
    });
    let (docs, about) =
        (&method.docs, format!("The arguments of `{}::{}`.", block.ident, method.ident));
    // A model reads the documentation of this struct.
    let docs = match is_tool {
        true => quote! {
            #(#docs)*
            #[derive(::umbel::agents::schemars::JsonSchema)]
            #[schemars(crate = "::umbel::agents::schemars", bound = "")]
        },
        false => quote!(#[doc = #about]),
    };
    let (returns, clone) = (method.returns(), clone(block, method));
    let takes_reply = method.takes_reply().then(|| {
        quote!(
            const TAKES_REPLY: bool = true;
        )
    });
    let header = quote_spanned! {method.ident.span()=>
        impl #of ::umbel::methods::Method<#subject> for #ident #with #such
    };
    quote! {
        #(#cfgs)*
        #quiet
        #serde
        #docs
        #visibility struct #ident #of #such { #(#fields,)* #marker }

        #(#cfgs)*
        #quiet
        #header {
            const NAME: &'static str = #name;
            const INDEX: usize = #index;
            #takes_reply
            type Returns = #returns;

            #[inline]
            fn call(self, responder: ::umbel::methods::Responder<#subject, Self>) -> #calls #with {
                #calls::#variant(self, responder)
            }
        }

        #(#cfgs)*
        #quiet
        #clone
    }
}

fn serde(Argument { name, has_default, serde, .. }: &Argument) -> TokenStream {
    let default = has_default
        .then(|| quote!(#[serde(default, skip_serializing_if = "::umbel::methods::is_default")]));
    quote!(#[serde(rename = #name)] #default #(#serde)*)
}

/// Returns `impl Clone`. A service needs it. Otherwise it holds only if all arguments are `Clone`: the
/// compiler accepts a false bound that has a `for`.
fn clone(block: &Block, method: &Method) -> TokenStream {
    let (of, _, such) = block.generics.split_for_impl();
    let mut such: WhereClause = such.cloned().unwrap_or_else(|| parse_quote!(where));
    for Argument { of, .. } in method.arguments().filter(|_| !block.serves(method)) {
        such.predicates.push(parse_quote!(for<'__any> #of: ::core::clone::Clone));
    }
    let fields = method.arguments().map(|Argument { ident, of, .. }| {
        let field = quote!(&self.#ident);
        match block.serves(method) {
            true => {
                quote_spanned!(of.span()=> #ident: <#of as ::core::clone::Clone>::clone(#field))
            }
            false => quote!(#ident: ::core::clone::Clone::clone(#field)),
        }
    });
    let (arguments, marker) = (block.arguments(method), marker(block));
    quote! {
        impl #of ::core::clone::Clone for #arguments #such {
            fn clone(&self) -> Self {
                Self { #(#fields,)* #marker }
            }
        }
    }
}
