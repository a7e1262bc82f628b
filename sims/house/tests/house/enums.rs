//! A new variant must not break a program's `match`, so public enums are `#[non_exhaustive]`.

use syn::Item;

use crate::modules::{Modules, crate_of, definition};
use crate::none;

/// The enums that were released without the attribute: crate, name and number of variants.
const RELEASED: &str = include_str!("enums.txt");

fn check(modules: &Modules, released: &str) -> Vec<String> {
    let crates = modules.0.keys().filter(|path| !path.contains("::"));
    let public: Vec<_> = crates.flat_map(|name| modules.exports(name)).collect();
    let mut listed: Vec<_> = released.lines().filter(|line| !line.starts_with('#')).collect();
    let mut violations = Vec::new();
    for (module, item) in modules.items() {
        if let Item::Enum(it) = item
            && definition(module, item).is_some_and(|path| public.contains(&path))
            && !it.attrs.iter().any(|attribute| attribute.path().is_ident("non_exhaustive"))
        {
            let line = format!("{} {} {}", crate_of(module), it.ident, it.variants.len());
            match listed.iter().position(|listed| *listed == line) {
                Some(index) => _ = listed.remove(index),
                None => violations.push(format!(
                    "`{line}` is not in enums.txt: a new enum is `#[non_exhaustive]`, and a \
                     released one keeps its variants"
                )),
            }
        }
    }
    violations.extend(listed.iter().map(|line| format!("`{line}` of enums.txt has changed")));
    violations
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
