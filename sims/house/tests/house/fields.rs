//! A new field must not break a program's literal or pattern. So public structs of public fields, and variants with
//! named fields, are `#[non_exhaustive]`.

use syn::{Fields, Item, Visibility};

use crate::modules::{Modules, crate_of};
use crate::none;
use crate::released::{compare, is_exhaustive, public_items};

/// The structs and variants that were released without the attribute: crate, name and number of fields.
const RELEASED: &str = include_str!("fields.txt");

fn check(modules: &Modules, released: &str) -> Vec<String> {
    let mut found = Vec::new();
    for (module, item) in public_items(modules) {
        let mut add = |name: String, fields: &Fields| {
            found.push(format!("{} {name} {}", crate_of(module), fields.len()));
        };
        match item {
            Item::Struct(it) if is_exhaustive(&it.attrs) && are_public(&it.fields) => {
                add(it.ident.to_string(), &it.fields);
            }
            Item::Enum(it) => {
                for variant in &it.variants {
                    if is_exhaustive(&variant.attrs) && matches!(variant.fields, Fields::Named(_)) {
                        add(format!("{}::{}", it.ident, variant.ident), &variant.fields);
                    }
                }
            }
            _ => {}
        }
    }
    compare(found, released, "fields.txt")
}

/// Returns whether there are fields, and all are public. One private field has the effect of the attribute.
fn are_public(fields: &Fields) -> bool {
    !fields.is_empty() && fields.iter().all(|field| matches!(field.vis, Visibility::Public(_)))
}

#[test]
fn public_fields_are_non_exhaustive_or_unchanged_since_their_release() {
    none(&check(&Modules::read(|_| true), RELEASED));
}

#[test]
fn a_new_exhaustive_struct_or_variant_is_found() {
    let found = |text: &str| check(&Modules::parse(&[("low", text)]), "").len();
    assert_eq!(found("pub struct New { pub a: u8 } pub struct Pair(pub u8, pub u8);"), 2);
    assert_eq!(found("#[non_exhaustive] pub enum New { A { a: u8 }, B(u8), C }"), 1);
    assert_eq!(found("#[non_exhaustive] pub struct New { pub a: u8 }"), 0);
    assert_eq!(found("pub enum New { #[non_exhaustive] A { a: u8 } }"), 0);
    assert_eq!(found("pub struct New { pub a: u8, b: u8 } struct Own { pub a: u8 }"), 0);
}

#[test]
fn a_changed_released_struct_is_found() {
    let found = |text: &str| check(&Modules::parse(&[("low", text)]), "low Old 1").len();
    assert_eq!(found("pub struct Old { pub a: u8 }"), 0);
    assert_eq!(found("pub struct Old { pub a: u8, pub b: u8 }"), 2);
    assert_eq!(found("pub struct Old { pub a: u8, b: u8 }"), 1);
    assert_eq!(found("#[non_exhaustive] pub struct Old { pub a: u8 }"), 1);
}
