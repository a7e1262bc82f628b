//! `umbel` names each export, and `exports.txt` has them all. So each addition shows in a review.

use std::collections::{BTreeMap, BTreeSet};

use syn::{Item, Visibility};

use crate::modules::{Modules, crate_of, definition, has, is_shown, is_within, leaves};
use crate::root;

/// The list. A line has a path and its kind, and for a second path of an item also the first.
const FILE: &str = "actors/umbel/exports.txt";

/// The variable that lets the test write the list.
const VARIABLE: &str = "UMBEL_EXPORTS";

/// The number of types that a program with `umbel` and `umbel-sims` may be able to name.
const TYPES_MAX: usize = 790;

pub(super) fn check(modules: &Modules) -> Vec<String> {
    let Exports { found, mut violations } = Exports::of(modules, &["umbel", "umbel_sims"]);
    let lines = lines(&found);
    let kinds = lines.iter().filter_map(|line| line.split_once(' '));
    let types = kinds.filter(|(_, it)| ["struct", "enum", "trait", "type"].contains(it)).count();
    if types > TYPES_MAX {
        violations.push(format!("programs can name {types} types: the limit is {TYPES_MAX}"));
    }
    if std::env::var_os(VARIABLE).is_some_and(|it| it == "update") {
        std::fs::write(root().join(FILE), lines.join("\n") + "\n").expect("it can be written");
    }
    let listed = std::fs::read_to_string(root().join(FILE)).unwrap_or_default();
    violations.extend(differences(&listed, &lines));
    violations
}

/// Returns the lines that only the file or only the source has, and then how to renew the file.
fn differences(listed: &str, lines: &[String]) -> Vec<String> {
    let listed: BTreeSet<_> = listed.lines().collect();
    let lines: BTreeSet<_> = lines.iter().map(String::as_str).collect();
    let added = lines.difference(&listed).map(|it| format!("+ {it}"));
    let removed = listed.difference(&lines).map(|it| format!("- {it}"));
    let mut differences: Vec<_> = added.chain(removed).collect();
    if !differences.is_empty() {
        differences.push(format!(
            "the exports differ from {FILE}: if that is intended, run \
             `{VARIABLE}=update cargo test -p umbel-house surface`, and commit the file"
        ));
    }
    differences
}

/// One public path.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Export {
    path: String,
    kind: &'static str,
    definition: String,
}

fn lines(exports: &BTreeSet<Export>) -> Vec<String> {
    let mut first_paths = BTreeMap::new();
    let line = |Export { path, kind, definition }: &Export| {
        let first = first_paths.entry(definition.clone()).or_insert_with(|| path.clone());
        if first == path { format!("{path} {kind}") } else { format!("{path} {kind} = {first}") }
    };
    exports.iter().map(line).collect()
}

#[derive(Default)]
struct Exports {
    found: BTreeSet<Export>,
    violations: Vec<String>,
}

impl Exports {
    fn of(modules: &Modules, crates: &[&str]) -> Self {
        let mut exports = Self::default();
        for name in crates {
            exports.add_module(modules, name);
        }
        exports
    }

    fn add_module(&mut self, modules: &Modules, module: &str) {
        for item in &modules.0[module].items {
            match (item, definition(module, item)) {
                (Item::Use(it), _) if matches!(it.vis, Visibility::Public(_)) => {
                    if has(&it.attrs, "doc", "hidden") {
                        self.violations.push(format!("{module} hides an export: use `__private`"));
                    }
                    for (name, source) in leaves(&it.tree) {
                        self.add_import(modules, module, &name, &source);
                    }
                }
                (Item::Mod(it), Some(path)) if is_shown(&it.attrs, &it.vis) => {
                    self.add_module(modules, &path);
                    self.found.insert(Export { definition: path.clone(), path, kind: "mod" });
                }
                (_, Some(path)) if kind(item).is_some() && !path.ends_with("::__private") => {
                    self.violations.push(format!("{path} is no export: define it in its package"));
                }
                _ => {}
            }
        }
    }

