//! The borders within a crate, which no manifest can state. ARCHITECTURE.md lists them.
//!
//! The rules read `use` and paths in code. They see neither tests nor the arguments of macros.

use std::collections::BTreeSet;

use toml::Table;

use crate::modules::{Modules, crate_of, is_within};
use crate::{none, root};

/// Modules that import nothing of their crate, except for the modules beside them in this list.
const BELOW: &[(&str, &[&str])] = &[
    ("umbel_agents::trail", &[]),
    // A module's context leads to its `App`.
    ("umbel_app::modules", &["umbel_app::app"]),
    ("umbel_bridges::agents", &[]),
    ("umbel_bridges::durable", &[]),
    ("umbel_bridges::services", &[]),
    ("umbel_cli::screens", &[]),
    ("umbel_cluster::observe", &["umbel_cluster::protocol"]),
    ("umbel_cluster::protocol", &[]),
    ("umbel_config::secret", &[]),
    ("umbel_connectors::cedar", &[]),
    ("umbel_connectors::mcp", &[]),
    ("umbel_connectors::providers", &[]),
    ("umbel_connectors::qdrant", &[]),
    ("umbel_isolation::confine", &[]),
    ("umbel_ownership::grants", &[]),
];

/// Modules that their siblings do not import.
const ON_TOP: &[&str] = &[
    "umbel_agents::memory",
    "umbel_agents::models",
    "umbel_app::modules::cluster",
    "umbel_cluster::hosting",
    "umbel_durable::sql",
];

/// Modules that open no file, never wait, read no clock and draw no random numbers by themselves.
/// Each has the only libraries, or parts of them, that it may import.
const PURE: &[(&str, &[&str])] = &[
    ("umbel_cluster::protocol", &["foca", "rand_core", "serde", "thiserror", "umbel_derive"]),
    ("umbel_ownership::grants", &["serde", "thiserror", "umbel_cluster::protocol", "umbel_derive"]),
];

/// The parts of the standard library that reach the outside world.
const IMPURE: &[&str] = &[
    "std::env",
    "std::fs",
    "std::hash::RandomState",
    "std::io",
    "std::net::TcpListener",
    "std::net::TcpStream",
    "std::net::ToSocketAddrs",
    "std::net::UdpSocket",
    "std::os",
    "std::process",
    "std::random",
    "std::thread",
    "std::time::Instant",
    "std::time::SystemTime",
];

fn is_within_any(path: &str, modules: &[&str]) -> bool {
    modules.iter().any(|module| is_within(path, module))
}

/// Reports each definition that `is_forbidden` accepts for one of the modules within `top`.
fn forbid(modules: &Modules, top: &str, is_forbidden: impl Fn(&str, &str) -> bool) -> Vec<String> {
    assert!(modules.0.contains_key(top), "{top} does not exist");
    let mut violations = Vec::new();
    for module in modules.0.keys().filter(|it| is_within(it, top)) {
        for used in modules.used_by(module, |_| true) {
            if is_forbidden(module, &used) {
                violations
                    .push(format!("{module} may not import {used}: see ARCHITECTURE.md, Imports"));
            }
        }
    }
    violations
}

fn check_below(modules: &Modules, low: &str, allowed: &[&str]) -> Vec<String> {
    forbid(modules, low, |_, used| {
        crate_of(used) == crate_of(low) && !is_within(used, low) && !is_within_any(used, allowed)
    })
}

fn check_on_top(modules: &Modules, high: &str) -> Vec<String> {
    assert!(modules.0.contains_key(high), "{high} does not exist");
    let (parent, _) = high.rsplit_once("::").expect("a module has a parent");
    // The parent exports the module, and so does its `__private`.
    let private = format!("{parent}::__private");
    forbid(modules, parent, |module, used| {
        module != parent && !is_within_any(module, &[high, &private]) && is_within(used, high)
    })
}

fn check_pure(modules: &Modules, pure: &str, allowed: &[&str]) -> Vec<String> {
    let libraries = libraries();
    forbid(modules, pure, |_, used| {
        let is_foreign = crate_of(used) != crate_of(pure) && libraries.contains(crate_of(used));
        is_within_any(used, IMPURE) || (is_foreign && !is_within_any(used, allowed))
    })
}

/// Returns all crates on which a published one can depend.
fn libraries() -> BTreeSet<String> {
    let text = std::fs::read_to_string(root().join("Cargo.toml")).expect("the file is there");
    let manifest: Table = text.parse().expect("a manifest is TOML");
    let libraries = manifest["workspace"]["dependencies"].as_table().expect("it is a table");
    libraries.keys().map(|name| name.replace('-', "_")).collect()
}

#[test]
fn the_modules_of_a_crate_keep_their_borders() {
    let mut modules = Modules::read(|_| true);
    modules.add_program("umbel_cli", "cluster/console");
    let below = BELOW.iter().flat_map(|(low, allowed)| check_below(&modules, low, allowed));
    let on_top = ON_TOP.iter().flat_map(|high| check_on_top(&modules, high));
    let pure = PURE.iter().flat_map(|(pure, allowed)| check_pure(&modules, pure, allowed));
    none(&below.chain(on_top).chain(pure).collect::<Vec<_>>());
}

/// Returns a crate `x` with the modules `low`, which has this code, `base` and `high`.
fn with_low(code: &str) -> Modules {
    let text = format!(
        "mod low {{ pub struct L; mod inner {{ {code} }} }} pub use low::L;
         mod base {{ pub struct B; }}
         mod high {{ pub struct H; use crate::L; }} pub use high::H;"
    );
    Modules::parse(&[("x", &text)])
}

#[test]
fn an_import_across_a_border_is_found_but_not_in_documentation_or_tests() {
    let found = |code: &str| {
        let modules = with_low(code);
        [
            check_below(&modules, "x::low", &["x::base"]).len(),
            check_on_top(&modules, "x::high").len(),
        ]
    };
    for code in ["use crate::H;", "use super::super::high::*;", "fn f(_: crate::high::H) {}"] {
        assert_eq!(found(code), [1, 1], "{code}");
    }
    for code in [
        "use crate::{L, base::B};",
        "/// [`crate::H`]\nfn f() {}",
        "#[cfg(test)] mod tests { use crate::H; }",
    ] {
        assert_eq!(found(code), [0, 0], "{code}");
    }
}

#[test]
fn a_runtime_a_clock_randomness_or_a_file_in_a_pure_module_is_found() {
    let found = |code: &str| check_pure(&with_low(code), "x::low", &["serde"]).len();
    for code in [
        "use tokio::sync::mpsc;",
        "use ractor::Actor;",
        "fn f() -> u8 { rand::random() }",
        "fn f() { tokio::select! {} }",
        "use std::time::{Duration, Instant};",
        "use std::time; fn f() { time::SystemTime::now(); }",
        "fn f() { std::fs::read(\"a\"); }",
    ] {
        assert_eq!(found(code), 1, "{code}");
    }
    for code in [
        "use serde::Serialize; use std::time::Duration;",
        "fn f(time: u64) -> u64 { u64::MAX - time }",
        "#[cfg(test)] mod tests { use tokio::spawn; }",
    ] {
        assert_eq!(found(code), 0, "{code}");
    }
}
