//! A library with `test = false` saves a test program. A unit test in it would never run.

use toml::Table;

use crate::{files, none, root};

fn check(files: &[(String, String)]) -> Vec<String> {
    let mut violations = Vec::new();
    for (place, text) in files {
        let Some(folder) = place.strip_suffix("Cargo.toml") else { continue };
        let manifest: Table = text.parse().expect("a manifest is TOML");
        let mut programs = manifest.get("bin").and_then(|it| it.as_array()).into_iter().flatten();
        let is_off = |target: &toml::Value| target.get("test") == Some(&false.into());
        // The tests below `src` may belong to a program.
        if !manifest.get("lib").is_some_and(is_off) || !programs.all(is_off) {
            continue;
        }
        for (source, text) in files {
            if source.starts_with(&format!("{folder}src/")) && text.contains("#[cfg(test)]") {
                violations.push(format!("{source} has tests, but {place} has `test = false`"));
            }
        }
    }
    violations
}

#[test]
fn every_unit_test_of_a_library_is_built() {
    none(&check(&files(&root(), &["Cargo.toml", ".rs"])));
}

#[test]
fn a_unit_test_that_is_never_built_is_found() {
    let found = |manifest: &str| {
        let files = [("a/Cargo.toml", manifest), ("a/src/lib.rs", "#[cfg(test)]\nmod tests;")];
        check(&files.map(|(place, text)| (place.to_owned(), text.to_owned()))).len()
    };
    assert_eq!(found("lib.test = false"), 1);
    assert_eq!(found("lib.doc = false"), 0);
}
