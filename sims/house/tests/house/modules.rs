//! The modules of the published crates, read from their sources, and the resolution of paths.
//!
//! An item is known by the path of its definition, such as `umbel_cluster::protocol::identity::NodeId`. All
//! features and targets count as enabled, and tests are left out. Macros are not expanded.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use syn::visit::{self, Visit};
use syn::{Attribute, Ident, Item, UseTree, Visibility};
use toml::Table;

use crate::{files, root};

/// Modules by their paths.
#[derive(Default)]
pub(crate) struct Modules(pub(crate) BTreeMap<String, Module>);

#[derive(Default)]
pub(crate) struct Module {
    /// The attributes at the top of its file.
    pub(crate) attributes: Vec<Attribute>,
    pub(crate) items: Vec<Item>,
    imports: Vec<Import>,
}

/// One leaf of a `use`. The name of a glob is `*`.
struct Import {
    name: String,
    path: Vec<String>,
    is_public: bool,
}

impl Modules {
    /// Reads the published libraries in the folders that `is_wanted` accepts.
    pub(crate) fn read(is_wanted: impl Fn(&str) -> bool) -> Self {
        let mut modules = Self::default();
        for (place, text) in files(&root(), &["Cargo.toml"]) {
            let manifest: Table = text.parse().expect("a manifest is TOML");
            let Some(package) = manifest.get("package") else { continue };
            let folder = place.trim_end_matches("/Cargo.toml");
            let sources = root().join(folder).join("src");
            let library = sources.join("lib.rs");
            if package.get("publish").is_none() && is_wanted(folder) && library.exists() {
                let name = package["name"].as_str().expect("a name is text").replace('-', "_");
                modules.add_file(&name, &library, &sources);
            }
        }
        modules
    }

    /// Adds the program in `folder` as the crate `name`.
    pub(crate) fn add_program(&mut self, name: &str, folder: &str) {
        let sources = root().join(folder).join("src");
        self.add_file(name, &sources.join("main.rs"), &sources);
    }

    /// Parses crates of one file each, given by name and text.
    pub(crate) fn parse(crates: &[(&str, &str)]) -> Self {
        let mut modules = Self::default();
        for (name, text) in crates {
            let file = syn::parse_file(text).expect("the text is Rust");
            modules.add(name, file.attrs, file.items, Path::new(""));
        }
        modules
    }

    fn add_file(&mut self, path: &str, file: &Path, folder: &Path) {
        let failed = |why: String| -> ! { panic!("{}: {why}", file.display()) };
        let text = std::fs::read_to_string(file).unwrap_or_else(|why| failed(why.to_string()));
        let file = syn::parse_file(&text).unwrap_or_else(|why| failed(why.to_string()));
        self.add(path, file.attrs, file.items, folder);
    }

    fn add(&mut self, path: &str, attributes: Vec<Attribute>, mut items: Vec<Item>, folder: &Path) {
        items.retain(|item| !has(header(item).0, "cfg", "test"));
        let mut imports = Vec::new();
        for item in &mut items {
            let is_public = is_public(item);
            match item {
                Item::Use(it) => {
                    imports.extend(leaves(&it.tree).into_iter().map(|(name, path)| Import {
                        name,
                        path,
                        is_public,
                    }))
                }
                Item::Mod(it) => {
                    let path = format!("{path}::{}", it.ident);
                    let folder = folder.join(it.ident.to_string());
                    match it.content.take() {
                        Some((_, items)) => self.add(&path, Vec::new(), items, &folder),
                        None => self.add_file(&path, &folder.with_extension("rs"), &folder),
                    }
                }
                _ => {}
            }
        }
        // Two modules for different targets can have one name.
        let module = self.0.entry(path.to_owned()).or_default();
        module.attributes.extend(attributes);
        module.items.extend(items);
        module.imports.extend(imports);
    }

    /// Returns all items with their modules.
    pub(crate) fn items(&self) -> impl Iterator<Item = (&str, &Item)> {
        self.0.iter().flat_map(|(path, it)| it.items.iter().map(move |item| (path.as_str(), item)))
    }

