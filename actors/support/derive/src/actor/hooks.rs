//! The methods that run at the start and at the end of an actor or an entity.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::spanned::Spanned;
use syn::{Attribute, Error, Ident, ReturnType, Signature, Type};

use super::method::{named, typed};
use super::types::{self, Host};

pub(super) struct Hook {
    pub(super) ident: Ident,
    pub(super) cfgs: Vec<Attribute>,
    /// The values for its parameters, and the host that each needs.
    pub(super) parameters: Vec<(TokenStream, Host, Type)>,
    pub(super) is_mutable: bool,
    is_async: bool,
    output: ReturnType,
}

impl Hook {
    /// Returns whether a function is a hook. `start` is one only if it takes an entity's context.
    pub(super) fn is_one(signature: &Signature) -> bool {
        let is_of_entity = |of| matches!(types::context(of), Ok(Some(Host::Entity)));
        match signature.ident.to_string().as_str() {
            "started" | "stopped" | "failed" | "arrived" => signature.receiver().is_some(),
            "start" => {
                signature.receiver().is_none() && typed(signature).any(|it| is_of_entity(&it.ty))
            }
            _ => false,
        }
    }

    pub(super) fn read(attributes: &[Attribute], signature: &Signature) -> syn::Result<Self> {
        let ident = signature.ident.clone();
        let parameter = |of: &Type| {
            let span = of.span();
            let (value, host) = match types::context(of)? {
                Some(Host::Service) => return Err(Error::new(span, "a hook has no `CallContext`")),
                Some(host) => (quote!(context), host),
                None if ident == "failed" => (quote!(why), Host::Actor),
                None if ident == "stopped"
                    && types::last(of).is_some_and(|it| it.ident == "Parting") =>
                {
                    (quote!(why), Host::Entity)
                }
                None if matches!(of, Type::Reference(_)) => (quote!(context.key()), Host::Entity),
                None => (quote!(::core::clone::Clone::clone(context.key())), Host::Entity),
            };
            Ok((value, host, of.clone()))
        };
        Ok(Self {
            parameters: typed(signature).map(|it| parameter(&it.ty)).collect::<syn::Result<_>>()?,
            ident,
            cfgs: named(attributes, "cfg"),
            is_mutable: signature.receiver().is_none_or(|it| it.mutability.is_some()),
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
            ReturnType::Type(_, output) if types::is_result(output) => quote!(#call?),
            _ => call,
        }
    }

    fn plain_call(&self, actor: Option<&TokenStream>) -> TokenStream {
        let values = actor.into_iter().chain(self.parameters.iter().map(|(value, ..)| value));
        let (ident, wait) = (&self.ident, self.is_async.then(|| quote!(.await)));
        quote!(Self::#ident(#(#values),*) #wait)
    }
}
