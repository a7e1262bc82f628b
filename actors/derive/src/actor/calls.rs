//! The enum of all calls, and a struct for the arguments of each method.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::ext::IdentExt;
use syn::spanned::Spanned;
use syn::{WhereClause, parse_quote};

use super::advice::if_feature;
use super::block::{Block, Form};
use super::method::{Argument, Method, error_in_answer};
use super::quiet;
use super::spans::at;
use super::spelling::Host;

pub(super) fn generate(block: &Block) -> TokenStream {
    let Block { subject, visibility, generics, methods, .. } = block;
    let ((of, with, such), quiet, name) = (generics.split_for_impl(), quiet(), block.name());
    let (calls, message, handle) =
        (block.named("Calls"), block.named("Message"), block.named("Ref"));
    let names = methods.iter().map(|method| format!("{name}::{}", method.name));
    let variants = methods.iter().map(|method| {
        let (variant, arguments) = (method.variant(), block.arguments(method));
        let about = format!("A call of `{}`.", method.ident);
        let fields = at(
            method.ident.span(),
            quote!((#arguments, ::umbel::methods::Responder<#subject, #arguments>)),
        );
        quote!(#[doc = #about] #variant #fields)
    });
    let indexes = methods.iter().enumerate().map(|(index, method)| {
        let variant = method.variant();
        at(method.ident.span(), quote!(#calls::#variant(..) => #index))
    });
    // This variant uses the parameters of a generic actor that has no method. It has no value and no size.
    let (unused, of_unused) = marker(block)
        .map(|_| {
            let fields =
                quote!(::core::convert::Infallible, ::core::marker::PhantomData<fn(&#subject)>);
            (
                quote!(#[doc(hidden)] __Unused(#fields)),
                quote!(#calls::__Unused(it, _) => match it {}),
            )
        })
        .unzip();
    let structs = methods.iter().enumerate().map(|(index, method)| arguments(block, method, index));
    let encoding = block.options.is_remote.then(|| {
        quote!(
            const ENCODING: ::umbel::methods::Encoding<Self> = ::umbel::methods::Encoding::REMOTE;
        )
    });
    let is_always_routed = block.options.durable.is_some() && matches!(block.form, Form::Inherent);
    let timed = (block.host != Some(Host::Entity) && block.options.durable.is_none())
        .then(|| quote!(#quiet impl #of ::umbel::methods::Timed for #subject #such {}));
    let declares = matches!(block.form, Form::Trait).then(|| {
        let ident = &block.ident;
        quote_spanned!(ident.span()=> #quiet impl #of ::umbel::methods::Declares for dyn #ident #with #such { type Interface = #subject; })
    });
    let caller = caller(block);
    let access = access(block);
    let about_calls = format!("The calls of `{}`, with a variant for each method.", block.ident);
    let about_message = format!("A call of `{}`, as the message of an address.", block.ident);
    quote_spanned! {block.ident.span()=>
        #(#structs)*

        #[doc = #about_calls]
        #quiet
        #visibility enum #calls #of #such { #(#variants,)* #unused }

        #[doc = #about_message]
        #quiet
        #visibility type #message #of = ::umbel::methods::Invocation<#subject>;

        #quiet
        impl #of ::umbel::methods::Interface for #subject #such {
            const NAME: &'static str = #name;
            const METHODS: &'static [&'static str] = &[#(#names),*];
            const IS_ALWAYS_ROUTED: bool = #is_always_routed;
            #encoding
            type Calls = #calls #with;
            type Handle = #handle #with;

            #[inline]
            fn index(call: &Self::Calls) -> usize {
                match *call { #(#indexes,)* #of_unused }
            }

            #caller
            #access
        }

        #timed
        #declares
    }
}

/// Returns `Interface::caller_of_call`, if any method takes its reply.
fn caller(block: &Block) -> Option<TokenStream> {
    let calls = block.named("Calls");
    let variants: Vec<_> =
        block.methods.iter().filter(|it| it.takes_reply()).map(Method::variant).collect();
    (!variants.is_empty()).then(|| {
        quote! {
            #[inline]
            fn caller_of_call(call: &Self::Calls) -> ::core::option::Option<::umbel::__private::derive::Caller> {
                match call {
                    #(#calls::#variants(_, responder) => responder.__caller(),)*
                    _ => ::core::option::Option::None,
                }
            }
        }
    })
}

/// Returns whether a method counts as leaving the state unchanged. One without an answer can only have effects.
fn only_reads(method: &Method) -> bool {
    let is_unit = matches!(&method.output, syn::Type::Tuple(it) if it.elems.is_empty());
    !(method.is_mutable || method.changes_context || method.takes_reply() || is_unit)
}

/// Returns `Interface::access_of_call`, if any method only reads.
fn access(block: &Block) -> Option<TokenStream> {
    let calls = block.named("Calls");
    let access = quote!(::umbel::__private::derive::Access);
    let readers = block.methods.iter().filter(|it| only_reads(it));
    let arms: Vec<_> = readers
        .map(|method| {
            let variant = method.variant();
            at(method.ident.span(), quote!(#calls::#variant(_, responder) => responder.__access()))
        })
        .collect();
    (!arms.is_empty()).then(|| {
        quote! {
            #[inline]
            fn access_of_call(call: &Self::Calls) -> #access<'_> {
                match call { #(#arms,)* _ => #access::Changes }
            }
        }
    })
}

/// Returns `impl Watchable`. It holds only if all arguments are `PartialEq`, in the way of [`clone`].
fn watchable(block: &Block, method: &Method) -> TokenStream {
    let (of, _, such) = block.generics.split_for_impl();
    let mut such: WhereClause = such.cloned().unwrap_or_else(|| parse_quote!(where));
    for Argument { of, .. } in method.arguments() {
        such.predicates.push(parse_quote!(for<'__any> #of: ::core::cmp::PartialEq));
    }
    let equal = method.arguments().map(
        |Argument { ident, .. }| quote!(::core::cmp::PartialEq::eq(&self.#ident, &_other.#ident)),
    );
    let (arguments, quiet) = (block.arguments(method), quiet());
    quote! {
        #quiet
        impl #of ::umbel::methods::Watchable for #arguments #such {
            #[inline]
            fn is_same_call(&self, _other: &Self) -> bool {
                true #(&& #equal)*
            }
        }
    }
}

/// Returns the initializer of the field that uses the parameters of a generic actor, if it has some.
pub(super) fn marker(block: &Block) -> Option<TokenStream> {
    (!block.generics.params.is_empty()).then(|| quote!(__actor: ::core::marker::PhantomData))
}

/// Returns the struct of a method's arguments, and its `impl Method`.
fn arguments(block: &Block, method: &Method, index: usize) -> TokenStream {
    let (subject, name) = (&block.subject, &method.name);
    let ((of, with, such), quiet) = (block.generics.split_for_impl(), quiet());
    let (arguments, calls, variant) =
        (block.arguments(method), block.named("Calls"), method.variant());
    let definition = match block.serves(method) && block.options.durable.is_none() {
        true => request_definition(block, method),
        false => definition(block, method, Purpose::Call),
    };
    let (returns, clone) = (at(method.answer.span(), method.returns()), clone(block, method));
    let takes_reply = method.takes_reply().then(|| {
        quote!(
            const TAKES_REPLY: bool = true;
        )
    });
    let only_reads = only_reads(method);
    let is_pure_read = method.is_pure_read();
    let watchable = only_reads.then(|| watchable(block, method));
    let (answer, error) = (&method.answer, error_in_answer());
    let error_in = quote! {
        #[inline]
        fn error_in(answer: #answer) -> ::core::option::Option<::umbel::__private::ErrorReport> #error
    };
    let error_in = at(answer.span(), error_in);
    let error_class = method.is_fallible.then(|| error_class(method));
    let span = method.ident.span();
    let (subject, calls) = (at(span, subject), at(span, calls));
    quote_spanned! {span=>
        #definition
        #quiet
        impl #of ::umbel::methods::Method<#subject> for #arguments #such {
            const NAME: &'static str = #name;
            const INDEX: usize = #index;
            const ONLY_READS: bool = #only_reads;
            const IS_PURE_READ: bool = #is_pure_read;
            #takes_reply
            type Returns = #returns;

            #[inline]
            fn call(self, responder: ::umbel::methods::Responder<#subject, Self>) -> #calls #with {
                #calls::#variant(self, responder)
            }

            #error_in
            #error_class
        }
        #quiet
        #clone
        #watchable
    }
}

/// Returns `Method::error_class`.
fn error_class(method: &Method) -> TokenStream {
    let answer = &method.answer;
    let function = quote! {
        #[inline]
        fn error_class(answer: &#answer) -> ::core::option::Option<::umbel::methods::ErrorClass> {
            use ::umbel::__private::Inspect as _;
            (&&&&&&&::umbel::__private::Answered(answer)).umbel_class()
        }
    };
    at(answer.span(), function)
}

/// Returns the struct that a service takes for a method.
pub(super) fn request_definition(block: &Block, method: &Method) -> TokenStream {
    let plain = definition(block, method, Purpose::Request);
    match block.options.tools {
        Some(_) => if_feature("agents", &definition(block, method, Purpose::Tool), &plain),
        None => plain,
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Purpose {
    Call,
    Request,
    /// The request also has a schema, and a model reads its documentation.
    Tool,
}

/// Returns the struct alone.
fn definition(block: &Block, method: &Method, purpose: Purpose) -> TokenStream {
    let (subject, Method { visibility, docs, .. }) = (&block.subject, method);
    let ((of, _, such), quiet, span) =
        (block.generics.split_for_impl(), quiet(), method.ident.span());
    let (has_serde, is_tool) =
        (block.encodes(method) || block.serves(method), purpose == Purpose::Tool);
    let fields = method.arguments().map(|argument| {
        let Argument { ident, of, docs, schemars, .. } = argument;
        let (serde, schemars) =
            (has_serde.then(|| serde(argument)), schemars.iter().filter(|_| is_tool));
        let field = at(of.span(), quote!(#docs #serde #(#schemars)* pub #ident:));
        quote!(#field #of)
    });
    let marker = marker(block).map(|_| {
        let skip = has_serde.then(|| quote!(#[serde(skip)]));
        quote!(#skip __actor: ::core::marker::PhantomData<fn(&#subject)>)
    });
    let (ident, key) = match purpose != Purpose::Call && block.options.durable.is_some() {
        true => {
            let about = format!("The key that identifies the {}.", block.name());
            (block.request_ident(method), quote!(#[doc = #about] pub key: ::std::string::String,))
        }
        false => (block.arguments_ident(method), quote!()),
    };
    let title = method.variant().unraw().to_string();
    let serde = has_serde.then(|| {
        quote_spanned! {span=>
            #[derive(::umbel::methods::serde::Serialize, ::umbel::methods::serde::Deserialize)]
            #[serde(crate = "::umbel::methods::serde", rename = #title, deny_unknown_fields, bound = "")]
        }
    });
    let about = format!("The arguments of `{}::{}`.", block.ident, method.ident);
    let docs = match is_tool {
        true => quote_spanned! {span=>
            #docs
            #[derive(::umbel::agents::schemars::JsonSchema)]
            #[schemars(crate = "::umbel::agents::schemars", bound = "")]
        },
        false => quote!(#[doc = #about]),
    };
    quote!(#quiet #serde #docs #visibility struct #ident #of #such { #key #(#fields,)* #marker })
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
            true => at(of.span(), quote!(#ident: ::umbel::__private::copy(#field))),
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
