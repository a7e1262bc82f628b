//! The encoding of calls and handles for other nodes.

use proc_macro2::{Literal, TokenStream};
use quote::quote;
use syn::spanned::Spanned;

use super::block::Block;
use super::quiet;
use super::spans::at;

pub(super) fn generate(block: &Block) -> TokenStream {
    let (subject, quiet) = (&block.subject, quiet());
    let (calls, handle) = (block.named("Calls"), block.named("Ref"));
    let (serde, remote) = (quote!(::umbel::methods::serde), quote!(::umbel::methods::RemoteMethod));
    let (option, result) = (quote!(::core::option::Option), quote!(::core::result::Result));
    let [mut writes, mut reads, mut descriptions, mut methods] =
        [(); 4].map(|()| TokenStream::new());
    for method in &block.methods {
        let (variant, arguments) = (method.variant(), block.arguments(method));
        if !block.encodes(method) {
            writes.extend(quote!(#calls::#variant(..) => #option::None,));
            continue;
        }
        let name = Literal::byte_string(method.name.as_bytes());
        // An answer that cannot be encoded is reported at its type.
        let here = |tokens| at(method.answer.span(), tokens);
        writes.extend(here(quote! {
            #calls::#variant(ref it, ref responder) => #option::Some(#remote::write(it, responder, to)),
        }));
        reads.extend(here(
            quote!(#name => #option::Some(<#arguments as #remote<Self>>::read(rest)),),
        ));
        descriptions.extend(here(quote!(signatures.method::<#arguments>();)));
        let defaults = method.arguments().filter(|it| it.has_default).map(|it| {
            let (name, of) = (&it.name, &it.of);
            // With `#[serde(with)]`, the type need not have an encoding of its own.
            let of = if it.serde.is_empty() { quote!(#of) } else { quote!(()) };
            at(it.of.span(), quote!((#name, ::umbel::methods::encoded_default::<#of>())))
        });
        let header = here(quote!(#quiet impl #remote<#subject> for #arguments));
        methods.extend(quote! {
            #header {
                fn defaults() -> ::std::vec::Vec<(&'static str, ::std::vec::Vec<u8>)> {
                    ::std::vec![#(#defaults),*]
                }
            }
        });
    }
    quote! {
        #methods

        #quiet
        impl ::umbel::__private::IsHandle for #handle {}

        #quiet
        impl ::umbel::methods::Remote for #subject {
            #[inline]
            fn write<__S: #serde::Serializer>(call: &#calls, to: __S) -> #option<#result<__S::Ok, __S::Error>> {
                match *call { #writes }
            }

            #[inline]
            fn read<'de, __S: #serde::de::SeqAccess<'de>>(
                method: &[u8],
                rest: __S,
            ) -> #option<#result<#calls, __S::Error>> {
                match method { #reads _ => #option::None }
            }

            fn describe(signatures: &mut impl ::umbel::methods::Signatures<Self>) {
                #descriptions
            }
        }

        #quiet
        impl #serde::Serialize for #handle {
            fn serialize<__S: #serde::Serializer>(&self, to: __S) -> #result<__S::Ok, __S::Error> {
                #serde::Serialize::serialize(&self.0, to)
            }
        }

        #quiet
        impl<'de> #serde::Deserialize<'de> for #handle {
            fn deserialize<__D: #serde::Deserializer<'de>>(from: __D) -> #result<Self, __D::Error> {
                ::umbel::__private::read_target(from).map(Self)
            }
        }
    }
}
