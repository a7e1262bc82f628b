//! An ordinary application meets few types in rustdoc. All others are under `umbel::advanced`.

use crate::modules::Modules;

/// The number of types that rustdoc may show outside [`OPTIONAL`].
const TYPES_MAX: usize = 70;

/// The modules that an ordinary application does not open.
const OPTIONAL: &[&str] = &["umbel::advanced", "umbel::agents", "umbel_code", "umbel_sandboxes"];

pub(super) fn check(modules: &Modules) -> Vec<String> {
    let types = types(modules);
    if types.len() <= TYPES_MAX {
        return Vec::new();
    }
    vec![format!("umbel shows over {TYPES_MAX} types: leave some to `advanced`: {types:?}")]
}

fn types(modules: &Modules) -> Vec<String> {
    let is_type = |path: &String| {
        let name = path.rsplit("::").next().unwrap_or(path);
        name.starts_with(char::is_uppercase) && name.contains(char::is_lowercase)
    };
    let shown = modules.exports_outside("umbel", OPTIONAL).into_iter();
    shown.filter(|path| path.starts_with("umbel") && is_type(path)).collect()
}

#[test]
fn a_type_counts_unless_only_advanced_shows_it() {
    let umbel = "pub mod advanced { pub use umbel_low::*; }
        pub mod http { #[doc(hidden)] pub use umbel_low::*; pub use umbel_low::{Problem, BYTES_MAX, sse}; }";
    let low = "pub struct Problem; pub struct Server; pub const BYTES_MAX: u8 = 1; pub fn sse() {}";
    assert_eq!(
        types(&Modules::parse(&[("umbel", umbel), ("umbel_low", low)])),
        ["umbel_low::Problem"]
    );
}
