//! The attribute `#[umbel::actor]`: it reads an `impl` block or a trait, and writes an interface for it.

mod advice;
mod block;
mod calls;
mod carriers;
mod conditions;
mod durable;
mod handle;
mod hooks;
mod hosts;
mod marks;
mod method;
mod options;
mod remote;
mod rules;
mod service;
mod spans;
mod spelling;
mod streams;

use proc_macro2::TokenStream;
use quote::{ToTokens, quote};
use syn::Item;

use self::block::{Block, Form};
use crate::crate_path;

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
    let versions = conditions::branch(&options, &item);
    let mut mistakes = Mistakes::default();
    let mut options = options::read(options, &mut mistakes);
    let path = options.crate_path.take();
    let output = versions.unwrap_or_else(|| {
        let warning = hooks::Hook::warning(&item, &options);
        let generated = Block::read(&mut item, options, &mut mistakes).map(generate);
        let errors = mistakes.0.into_iter().map(syn::Error::into_compile_error);
        quote!(#item #generated #warning #(#errors)*)
    });
    match path {
        Some(path) => crate_path::replace(output, &path),
        None => output,
    }
}

fn generate(mut block: Block) -> TokenStream {
    let mut items = carriers::replace(&mut block);
    let block = &block;
    if !matches!(block.form, Form::Implementation { .. }) {
        items.extend([advice::checks(block), calls::generate(block), handle::generate(block)]);
        items.extend(block.options.is_remote.then(|| remote::generate(block)));
        items.extend(block.options.service.map(|option| service::generate(block, option)));
    }
    items.extend(match block.options.durable {
        Some(option) => durable::generate(block, option),
        None => hosts::generate(block),
    });
    let mut items = spans::generated(items);
    if let Form::Implementation { actor, hooks } = &block.form {
        let (of, _, such) = block.generics.split_for_impl();
        items.extend(quote!(impl #of #actor #such { #(#hooks)* }));
    }
    items
}

/// Returns the attribute that silences the lints which do not skip generated items by themselves.
fn quiet() -> TokenStream {
    quote!(#[allow(deprecated, clippy::all, clippy::nursery, clippy::pedantic, rustdoc::all)])
}