    fn add_import(&mut self, modules: &Modules, module: &str, name: &str, source: &[String]) {
        let path = format!("{module}::{name}");
        if name == "*" {
            return self.violations.push(format!("{module} exports a glob: list each name"));
        }
        for definition in modules.resolve(module, source) {
            let Some(kind) = kind_of(modules, &definition) else { continue };
            if kind == "mod" && !is_within(&definition, crate_of(module)) {
                self.violations.push(format!("{path} is all of {definition}: list each name"));
            }
            self.found.insert(Export { path: path.clone(), kind, definition });
        }
    }
}

/// Returns the kind of a definition, or `None` for a private module that shares its name with an export.
fn kind_of(modules: &Modules, path: &str) -> Option<&'static str> {
    if !modules.0.contains_key(crate_of(path)) {
        return Some("foreign");
    }
    let Some((module, _)) = path.rsplit_once("::") else { return Some("mod") };
    if module == "umbel_derive" {
        return Some("macro");
    }
    let items = modules.0[module].items.iter();
    let named: Vec<_> =
        items.filter(|it| definition(module, it).as_deref() == Some(path)).collect();
    // Macros define some structs.
    if named.is_empty() { Some("struct") } else { named.into_iter().find_map(kind) }
}

/// Returns the kind of a `pub` item.
fn kind(item: &Item) -> Option<&'static str> {
    let (visibility, kind) = match item {
        Item::Const(it) => (&it.vis, "const"),
        Item::Enum(it) => (&it.vis, "enum"),
        Item::Fn(it) => (&it.vis, "fn"),
        Item::Mod(it) => (&it.vis, "mod"),
        Item::Struct(it) => (&it.vis, "struct"),
        Item::Trait(it) => (&it.vis, "trait"),
        Item::Type(it) => (&it.vis, "type"),
        _ => return None,
    };
    matches!(visibility, Visibility::Public(_)).then_some(kind)
}

fn exports(umbel: &str) -> Exports {
    let low = "pub struct Node; mod sse { pub fn sse() {} } pub use sse::sse; pub mod store {}";
    Exports::of(&Modules::parse(&[("umbel", umbel), ("low", low)]), &["umbel"])
}

#[test]
fn each_path_is_listed_with_its_kind_and_a_second_one_names_the_first() {
    let Exports { found, violations } = exports(
        "pub use low::Node; pub mod http { pub use axum; pub use low::{Node, sse}; }
        #[doc(hidden)] pub mod __private { pub use low::*; }",
    );
    assert_eq!(violations, [""; 0]);
    let wanted = [
        "umbel::Node struct",
        "umbel::http mod",
        "umbel::http::Node struct = umbel::Node",
        "umbel::http::axum foreign",
        "umbel::http::sse fn",
    ];
    assert_eq!(lines(&found), wanted);
}

#[test]
fn an_export_that_the_list_cannot_show_is_found() {
    for (umbel, wanted) in [
        ("pub mod http { pub use low::*; }", "umbel::http exports a glob"),
        ("pub use low;", "umbel::low is all of low"),
        ("pub use low::store as rows;", "umbel::rows is all of low::store"),
        ("#[doc(hidden)] pub use low::Node;", "umbel hides an export"),
        ("#[doc(hidden)] pub mod more { pub use low::Node; }", "umbel::more is no export"),
        ("pub fn start() {}", "umbel::start is no export"),
    ] {
        let violations = exports(umbel).violations;
        assert!(matches!(&violations[..], [it] if it.starts_with(wanted)), "{violations:?}");
    }
}

#[test]
fn a_difference_from_the_file_says_how_to_renew_it() {
    let found = differences(
        "umbel::A struct\r\numbel::B fn\r\n",
        &["umbel::A enum".into(), "umbel::B fn".into()],
    );
    assert_eq!(found[..2], ["+ umbel::A enum", "- umbel::A struct"]);
    assert!(found[2].contains("UMBEL_EXPORTS=update"), "{found:?}");
}
