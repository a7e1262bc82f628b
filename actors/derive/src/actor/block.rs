//! The `impl` block or the trait under the attribute.

use proc_macro2::{Span, TokenStream};
use quote::{format_ident, quote};
use syn::ext::IdentExt;
use syn::{
    Attribute, Generics, Ident, ImplItem, ImplItemConst, ImplItemFn, Item, ItemImpl, ItemTrait,
    ReturnType, Signature, TraitItem, TraitItemFn, Type, Visibility, parse_quote,
    parse_quote_spanned,
};

use super::Mistakes;
use super::advice::Rejected;
use super::hooks::Hook;
use super::marks::Marks;
use super::method::{Method, typed};
use super::options::Options;
use super::spelling::{self, Host};
use super::streams;

/// The constants and functions of a durable actor's block that belong in `impl Durable`.
const OF_DURABLE: &[&str] = &["FORMAT", "SHARES_STATE", "STORES_DEFAULT", "upgrade"];

pub(super) struct Block {
    pub(super) form: Form,
    pub(super) options: Options,
    /// The name from which those of the generated types follow.
    pub(super) ident: Ident,
    /// The type that implements `Interface`.
    pub(super) subject: Type,
    pub(super) visibility: Visibility,
    pub(super) generics: Generics,
    pub(super) methods: Vec<Method>,
    pub(super) rejected: Vec<Rejected>,
    pub(super) hooks: Vec<Hook>,
    /// The only place in which all methods and hooks can run, if their parameters need one.
    pub(super) host: Option<Host>,
    /// The constant `STOPS_WITH_LAST_ADDRESS`, which belongs in `impl Actor`.
    pub(super) constant: Option<ImplItem>,
    /// The items in [`OF_DURABLE`].
    pub(super) of_durable: Vec<ImplItem>,
}

pub(super) enum Form {
    /// `impl Account`.
    Inherent,
    /// `trait Account`.
    Trait,
    /// `impl Account for Checking`. Its hooks are no part of the trait, so they get a block of their own.
    Implementation { actor: Box<Type>, hooks: Vec<ImplItem> },
}