    /// Returns the definitions that the code of `module` imports or names by a path of several segments.
    /// Looks only at the paths whose first segment `is_wanted` accepts.
    pub(crate) fn used_by(
        &self,
        module: &str,
        is_wanted: impl Fn(&str) -> bool,
    ) -> BTreeSet<String> {
        let mut paths = Paths::default();
        for item in &self.0[module].items {
            paths.visit_item(item);
        }
        let wanted = paths.0.iter().filter(|path| path.first().is_some_and(|it| is_wanted(it)));
        // `resolve` keeps only two segments of a path into a foreign crate.
        let resolve = |path: &Vec<String>| match path[0] == "std" {
            true => vec![path.join("::")],
            false => self.resolve(module, path),
        };
        wanted.flat_map(resolve).collect()
    }

    /// Returns the items, modules and crates that have a public, documented path in `module`.
    pub(crate) fn exports(&self, module: &str) -> BTreeSet<String> {
        let mut found = BTreeSet::new();
        let mut waiting = vec![module.to_owned()];
        while let Some(path) = waiting.pop() {
            let is_new = found.insert(path.clone());
            let Some(module) = self.0.get(&path).filter(|_| is_new) else { continue };
            let items = module.items.iter().filter(|item| is_public(item));
            waiting.extend(items.filter_map(|item| definition(&path, item)));
            let imports = module.imports.iter().filter(|import| import.is_public);
            waiting.extend(imports.flat_map(|import| self.resolve(&path, &import.path)));
        }
        found
    }

    /// Returns the definitions that `path` stands for in `module`. A type and a function can share
    /// a name. A generic parameter or a name of the prelude has no definition.
    pub(crate) fn resolve(&self, module: &str, path: &[String]) -> Vec<String> {
        self.follow(module, path, &[])
    }

    /// Resolves a path without the imports in `busy`, whose own resolution has led here.
    fn follow(&self, module: &str, path: &[String], busy: &[&Import]) -> Vec<String> {
        let mut found = self.find(module, &path[0], busy);
        if found.is_empty() && path[0].starts_with(char::is_lowercase) {
            // The name is that of a crate.
            found.push(path[0].clone());
        }
        for name in &path[1..] {
            // The rest of the path leads into another crate or into a type, which stand for it.
            let Some(module) = found.iter().find(|it| self.0.contains_key(*it)).cloned() else {
                let is_ours = |it: &String| self.0.contains_key(crate_of(it));
                let inside = |it| if is_ours(&it) { it } else { format!("{it}::{name}") };
                return found.into_iter().map(inside).collect();
            };
            found = self.find(&module, name, busy);
            if found.is_empty() {
                // A macro defines the item.
                found.push(format!("{module}::{name}"));
            }
        }
        found
    }

    /// Returns the definitions that `name` stands for in the module at `path`.
    fn find(&self, path: &str, name: &str, busy: &[&Import]) -> Vec<String> {
        match name {
            "crate" => return vec![crate_of(path).to_owned()],
            "self" => return vec![path.to_owned()],
            "super" => return Vec::from_iter(path.rsplit_once("::").map(|(it, _)| it.to_owned())),
            _ => {}
        }
        let module = &self.0[path];
        let own = module.items.iter().filter(|item| header(item).2.is_some_and(|it| it == name));
        let mut found: Vec<_> = own.filter_map(|item| definition(path, item)).collect();
        let mut in_globs = Vec::new();
        for import in module.imports.iter().filter(|it| it.name == name || it.name == "*") {
            if busy.iter().any(|it| std::ptr::eq(*it, import)) {
                continue;
            }
            let busy = [busy, &[import]].concat();
            let targets = self.follow(path, &import.path, &busy);
            if import.name == name {
                found.extend(targets);
            } else {
                let modules = targets.iter().filter(|it| self.0.contains_key(*it));
                in_globs.extend(modules.flat_map(|module| self.find(module, name, &busy)));
            }
        }
        if found.is_empty() { in_globs } else { found }
    }
}

