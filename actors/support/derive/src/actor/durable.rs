//! The traits by which a type runs as a durable actor, and the enum of its stored messages.

use proc_macro2::{Span, TokenStream};
use quote::{quote, quote_spanned};
use syn::spanned::Spanned;

use super::advice::{self, need_feature};
use super::block::Block;
use super::method::error_in_answer;
use super::quiet;
use super::spans::at;

pub(super) fn generate(block: &Block, option: Span) -> TokenStream {
    let Block { subject, visibility, methods, of_format, .. } = block;
    let (stored, calls, name, quiet) =
        (block.named("Stored"), block.named("Calls"), block.name(), quiet());
    let (durable, serde) = (quote!(::umbel::durable), quote!(::umbel::methods::serde));
    let [mut variants, mut runs, mut reads, mut splits] = [(); 4].map(|()| TokenStream::new());
    for method in methods {
        let (variant, arguments, name) = (method.variant(), block.arguments(method), &method.name);
        let about = format!("A call of `{}`.", method.ident);
        variants.extend(quote!(#[doc = #about] #[serde(rename = #name)] #variant(#arguments),));
        let actor = match method.is_async && !method.is_mutable {
            true => quote!(::umbel::__private::shared(actor)),
            false => quote!(actor),
        };
        let (call, returns) = (method.call(&quote!(Self), &actor), method.returns());
        let (span, is_reader) = (method.answer.span(), !method.is_mutable);
        let pattern = at(span, quote!(#stored::#variant(arguments)));
        let answer = at(span, quote!(#durable::answer_by::<#returns, Self>));
        let error = at(span, error_in_answer());
        runs.extend(
            quote_spanned!(span=> #pattern => { let answer = #call; #answer(#error, answer, context) }),
        );
        reads.extend(quote!(#stored::#variant(_) => #is_reader,));
        splits.extend(at(span, quote! {
            #calls::#variant(it, responder) => (#stored::#variant(it), #durable::Answerer::new(responder)),
        }));
    }
    let is_pure = methods.iter().all(|method| !method.is_async);
    let about = format!("The calls of `{}`, as the database stores them.", block.ident);
    let state = advice::state(block, subject);
    let items = quote_spanned! {block.ident.span()=>
        #state

        #[doc = #about]
        #quiet
        #[derive(#serde::Serialize, #serde::Deserialize)]
        #[serde(crate = "::umbel::methods::serde")]
        #visibility enum #stored { #variants }

        #quiet
        impl #durable::Durable for #subject {
            const KIND: &'static str = #name;
            const PURE: bool = #is_pure;
            type Message = #stored;
            type Answer = #durable::Json;
            #(#of_format)*

            async fn handle(
                &mut self,
                message: #stored,
                context: &mut #durable::Turn<Self>,
            ) -> ::core::result::Result<#durable::Json, #durable::Failure> {
                let actor = self;
                match message { #runs }
            }

            fn only_reads(message: &#stored) -> bool {
                match *message { #reads }
            }
        }

        #quiet
        impl #durable::DurableMethods for #subject {
            fn split(call: #calls) -> (#stored, #durable::Answerer) {
                match call { #splits }
            }
        }

        #quiet
        impl ::umbel::methods::Deduplicates for #subject {}
    };
    need_feature("durable", option, &items)
}
