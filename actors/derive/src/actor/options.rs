//! The options of the attribute.

use proc_macro2::{Span, TokenStream, TokenTree};
use syn::meta::ParseNestedMeta;
use syn::parse::Parser;
use syn::spanned::Spanned;
use syn::{LitStr, Path, Type, token};

use super::Mistakes;
use crate::crate_path;

/// Maximum length of the name of an interface, which the registry sets.
const NAME_BYTES_MAX: usize = 255;

#[derive(Default)]
pub(super) struct Options {
    pub(super) is_remote: bool,
    /// The place of the option `service`, or of `tools`, which implies it.
    pub(super) service: Option<Span>,
    pub(super) tools: Option<Span>,
    pub(super) entity: Option<Entity>,
    pub(super) durable: Option<Span>,
    /// The type of the events of a durable actor.
    pub(super) event: Option<Type>,
    pub(super) name: Option<LitStr>,
    pub(super) crate_path: Option<Path>,
    /// The place of the first option that describes the interface, and not its implementation.
    pub(super) of_interface: Option<Span>,
}

pub(super) struct Entity {
    pub(super) span: Span,
    pub(super) key: Option<Type>,
    pub(super) resources: Option<Type>,
}

pub(super) fn read(tokens: TokenStream, mistakes: &mut Mistakes) -> Options {
    let mut options = Options::default();
    let parser = syn::meta::parser(|meta| {
        // The options after a wrong one still count.
        if mistakes.keep(options.add(&meta)).is_none() {
            while !meta.input.is_empty() && !meta.input.peek(token::Comma) {
                meta.input.parse::<TokenTree>()?;
            }
        }
        Ok(())
    });
    let outcome = parser.parse2(tokens);
    mistakes.keep(outcome);
    if options.durable.is_none()
        && let Some(event) = options.event.take()
    {
        let text = "only a durable actor has events: add the option `durable`";
        mistakes.0.push(syn::Error::new(event.span(), text));
    }
    options.service = options.tools.or(options.service);
    options.is_remote |= options.entity.is_some();
    options
}

impl Options {
    fn add(&mut self, meta: &ParseNestedMeta<'_>) -> syn::Result<()> {
        match meta.path.get_ident().map(ToString::to_string).as_deref() {
            Some("entity") => return Entity::read(meta).map(|entity| self.entity = Some(entity)),
            Some("remote") => self.is_remote = true,
            Some("durable") => self.durable = Some(meta.path.span()),
            Some("event") => self.event = Some(meta.value()?.parse()?),
            Some("service") => self.service = Some(meta.path.span()),
            Some("tools") => self.tools = Some(meta.path.span()),
            Some("name") => self.name = Some(name(meta.value()?.parse()?)?),
            Some("crate") => return crate_path::read(meta).map(|it| self.crate_path = Some(it)),
            _ => {
                return Err(meta.error(
                    "expected `remote`, `entity(key = Type)`, `durable`, `event = Type`, `service`, `tools`, `name = \"..\"` or `crate = \"..\"`",
                ));
            }
        }
        self.of_interface.get_or_insert(meta.path.span());
        Ok(())
    }
}

impl Entity {
    fn read(meta: &ParseNestedMeta<'_>) -> syn::Result<Self> {
        let mut entity = Self { span: meta.path.span(), key: None, resources: None };
        if meta.input.peek(token::Paren) {
            meta.parse_nested_meta(|meta| {
                let option = match meta.path.get_ident() {
                    Some(name) if name == "key" => &mut entity.key,
                    Some(name) if name == "resources" => &mut entity.resources,
                    _ => return Err(meta.error("expected `key = Type` or `resources = Type`")),
                };
                *option = Some(meta.value()?.parse()?);
                Ok(())
            })?;
        }
        Ok(entity)
    }
}

/// Checks a name that leaves the process.
pub(super) fn name(name: LitStr) -> syn::Result<LitStr> {
    match name.value().len() {
        1..=NAME_BYTES_MAX => Ok(name),
        _ => Err(syn::Error::new(name.span(), format!("a name has 1 to {NAME_BYTES_MAX} bytes"))),
    }
}
