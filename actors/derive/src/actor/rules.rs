//! The rules that relate the options, the methods and the hooks of a block.

use syn::ext::IdentExt;
use syn::spanned::Spanned;
use syn::{Type, parse_quote};

use super::Mistakes;
use super::advice::as_type;
use super::block::{Block, Form};
use super::method::Method;
use super::spelling::Host;

impl Block {
    /// Records that the parameter `at` needs a host.
    pub(super) fn need(&mut self, host: Host, at: &Type) -> syn::Result<()> {
        let (is_entity, is_inherent) =
            (self.options.entity.is_some(), matches!(self.form, Form::Inherent));
        let text = match (host, self.host) {
            (Host::Durable, _) if self.options.durable.is_none() => {
                "only a durable actor has this: write `#[umbel::actor(durable)]`".into()
            }
            (Host::Actor | Host::Entity | Host::Service, _) if self.options.durable.is_some() => {
                "a durable actor does not have this: take `&mut Turn<Self>`".into()
            }
            (Host::Actor, _) if is_entity => {
                "only an actor has this, and not an entity: its context is `&mut EntityContext<'_, Self>`".into()
            }
            (Host::Entity, _) if !is_entity => {
                "only an entity has this: add the option `entity(key = Type)`, or take `&mut Context<Self>`".into()
            }
            (Host::Service, _) if self.options.service.is_none() || self.options.is_remote || !is_inherent => {
                "only a plain service has this: write `#[umbel::actor(service)]` above a plain `impl`".into()
            }
            (_, Some(other)) if other != host => {
                format!("only {} has this, but an earlier parameter needs {}", host.name(), other.name())
            }
            _ => {
                self.host = Some(host);
                return Ok(());
            }
        };
        Err(syn::Error::new_spanned(at, text))
    }

    pub(super) fn check_options(&mut self, mistakes: &mut Mistakes) {
        self.check_durable(mistakes);
        let is_concurrent = self.is_concurrent();
        let Self { form, options, generics, .. } = self;
        let mut add = |span, text: &str| mistakes.0.push(syn::Error::new(span, text));
        if let (Form::Implementation { .. }, Some(span)) = (&*form, options.of_interface) {
            add(span, "write this option above the trait: an `impl` of it takes only `entity`");
        }
        match (&*form, &mut options.entity) {
            (Form::Trait, Some(it)) if it.key.is_some() || it.resources.is_some() => {
                add(
                    it.span,
                    "write only `entity` here, and `entity(key = Type)` above each `impl`",
                );
            }
            (Form::Inherent | Form::Implementation { .. }, Some(it)) if it.key.is_none() => {
                // With the error as its key, the type is still an entity for the rest of the program.
                let text = "an entity needs the type of its key: write `entity(key = String)`";
                it.key = Some(as_type(&syn::Error::new(it.span, text)));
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

    fn check_durable(&mut self, mistakes: &mut Mistakes) {
        let Some(option) = self.options.durable else { return };
        let mut add = |span, text: &str| mistakes.0.push(syn::Error::new(span, text));
        if self.options.is_remote {
            add(
                option,
                "all nodes can call a durable actor: remove all other options but `name`, `service` and `tools`",
            );
            (self.options.is_remote, self.options.entity) = (false, None);
        }
        if let (Form::Implementation { .. }, Some(span)) = (&self.form, self.options.service) {
            add(span, "write this option above the trait");
        }
        if self.options.service.is_some() {
            for method in self.methods.iter_mut().filter(|it| !it.is_local()) {
                let clash =
                    method.arguments().find(|it| it.name == "key" || it.ident.unraw() == "key");
                if let Some(span) = clash.map(|it| it.ident.span()) {
                    add(
                        span,
                        "in a request, `key` is the key of the actor: rename this argument, or mark the method `#[local]`",
                    );
                    method.marks.local = Some(parse_quote!(#[local]));
                }
            }
        }
        // The `impl` of a trait has `durable` too, and its `name` is the kind.
        self.options.of_interface = None;
        if !self.generics.params.is_empty() {
            add(option, "write `durable` only for a type or a trait without parameters");
            (self.options.durable, self.host) = (None, None);
            return;
        }
        if let (Form::Trait, Some(name)) = (&self.form, &self.options.name) {
            add(name.span(), "each `impl` of this trait is a kind of its own: write `name` there");
        }
        if let Some(constant) = &self.constant {
            add(constant.span(), "a durable actor has no address: remove this");
        }
        for method in self.methods.extract_if(.., |it| it.takes_reply()) {
            add(method.ident.span(), "a durable actor answers after its commit: return the answer");
        }
        if !matches!(self.form, Form::Trait) {
            self.host = Some(Host::Durable);
        }
    }

    /// Removes the methods whose names are ambiguous.
    pub(super) fn check_names(&mut self, mistakes: &mut Mistakes) {
        let mut kept = Vec::<Method>::new();
        for method in std::mem::take(&mut self.methods) {
            let clashes = |it: &Method| it.name == method.name || it.variant() == method.variant();
            let is_named = self.encodes(&method) || self.serves(&method);
            let names: Vec<_> =
                method.arguments().filter(|_| is_named).map(|it| &it.name).collect();
            if let Some(other) = kept.iter().find(|it| clashes(it)) {
                mistakes.add(
                    &method.ident,
                    format!("callers cannot tell this from `{}`: rename one", other.ident),
                );
            } else if let Some(at) = (1..names.len()).find(|at| names[..*at].contains(&names[*at]))
            {
                mistakes.add(
                    &method.ident,
                    format!("two arguments have the name `{}`: rename one", names[at]),
                );
            } else {
                kept.push(method);
            }
        }
        self.methods = kept;
    }
}
