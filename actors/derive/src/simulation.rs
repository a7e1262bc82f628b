//! The attribute `simulation` of `umbel-sims`.

use proc_macro2::TokenStream;
use quote::quote;
use syn::parse::Parser;
use syn::punctuated::Punctuated;
use syn::{Error, ExprCall, ItemFn, ReturnType, Token};

pub(crate) fn expand(options: TokenStream, item: TokenStream) -> syn::Result<TokenStream> {
    let calls =
        Punctuated::<ExprCall, Token![,]>::parse_terminated.parse2(options).map_err(|why| {
            Error::new(
                why.span(),
                "expected calls of `World`'s methods, such as `apps(3, shop), seeds(20)`",
            )
        })?;
    let mut client: ItemFn = syn::parse2(item)?;
    let signature = &client.sig;
    if signature.asyncness.is_none()
        || signature.inputs.len() != 1
        || !matches!(signature.output, ReturnType::Default)
    {
        let why = "a simulation is an `async fn` that takes a `Client`, and returns nothing";
        return Err(Error::new_spanned(signature, why));
    }
    let (attributes, name, calls) =
        (std::mem::take(&mut client.attrs), &client.sig.ident, calls.iter());
    Ok(quote! {
        #[::core::prelude::v1::test]
        #[cfg_attr(
            not(all(
                target_os = "linux",
                target_env = "gnu",
                target_pointer_width = "64",
                not(target_feature = "crt-static")
            )),
            ignore = "a simulation needs 64-bit Linux with glibc"
        )]
        #(#attributes)*
        fn #name() {
            #client
            ::umbel_sims::search(|world| world #(.#calls)* .client(#name));
        }
    })
}
