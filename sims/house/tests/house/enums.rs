//! A new variant must not break a program's `match`, so public enums are `#[non_exhaustive]`.

use syn::Item;

use crate::modules::{Modules, crate_of};
use crate::none;
use crate::released::{compare, is_exhaustive, public_items};

/// The enums that were released without the attribute: crate, name and number of variants.
const RELEASED: &str = include_str!("enums.txt");

fn check(modules: &Modules, released: &str) -> Vec<String> {
    let found = public_items(modules).filter_map(|(module, item)| match item {
        Item::Enum(it) if is_exhaustive(&it.attrs) => {
            Some(format!("{} {} {}", crate_of(module), it.ident, it.variants.len()))
        }
        _ => None,
    });
    compare(found.collect(), released, "enums.txt")
}

#[test]
fn a_public_enum_is_non_exhaustive_or_unchanged_since_its_release() {
    none(&check(&Modules::read(|_| true), RELEASED));
}

#[test]
fn a_new_exhaustive_enum_and_a_changed_released_one_are_found() {
    let found = |text: &str| check(&Modules::parse(&[("low", text)]), "low Old 2").len();
    assert_eq!(found("pub enum Old { A, B }"), 0);
    assert_eq!(found("pub enum Old { A, B } #[non_exhaustive] pub enum New {} enum Own {}"), 0);
    assert_eq!(found("pub enum Old { A, B } mod new { pub enum New {} } pub use new::New;"), 1);
    assert_eq!(found("pub enum Old { A, B, C }"), 2);
    assert_eq!(found("#[non_exhaustive] pub enum Old { A, B }"), 1);
}
