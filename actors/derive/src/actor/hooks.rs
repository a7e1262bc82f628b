//! The methods that run at the start and at the end of an actor or an entity.

use proc_macro2::{TokenStream, TokenTree};
use quote::{ToTokens, quote, quote_spanned};
use syn::spanned::Spanned;
use syn::{Error, Ident, ImplItem, Item, ReturnType, Signature, Type};

use super::advice;
use super::method::{awaited, typed};
use super::options::Options;
use super::spans::at;
use super::spelling::{self, Host};

pub(super) struct Hook {
    pub(super) ident: Ident,
    /// The values for its parameters, and the host that each needs.
    pub(super) parameters: Vec<(TokenStream, Host, Type)>,
    pub(super) is_mutable: bool,
    is_async: bool,
    output: ReturnType,
}

impl Hook {
    /// Returns whether a function is a hook. `start` is one only if it takes an entity's context.
    pub(super) fn is_one(signature: &Signature) -> bool {
        let is_of_entity = |of| matches!(spelling::context(of), Ok(Some(Host::Entity)));
        match signature.ident.to_string().as_str() {
            "started" | "stopped" | "failed" | "arrived" => signature.receiver().is_some(),
            "start" => {
                signature.receiver().is_none() && typed(signature).any(|it| is_of_entity(&it.ty))
            }
            _ => false,
        }
    }

    /// Returns the warning about a function that looks like the constructor of an entity, but is none.
    pub(super) fn warning(item: &Item, options: &Options) -> Option<TokenStream> {
        let (Item::Impl(item), Some(_)) = (item, &options.entity) else { return None };
        let signature = item.items.iter().find_map(|member| match member {
            ImplItem::Fn(it) if it.sig.ident == "start" && !Self::is_one(&it.sig) => Some(&it.sig),
            _ => None,
        })?;
        let (actor, output) =
            (&spelling::last(&item.self_ty)?.ident, signature.output.to_token_stream());
        let is_actor =
            |token| matches!(token, TokenTree::Ident(it) if it == "Self" || it == *actor);
        let text = "Umbel does not call this `start`, so the entity starts as its `Default`: add the parameter \
                    `&mut EntityContext<'_, Self>`, or choose another name";
        (signature.receiver().is_none() && output.into_iter().any(is_actor))
            .then(|| advice::warning(signature.ident.span(), text))
    }

    pub(super) fn read(signature: &Signature, options: &Options) -> syn::Result<Self> {
        let (ident, is_entity) = (signature.ident.clone(), options.entity.is_some());
        let refuse = |text: &str| Err(Error::new(ident.span(), text));
        if options.durable.is_some() {
            return refuse(
                "a durable actor has no hooks, and begins as its `Default`; if this is no hook, choose another name",
            );
        } else if ident == "arrived" && !is_entity {
            return refuse("`arrived` is a hook of entities: choose another name");
        } else if ident == "failed" && is_entity && typed(signature).next().is_some() {
            return refuse(
                "an entity has no hook `failed`; if this is no hook, choose another name",
            );
        }
        let is_mutable = spelling::self_is_mutable(signature);
        if let Some(receiver) = signature.receiver().filter(|_| is_mutable.is_none()) {
            return Err(Error::new_spanned(receiver, "a hook takes `&self` or `&mut self`"));
        }
        let parameter = |of: &Type| {
            let (wrong, is_borrowed) =
                (|text| Err(Error::new_spanned(of, text)), spelling::reference(of).is_some());
            let is_parting = spelling::last(of).is_some_and(|it| it.ident == "Parting");
            let (value, host) = match spelling::context(of)? {
                Some(Host::Service) => return wrong("a hook has no `CallContext`: remove it"),
                Some(host) => (quote!(context), host),
                None if ident == "failed" && is_borrowed => (quote!(why), Host::Actor),
                None if ident == "failed" => {
                    return wrong(
                        "the reason is a text: write `why: &str`; if this is no hook, choose another name",
                    );
                }
                None if !is_entity => {
                    return wrong(
                        "this hook takes only `&mut Context<Self>`: keep other values in the actor's fields",
                    );
                }
                None if ident == "stopped" && is_parting => (quote!(why), Host::Entity),
                None if is_borrowed => (quote!(context.key()), Host::Entity),
                None => (quote!(::core::clone::Clone::clone(context.key())), Host::Entity),
            };
            Ok((at(of.span(), value), host, of.clone()))
        };
        Ok(Self {
            parameters: typed(signature).map(|it| parameter(&it.ty)).collect::<syn::Result<_>>()?,
            ident,
            is_mutable: is_mutable != Some(false),
            is_async: signature.asyncness.is_some(),
            output: signature.output.clone(),
        })
    }

    /// Returns the `ActorResult` of a call on `actor`, in a scope with `context` and `why`.
    pub(super) fn call(&self, actor: &TokenStream) -> TokenStream {
        let call = self.plain_call(Some(actor));
        match &self.output {
            ReturnType::Default => quote!({ #call; ::umbel::ActorResult::Ok(()) }),
            ReturnType::Type(_, output) => {
                quote_spanned!(output.span()=> <#output as ::umbel::methods::HookResult>::into_result(#call))
            }
        }
    }

    /// Returns the entity that this constructor creates, or returns from the scope with its error.
    pub(super) fn construct(&self) -> TokenStream {
        let call = self.plain_call(None);
        match &self.output {
            ReturnType::Type(_, output) if spelling::is_result(output) => {
                quote_spanned!(output.span()=> #call?)
            }
            _ => call,
        }
    }

    fn plain_call(&self, actor: Option<&TokenStream>) -> TokenStream {
        let values = actor.into_iter().chain(self.parameters.iter().map(|(value, ..)| value));
        let (ident, span) = (&self.ident, self.ident.span());
        awaited(self.is_async, span, quote_spanned!(span=> Self::#ident(#(#values),*)))
    }
}
