//! The traits by which a type runs as a durable actor, and the enum of its stored messages.

use proc_macro2::{Span, TokenStream};
use quote::{quote, quote_spanned};
use syn::spanned::Spanned;
use syn::{Error, Type};

use super::advice::{self, need_feature};
use super::block::{Block, Form};
use super::method::error_in_answer;
use super::spans::at;
use super::{hosts, quiet, spelling};

/// The parts of `impl Durable` that follow from the methods.
struct Dispatch {
    message: TokenStream,
    is_pure: TokenStream,
    /// The result of a turn, in a scope with `actor`, `message` and `context`.
    run: TokenStream,
    /// Whether `message` only reads.
    is_reader: TokenStream,
    /// An `Option<EventType>`, unless it is the default.
    event: Option<TokenStream>,
}

pub(super) fn generate(block: &Block, option: Span) -> TokenStream {
    let items: TokenStream = match &block.form {
        Form::Inherent => {
            let dispatch = dispatch(block, &quote!(Self));
            [as_durable(block, &block.subject, dispatch), stored(block)].into_iter().collect()
        }
        // A trait whose methods take no turn also serves plain actors, such as mocks.
        Form::Trait => {
            [stored(block), of_trait(block), hosts::generate(block)].into_iter().collect()
        }
        Form::Implementation { actor, .. } => of_implementation(block, actor),
    };
    let events = block.options.event.as_ref().map(|event| events(block, event));
    need_feature("durable", option, &quote!(#items #events))
}

/// Returns the method `events` of the handle.
fn events(block: &Block, event: &Type) -> TokenStream {
    if matches!(block.form, Form::Implementation { .. }) {
        return Error::new(event.span(), "write `event` above the trait").into_compile_error();
    }
    if let Some(method) = block.methods.iter().find(|it| it.ident == "events") {
        let text = "the option `event` gives the handle a method `events`: rename this one";
        return Error::new(method.ident.span(), text).into_compile_error();
    }
    let actor = matches!(block.form, Form::Inherent).then_some(&block.subject);
    let event = match spelling::without_self(event, actor) {
        Ok(event) => event,
        Err(why) => return why.into_compile_error(),
    };
    let (handle, quiet) = (block.named("Ref"), quiet());
    let events = at(event.span(), quote!(::umbel::__private::events_by));
    quote! {
        #quiet
        impl #handle {
            /// Returns the events of this actor: first the stored ones, then each after its commit.
            pub fn events(
                &self,
                from: impl ::core::convert::Into<::umbel::live::Start>,
            ) -> ::umbel::live::Feed<::umbel::live::Recorded<#event>> {
                #events(self.0.route_as_any(), from.into())
            }
        }
    }
}

