//! The traits by which a type runs as an actor and as an entity.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::spanned::Spanned;
use syn::{Type, parse_quote};

use super::advice::{self, need_feature};
use super::block::{Block, Form};
use super::method::error_in_answer;
use super::options::Entity;
use super::quiet;
use super::spans::at;
use super::spelling::{self, Host};

/// Returns `impl Dispatch`: the one `match` that passes each call to its method.
fn dispatch(block: &Block) -> TokenStream {
    let (subject, calls, quiet) = (&block.subject, block.named("Calls"), quiet());
    let (mut generics, send) = (block.generics.clone(), quote!(::core::marker::Send));
    let (actor, owner) = match block.form {
        Form::Trait => {
            let (ident, (_, with, _)) = (&block.ident, block.generics.split_for_impl());
            let host = match block.host {
                Some(Host::Entity) => quote!(::umbel::__private::AsyncEntity),
                Some(_) => quote!(::umbel::Actor),
                None => send.clone(),
            };
            generics.params.push(parse_quote!(__T: #ident #with + #host));
            (quote!(__T), quote!(<__T as #ident #with>))
        }
        _ => (quote!(Self), quote!(Self)),
    };
    let context = match block.host {
        Some(Host::Service | Host::Durable) => return TokenStream::new(),
        Some(Host::Actor) => quote!(::umbel::Context<#actor>),
        Some(Host::Entity) => quote!(::umbel::ownership::EntityContext<'_, #actor>),
        None => {
            generics.params.push(parse_quote!(__C: #send));
            quote!(__C)
        }
    };
    let arms = block.methods.iter().map(|method| {
        let (variant, arguments) = (method.variant(), block.arguments(method));
        let is_shared =
            method.is_async && !method.is_mutable && matches!(block.form, Form::Inherent);
        let actor =
            if is_shared { quote!(::umbel::__private::shared(actor)) } else { quote!(actor) };
        let (call, span) = (method.call(block, &owner, &actor), method.output.span());
        let arguments = at(span, arguments);
        let run = match (method.takes_reply(), spelling::is_result(&method.output)) {
            (false, _) => quote_spanned!(span=> { let answer = #call; responder.send(answer) }),
            (true, false) => call,
            (true, true) => {
                let (result, error) = (quote!(::core::result::Result), at(span, error_in_answer()));
                quote_spanned! {span=> {
                    let answer: #result<(), _> = #call;
                    ::umbel::methods::Responder::<Self, #arguments>::log(#error.map_or(#result::Ok(()), #result::Err))
                }}
            }
        };
        let pattern = at(span, quote!(#calls::#variant(arguments, responder)));
        quote_spanned!(span=> #pattern => { #run; ::umbel::ActorResult::Ok(()) })
    });
    let (of, _, such) = generics.split_for_impl();
    quote_spanned! {block.ident.span()=>
        #quiet
        impl #of ::umbel::methods::Dispatch<#actor, #context> for #subject #such {
            #[inline]
            async fn dispatch(
                actor: &mut #actor,
                call: ::umbel::methods::Invocation<Self>,
                context: &mut #context,
            ) -> ::umbel::ActorResult {
                match call.0 { #(#arms)* }
            }
        }
    }
}

/// Returns `impl Dispatch`, `impl Actor` and `impl AsyncEntity`, as far as the methods can run there.
pub(super) fn generate(block: &Block) -> TokenStream {
    let (actor, dispatch) = match &block.form {
        Form::Trait => return dispatch(block),
        Form::Inherent => (&block.subject, Some(dispatch(block))),
        Form::Implementation { actor, .. } => (&**actor, None),
    };
    let state = advice::state(block, actor);
    let as_actor = matches!(block.host, None | Some(Host::Actor)).then(|| as_actor(block, actor));
    let as_entity = block
        .options
        .entity
        .as_ref()
        .map(|entity| need_feature("ownership", entity.span, &as_entity(block, actor, entity)));
    quote!(#state #dispatch #as_actor #as_entity)
}

fn as_actor(block: &Block, actor: &Type) -> TokenStream {
    let Block { subject, generics, constant, .. } = block;
    let ((of, _, such), quiet) = (generics.split_for_impl(), quiet());
    let context = quote!(::umbel::Context<Self>);
    let handle = at(block.ident.span(), handle(subject, &context));
    let hooks = [("started", quote!()), ("stopped", quote!()), ("failed", quote!(why: &str,))];
    let hooks =
        hooks.map(|(name, reason)| hook(block, name, &quote!(#reason context: &mut #context)));
    quote_spanned! {block.ident.span()=>
        #quiet
        impl #of ::umbel::Actor for #actor #such {
            type Message = ::umbel::methods::Invocation<#subject>;
            #constant
            #handle
            #(#hooks)*
        }
    }
}

fn as_entity(block: &Block, actor: &Type, entity: &Entity) -> TokenStream {
    let Some(key) = &entity.key else { return TokenStream::new() };
    let (subject, (of, _, such), quiet) =
        (&block.subject, block.generics.split_for_impl(), quiet());
    let entities = quote!(::umbel::ownership::entities);
    let context = quote!(::umbel::ownership::EntityContext<'_, Self>);
    let resources = entity.resources.clone().unwrap_or_else(|| parse_quote!(()));
    let handle = at(block.ident.span(), handle(subject, &context));
    let new = match block.hook("start") {
        Some(constructor) => constructor.construct(),
        None => at(entity.span, quote!(::umbel::__private::new_entity::<#actor>())),
    };
    let started = block.hook("started").map(|hook| {
        let call = hook.call(&quote!(&mut entity));
        quote!((#call)?;)
    });
    let hooks = [("arrived", quote!()), ("stopped", quote!(why: #entities::Parting,))];
    let hooks =
        hooks.map(|(name, reason)| hook(block, name, &quote!(#reason context: &mut #context)));
    quote_spanned! {block.ident.span()=>
        #quiet
        impl #of ::umbel::__private::AsyncEntity for #actor #such {
            type Key = #key;
            type Message = ::umbel::methods::Invocation<#subject>;
            type Resources = #resources;

            async fn start(context: &mut #context) -> ::core::result::Result<Self, #entities::EntityError> {
                let mut entity: Self = #new;
                #started
                ::core::result::Result::Ok(entity)
            }

            #handle
            #(#hooks)*
        }
    }
}

fn handle(subject: &Type, context: &TokenStream) -> TokenStream {
    quote! {
        #[inline]
        fn handle(
            &mut self,
            call: Self::Message,
            context: &mut #context,
        ) -> impl ::core::future::Future<Output = ::umbel::ActorResult> + ::core::marker::Send {
            <#subject as ::umbel::methods::Dispatch<Self, #context>>::dispatch(self, call, context)
        }
    }
}

/// Returns the hook of a trait that calls the method of the same name.
fn hook(block: &Block, name: &str, parameters: &TokenStream) -> Option<TokenStream> {
    let hook = block.hook(name)?;
    let (ident, call) = (&hook.ident, hook.call(&quote!(self)));
    Some(
        quote_spanned!(ident.span()=> async fn #ident(&mut self, #parameters) -> ::umbel::ActorResult { #call }),
    )
}
