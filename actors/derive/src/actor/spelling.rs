//! Facts about a type that its spelling shows. A macro sees no more than that.

use proc_macro2::{Group, Spacing, TokenStream, TokenTree};
use quote::{ToTokens, quote_spanned};
use syn::visit::Visit;
use syn::{GenericArgument, Generics, PathArguments, PathSegment, ReceiverKind, Signature, Type};

use super::spans::at;

/// The place in which a method or a hook can run, because of its parameters.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Host {
    Actor,
    Entity,
    Service,
    Durable,
}

impl Host {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Actor => "an actor",
            Self::Entity => "an entity",
            Self::Service => "a service",
            Self::Durable => "a durable actor",
        }
    }

    pub(super) fn context(self) -> &'static str {
        match self {
            Self::Actor => "&mut Context<Self>",
            Self::Entity => "&mut EntityContext<'_, Self>",
            Self::Service => "&CallContext",
            Self::Durable => "&mut Turn<Self>",
        }
    }
}

/// Returns the last segment of a type that is a path.
pub(super) fn last(of: &Type) -> Option<&PathSegment> {
    match of {
        Type::Path(it) => it.path.segments.last(),
        Type::Group(it) => last(&it.elem),
        Type::Paren(it) => last(&it.elem),
        _ => None,
    }
}

/// Returns `T` if the type is `name<T>`.
pub(super) fn inside<'a>(of: &'a Type, name: &str) -> Option<&'a Type> {
    let segment = last(of).filter(|segment| segment.ident == name)?;
    let PathArguments::AngleBracketed(it) = &segment.arguments else { return None };
    match it.args.first()? {
        GenericArgument::Type(inner) if it.args.len() == 1 => Some(inner),
        _ => None,
    }
}

/// Returns whether a type is a result by its name.
pub(super) fn is_result(of: &Type) -> bool {
    last(of).is_some_and(|segment| segment.ident == "Result" || segment.ident == "ActorResult")
}

/// Returns whether a method borrows `self` mutably, or `None` if it does not borrow it.
pub(super) fn self_is_mutable(signature: &Signature) -> Option<bool> {
    match &signature.receiver()?.kind {
        ReceiverKind::Reference(_, _, mutability) => Some(mutability.is_some()),
        ReceiverKind::Typed(_, of) => reference(of).map(|it| it.mutability.is_some()),
        _ => None,
    }
}

/// Returns a type as a reference, if it is one.
pub(super) fn reference(of: &Type) -> Option<&syn::TypeReference> {
    match of {
        Type::Reference(it) => Some(it),
        Type::Group(it) => reference(&it.elem),
        _ => None,
    }
}

/// Returns the host whose context a parameter of this type is.
pub(super) fn context(of: &Type) -> syn::Result<Option<Host>> {
    let named = reference(of).map_or(of, |it| &it.elem);
    let host = last(named).and_then(|segment| match segment.ident.to_string().as_str() {
        "Context" if !segment.arguments.is_none() => Some(Host::Actor),
        "EntityContext" => Some(Host::Entity),
        "CallContext" => Some(Host::Service),
        // A game may have a `Turn` of its own, which is an argument and so is no reference.
        "Turn" if !segment.arguments.is_none() && reference(of).is_some() => Some(Host::Durable),
        _ => None,
    });
    match host {
        Some(host) if reference(of).is_none() => {
            let text = format!("take the context by reference, as `{}`", host.context());
            Err(syn::Error::new_spanned(of, text))
        }
        host => Ok(host),
    }
}

/// Checks that a value of the type can be kept in a message. `role` is "an argument" or "an answer".
pub(super) fn check_owned(of: &Type, role: &str) -> syn::Result<()> {
    let mut finder = Finder { role, mistake: None };
    finder.visit_type(of);
    finder.mistake.map_or(Ok(()), Err)
}

/// The search for the first part of a type that a message cannot hold.
struct Finder<'a> {
    role: &'a str,
    mistake: Option<syn::Error>,
}

