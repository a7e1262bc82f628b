//! The top-level modules of a crate import each other in no circle.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use syn::visit::{self, Visit};

use crate::modules::{Modules, crate_of, leaves, segments};
use crate::none;

/// The rule holds for the crates in and below these folders.
const FOLDERS: &[&str] = &[
    "actors/agents",
    "actors/durable",
    "cluster/app/src/modules",
    "actors/config",
    "cluster/bridges/src/agents",
    "cluster/bridges/src/durable",
];

/// The top-level modules that each top-level module imports.
type Imports = BTreeMap<String, BTreeSet<String>>;

fn check(modules: &Modules) -> Vec<String> {
    let imports = imports(modules);
    let circles = imports.keys().filter_map(|module| circle(&imports, module));
    // A circle is reported once, from its first module.
    let circles = circles.filter(|circle| circle.iter().min() == circle.first());
    circles.map(|circle| format!("imports form a circle: {}", circle.join(" -> "))).collect()
}

fn imports(modules: &Modules) -> Imports {
    let top = |path: &str| Some(format!("{}::{}", crate_of(path), path.split("::").nth(1)?));
    let mut imports = Imports::new();
    for (module, item) in modules.items() {
        let Some(from) = top(module) else { continue };
        let mut paths = Paths::default();
        paths.visit_item(item);
        let own = paths.0.iter().filter(|path| path[0] == "crate" || path[0] == "super");
        let to = own.flat_map(|path| modules.resolve(module, path)).filter_map(|it| top(&it));
        imports.entry(from.clone()).or_default().extend(to.filter(|to| *to != from));
    }
    imports
}

/// Returns a shortest way from `start` back to it.
fn circle<'a>(imports: &'a Imports, start: &'a str) -> Option<Vec<&'a str>> {
    let mut seen = BTreeSet::new();
    let mut ways = VecDeque::from([vec![start]]);
    while let Some(way) = ways.pop_front() {
        for next in imports.get(*way.last()?).into_iter().flatten() {
            let longer = [&way[..], &[next]].concat();
            if next == start {
                return Some(longer);
            } else if seen.insert(next) {
                ways.push_back(longer);
            }
        }
    }
    None
}

/// Collects the paths in code, including those of `use`.
#[derive(Default)]
struct Paths(Vec<Vec<String>>);

impl Visit<'_> for Paths {
    fn visit_path(&mut self, path: &syn::Path) {
        self.0.push(segments(path));
        visit::visit_path(self, path);
    }

    fn visit_use_tree(&mut self, tree: &syn::UseTree) {
        self.0.extend(leaves(tree).into_iter().map(|(_, path)| path));
    }
}

#[test]
fn the_modules_of_agents_modules_and_config_form_no_circle() {
    none(&check(&Modules::read(|folder| FOLDERS.iter().any(|it| folder.starts_with(it)))));
}

#[test]
fn the_layers_of_ownership_form_no_circle() {
    let modules = Modules::read(|folder| folder.starts_with("cluster/ownership"));
    assert!(imports(&modules)["umbel_ownership::table"].contains("umbel_ownership::log"));
    none(&check(&modules));
}

#[test]
fn the_lowest_folders_of_the_core_import_no_other_folder() {
    let imports = imports(&Modules::read(|folder| folder == "actors"));
    for folder in ["umbel_actors::runtime", "umbel_actors::error"] {
        assert!(imports["umbel_actors::system"].contains(folder));
        let own = imports[folder].iter().filter(|it| crate_of(it) == "umbel_actors");
        none(&own.map(|it| format!("{folder} imports {it}")).collect::<Vec<_>>());
    }
}

#[test]
fn a_circle_is_found_but_not_through_documentation_or_tests() {
    let found = |c: &str| {
        let text = format!(
            "mod a {{ use crate::b::B; pub struct A; }} pub use a::A;
             mod b {{ pub struct B; mod below {{ fn f() {{ crate::c::g() }} }} }}
             mod c {{ {c} pub fn g() {{}} }}"
        );
        check(&Modules::parse(&[("x", &text)]))
    };
    for c in ["use crate::A;", "use super::a::*;", "fn f(_: crate::a::A) {}"] {
        assert_eq!(found(c), ["imports form a circle: x::a -> x::b -> x::c -> x::a"], "{c}");
    }
    for c in ["", "/// [`crate::A`]\n", "#[cfg(test)] mod tests { use crate::A; }"] {
        assert_eq!(found(c), [""; 0], "{c}");
    }
}
