//! The methods as those of a service.

use proc_macro2::{Span, TokenStream};
use quote::{format_ident, quote};
use syn::ext::IdentExt;
use syn::spanned::Spanned;
use syn::{Generics, Ident, Visibility, parse_quote};

use super::advice::{if_feature, need_feature};
use super::block::Block;
use super::calls::request_definition;
use super::method::{Argument, Method};
use super::quiet;
use super::spans::at;

pub(super) fn generate(block: &Block, option: Span) -> TokenStream {
    let (visibility, module, quiet) = (&block.visibility, module(&block.ident), quiet());
    let names = block.methods.iter().filter(|it| block.serves(it)).map(|method| {
        let (ident, export) = (block.request_ident(method), from_below(&method.visibility));
        let variant = method.variant();
        quote!(#export use super::#ident as #variant;)
    });
    let about = format!("The requests of the service `{}`, one for each method.", block.ident);
    let service = match block.options.durable {
        Some(_) => if_feature("durable", &keyed(block), &quote!()),
        None => plain(block),
    };
    let requests =
        block.methods.iter().filter(|it| block.serves(it) && block.options.durable.is_some());
    let requests = requests.map(|method| request_definition(block, method));
    let items = quote! {
        #[doc = #about]
        #quiet
        #visibility mod #module { #(#names)* }

        #(#requests)*
        #service
    };
    need_feature(if block.options.tools.is_some() { "agents" } else { "services" }, option, &items)
}

/// Returns the service of a durable actor, whose requests have a key.
fn keyed(block: &Block) -> TokenStream {
    let (subject, quiet, services) = (&block.subject, quiet(), quote!(::umbel::services));
    let [mut additions, mut methods] = [(); 2].map(|()| TokenStream::new());
    for method in block.methods.iter().filter(|it| block.serves(it)) {
        let (ident, arguments) = (block.request_ident(method), block.arguments_ident(method));
        let fields = method.arguments().map(|Argument { ident, .. }| quote!(#ident: self.#ident));
        let copies = method.arguments().map(|Argument { ident, of, .. }| {
            at(of.span(), quote!(#ident: ::umbel::__private::copy(&self.#ident)))
        });
        let has_effects = !method.is_pure_read();
        let here = |tokens| at(method.answer.span(), tokens);
        additions.extend(here(quote!(let methods = methods.on_keyed::<#ident>();)));
        methods.extend(here(request(block, method)));
        methods.extend(here(quote! {
            #quiet
            impl ::umbel::__private::KeyedMethod<#subject> for #ident {
                const HAS_EFFECTS: bool = #has_effects;
                type Arguments = #arguments;

                fn split(self) -> (::std::string::String, #arguments) {
                    (self.key, #arguments { #(#fields,)* })
                }
            }
        }));
        methods.extend(quote! {
            #quiet
            impl ::core::clone::Clone for #ident {
                fn clone(&self) -> Self {
                    Self { key: ::core::clone::Clone::clone(&self.key), #(#copies,)* }
                }
            }
        });
    }
    let list = quote!(#services::Methods<#services::Keyed<Self>>);
    quote! {
        #methods

        #quiet
        impl #services::ServeKeyed for #subject {
            fn methods(methods: #list) -> #list {
                #additions
                methods
            }
        }
    }
}

/// Returns the service of any other actor, whose requests are the arguments.
fn plain(block: &Block) -> TokenStream {
    let Block { subject, generics, .. } = block;
    let ((of, _, such), quiet) = (generics.split_for_impl(), quiet());
    let (calls, services) = (block.named("Calls"), quote!(::umbel::services));
    let [mut additions, mut sends, mut methods] = [(); 3].map(|()| TokenStream::new());
    for method in &block.methods {
        let (variant, arguments) = (method.variant(), block.arguments(method));
        if !block.serves(method) {
            sends.extend(quote!(#calls::#variant(..) => ::core::option::Option::None,));
            continue;
        }
        // An answer that a service cannot return is reported at its type.
        let here = |tokens| at(method.answer.span(), tokens);
        additions.extend(here(quote!(let methods = methods.on::<#arguments>();)));
        sends.extend(here(quote! {
            #calls::#variant(it, responder) => ::core::option::Option::Some(service.send(it, responder)),
        }));
        methods.extend(here(request(block, method)));
        methods.extend(here(
            quote!(#quiet impl #of #services::ServedMethod<#subject> for #arguments #such {}),
        ));
    }
    let concurrent = block.is_concurrent().then(|| concurrent(block, &additions));
    quote! {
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
    let (quiet, ident, returns) = (quiet(), block.request_ident(method), method.returns());
    let mut generics = block.generics.clone();
    generics.params.push(parse_quote!(__T: ::umbel::services::ServedAnswer));
    let bound = parse_quote!(#returns: ::umbel::methods::Returns<Ok = __T>);
    generics.make_where_clause().predicates.push(bound);
    let ((of, _, such), (_, with, _)) =
        (generics.split_for_impl(), block.generics.split_for_impl());
    // A durable actor recognizes a repeated call by its id.
    let is_idempotent = method.marks.idempotent.is_some() || block.options.durable.is_some();
    quote! {
        #quiet
        impl #of ::umbel::services::Method for #ident #with #such {
            const NAME: &'static str = #name;
            const IDEMPOTENT: bool = #is_idempotent;
            type Answer = __T;
        }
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
