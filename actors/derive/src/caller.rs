//! The function by which a stash finds the caller of a message.

use proc_macro2::{Span, TokenStream};
use quote::quote;
use syn::{Data, Fields, Type};

/// Returns `Message::caller_of_reply`, if any variant has exactly one reply.
pub(crate) fn generate(data: &Data, actors: &TokenStream) -> Option<TokenStream> {
    let arm = |path: TokenStream, fields: &Fields| {
        let mut replies = fields.iter().zip(fields.members()).filter(|(it, _)| is_reply(&it.ty));
        let (_, member) = replies.next().filter(|_| replies.next().is_none())?;
        Some(
            quote!(#path { #member: __reply, .. } => #actors::__private::derive::ReplyField(__reply).__caller(),),
        )
    };
    let arms: TokenStream = match data {
        Data::Struct(data) => arm(quote!(Self), &data.fields)?,
        Data::Enum(data) => {
            let arms = data.variants.iter().map(|variant| {
                // With its own span, a deprecated variant would cause a warning.
                let mut ident = variant.ident.clone();
                ident.set_span(Span::call_site());
                arm(quote!(Self::#ident), &variant.fields)
            });
            arms.flatten().collect()
        }
        Data::Union(_) => return None,
    };
    (!arms.is_empty()).then(|| {
        quote! {
            #[inline]
            fn caller_of_reply(__message: &Self) -> ::core::option::Option<#actors::__private::derive::Caller> {
                match __message { #arms _ => ::core::option::Option::None }
            }
        }
    })
}

fn is_reply(ty: &Type) -> bool {
    match ty {
        Type::Group(group) => is_reply(&group.elem),
        Type::Path(ty) => {
            ty.path.segments.last().is_some_and(|it| it.ident == "Reply" && !it.arguments.is_none())
        }
        _ => false,
    }
}
