//! The `impl` block or the trait under the attribute.

use proc_macro2::TokenStream;
use quote::{format_ident, quote};
use syn::ext::IdentExt;
use syn::{
    Generics, Ident, ImplItem, Item, ItemImpl, ItemTrait, ReturnType, Signature, TraitItem,
    TraitItemFn, Type, Visibility, parse_quote,
};

use super::Mistakes;
use super::hooks::Hook;
use super::method::{Marks, Method, Parameter, typed};
use super::options::Options;
use super::types::{self, Host};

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
    pub(super) hooks: Vec<Hook>,
    /// The only place in which all methods and hooks can run, if their parameters need one.
    pub(super) host: Option<Host>,
    /// The constant `STOPS_WITH_LAST_ADDRESS`, which belongs in `impl Actor`.
    pub(super) constant: Option<ImplItem>,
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
            Item::Trait(item) => Self::of_trait(item, options, mistakes),
            _ => {
                let text =
                    "write `#[umbel::actor]` above the `impl` block with the actor's methods";
                mistakes.0.push(syn::Error::new(proc_macro2::Span::call_site(), text));
                return None;
            }
        };
        block.check_options(mistakes);
        block.check_names(mistakes);
        Some(block)
    }

    fn new(
        form: Form,
        options: Options,
        (ident, subject): (Ident, Type),
        generics: &Generics,
    ) -> Self {
        let (visibility, generics) = (parse_quote!(pub), generics.clone());
        let (methods, hooks, host, constant) = Default::default();
        Self { form, options, ident, subject, visibility, generics, methods, hooks, host, constant }
    }

    fn of_impl(item: &mut ItemImpl, options: Options, mistakes: &mut Mistakes) -> Option<Self> {
        let Some(ident) = types::last(&item.self_ty).map(|it| it.ident.clone()) else {
            mistakes.add(&item.self_ty, "an actor needs a named type: wrap this one in a struct");
            return None;
        };
        let actor = item.self_ty.clone();
        let (form, subject) = match &item.trait_ {
            None => (Form::Inherent, *actor),
            Some((_, path, _)) if path.segments.last().is_some_and(|it| it.ident == "Actor") => {
                mistakes.add(
                    path,
                    "`#[umbel::actor]` implements `Actor`: write it above a plain `impl`",
                );
                return None;
            }
            Some((_, path, _)) => {
                let subject = parse_quote!(<dyn #path as ::umbel::methods::Declares>::Interface);
                (Form::Implementation { actor, hooks: Vec::new() }, subject)
            }
        };
        let mut block = Self::new(form, options, (ident, subject), &item.generics);
        let mut private = None;
        for mut member in std::mem::take(&mut item.items) {
            match &mut member {
                ImplItem::Const(it) if it.ident == "STOPS_WITH_LAST_ADDRESS" => {
                    it.vis = Visibility::Inherited;
                    block.constant = Some(member);
                    continue;
                }
                ImplItem::Fn(it) if Hook::is_one(&it.sig) => {
                    block.add_hook(Hook::read(&it.attrs, &it.sig), mistakes);
                    if let Form::Implementation { hooks, .. } = &mut block.form {
                        hooks.push(member);
                        continue;
                    }
                }
                ImplItem::Fn(it) => {
                    let marks = Marks::take(&mut it.attrs, &mut it.sig);
                    let is_visible =
                        !matches!(it.vis, Visibility::Inherited) || marks.local.is_some();
                    if item.trait_.is_some() {
                        block.need_contexts(&it.sig, mistakes);
                        marks.any().inspect(|it| mistakes.add(it, "write this in the trait"));
                    } else if is_visible && borrows_self(&it.sig) {
                        let method = (&*it.attrs, &it.vis, &it.sig);
                        block.add(Method::read(method, marks, Some(&item.self_ty)), mistakes);
                        // `pub` marks a message, and its arguments cannot borrow.
                        it.attrs.push(
                            parse_quote!(#[allow(unreachable_pub, clippy::needless_pass_by_value)]),
                        );
                    } else if let Some(mark) = marks.any() {
                        mistakes.add(
                            mark,
                            "only a `pub` method with `&self` or `&mut self` is a message",
                        );
                    } else if borrows_self(&it.sig) {
                        private.get_or_insert(it.sig.ident.clone());
                    }
                }
                _ => {}
            }
            item.items.push(member);
        }
        let is_empty = block.methods.is_empty() && block.hooks.is_empty() && mistakes.0.is_empty();
        if let Some(private) = private.filter(|_| is_empty) {
            mistakes
                .add(private, "this actor has no message: write `pub` before the methods to call");
        }
        Some(block)
    }

    /// An `impl` finds the interface by `dyn Trait`, so all that a trait object cannot have gets `Self: Sized`.
    fn of_trait(item: &mut ItemTrait, options: Options, mistakes: &mut Mistakes) -> Self {
        let (ident, (_, with, _)) = (item.ident.clone(), item.generics.split_for_impl());
        let handle = format_ident!("{ident}Ref");
        let subject = parse_quote!(#handle #with);
        let mut block = Self::new(Form::Trait, options, (ident, subject), &item.generics);
        block.visibility = item.vis.clone();
        item.supertraits.push(parse_quote!(::core::marker::Send));
        for member in &mut item.items {
            let TraitItem::Fn(it) = member else {
                mistakes.add(member, "an interface has only methods");
                continue;
            };
            let marks = Marks::take(&mut it.attrs, &mut it.sig);
            if Hook::is_one(&it.sig) {
                mistakes
                    .add(&it.sig.ident, "this is the name of a hook: write it in the `impl` block");
            } else if borrows_self(&it.sig) {
                block.add(Method::read((&it.attrs, &item.vis, &it.sig), marks, None), mistakes);
            }
            restrict(it);
        }
        block
    }

    fn add(&mut self, method: syn::Result<Method>, mistakes: &mut Mistakes) {
        let Some(method) = mistakes.keep(method) else { return };
        let fits = method.parameters.iter().all(|parameter| match parameter {
            Parameter::Context(host, of) => self.need(*host, of, mistakes),
            _ => true,
        });
        self.methods.extend(fits.then_some(method));
    }

    fn add_hook(&mut self, hook: syn::Result<Hook>, mistakes: &mut Mistakes) {
        let Some(hook) = mistakes.keep(hook) else { return };
        if hook.ident == "arrived" && self.options.entity.is_none() {
            return mistakes
                .add(&hook.ident, "`arrived` is a hook of entities: choose another name");
        }
        let fits = hook.parameters.iter().all(|(_, host, of)| self.need(*host, of, mistakes));
        self.hooks.extend(fits.then_some(hook));
    }

    fn need_contexts(&mut self, signature: &Signature, mistakes: &mut Mistakes) {
        for input in typed(signature) {
            if let Some(Some(host)) = mistakes.keep(types::context(&input.ty)) {
                self.need(host, &input.ty, mistakes);
            }
        }
    }

    /// Records that the parameter `at` needs a host. Returns `false` if that is a mistake.
    fn need(&mut self, host: Host, at: &Type, mistakes: &mut Mistakes) -> bool {
        let (is_entity, is_inherent) =
            (self.options.entity.is_some(), matches!(self.form, Form::Inherent));
        let text = match (host, self.host) {
            (Host::Actor, _) if is_entity => {
                "only an actor has this, and not an entity: its context is `&mut EntityContext<'_, Self>`".into()
            }
            (Host::Entity, _) if !is_entity => {
                "only an entity has this: add the option `entity(key = Type)`, or take `&mut Context<Self>`".into()
            }
            (Host::Service, _) if !self.options.is_service || self.options.is_remote || !is_inherent => {
                "only a plain service has this: write `#[umbel::actor(service)]` above a plain `impl`".into()
            }
            (_, Some(other)) if other != host => {
                format!("only {} has this, but an earlier parameter needs {}", host.name(), other.name())
            }
            _ => {
                self.host = Some(host);
                return true;
            }
        };
        mistakes.add(at, text);
        false
    }

    fn check_options(&mut self, mistakes: &mut Mistakes) {
        let is_concurrent = self.is_concurrent();
        let Self { form, options, generics, .. } = self;
        let mut add = |span, text: &str| mistakes.0.push(syn::Error::new(span, text));
        if let (Form::Implementation { .. }, Some(span)) = (&*form, options.of_interface) {
            add(span, "write this option above the trait: an `impl` of it takes only `entity`");
        }
        match (&*form, &options.entity) {
            (Form::Trait, Some(it)) if it.key.is_some() || it.resources.is_some() => {
                add(
                    it.span,
                    "write only `entity` here, and `entity(key = Type)` above each `impl`",
                );
            }
            (Form::Inherent | Form::Implementation { .. }, Some(it)) if it.key.is_none() => {
                add(it.span, "an entity needs the type of its key: write `entity(key = String)`");
            }
            _ => {}
        }
        let is_interface = !matches!(form, Form::Implementation { .. });
        if options.is_remote && is_interface && !generics.params.is_empty() {
            (options.is_remote, options.entity) = (false, None);
            mistakes.add(
                generics,
                "other nodes cannot know these types: put the methods in a trait with \
                 `#[umbel::actor(remote)]`, and implement it for this generic type",
            );
        }
        if self.host == Some(Host::Service) && !is_concurrent {
            let text = "with a `CallContext`, all methods and hooks need `&self`, and none takes a `Reply`";
            mistakes.add(&self.ident, text);
        }
        if let Some(hook) = self.hook("failed").filter(|_| self.host == Some(Host::Entity)) {
            mistakes
                .add(&hook.ident, "an entity has no hook `failed`: its next call starts it anew");
        }
    }

    /// Two methods may share a name only if `cfg` can remove one.
    fn check_names(&mut self, mistakes: &mut Mistakes) {
        let mut kept = Vec::<Method>::new();
        for method in std::mem::take(&mut self.methods) {
            let clashes = |it: &Method| {
                (it.name == method.name || it.variant() == method.variant())
                    && (it.cfgs.is_empty() || method.cfgs.is_empty())
            };
            let names: Vec<_> = method.arguments().map(|it| &it.name).collect();
            if let Some(other) = kept.iter().find(|it| clashes(it)) {
                mistakes
                    .add(&method.ident, format!("callers cannot tell this from `{}`", other.ident));
            } else if let Some(at) = (1..names.len()).find(|at| names[..*at].contains(&names[*at]))
            {
                mistakes.add(&method.ident, format!("two arguments have the name `{}`", names[at]));
            } else {
                kept.push(method);
            }
        }
        self.methods = kept;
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
        self.options.is_remote && (!method.is_local() || self.options.entity.is_some())
    }

    /// Returns whether the service has the method.
    pub(super) fn serves(&self, method: &Method) -> bool {
        self.options.is_service && !method.is_local()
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

    /// Returns that struct as a type.
    pub(super) fn arguments(&self, method: &Method) -> TokenStream {
        let (ident, (_, with, _)) = (self.arguments_ident(method), self.generics.split_for_impl());
        quote!(#ident #with)
    }
}

fn borrows_self(signature: &Signature) -> bool {
    signature.receiver().is_some_and(|it| matches!(*it.ty, Type::Reference(_)))
}

/// Keeps a trait compatible with `dyn`, and makes the futures of its methods `Send`.
fn restrict(function: &mut TraitItemFn) {
    let signature = &mut function.sig;
    let bound = match typed(signature).find_map(|it| types::context(&it.ty).ok()?) {
        Some(Host::Actor) => Some(quote!(::umbel::Actor)),
        Some(Host::Entity) => Some(quote!(::umbel::ownership::entities::AsyncEntity)),
        _ if signature.asyncness.is_some() || !borrows_self(signature) => Some(quote!(Sized)),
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
        signature.output =
            parse_quote!(-> impl ::core::future::Future<Output = #output> + ::core::marker::Send);
        function.default = function.default.take().map(|body| parse_quote!({ async move #body }));
    }
}
