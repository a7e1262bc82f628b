//! The examples of exported items name only the crates that a program with `umbel` has.
//!
//! A doctest can use all dependencies of its crate, so passing it does not show this.

use std::collections::BTreeSet;

use proc_macro2::{TokenStream, TokenTree};

use super::faces;
use crate::modules::Modules;

/// The crates that an example may name.
const CRATES: &[&str] = &["std", "umbel", "serde", "schemars"];

/// Other lowercase words that can begin a path.
const BUILT_IN: &str = "crate self super str char u8 u16 u32 u64 u128 usize i32 i64 f32 f64";

/// The marks of a block of code that rustdoc takes as Rust.
const RUST: &[&str] =
    &["", "rust", "no_run", "ignore", "should_panic", "compile_fail", "standalone_crate"];

pub(super) fn check(modules: &Modules) -> Vec<String> {
    let mut violations = Vec::new();
    for face in faces(modules, &modules.exports("umbel")) {
        for name in examples(&face.documentation).flat_map(|example| crates(&example)) {
            violations.push(format!("an example of {} names {name}: use `umbel::`", face.item));
        }
    }
    violations
}

/// Returns the blocks of Rust in a documentation, with their hidden lines.
fn examples(documentation: &str) -> impl Iterator<Item = String> {
    documentation.split("```").skip(1).step_by(2).filter_map(|block| {
        let (marks, code) = block.split_once('\n')?;
        let lines = code.lines().map(str::trim).map(|it| it.strip_prefix("# ").unwrap_or(it));
        RUST.contains(&marks.split(',').next()?).then(|| lines.collect::<Vec<_>>().join("\n"))
    })
}

/// Returns the other crates that an example names: first segments of paths that it did not import.
fn crates(example: &str) -> BTreeSet<String> {
    let words = words(example.parse().expect("an example consists of Rust's tokens"));
    let word = |index: usize| words.get(index).map_or("", String::as_str);
    let mut known: BTreeSet<_> = BUILT_IN.split(' ').chain(CRATES.iter().copied()).collect();
    let mut first_segments = BTreeSet::new();
    let mut is_in_use = false;
    for index in 1..words.len() {
        let (before, this, after) = (word(index - 1), word(index), word(index + 1));
        is_in_use = (is_in_use || before == "use") && this != ";";
        let begins_path = before != "::" && after == "::" && word(index + 2) != "<";
        if before == "use" || (begins_path && !is_in_use) {
            first_segments.insert(this);
        } else if before == "mod" || (is_in_use && (after != "::" || word(index + 3) == "self")) {
            known.insert(this);
        }
    }
    let unknown = first_segments.difference(&known);
    unknown.filter(|it| it.starts_with(char::is_lowercase)).map(|it| (*it).to_owned()).collect()
}

/// Returns the tokens as one list within braces, in which `::` is one word.
fn words(tokens: TokenStream) -> Vec<String> {
    let mut words = vec!["{".to_owned()];
    let mut tokens = tokens.into_iter().peekable();
    while let Some(token) = tokens.next() {
        let is_colon = |token: &TokenTree| token.to_string() == ":";
        match token {
            TokenTree::Group(group) => words.extend(self::words(group.stream())),
            token if is_colon(&token) && tokens.next_if(is_colon).is_some() => {
                words.push("::".to_owned());
            }
            token => words.push(token.to_string()),
        }
    }
    words.push("}".to_owned());
    words
}

fn found(visibility: &str, example: &str) -> Vec<String> {
    let example: String = example.lines().map(|line| format!("/// {line}\n")).collect();
    let low = format!("pub struct Node; impl Node {{\n{example}{visibility} fn id() {{}} }}");
    check(&Modules::parse(&[("umbel", "pub use low::Node;"), ("low", &low)]))
}

#[test]
fn an_example_that_names_another_crate_is_found() {
    for (example, name) in [
        ("use umbel_cluster::Node;", "umbel_cluster"),
        ("# use tempfile::tempdir;", "tempfile"),
        ("# #[tokio::main]\n# async fn main() {}", "tokio"),
        ("use umbel::http::axum::Router;\nassert!(axum::serve());", "axum"),
    ] {
        let wanted = format!("an example of low::Node names {name}: use `umbel::`");
        assert_eq!(found("pub", &format!("```no_run\n{example}\n```")), [wanted]);
    }
}

#[test]
fn imported_names_other_languages_and_private_examples_are_accepted() {
    for (visibility, example) in [
        ("pub", "```\n# use umbel::tokio;\n#[tokio::main]\nasync fn main() {}\n```"),
        ("pub", "```\nuse umbel::ractor::{self, pg::join};\nractor::cast(u64::MAX);\n```"),
        ("pub", "```\nlet port = \"tokio::net\".parse::<u16>(); // not axum::serve\n```"),
        ("pub", "```text\numbel_cluster::lane=debug\n```"),
        ("", "```\nuse umbel_cluster::Node;\n```"),
    ] {
        assert_eq!(found(visibility, example), [""; 0], "{example}");
    }
}