/// Returns the constant with the type of the recorded events, unless it has its default.
fn event_constant(name: TokenStream, event: Option<TokenStream>) -> Option<TokenStream> {
    let of = quote!(::core::option::Option<::umbel::__private::EventType>);
    event.map(|event| quote!(const #name: #of = #event;))
}

/// Returns the enum of the stored messages, and the way from a call to it.
fn stored(block: &Block) -> TokenStream {
    let Block { subject, visibility, methods, .. } = block;
    let (stored, calls, quiet) = (block.named("Stored"), block.named("Calls"), quiet());
    let (durable, serde) = (quote!(::umbel::durable), quote!(::umbel::methods::serde));
    let variants = methods.iter().map(|method| {
        let (variant, arguments, name) = (method.variant(), block.arguments(method), &method.name);
        let about = format!("A call of `{}`.", method.ident);
        quote!(#[doc = #about] #[serde(rename = #name)] #variant(#arguments))
    });
    let splits = methods.iter().map(|method| {
        let variant = method.variant();
        at(method.answer.span(), quote! {
            #calls::#variant(it, responder) => (#stored::#variant(it), #durable::Answerer::new(responder))
        })
    });
    let split =
        quote!((call: #calls) -> (#stored, #durable::Answerer) { match call { #(#splits,)* } });
    let (name, items) = match block.form {
        Form::Trait => {
            (quote!(DurableInterface), quote!(type Stored = #stored; fn split_call #split))
        }
        _ => (quote!(DurableMethods), quote!(fn split #split)),
    };
    let about = format!("The calls of `{}`, as the database stores them.", block.ident);
    let warnings = warnings(block);
    quote_spanned! {block.ident.span()=>
        #warnings

        #[doc = #about]
        #quiet
        #[derive(#serde::Serialize, #serde::Deserialize)]
        #[serde(crate = "::umbel::methods::serde")]
        #visibility enum #stored { #(#variants,)* }

        #quiet
        impl #durable::#name for #subject { #items }

        #quiet
        impl ::umbel::methods::Deduplicates for #subject {}
    }
}

/// Returns code that causes a warning at each handle among the arguments and answers.
fn warnings(block: &Block) -> TokenStream {
    let types = block.methods.iter().flat_map(|method| {
        // An attribute may give the argument another encoding.
        let plain = method.arguments().filter(|it| it.serde.is_empty());
        plain.map(|it| &it.of).chain([&method.output])
    });
    let checks = types.map(|of| {
        // The alias keeps a deprecated type from causing a warning of its own.
        let quiet = quiet();
        let check = at(of.span(), quote!(<::umbel::__private::Stored<__Value>>::umbel_store()));
        quote!({ #quiet type __Value = #of; #check; })
    });
    quote!(const _: fn() = || { use ::umbel::__private::IsNoHandle as _; #(#checks)* };)
}

/// Returns the dispatch to the methods of `owner`.
fn dispatch(block: &Block, owner: &TokenStream) -> Dispatch {
    let stored = block.named("Stored");
    let runs = block.methods.iter().map(|method| {
        let actor =
            match method.is_async && !method.is_mutable && matches!(block.form, Form::Inherent) {
                true => quote!(::umbel::__private::shared(actor)),
                false => quote!(actor),
            };
        let (variant, returns, span) = (method.variant(), method.returns(), method.answer.span());
        let call = method.call(block, owner, &actor);
        let pattern = at(span, quote!(#stored::#variant(arguments)));
        let answer = at(span, quote!(::umbel::__private::answer_by::<#returns, _>));
        let error = at(span, error_in_answer());
        quote_spanned!(span=> #pattern => { let answer = #call; #answer(#error, answer, context) })
    });
    let readers = block.methods.iter().map(|method| {
        let (variant, is_reader) = (method.variant(), !method.is_mutable);
        quote!(#stored::#variant(_) => #is_reader,)
    });
    let is_pure = block.methods.iter().all(|method| !method.is_async);
    Dispatch {
        message: quote!(#stored),
        is_pure: quote!(#is_pure),
        event: block.options.event.as_ref().map(
            |it| quote!(::core::option::Option::Some(::umbel::__private::EventType::of::<#it>())),
        ),
        run: quote!(match message { #(#runs)* }),
        is_reader: quote!(match *message { #(#readers)* }),
    }
}

/// Returns the dispatch of a trait. An `impl` of it does not know the marks, or the methods with defaults.
fn of_trait(block: &Block) -> TokenStream {
    let Block { subject, ident, .. } = block;
    let Dispatch { message, is_pure, run, is_reader, event } =
        dispatch(block, &quote!(<__T as #ident>));
    let event = event_constant(quote!(STORED_EVENT), event);
    let (durable, quiet) = (quote!(::umbel::durable), quiet());
    quote_spanned! {ident.span()=>
        #quiet
        impl<__T: #ident + #durable::Durable> ::umbel::__private::DurableDispatch<__T> for #subject {
            const IS_PURE: bool = #is_pure;
            #event

            async fn run_stored(
                actor: &mut __T,
                message: #message,
                context: &mut #durable::Turn<__T>,
            ) -> ::core::result::Result<#durable::Json, #durable::Failure> {
                #run
            }

            fn is_reader(message: &#message) -> bool {
                #is_reader
            }
        }
    }
}

fn of_implementation(block: &Block, actor: &Type) -> TokenStream {
    let (span, quiet) = (block.ident.span(), quiet());
    let subject = at(span, &block.subject);
    let of_trait = quote_spanned!(span=> <#subject as ::umbel::__private::DurableDispatch<Self>>);
    let dispatch = Dispatch {
        message: quote_spanned!(span=> <#subject as ::umbel::durable::DurableInterface>::Stored),
        is_pure: quote_spanned!(span=> #of_trait::IS_PURE),
        event: Some(quote_spanned!(span=> #of_trait::STORED_EVENT)),
        run: quote_spanned!(span=> #of_trait::run_stored(actor, message, context).await),
        is_reader: quote_spanned!(span=> #of_trait::is_reader(message)),
    };
    let as_durable = as_durable(block, actor, dispatch);
    quote_spanned! {span=>
        #as_durable

        #quiet
        impl ::umbel::durable::Implements for #actor {
            type Interface = #subject;
        }
    }
}

fn as_durable(block: &Block, actor: &Type, dispatch: Dispatch) -> TokenStream {
    let Dispatch { message, is_pure, run, is_reader, event } = dispatch;
    let event = event_constant(quote!(__EVENT), event);
    let (name, of_durable) = (block.name(), &block.of_durable);
    let (durable, quiet) = (quote!(::umbel::durable), quiet());
    let state = advice::state(block, actor);
    quote_spanned! {block.ident.span()=>
        #state

        #quiet
        impl #durable::Durable for #actor {
            const KIND: &'static str = #name;
            const PURE: bool = #is_pure;
            type Message = #message;
            type Answer = #durable::Json;
            #(#of_durable)*
            #event

            async fn handle(
                &mut self,
                message: #message,
                context: &mut #durable::Turn<Self>,
            ) -> ::core::result::Result<#durable::Json, #durable::Failure> {
                let actor = self;
                #run
            }

            fn only_reads(message: &<Self as #durable::Durable>::Message) -> bool {
                #is_reader
            }
        }
    }
}