impl Block {
    /// Reads an item, and removes from it all that only this macro understands.
    pub(super) fn read(item: &mut Item, options: Options, mistakes: &mut Mistakes) -> Option<Self> {
        let mut block = match item {
            Item::Impl(item) => Self::of_impl(item, options, mistakes)?,
            Item::Trait(item) => Self::of_trait(item, options, mistakes)?,
            _ => {
                let text =
                    "write `#[umbel::actor]` above the `impl` block with the actor's methods";
                mistakes.0.push(syn::Error::new(Span::call_site(), text));
                return None;
            }
        };
        block.check_options(mistakes);
        block.check_names(mistakes);
        for parameter in block.generics.clone().type_params().map(|it| &it.ident) {
            let bound = parse_quote!(#parameter: ::core::marker::Send + 'static);
            block.generics.make_where_clause().predicates.push(bound);
        }
        Some(block)
    }

    fn new(
        form: Form,
        options: Options,
        (ident, subject): (Ident, Type),
        generics: Generics,
    ) -> Self {
        let visibility = parse_quote!(pub);
        let (methods, rejected, hooks, host, constant, of_durable) = Default::default();
        Self {
            form,
            options,
            ident,
            subject,
            visibility,
            generics,
            methods,
            rejected,
            hooks,
            host,
            constant,
            of_durable,
        }
    }

    fn of_impl(item: &mut ItemImpl, options: Options, mistakes: &mut Mistakes) -> Option<Self> {
        let Some(ident) = spelling::last(&item.self_ty).map(|it| it.ident.clone()) else {
            mistakes.add(&item.self_ty, "an actor needs a named type: wrap this one in a struct");
            return None;
        };
        let actor = item.self_ty.clone();
        let generics = mistakes.keep(spelling::generics(&item.generics, Some(&actor)))?;
        let (form, subject) = match &item.trait_ {
            None => (Form::Inherent, *actor),
            Some((path, _)) if path.segments.last().is_some_and(|it| it.ident == "Actor") => {
                mistakes.add(
                    path,
                    "`#[umbel::actor]` implements `Actor`: write it above a plain `impl`",
                );
                return None;
            }
            Some((path, _)) => {
                let subject = parse_quote!(<dyn #path as ::umbel::methods::Declares>::Interface);
                (Form::Implementation { actor, hooks: Vec::new() }, subject)
            }
        };
        let mut block = Self::new(form, options, (ident, subject), generics);
        let mut private = Vec::new();
        for mut member in std::mem::take(&mut item.items) {
            let is_method = matches!(&member, ImplItem::Fn(it) if it.sig.receiver().is_some());
            let is_of_durable = block.options.durable.is_some() && !is_method;
            match &mut member {
                ImplItem::Const(it) if it.ident == "STOPS_WITH_LAST_ADDRESS" => {
                    it.vis = Visibility::Inherited;
                    block.constant = Some(member);
                    continue;
                }
                ImplItem::Const(ImplItemConst { vis, ident, .. })
                | ImplItem::Fn(ImplItemFn { vis, sig: Signature { ident, .. }, .. })
                    if is_of_durable && OF_DURABLE.iter().any(|name| *ident == name) =>
                {
                    *vis = Visibility::Inherited;
                    block.of_durable.push(member);
                    continue;
                }
                ImplItem::Fn(it) if Hook::is_one(&it.sig) => {
                    mistakes.keep(block.add_hook(&it.sig));
                    if let Form::Implementation { hooks, .. } = &mut block.form {
                        hooks.push(member);
                        continue;
                    }
                }
                ImplItem::Fn(it) => {
                    let marks = Marks::take(&mut it.attrs, &mut it.sig, mistakes);
                    let is_visible =
                        !matches!(it.vis, Visibility::Inherited) || marks.local.is_some();
                    if item.trait_.is_some() {
                        mistakes.keep(block.need_contexts(&it.sig));
                        marks.any().inspect(|it| mistakes.add(it, "write this in the trait"));
                        if borrows_self(&it.sig) {
                            streams::constrain(&mut it.sig);
                        }
                    } else if is_visible && borrows_self(&it.sig) {
                        let method = (&*it.attrs, &it.vis, &it.sig);
                        block.add(method, marks, Some(&item.self_ty));
                        if streams::constrain(&mut it.sig) {
                            streams::require_send(&mut it.sig, &block.generics);
                        }
                        // A message needs `pub` and `self`, and its arguments cannot borrow.
                        if matches!(it.vis, Visibility::Public(_)) {
                            it.attrs.push(parse_quote!(#[allow(unreachable_pub)]));
                        }
                        it.attrs.push(parse_quote!(#[allow(clippy::needless_pass_by_value, clippy::unused_self)]));
                    } else if let Some(mark) = marks.any() {
                        mistakes.add(
                            mark,
                            "only a `pub` method with `&self` or `&mut self` is a message",
                        );
                    } else if borrows_self(&it.sig) {
                        private.push(it.sig.clone());
                    }
                }
                _ => {}
            }
            item.items.push(member);
        }
        let has_macro = item.items.iter().any(|it| matches!(it, ImplItem::Macro(_)));
        let is_empty = !has_macro
            && block.methods.is_empty()
            && block.rejected.is_empty()
            && block.hooks.is_empty();
        if let Some(first) = private.first().filter(|_| is_empty && mistakes.0.is_empty()) {
            let text = "this actor has no message: write `pub` before the methods to call";
            let why = syn::Error::new(first.ident.span(), text);
            block.rejected = private.iter().map(|it| Rejected::new(it, why.clone())).collect();
        }
        Some(block)
    }

    /// An `impl` finds the interface by `dyn Trait`, so all that a trait object cannot have gets `Self: Sized`.
    fn of_trait(item: &mut ItemTrait, options: Options, mistakes: &mut Mistakes) -> Option<Self> {
        let (ident, (_, with, _)) = (item.ident.clone(), item.generics.split_for_impl());
        let handle = format_ident!("{ident}Ref");
        let subject = parse_quote!(#handle #with);
        let generics = mistakes.keep(spelling::generics(&item.generics, None))?;
        let mut block = Self::new(Form::Trait, options, (ident, subject), generics);
        block.visibility = item.vis.clone();
        item.supertraits.push(parse_quote!(::core::marker::Send));
        for member in &mut item.items {
            let TraitItem::Fn(it) = member else {
                mistakes.add(member, "an interface has only methods");
                continue;
            };
            let marks = Marks::take(&mut it.attrs, &mut it.sig, mistakes);
            if Hook::is_one(&it.sig) {
                mistakes
                    .add(&it.sig.ident, "this is the name of a hook: write it in the `impl` block");
            } else if borrows_self(&it.sig) {
                block.add((&it.attrs, &item.vis, &it.sig), marks, None);
                if streams::constrain(&mut it.sig) {
                    let is_sized = parse_quote!(Self: ::core::marker::Sized);
                    it.sig.generics.make_where_clause().predicates.push(is_sized);
                }
            }
            if it.default.is_some()
                && it.sig.asyncness.is_some()
                && spelling::self_is_mutable(&it.sig) == Some(false)
            {
                item.supertraits.push(parse_quote!(::core::marker::Sync));
            }
            restrict(it);
        }
        Some(block)
    }

    fn add(
        &mut self,
        function: (&[Attribute], &Visibility, &Signature),
        marks: Marks,
        actor: Option<&Type>,
    ) {
        let (.., signature) = function;
        match self.need_contexts(signature).and_then(|()| Method::read(function, marks, actor)) {
            Ok(method) => {
                match method.stream_depth.and(streams::obstacle(&self.options, method.is_local())) {
                    Some(text) => {
                        let why = syn::Error::new_spanned(&signature.output, text);
                        self.rejected.push(Rejected::new(signature, why));
                    }
                    None => self.methods.push(method),
                }
            }
            Err(why) => self.rejected.push(Rejected::new(signature, why)),
        }
    }

    fn add_hook(&mut self, signature: &Signature) -> syn::Result<()> {
        let hook = Hook::read(signature, &self.options)?;
        hook.parameters.iter().try_for_each(|(_, host, of)| self.need(*host, of))?;
        self.hooks.push(hook);
        Ok(())
    }

    fn need_contexts(&mut self, signature: &Signature) -> syn::Result<()> {
        typed(signature).try_for_each(|input| {
            spelling::context(&input.ty)?.map_or(Ok(()), |host| self.need(host, &input.ty))
        })
    }

    pub(super) fn hook(&self, name: &str) -> Option<&Hook> {
        self.hooks.iter().find(|hook| hook.ident == name)
    }

    /// Returns whether the workers of a service can share one value of the type.
    pub(super) fn is_concurrent(&self) -> bool {
        matches!((&self.form, self.host), (Form::Inherent, None | Some(Host::Service)))
            && self.methods.iter().all(|it| !it.is_mutable && !it.takes_reply())
            && self.hooks.iter().all(|it| !it.is_mutable && it.parameters.is_empty())
    }

    /// Returns whether other nodes can get a call of the method. The timers of an entity move with it.
    pub(super) fn encodes(&self, method: &Method) -> bool {
        self.options.durable.is_some()
            || self.options.is_remote && (!method.is_local() || self.options.entity.is_some())
    }

    /// Returns whether the service has the method.
    pub(super) fn serves(&self, method: &Method) -> bool {
        self.options.service.is_some() && !method.is_local()
    }

    /// Returns the name of the interface for other nodes and in logs.
    pub(super) fn name(&self) -> String {
        self.options.name.as_ref().map_or_else(|| self.ident.unraw().to_string(), |it| it.value())
    }

    /// Returns the name of a generated type, such as `AccountRef`.
    pub(super) fn named(&self, suffix: &str) -> Ident {
        format_ident!("{}{suffix}", self.ident)
    }

    /// Returns the name of the struct with a method's arguments, such as `AccountWithdrawArgs`.
    pub(super) fn arguments_ident(&self, method: &Method) -> Ident {
        format_ident!("{}{}Args", self.ident, method.variant(), span = method.ident.span())
    }

    /// Returns the name of the struct with a method's request. That of a durable actor also has the key.
    pub(super) fn request_ident(&self, method: &Method) -> Ident {
        let arguments = self.arguments_ident(method);
        match self.options.durable {
            Some(_) => format_ident!("{}WithKey", arguments),
            None => arguments,
        }
    }

    /// Returns the struct with a method's arguments as a type.
    pub(super) fn arguments(&self, method: &Method) -> TokenStream {
        let (ident, (_, with, _)) = (self.arguments_ident(method), self.generics.split_for_impl());
        quote!(#ident #with)
    }
}

fn borrows_self(signature: &Signature) -> bool {
    spelling::self_is_mutable(signature).is_some()
}

/// Keeps a trait compatible with `dyn`, and makes the futures of its methods `Send`.
fn restrict(function: &mut TraitItemFn) {
    let signature = &mut function.sig;
    let bound = match typed(signature).find_map(|it| spelling::context(&it.ty).ok()?) {
        Some(Host::Actor) => Some(quote!(::umbel::Actor)),
        Some(Host::Entity) => Some(quote!(::umbel::__private::AsyncEntity)),
        Some(Host::Durable) => Some(quote!(::umbel::durable::Durable)),
        _ if signature.asyncness.is_some() || !borrows_self(signature) => {
            Some(quote!(::core::marker::Sized))
        }
        _ => None,
    };
    if let Some(bound) = bound {
        signature.generics.make_where_clause().predicates.push(parse_quote!(Self: #bound));
    }
    if signature.asyncness.take().is_some() {
        let output = match &signature.output {
            ReturnType::Default => quote!(()),
            ReturnType::Type(_, output) => quote!(#output),
        };
        let span = Span::call_site().located_at(signature.ident.span());
        signature.output = parse_quote_spanned!(span=> -> impl ::core::future::Future<Output = #output> + ::core::marker::Send);
        function.default =
            function.default.take().map(|body| parse_quote_spanned!(span=> { async move #body }));
    }
}
