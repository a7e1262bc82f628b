//! The methods as those of a service.

use proc_macro2::{Span, TokenStream};
use quote::{format_ident, quote};
use syn::ext::IdentExt;
use syn::spanned::Spanned;
use syn::{Generics, Ident, Visibility, parse_quote};

use super::advice::need_feature;
use super::block::Block;
use super::method::Method;
use super::quiet;
use super::spans::at;

pub(super) fn generate(block: &Block, option: Span) -> TokenStream {
    let Block { subject, visibility, generics, .. } = block;
    let ((of, _, such), quiet) = (generics.split_for_impl(), quiet());
    let (calls, module, services) =
        (block.named("Calls"), module(&block.ident), quote!(::umbel::services));
    let [mut names, mut additions, mut sends, mut methods] = [(); 4].map(|()| TokenStream::new());
    for method in &block.methods {
        let (variant, arguments) = (method.variant(), block.arguments(method));
        if !block.serves(method) {
            sends.extend(quote!(#calls::#variant(..) => ::core::option::Option::None,));
            continue;
        }
        let (ident, export) = (block.arguments_ident(method), from_below(&method.visibility));
        names.extend(quote!(#export use super::#ident as #variant;));
        // An answer that a service cannot return is reported at its type.
        let here = |tokens| at(method.answer.span(), tokens);
        additions.extend(here(quote!(let methods = methods.on::<#arguments>();)));
        sends.extend(here(quote! {
            #calls::#variant(it, responder) => ::core::option::Option::Some(service.send(it, responder)),
        }));
        methods.extend(here(request(block, method)));
    }
    let about = format!("The requests of the service `{}`, one for each method.", block.ident);
    let concurrent = block.is_concurrent().then(|| concurrent(block, &additions));
    let items = quote! {
        #[doc = #about]
        #quiet
        #visibility mod #module { #names }

        #methods

        #quiet
        impl #of #services::Serve for #subject #such {
            fn methods(
                methods: #services::Methods<#services::Served<Self>>,
            ) -> #services::Methods<#services::Served<Self>> {
                #additions
                methods
            }

            fn send(
                call: Self::Calls,
                service: #services::Outlet<'_>,
            ) -> ::core::option::Option<#services::Sending<'_>> {
                match call { #sends }
            }
        }

        #concurrent
    };
    need_feature(if block.options.tools.is_some() { "agents" } else { "services" }, option, &items)
}

/// Returns the same visibility for an item in a module below.
fn from_below(visibility: &Visibility) -> TokenStream {
    let it = match visibility {
        Visibility::Public(_) => return quote!(pub),
        Visibility::Inherited => return quote!(pub(super)),
        Visibility::Restricted(it) => it,
    };
    let mut path = it.path.segments.iter().filter(|it| it.ident != "self").peekable();
    match path.peek() {
        Some(first) if first.ident == "crate" || first.ident == "$crate" => quote!(#visibility),
        _ => quote!(pub(in super #(::#path)*)),
    }
}

/// Returns `impl services::Method`. The answer is a parameter of it, because the struct is public and the
/// compiler would refuse to name a private type there.
fn request(block: &Block, method: &Method) -> TokenStream {
    let name = &method.name;
    let (quiet, arguments, returns) = (quiet(), block.arguments(method), method.returns());
    let mut generics = block.generics.clone();
    generics.params.push(parse_quote!(__T: ::umbel::services::ServedAnswer));
    let bound = parse_quote!(#returns: ::umbel::methods::Returns<Ok = __T>);
    generics.make_where_clause().predicates.push(bound);
    let ((of, _, such), is_idempotent) =
        (generics.split_for_impl(), method.marks.idempotent.is_some());
    let (subject, (own, _, own_such)) = (&block.subject, block.generics.split_for_impl());
    quote! {
        #quiet
        impl #of ::umbel::services::Method for #arguments #such {
            const NAME: &'static str = #name;
            const IDEMPOTENT: bool = #is_idempotent;
            type Answer = __T;
        }
        #quiet
        impl #own ::umbel::services::ServedMethod<#subject> for #arguments #own_such {}
    }
}

/// Returns `impl Service` for the type itself, if it is `Sync`. Its workers then run in parallel.
fn concurrent(block: &Block, additions: &TokenStream) -> TokenStream {
    let (subject, quiet, services) = (&block.subject, quiet(), quote!(::umbel::services));
    let mut generics: Generics = block.generics.clone();
    let is_shared = parse_quote!(for<'__any> #subject: ::core::marker::Sync);
    generics.make_where_clause().predicates.push(is_shared);
    let (of, _, such) = generics.split_for_impl();
    let result = quote!(::core::result::Result);
    let hooks = block.hooks.iter().map(|hook| {
        let call = hook.call(&quote!(self));
        match hook.ident.to_string().as_str() {
            "started" => quote! {
                async fn on_start(&self) -> #result<(), #services::Failure> {
                    (#call).map_err(|why| #services::Failure::from(&*why))
                }
            },
            "stopped" => quote! {
                async fn on_stop(&self) {
                    if let #result::Err(why) = #call {
                        ::umbel::actors::tracing::warn!(target: "umbel", %why, "the hook `stopped` has failed");
                    }
                }
            },
            _ => quote!(),
        }
    });
    let handlers = block.methods.iter().filter(|method| block.serves(method)).map(|method| {
        let (arguments, call) =
            (block.arguments(method), method.call(block, &quote!(Self), &quote!(self)));
        let handler = quote! {
            #quiet
            impl #of #services::Handle<#arguments> for #subject #such {
                async fn handle(
                    &self,
                    arguments: #arguments,
                    context: &#services::CallContext,
                ) -> #result<<#arguments as #services::Method>::Answer, #services::Failure> {
                    <#arguments as #services::ServedMethod<Self>>::outcome(#call)
                }
            }
        };
        at(method.ident.span(), handler)
    });
    quote! {
        #quiet
        impl #of #services::Service for #subject #such {
            fn methods(methods: #services::Methods<Self>) -> #services::Methods<Self> {
                #additions
                methods
            }

            #(#hooks)*
        }

        #(#handlers)*
    }
}

/// Returns the name of a type in the style of a module: `http_cache` for `HTTPCache`.
fn module(of: &Ident) -> Ident {
    let (letters, mut name) = (of.unraw().to_string().chars().collect::<Vec<_>>(), String::new());
    for (at, letter) in letters.iter().enumerate() {
        let is_word = || {
            !letters[at - 1].is_uppercase()
                || letters.get(at + 1).is_some_and(|it| it.is_lowercase())
        };
        if at > 0 && letter.is_uppercase() && !name.ends_with('_') && is_word() {
            name.push('_');
        }
        name.extend(letter.to_lowercase());
    }
    let is_keyword = syn::parse_str::<Ident>(&name).is_err() || name == "gen";
    format_ident!("{name}{}", if is_keyword { "_" } else { "" }, span = of.span())
}