/// Collects the paths of each `use`, and the other paths that have several segments.
#[derive(Default)]
struct Paths(BTreeSet<Vec<String>>);

impl Visit<'_> for Paths {
    fn visit_path(&mut self, path: &syn::Path) {
        if path.segments.len() > 1 {
            self.0.insert(segments(path));
        }
        visit::visit_path(self, path);
    }

    fn visit_use_tree(&mut self, tree: &UseTree) {
        self.0.extend(leaves(tree).into_iter().map(|(_, path)| path));
    }

    /// The path in `pub(in path)` is no import.
    fn visit_visibility(&mut self, _: &Visibility) {}
}

/// Returns whether `path` is `module`, or lies below it.
pub(crate) fn is_within(path: &str, module: &str) -> bool {
    path.strip_prefix(module).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

/// Returns the first segment of a path.
pub(crate) fn crate_of(path: &str) -> &str {
    path.split("::").next().unwrap_or(path)
}

/// Returns the path at which an item of `module` is defined, if the item has a name.
pub(crate) fn definition(module: &str, item: &Item) -> Option<String> {
    header(item).2.map(|name| format!("{module}::{name}"))
}

/// Returns the names of a path's segments.
pub(crate) fn segments(path: &syn::Path) -> Vec<String> {
    path.segments.iter().map(|segment| segment.ident.to_string()).collect()
}

/// Returns the names that a `use` introduces, with their paths.
pub(crate) fn leaves(tree: &UseTree) -> Vec<(String, Vec<String>)> {
    match tree {
        UseTree::Name(it) => vec![(it.ident.to_string(), vec![it.ident.to_string()])],
        UseTree::Rename(it) => vec![(it.rename.to_string(), vec![it.ident.to_string()])],
        UseTree::Glob(_) => vec![("*".to_owned(), Vec::new())],
        UseTree::Group(it) => it.items.iter().flat_map(leaves).collect(),
        UseTree::Path(it) => {
            let mut leaves = leaves(&it.tree);
            for (name, path) in &mut leaves {
                if name == "self" {
                    *name = it.ident.to_string();
                }
                path.retain(|segment| segment != "self");
                path.insert(0, it.ident.to_string());
            }
            leaves
        }
    }
}

/// Returns whether the attributes contain `#[name(argument)]`.
pub(crate) fn has(attributes: &[Attribute], name: &str, argument: &str) -> bool {
    let mut lists = attributes.iter().filter_map(|attribute| attribute.meta.require_list().ok());
    lists.any(|list| list.path.is_ident(name) && list.tokens.to_string() == argument)
}

/// Returns whether an item or a field is `pub`, and not hidden.
pub(crate) fn is_shown(attributes: &[Attribute], visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_)) && !has(attributes, "doc", "hidden")
}

fn is_public(item: &Item) -> bool {
    let (attributes, visibility, _) = header(item);
    is_shown(attributes, visibility)
}

fn header(item: &Item) -> (&[Attribute], &Visibility, Option<&Ident>) {
    match item {
        Item::Const(it) => (&it.attrs, &it.vis, Some(&it.ident)),
        Item::Enum(it) => (&it.attrs, &it.vis, Some(&it.ident)),
        Item::Fn(it) => (&it.attrs, &it.vis, Some(&it.sig.ident)),
        Item::Impl(it) => (&it.attrs, &Visibility::Inherited, None),
        Item::Mod(it) => (&it.attrs, &it.vis, Some(&it.ident)),
        Item::Struct(it) => (&it.attrs, &it.vis, Some(&it.ident)),
        Item::Trait(it) => (&it.attrs, &it.vis, Some(&it.ident)),
        Item::Type(it) => (&it.attrs, &it.vis, Some(&it.ident)),
        Item::Use(it) => (&it.attrs, &it.vis, None),
        _ => (&[], &Visibility::Inherited, None),
    }
}
