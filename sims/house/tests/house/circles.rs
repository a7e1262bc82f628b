//! The children of a crate or of a module import each other in no circle.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::modules::{Modules, is_within};
use crate::none;

/// The crates and modules for whose children the rule holds.
const PARENTS: &[&str] = &[
    "umbel_agents",
    "umbel_agents::memory",
    "umbel_agents::models",
    "umbel_agents::trail",
    "umbel_app::modules",
    "umbel_bridges::agents",
    "umbel_bridges::durable",
    "umbel_config",
    "umbel_connectors::cedar",
    "umbel_connectors::mcp",
    "umbel_connectors::providers",
    "umbel_connectors::qdrant",
    "umbel_durable",
    "umbel_durable::sql",
    "umbel_ownership",
    "umbel_ownership::grants",
];

/// The siblings that each module imports.
type Imports = BTreeMap<String, BTreeSet<String>>;

fn check(modules: &Modules, parent: &str) -> Vec<String> {
    let imports = imports(modules, parent);
    let circles = imports.keys().filter_map(|module| circle(&imports, module));
    // A circle is reported once, from its first module.
    let circles = circles.filter(|circle| circle.iter().min() == circle.first());
    circles.map(|circle| format!("imports form a circle: {}", circle.join(" -> "))).collect()
}

/// Returns the imports between the children of `parent`.
fn imports(modules: &Modules, parent: &str) -> Imports {
    assert!(modules.0.contains_key(parent), "{parent} does not exist");
    let child = |path: &str| {
        let name = path.strip_prefix(parent)?.strip_prefix("::")?.split("::").next()?;
        Some(format!("{parent}::{name}"))
    };
    let mut imports = Imports::new();
    for module in modules.0.keys().filter(|it| is_within(it, parent)) {
        let Some(from) = child(module) else { continue };
        let used = modules.used_by(module, |first| first == "crate" || first == "super");
        let to = used.iter().filter_map(|it| child(it)).filter(|to| *to != from);
        imports.entry(from.clone()).or_default().extend(to);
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

#[test]
fn the_children_of_the_listed_crates_and_modules_form_no_circle() {
    let modules = Modules::read(|_| true);
    let ownership = imports(&modules, "umbel_ownership");
    assert!(ownership["umbel_ownership::table"].contains("umbel_ownership::log"));
    none(&PARENTS.iter().flat_map(|parent| check(&modules, parent)).collect::<Vec<_>>());
}

#[test]
fn the_lowest_folders_of_the_core_import_no_other_folder() {
    let imports = imports(&Modules::read(|folder| folder == "actors"), "umbel_actors");
    for folder in ["umbel_actors::runtime", "umbel_actors::error"] {
        assert!(imports["umbel_actors::system"].contains(folder));
        none(
            &imports[folder].iter().map(|it| format!("{folder} imports {it}")).collect::<Vec<_>>(),
        );
    }
}

#[test]
fn a_circle_within_a_module_is_found_only_from_that_module() {
    let text = "mod m { mod a { use super::b::B; pub struct A; } mod b { use crate::m::a::A; pub struct B; } }";
    let modules = Modules::parse(&[("x", text)]);
    assert_eq!(check(&modules, "x"), [""; 0]);
    assert_eq!(check(&modules, "x::m"), ["imports form a circle: x::m::a -> x::m::b -> x::m::a"]);
}

#[test]
fn a_circle_is_found_but_not_through_documentation_or_tests() {
    let found = |c: &str| {
        let text = format!(
            "mod a {{ use crate::b::B; pub struct A; }} pub use a::A;
             mod b {{ pub struct B; mod below {{ fn f() {{ crate::c::g() }} }} }}
             mod c {{ {c} pub fn g() {{}} }}"
        );
        check(&Modules::parse(&[("x", &text)]), "x")
    };
    for c in ["use crate::A;", "use super::a::*;", "fn f(_: crate::a::A) {}"] {
        assert_eq!(found(c), ["imports form a circle: x::a -> x::b -> x::c -> x::a"], "{c}");
    }
    for c in ["", "/// [`crate::A`]\n", "#[cfg(test)] mod tests { use crate::A; }"] {
        assert_eq!(found(c), [""; 0], "{c}");
    }
}
