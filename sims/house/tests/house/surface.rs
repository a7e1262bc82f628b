//! A program that depends only on `umbel` can name each type that it meets, and paste each example.
//! It can name only what `exports.txt` lists.

mod examples;
mod list;
mod names;

use std::collections::BTreeSet;

use syn::visit::{self, Visit};
use syn::{Attribute, Expr, ImplItem, Item, ItemImpl, Lit, Type};

use crate::modules::{Modules, crate_of, definition, has, is_shown, segments};
use crate::none;

/// The part of an item that rustdoc shows.
struct Face {
    /// The definition of the item. For an `impl`, it is that of the type.
    item: String,
    /// The definitions that its signatures, fields and variants name.
    names: BTreeSet<String>,
    documentation: String,
}

/// Returns the faces of the exported modules and items, and of their `impl` blocks.
fn faces(modules: &Modules, exported: &BTreeSet<String>) -> Vec<Face> {
    let mut faces = Vec::new();
    let mut add = |item: String, module: &str, shown: Shown| {
        let names = shown.paths.iter().flat_map(|path| modules.resolve(module, path)).collect();
        faces.push(Face { item, names, documentation: shown.documentation });
    };
    for (path, module) in modules.0.iter().filter(|(path, _)| exported.contains(*path)) {
        let mut shown = Shown::default();
        module.attributes.iter().for_each(|attribute| shown.visit_attribute(attribute));
        add(path.clone(), path, shown);
    }
    for (module, item) in modules.items() {
        let owner = match item {
            Item::Impl(block) => implemented(modules, exported, module, block),
            item => definition(module, item),
        };
        if let Some(owner) = owner.filter(|owner| exported.contains(owner)) {
            let mut shown = Shown::default();
            shown.visit_item(item);
            add(owner, module, shown);
        }
    }
    faces
}

/// Returns the type of an `impl`, unless the block is hidden or implements an internal trait.
fn implemented(
    modules: &Modules,
    exported: &BTreeSet<String>,
    module: &str,
    block: &ItemImpl,
) -> Option<String> {
    let resolve = |path| modules.resolve(module, &segments(path)).into_iter().next();
    let is_internal = |it: String| modules.0.contains_key(crate_of(&it)) && !exported.contains(&it);
    let of_trait = block.trait_.as_ref().and_then(|(path, _)| resolve(path));
    let is_hidden = has(&block.attrs, "doc", "hidden") || of_trait.is_some_and(is_internal);
    match &*block.self_ty {
        Type::Path(it) if !is_hidden => resolve(&it.path),
        _ => None,
    }
}

/// Collects the paths and the documentation that are public in an item.
#[derive(Default)]
struct Shown {
    paths: Vec<Vec<String>>,
    documentation: String,
}

impl Visit<'_> for Shown {
    fn visit_path(&mut self, path: &syn::Path) {
        self.paths.push(segments(path));
        visit::visit_path(self, path);
    }

    fn visit_attribute(&mut self, attribute: &Attribute) {
        if let Ok(pair) = attribute.meta.require_name_value()
            && pair.path.is_ident("doc")
            && let Expr::Lit(syn::ExprLit { lit: Lit::Str(line), .. }) = &pair.value
        {
            self.documentation += &(line.value() + "\n");
        }
    }

    fn visit_block(&mut self, _: &syn::Block) {}

    fn visit_expr(&mut self, _: &Expr) {}

    fn visit_pat(&mut self, _: &syn::Pat) {}

    fn visit_item_struct(&mut self, item: &syn::ItemStruct) {
        item.attrs.iter().for_each(|attribute| self.visit_attribute(attribute));
        self.visit_generics(&item.generics);
        let fields = item.fields.iter().filter(|field| is_shown(&field.attrs, &field.vis));
        fields.for_each(|field| self.visit_field(field));
    }

    fn visit_trait_item(&mut self, item: &syn::TraitItem) {
        match item {
            syn::TraitItem::Const(it) if has(&it.attrs, "doc", "hidden") => {}
            syn::TraitItem::Fn(it) if has(&it.attrs, "doc", "hidden") => {}
            item => visit::visit_trait_item(self, item),
        }
    }

    fn visit_item_impl(&mut self, block: &ItemImpl) {
        // The signatures of a trait's methods are shown with the trait.
        let shown = block.items.iter().filter(|item| match item {
            ImplItem::Const(it) => is_shown(&it.attrs, &it.vis),
            ImplItem::Fn(it) => is_shown(&it.attrs, &it.vis),
            item => matches!(item, ImplItem::Type(_)),
        });
        for item in shown {
            self.visit_generics(&block.generics);
            self.visit_impl_item(item);
        }
    }
}

/// All rules are in one test, because most of its time goes into parsing the sources.
#[test]
fn a_program_that_depends_only_on_umbel_can_name_every_type_and_paste_every_example() {
    let modules = Modules::read(|_| true);
    none(&[names::check(&modules), examples::check(&modules), list::check(&modules)].concat());
}
