//! Methods that return `impl Stream`. Their callers get a `Feed`.

use proc_macro2::{Span, TokenStream, TokenTree};
use quote::{ToTokens, quote, quote_spanned};
use syn::spanned::Spanned;
use syn::{
    Error, FnArg, GenericArgument, Generics, Lifetime, PathArguments, PathSegment, ReturnType,
    Signature, Type, TypeImplTrait, TypeParamBound, parse_quote, parse_quote_spanned,
};

use super::options::Options;
use super::spans::at;
use super::{quiet, spelling};

/// Returns the `impl Stream` in a return type, and the number of `Result`s and `Option`s around it.
fn find(of: &mut Type) -> Option<(&mut Type, usize)> {
    if matches!(of, Type::ImplTrait(it) if item(it).is_some()) {
        return Some((of, 0));
    }
    let is_wrapper = spelling::is_result(of) || spelling::inside(of, "Option").is_some();
    match of {
        Type::Group(it) => find(&mut it.elem),
        Type::Paren(it) => find(&mut it.elem),
        Type::Path(it) if is_wrapper => {
            let PathArguments::AngleBracketed(it) = &mut it.path.segments.last_mut()?.arguments
            else {
                return None;
            };
            let GenericArgument::Type(inner) = it.args.first_mut()? else { return None };
            find(inner).map(|(stream, depth)| (stream, depth + 1))
        }
        _ => None,
    }
}

fn bound<'a>(of: &'a TypeImplTrait, name: &str) -> Option<&'a PathSegment> {
    of.bounds.iter().find_map(|bound| match bound {
        TypeParamBound::Trait(it) => it.path.segments.last().filter(|it| it.ident == name),
        _ => None,
    })
}

fn item(of: &TypeImplTrait) -> Option<&Type> {
    let PathArguments::AngleBracketed(it) = &bound(of, "Stream")?.arguments else { return None };
    match it.args.first()? {
        GenericArgument::AssocType(it) if it.ident == "Item" => Some(&it.ty),
        _ => None,
    }
}

/// Replaces the `impl Stream` in a return type by a feed. Returns the number of types around it.
pub(super) fn replace(output: &mut Type) -> syn::Result<Option<usize>> {
    let Some((place, depth)) = find(output) else { return Ok(None) };
    let Type::ImplTrait(stream) = &*place else { return Ok(None) };
    let borrows =
        |it: &&TypeParamBound| !matches!(it, TypeParamBound::Trait(_)) && mentions(it, "_");
    if let Some(lifetime) = stream.bounds.iter().find(borrows) {
        let text = "a stream is read after its method has returned, so it cannot borrow: remove this, and move \
                    a clone or the receiver of a channel into the stream";
        return Err(Error::new_spanned(lifetime, text));
    }
    let item = item(stream);
    *place = parse_quote_spanned!(stream.span()=> ::umbel::live::Feed<#item>);
    Ok(Some(depth))
}

/// Adds the bounds of a feed to the stream that a method returns. Returns whether it has one.
pub(super) fn constrain(signature: &mut Signature) -> bool {
    let ReturnType::Type(_, output) = &mut signature.output else { return false };
    let Some((Type::ImplTrait(stream), _)) = find(output) else { return false };
    let span = Span::call_site().located_at(stream.span());
    if bound(stream, "Send").is_none() {
        stream.bounds.push(parse_quote_spanned!(span=> ::core::marker::Send));
    }
    if !stream.bounds.iter().any(|it| matches!(it, TypeParamBound::Lifetime(_))) {
        stream.bounds.push(parse_quote_spanned!(span=> 'static));
    }
    if let Some(FnArg::Receiver(receiver)) = signature.inputs.first_mut()
        && let syn::ReceiverKind::Reference(and, lifetime @ None, _) = &mut receiver.kind
    {
        // The compiler prints this name if the stream borrows `self`.
        let span = Span::call_site().located_at(and.span);
        let named = Lifetime::new("'a_stream_cannot_borrow_self_so_move_a_clone_into_it", span);
        signature.generics.params.insert(0, parse_quote!(#named));
        *lifetime = Some(named);
    }
    true
}

/// Gives a method the bounds that are implied for the parameters of its actor, because its stream may contain them.
pub(super) fn require_send(signature: &mut Signature, of_actor: &Generics) {
    for parameter in of_actor.type_params().map(|it| &it.ident) {
        let bound = parse_quote!(#parameter: ::core::marker::Send + 'static);
        signature.generics.make_where_clause().predicates.push(bound);
    }
}

/// Returns code that converts the stream in a value, which has `depth` types around it.
pub(super) fn convert(value: &TokenStream, depth: usize, span: Span) -> TokenStream {
    if depth == 0 {
        return quote_spanned!(span=> ::umbel::live::Feed::new(#value));
    }
    let inner = convert(&quote_spanned!(span=> it), depth - 1, span);
    quote_spanned!(span=> #value.map(|it| #inner))
}

/// Returns the reason why a method cannot return a feed, if there is one.
pub(super) fn obstacle(options: &Options, is_local: bool) -> Option<&'static str> {
    if options.durable.is_some() {
        Some(
            "a durable actor stores its answers, so it cannot return a stream: record events and read them by \
              `events`, or `watch` a method",
        )
    } else if options.service.is_some() && !is_local {
        Some(
            "a service or a tool may repeat or cache an answer, so it cannot return a stream: return a `Vec`, or \
              mark the method `#[local]` and call the actor itself",
        )
    } else {
        None
    }
}

/// Returns code that fails with `why` if a type is Umbel's feed. A program may have its own of that name.
pub(super) fn refuse_feed(of: &Type, why: &str) -> Option<TokenStream> {
    let quiet = quiet();
    let check = quote! {
        #quiet
        const _: () = {
            use ::umbel::__private::IsNoHandle as _;
            ::core::assert!(!<::umbel::__private::Stored<#of>>::UMBEL_IS_FEED, #why);
        };
    };
    names_feed(of).then(|| at(of.span(), check))
}

/// Returns whether a return type contains `Feed<` or `Feed::`. Any other `Feed` is the program's own type.
fn names_feed(code: &dyn ToTokens) -> bool {
    let mut follows_name = false;
    code.to_token_stream().into_iter().any(|token| {
        let is_found = match &token {
            TokenTree::Group(it) => names_feed(&it.stream()),
            TokenTree::Punct(it) => follows_name && matches!(it.as_char(), '<' | ':'),
            _ => false,
        };
        follows_name = matches!(&token, TokenTree::Ident(it) if it == "Feed");
        is_found
    })
}

/// Returns whether code contains a name.
fn mentions(code: &dyn ToTokens, name: &str) -> bool {
    code.to_token_stream().into_iter().any(|token| match token {
        TokenTree::Group(it) => mentions(&it.stream(), name),
        TokenTree::Ident(it) => it == name,
        _ => false,
    })
}
