//! The handle: a target with a method for each message.

use proc_macro2::TokenStream;
use quote::{format_ident, quote, quote_spanned};
use syn::ext::IdentExt;

use super::advice::{Rejected, absent, if_feature};
use super::block::Block;
use super::calls::marker;
use super::method::Method;
use super::quiet;
use super::spans::at;

pub(super) fn generate(block: &Block) -> TokenStream {
    let Block { subject, visibility, generics, .. } = block;
    let ((of, with, such), quiet, ident) = (generics.split_for_impl(), quiet(), block.named("Ref"));
    let target = quote!(::umbel::methods::Target<#subject>);
    let address = quote!(::umbel::Address<::umbel::methods::Invocation<#subject>>);
    let methods = block.methods.iter().map(|method| call(block, method));
    let rejected = block.rejected.iter().map(Rejected::method);
    let constructors = at(block.ident.span(), constructors(block, &address));
    let about =
        format!("The handle that calls `{}`, wherever it runs. Cheap to clone.", block.ident);
    // An inline function is compiled only in a program that calls it.
    let implement = |name: TokenStream, items: TokenStream| quote!(#quiet impl #of #name for #ident #with #such { #[inline] #items });
    let format = |name: TokenStream| {
        let fmt = quote! {
            fn fmt(&self, f: &mut ::core::fmt::Formatter<'_>) -> ::core::fmt::Result {
                #name::fmt(&self.0, f)
            }
        };
        implement(name, fmt)
    };
    let traits = [
        implement(
            quote!(::core::convert::From<#target>),
            quote!(fn from(it: #target) -> Self { Self(it) }),
        ),
        implement(
            quote!(::core::convert::From<#address>),
            quote!(fn from(it: #address) -> Self { Self(it.into()) }),
        ),
        implement(
            quote!(::core::convert::AsRef<#target>),
            quote!(fn as_ref(&self) -> &#target { &self.0 }),
        ),
        implement(
            quote!(::core::clone::Clone),
            quote!(
                fn clone(&self) -> Self {
                    Self(self.0.clone())
                }
            ),
        ),
        implement(
            quote!(::core::cmp::PartialEq),
            quote!(
                fn eq(&self, to: &Self) -> bool {
                    self.0 == to.0
                }
            ),
        ),
        quote!(#quiet impl #of ::core::cmp::Eq for #ident #with #such {}),
        implement(
            quote!(::core::hash::Hash),
            quote! {
                fn hash<__H: ::core::hash::Hasher>(&self, state: &mut __H) {
                    ::core::hash::Hash::hash(&self.0, state)
                }
            },
        ),
        format(quote!(::core::fmt::Debug)),
        format(quote!(::core::fmt::Display)),
    ];
    let traits = at(block.ident.span(), quote!(#(#traits)*));
    quote! {
        #[doc = #about]
        #quiet
        #visibility struct #ident #of (#target) #such;

        #quiet
        impl #of #ident #with #such {
            #(#methods)*
            #(#rejected)*
            #constructors
        }

        #traits
    }
}

fn call(block: &Block, method: &Method) -> TokenStream {
    let Method { ident, visibility, docs, deprecation, .. } = method;
    let (subject, arguments) = (&block.subject, block.arguments(method));
    let (names, types): (Vec<_>, Vec<_>) = method.arguments().map(|it| (&it.ident, &it.of)).unzip();
    let (literal, marker) = (block.arguments_ident(method), marker(block));
    let call = at(ident.span(), quote!(::umbel::methods::Call<'_, #subject, #arguments>));
    let body = at(
        ident.span(),
        quote!(::umbel::methods::Call::new(&self.0, #literal { #(#names,)* #marker })),
    );
    let head = quote!(#docs #(#deprecation)* #[inline] #visibility);
    let rest = quote_spanned!(ident.span()=> #ident(&self, #(#names: #types),*) -> #call { #body });
    match ident.to_string().as_str() {
        "start" | "follow" | "resolve" | "register" => quote!(::umbel::__hiding! { [#head] #rest }),
        _ => quote_spanned!(ident.span()=> #head fn #rest),
    }
}

/// Returns the functions that every handle has. A method of the same name takes the place of one.
fn constructors(block: &Block, address: &TokenStream) -> TokenStream {
    let (subject, result) = (&block.subject, quote!(::core::result::Result));
    let message = quote!(::umbel::methods::Invocation<#subject>);
    let (is_remote, is_durable) = (block.options.is_remote, block.options.durable.is_some());
    let is_service = block.options.service.is_some() && !is_durable;
    let on_cluster = |name, function| match is_remote {
        true => (name, if_feature("cluster", &function, &absent(name, "WithCluster"))),
        false => (name, absent(name, "WithRemote")),
    };
    let of = quote! {
        /// Returns the handle for an address, such as that of a supervised actor or of a singleton.
        #[inline]
        pub fn of(address: #address) -> Self {
            Self(address.into())
        }
    };
    let start = quote! {
        /// Starts an actor without a supervisor, and returns its handle.
        pub async fn start(
            system: &::umbel::System,
            actor: impl ::umbel::Actor<Message = #message>,
        ) -> #result<Self, ::umbel::SpawnError> {
            system.start(actor).await.map(|address| Self(address.into()))
        }
    };
    let entity = quote! {
        /// Returns the handle of the entity with this key. The entity starts with its first call.
        pub fn entity<__S: ::umbel::methods::Keyed<#message>>(
            entities: &__S,
            key: impl ::umbel::methods::IntoKey<__S::Key>,
        ) -> Self {
            Self(::umbel::methods::Target::entity(entities, key))
        }
    };
    let service = quote! {
        /// Returns a handle whose calls go to the service of this name, through its middleware.
        #[inline]
        pub fn service(services: &::umbel::services::ServiceManager, name: &str) -> Self {
            Self(services.service(name).target())
        }
    };
    let resolve = quote! {
        /// Returns the handle of an actor that any node has registered, as `Node::resolve` finds it.
        #[inline]
        pub async fn resolve(node: &::umbel::Node, name: &str) -> #result<Self, ::umbel::cluster::ResolveError> {
            node.resolve::<#message>(name).await.map(|address| Self(address.into()))
        }
    };
    let follow = quote! {
        /// Returns a handle that follows a name from node to node, as `Node::follow` does.
        pub fn follow(node: &::umbel::Node, query: impl ::core::convert::Into<::umbel::cluster::Query>) -> Self {
            Self(node.follow::<#message>(query).into())
        }
    };
    let register = quote! {
        /// Offers this actor to all nodes under a name, as `Node::register` does. It must run on `node`.
        #[inline]
        pub async fn register(&self, node: &::umbel::Node, name: &str) -> #result<(), ::umbel::cluster::RegisterError> {
            let refusal = || ::umbel::cluster::RegisterError::NotLocal(::std::string::ToString::to_string(self));
            node.register(name, self.0.address().ok_or_else(refusal)?).await
        }
    };
    // `Deref` cannot do this, because its public `Target` would name the actor, which may be private.
    let of_target = |name: &'static str, output: TokenStream| {
        let ident = format_ident!("{name}");
        let about = format!("Calls [`Target::{name}`](umbel::methods::Target::{name}).");
        (
            name,
            quote!(#[doc = #about] #[inline] pub fn #ident(&self) -> #output { self.0.#ident() }),
        )
    };
    let future = quote!(::umbel::actors::futures_util::future::BoxFuture);
    let until_gone = quote! {
        /// Waits until the actor has ended for good.
        #[inline]
        pub async fn until_gone(&self) {
            self.0.until_gone().await
        }
    };
    let no_service = absent("service", if is_durable { "WithoutKey" } else { "WithService" });
    let all = [
        of_target("address", quote!(::core::option::Option<&#address>)),
        of_target("stop", quote!(bool)),
        of_target("drain", quote!(bool)),
        of_target("kill", quote!(bool)),
        of_target("watch", quote!(#future<'static, ::umbel::Exit>)),
        ("until_gone", until_gone),
        ("of", of),
        ("start", start),
        ("entity", if is_remote { entity } else { absent("entity", "WithEntity") }),
        (
            "service",
            if is_service { if_feature("services", &service, &no_service) } else { no_service },
        ),
        on_cluster("resolve", resolve),
        on_cluster("follow", follow),
        on_cluster("register", register),
    ];
    let methods = || {
        block.methods.iter().map(|it| &it.ident).chain(block.rejected.iter().map(|it| &it.ident))
    };
    let is_free = |name: &str| methods().all(|it| it.unraw() != name);
    all.into_iter().filter(|(name, _)| is_free(name)).map(|(_, function)| function).collect()
}
