//! Every type that an exported item leads to has a path in `umbel`.

use std::collections::BTreeSet;

use super::faces;
use crate::modules::{Modules, crate_of};

/// The crates and traits that signatures name although `umbel` does not export them, with the reason.
const NOT_EXPORTED: &[(&str, &str)] = &[
    ("std", "every program has it"),
    ("proc_macro", "only the compiler calls a macro"),
    ("serde", "its derives need it as a dependency of the program"),
    ("schemars", "its derive needs it as a dependency of the program"),
    ("thiserror", "only its derive is imported, under the name of the trait `std::error::Error`"),
    ("http", "it is `umbel::http::axum::http`, and its own name is taken by `umbel::http`"),
    (
        "umbel_derive::Message",
        "this derive only shares the name of the trait, and `umbel` has its own",
    ),
    ("umbel_ownership::entities::entity::Entity", "`#[actor(entity)]` makes an entity"),
    ("umbel_ownership::entities::entity::AsyncEntity", "`#[actor(entity)]` implements it"),
];

pub(super) fn check(modules: &Modules) -> Vec<String> {
    let exported = modules.exports("umbel");
    let mut violations = BTreeSet::new();
    for face in faces(modules, &exported) {
        // A path of one segment is a primitive type.
        for name in face.names.iter().filter(|name| name.contains("::")) {
            let (item, of) = (&face.item, crate_of(name));
            let needed = if modules.0.contains_key(of) { name } else { of };
            if !exported.contains(needed) && !NOT_EXPORTED.iter().any(|(it, _)| *it == needed) {
                violations.insert(format!("{item} leads to {needed}, which has no path in umbel"));
            }
        }
    }
    violations.into_iter().collect()
}

fn found(items: &str) -> Vec<String> {
    let low = "mod id { pub struct Id; } pub use id::Id; pub trait Named {}";
    let high = format!("mod node {{ use low::Id as NodeId; {items} }} pub use self::node::*;");
    check(&Modules::parse(&[("umbel", "pub use high;"), ("high", &high), ("low", low)]))
}

#[test]
fn a_type_without_a_path_is_found() {
    for items in [
        "pub struct Node { pub id: Option<NodeId> }",
        "pub enum Node { Up(NodeId) }",
        "pub type Node = Vec<NodeId>;",
        "pub trait Node { fn id(&self) -> NodeId; }",
        "pub struct Node; impl Node { pub fn id(&self) -> &low::Id {} }",
        "pub struct Node; impl Iterator for Node { type Item = NodeId; }",
        "pub struct Node(pub NodeId); #[doc(hidden)] pub use low::Id;",
    ] {
        let wanted = "high::node::Node leads to low::id::Id, which has no path in umbel";
        assert_eq!(found(items), [wanted], "{items}");
    }
    assert_eq!(found("pub fn greet(_: impl low::Named) {}").len(), 1);
    assert_eq!(found("use axum::Router; pub fn routes() -> Router {}").len(), 1);
}

#[test]
fn exported_private_and_hidden_types_are_accepted() {
    for items in [
        "pub struct Node(pub NodeId); pub use low::Id;",
        "pub fn routes() -> axum::Router {} pub use axum;",
        "pub struct Node(NodeId); impl Node { fn id(&self) -> NodeId {} }",
        "pub struct Node; impl Node { #[doc(hidden)] pub fn id(&self) -> NodeId {} }",
        "pub fn count<T>(_: T) -> std::io::Result<u64> { NodeId::count() }",
    ] {
        assert_eq!(found(items), [""; 0], "{items}");
    }
}