impl Finder<'_> {
    fn found(&mut self, at: impl ToTokens, text: &str) {
        self.mistake.get_or_insert(syn::Error::new_spanned(at, format!("{} {text}", self.role)));
    }
}

const BORROWS: &str = "travels in a message, so it cannot borrow: use an owned type, such as `String` for \
                       `&str`, or remove `pub` if the method is no message";

impl<'t> Visit<'t> for Finder<'_> {
    fn visit_type_reference(&mut self, it: &'t syn::TypeReference) {
        match &it.lifetime {
            Some(lifetime) if lifetime.ident == "static" => self.visit_type(&it.elem),
            _ => self.found(it, BORROWS),
        }
    }

    fn visit_lifetime(&mut self, it: &'t syn::Lifetime) {
        if it.ident == "_" {
            self.found(it, BORROWS);
        }
    }

    fn visit_type_impl_trait(&mut self, it: &'t syn::TypeImplTrait) {
        self.found(
            it,
            "travels in a message, so it needs a named type, such as a `Box<dyn Trait + Send>`",
        );
    }

    // The parameters of a function may borrow.
    fn visit_type_fn_ptr(&mut self, _: &'t syn::TypeFnPtr) {}

    fn visit_parenthesized_generic_arguments(&mut self, _: &'t syn::ParenthesizedGenericArguments) {
    }
}

/// Returns the generics of a block for the generated items, in which `Self` would be another type.
pub(super) fn generics(of: &Generics, actor: Option<&Type>) -> syn::Result<Generics> {
    let elided = actor.filter(|it| check_owned(it, "").is_err()).map(ToTokens::to_token_stream);
    if let Some(at) = of.lifetimes().next().map(ToTokens::to_token_stream).or(elided) {
        let text =
            "an actor cannot borrow, because it outlives its creator: use owned types, or an `Arc`";
        return Err(syn::Error::new_spanned(at, text));
    }
    let mut generics: Generics = syn::parse2(replace(of.to_token_stream(), actor)?)?;
    // In a trait, a bound on `Self` is a supertrait, which only its implementations need.
    let is_needed = |it: &&syn::WherePredicate| {
        actor.is_some()
            || !matches!(it, syn::WherePredicate::Type(it) if last(&it.bounded_ty).is_some_and(|it| it.ident == "Self"))
    };
    for bound in of.where_clause.iter().flat_map(|it| &it.predicates).filter(is_needed) {
        generics
            .make_where_clause()
            .predicates
            .push(syn::parse2(replace(bound.to_token_stream(), actor)?)?);
    }
    Ok(generics)
}

/// Returns a type in which `Self` is replaced, so that it can stand outside its block. Without a
/// replacement, `Self` is an error.
pub(super) fn without_self(of: &Type, subject: Option<&Type>) -> syn::Result<Type> {
    syn::parse2(replace(of.to_token_stream(), subject)?)
}

fn replace(tokens: TokenStream, subject: Option<&Type>) -> syn::Result<TokenStream> {
    let (mut tokens, mut replaced) = (tokens.into_iter().peekable(), TokenStream::new());
    while let Some(token) = tokens.next() {
        let is_qualifier = matches!(
            tokens.peek(),
            Some(TokenTree::Punct(it)) if it.as_char() == ':' && it.spacing() == Spacing::Joint
        );
        replaced.extend(match (token, subject) {
            (TokenTree::Ident(it), None) if it == "Self" => {
                let text = "callers of an interface do not know `Self`: name a type";
                return Err(syn::Error::new(it.span(), text));
            }
            (TokenTree::Ident(it), Some(subject)) if it == "Self" && is_qualifier => {
                quote_spanned!(it.span()=> <#subject>)
            }
            (TokenTree::Ident(it), Some(subject)) if it == "Self" => at(it.span(), subject),
            (TokenTree::Group(it), _) => {
                let mut group = Group::new(it.delimiter(), replace(it.stream(), subject)?);
                group.set_span(it.span());
                group.into_token_stream()
            }
            (token, _) => token.into(),
        });
    }
    Ok(replaced)
}
