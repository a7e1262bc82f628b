//! The attribute `#[umbel::actor]`: it reads an `impl` block or a trait, and writes an interface for it.

mod block;
mod calls;
mod handle;
mod hooks;
mod hosts;
mod method;
mod options;
mod remote;
mod service;
mod types;

use proc_macro2::TokenStream;
use quote::{ToTokens, quote};
use syn::Item;

use self::block::{Block, Form};

/// The mistakes in a block. The rest of the block is still expanded, so that each causes only one error.
#[derive(Default)]
struct Mistakes(Vec<syn::Error>);

impl Mistakes {
    fn add(&mut self, at: impl ToTokens, text: impl std::fmt::Display) {
        self.0.push(syn::Error::new_spanned(at, text));
    }

    fn keep<T>(&mut self, result: syn::Result<T>) -> Option<T> {
        result.map_err(|why| self.0.push(why)).ok()
    }
}

/// Returns the item without the attributes of this macro, followed by the generated items.
pub(crate) fn expand(options: TokenStream, input: TokenStream) -> TokenStream {
    // The compiler reports a syntax error better, and an editor still completes the rest.
    let Ok(mut item) = syn::parse2::<Item>(input.clone()) else { return input };
    let mut mistakes = Mistakes::default();
    let options = options::read(options, &mut mistakes);
    let generated = Block::read(&mut item, options, &mut mistakes).map(|block| generate(&block));
    let errors = mistakes.0.into_iter().map(syn::Error::into_compile_error);
    quote!(#item #generated #(#errors)*)
}

fn generate(block: &Block) -> TokenStream {
    let mut items = TokenStream::new();
    if !matches!(block.form, Form::Implementation { .. }) {
        items.extend([calls::generate(block), handle::generate(block), hosts::dispatch(block)]);
        items.extend(block.options.is_remote.then(|| remote::generate(block)));
        items.extend(block.options.is_service.then(|| service::generate(block)));
    }
    items.extend(hosts::generate(block));
    items
}

/// Returns the attribute that silences lints about generated items, which their user cannot change.
fn quiet() -> TokenStream {
    quote! {
        #[allow(dead_code, deprecated, missing_docs, private_bounds, private_interfaces, unreachable_pub)]
        #[allow(unused_imports, unused_variables, missing_debug_implementations, non_camel_case_types)]
        #[allow(clippy::all, clippy::nursery, clippy::pedantic, rustdoc::all)]
    }
}
