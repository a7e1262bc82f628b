//! The methods as those of a service.

use proc_macro2::TokenStream;
use quote::{format_ident, quote, quote_spanned};
use syn::ext::IdentExt;
use syn::spanned::Spanned;
use syn::{Generics, Ident, parse_quote};

use super::block::Block;
use super::method::Method;
use super::quiet;

pub(super) fn generate(block: &Block) -> TokenStream {
    let Block { subject, visibility, generics, .. } = block;
    let ((of, _, such), quiet) = (generics.split_for_impl(), quiet());
    let (calls, module, services) =
        (block.named("Calls"), module(&block.ident), quote!(::umbel::services));
    let [mut names, mut additions, mut sends, mut methods] = [(); 4].map(|()| TokenStream::new());
    for method in &block.methods {
        let (cfgs, variant, arguments) = (&method.cfgs, method.variant(), block.arguments(method));
        if !block.serves(method) {
            sends.extend(quote!(#(#cfgs)* #calls::#variant(..) => ::core::option::Option::None,));
            continue;
        }
        let ident = block.arguments_ident(method);
        let export = match visibility {
            syn::Visibility::Public(_) => quote!(pub),
            syn::Visibility::Restricted(it) if it.path.is_ident("crate") => quote!(pub(crate)),
            _ => quote!(pub(super)),
        };
        names.extend(quote!(#(#cfgs)* #export use super::#ident as #variant;));
        additions.extend(quote!(#(#cfgs)* let methods = methods.on::<#arguments>();));
        sends.extend(quote! {
            #(#cfgs)*
            #calls::#variant(it, responder) => ::core::option::Option::Some(service.send(it, responder)),
        });
        methods.extend(request(block, method));
    }
    let about = format!("The requests of the service `{}`, one for each method.", block.ident);
    let concurrent = block.is_concurrent().then(|| concurrent(block, &additions));
    quote! {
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
    }
}

/// Returns `impl services::Method`. The answer is a parameter of it, because the struct is public and the
/// compiler would refuse to name a private type there.
fn request(block: &Block, method: &Method) -> TokenStream {
    let Method { cfgs, name, answer, .. } = method;
    let (quiet, arguments, returns) = (quiet(), block.arguments(method), method.returns());
    let mut generics = block.generics.clone();
    generics.params.push(parse_quote!(__T: ::umbel::services::ServedAnswer));
    let bound = parse_quote!(#returns: ::umbel::methods::Returns<Ok = __T>);
    generics.make_where_clause().predicates.push(bound);
    let ((of, _, such), is_idempotent) =
        (generics.split_for_impl(), method.marks.idempotent.is_some());
    let (subject, (own, with, own_such)) = (&block.subject, block.generics.split_for_impl());
    // An answer that a service cannot return is reported at this name.
    let mut ident = block.arguments_ident(method);
    ident.set_span(answer.span());
    let served = quote_spanned! {answer.span()=>
        impl #own ::umbel::services::ServedMethod<#subject> for #ident #with #own_such {}
    };
    quote! {
        #(#cfgs)*
        #quiet
        impl #of ::umbel::services::Method for #arguments #such {
            const NAME: &'static str = #name;
            const IDEMPOTENT: bool = #is_idempotent;
            type Answer = __T;
        }

        #(#cfgs)*
        #quiet
        #served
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
        let (cfgs, call) = (&hook.cfgs, hook.call(&quote!(self)));
        match hook.ident.to_string().as_str() {
            "started" => quote! {
                #(#cfgs)*
                async fn on_start(&self) -> #result<(), #services::Failure> {
                    (#call).map_err(|why| #services::Failure::from(&*why))
                }
            },
            "stopped" => quote! {
                #(#cfgs)*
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
        let (cfgs, arguments, call) =
            (&method.cfgs, block.arguments(method), method.call(&quote!(Self)));
        quote! {
            #(#cfgs)*
            #quiet
            impl #of #services::Handle<#arguments> for #subject #such {
                async fn handle(
                    &self,
                    arguments: #arguments,
                    context: &#services::CallContext,
                ) -> #result<<#arguments as #services::Method>::Answer, #services::Failure> {
                    let actor = self;
                    <#arguments as #services::ServedMethod<Self>>::outcome(#call)
                }
            }
        }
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
