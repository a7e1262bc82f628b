//! `cfg` and `cfg_attr` on methods and their parameters.
//!
//! A macro cannot evaluate a condition. So it writes the block for both outcomes of the first one, and the
//! compiler calls it again with the block that applies. All other modules see a block without conditions.

use proc_macro2::{TokenStream, TokenTree};
use quote::quote;
use syn::parse::Parser;
use syn::{Attribute, FnArg, ImplItem, Item, Signature, TraitItem};

/// Returns both versions of an item, if it has a condition.
pub(super) fn branch(options: &TokenStream, item: &Item) -> Option<TokenStream> {
    let mut first = None;
    retain(&mut item.clone(), &mut |attributes| {
        first = first.take().or_else(|| attributes.iter().find_map(read));
        true
    });
    let (condition, _) = first?;
    let [yes, no] = [true, false].map(|holds| {
        let (mut item, condition) = (item.clone(), condition.to_string());
        retain(&mut item, &mut |attributes| resolve(attributes, &condition, holds));
        quote!(#[::umbel::actor(#options)] #item)
    });
    Some(quote!(#[cfg(#condition)] #yes #[cfg(not(#condition))] #no))
}

/// Removes the members and parameters of an item for whose attributes `keep` returns `false`. A call of
/// an empty macro takes the place of a member, so that the block does not seem to lack a message.
fn retain(item: &mut Item, keep: &mut impl FnMut(&mut Vec<Attribute>) -> bool) {
    let mut keep = |attributes: &mut Vec<Attribute>, signature: Option<&mut Signature>| {
        if let Some(Signature { inputs, .. }) = signature {
            let kept = std::mem::take(inputs).into_iter().filter_map(|mut input| {
                let (FnArg::Typed(syn::PatType { attrs, .. })
                | FnArg::Receiver(syn::Receiver { attrs, .. })) = &mut input;
                keep(attrs).then_some(input)
            });
            *inputs = kept.collect();
        }
        keep(attributes)
    };
    match item {
        Item::Trait(item) => item.items.retain_mut(|member| match member {
            TraitItem::Fn(it) => keep(&mut it.attrs, Some(&mut it.sig)),
            _ => true,
        }),
        Item::Impl(item) => {
            for member in &mut item.items {
                let is_kept = match member {
                    ImplItem::Fn(it) => keep(&mut it.attrs, Some(&mut it.sig)),
                    ImplItem::Const(it) => keep(&mut it.attrs, None),
                    _ => true,
                };
                if !is_kept {
                    *member = syn::parse_quote!(::umbel::__first! { {} {} });
                }
            }
        }
        _ => {}
    }
}

/// Applies the outcome of a condition. Returns whether the owner of the attributes stays.
fn resolve(attributes: &mut Vec<Attribute>, condition: &str, holds: bool) -> bool {
    let mut stays = true;
    for attribute in std::mem::take(attributes) {
        match read(&attribute).filter(|(it, _)| it.to_string() == condition) {
            None => attributes.push(attribute),
            Some((_, added)) if holds => attributes.extend(added),
            Some(_) => stays &= !attribute.path().is_ident("cfg"),
        }
    }
    stays
}

/// Returns the condition of a `cfg` or a `cfg_attr`, and the attributes that it adds.
fn read(attribute: &Attribute) -> Option<(TokenStream, Vec<Attribute>)> {
    let list = attribute.meta.require_list().ok();
    let list = list.filter(|it| it.path.is_ident("cfg") || it.path.is_ident("cfg_attr"))?;
    let tokens: Vec<_> = list.tokens.clone().into_iter().collect();
    let mut parts = tokens
        .split(|it| matches!(it, TokenTree::Punct(it) if it.as_char() == ','))
        .filter(|part| !part.is_empty())
        .map(|part| quote!(#(#part)*));
    let condition = parts.next()?;
    Some((condition, Attribute::parse_outer.parse2(quote!(#(#[#parts])*)).ok()?))
}
