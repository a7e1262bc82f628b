//! The words of the compiler about the programs in `mistakes` and in `programs`.
//!
//! In those files, `//~ words` marks a line whose first error or warning has these words. A bare `//~` marks
//! a line that may get errors as a consequence. No other line may get one.

mod rustc;

use std::collections::BTreeMap;

use serde_json::Value;

use self::rustc::Rustc;

const MARK: &str = "//~";

/// The files in `mistakes` are incomplete programs.
const UNUSED: [&str; 2] = ["-Adead_code", "-Aunused_variables"];

/// Compares the diagnostics about a file with its marks. Returns the number of those that are no line's first.
#[track_caller]
fn check(rustc: &Rustc, file: &str, options: &[&str]) -> usize {
    let path = format!("{}/tests/methods/{file}", env!("CARGO_MANIFEST_DIR"));
    let diagnostics = rustc.check(&path, options);
    let mut by_line = BTreeMap::<usize, Vec<&Value>>::new();
    for diagnostic in &diagnostics {
        let place = items(&diagnostic["spans"]).find(|span| span["is_primary"] == true);
        // A failed assertion of a constant is inside `assert!`. The compiler prints the place of that call.
        let is_assertion = diagnostic["code"]["code"] == "E0080";
        let mut places = std::iter::successors(place, |&it| {
            it["expansion"].get("span").filter(|_| is_assertion)
        });
        if let Some(place) = places.find(|place| place["file_name"] == *path) {
            let line = place["line_start"].as_u64().unwrap();
            by_line.entry(line.try_into().unwrap()).or_default().push(diagnostic);
        }
    }
    let source = std::fs::read_to_string(&path).unwrap();
    let mut faults = Vec::new();
    for (line, text) in (1..).zip(source.lines()) {
        let first = by_line.get(&line).map(|all| words(all[0]));
        match (text.split_once(MARK).map(|(_, expected)| expected.trim()), first) {
            (None, None) | (Some(""), _) => {}
            (Some(expected), Some(first)) if first.contains(expected) => {}
            (expected, first) => {
                faults.push(format!("{file}:{line}: expected {expected:?}, got {first:?}"))
            }
        }
    }
    let all: String = diagnostics.iter().filter_map(|it| it["rendered"].as_str()).collect();
    assert!(faults.is_empty(), "{all}\n{}", faults.join("\n"));
    assert!(source.contains(MARK) || diagnostics.is_empty(), "{all}");
    by_line.values().map(|all| all.len() - 1).sum()
}

/// Returns the message, labels and notes of a diagnostic, and the lines of Umbel that it quotes.
fn words(diagnostic: &Value) -> String {
    let spans = || items(&diagnostic["spans"]);
    let quoted = spans().flat_map(|span| items(&span["text"])).map(|line| &line["text"]);
    let own = [&diagnostic["message"]]
        .into_iter()
        .chain(spans().map(|span| &span["label"]))
        .chain(quoted);
    let own = own.filter_map(Value::as_str).filter(|text| !text.contains(MARK)).map(str::to_owned);
    own.chain(items(&diagnostic["children"]).map(words)).collect::<Vec<_>>().join("\n")
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

#[test]
fn a_mistake_that_the_attribute_sees_causes_one_error() {
    assert_eq!(check(&Rustc::new(), "mistakes/syntax.rs", &UNUSED), 0);
}

#[test]
fn a_missing_feature_causes_one_error_that_names_it() {
    assert_eq!(check(&Rustc::without_features(), "mistakes/features.rs", &UNUSED), 0);
}

#[test]
fn a_missing_trait_is_explained_at_the_type_that_lacks_it() {
    check(&Rustc::new(), "mistakes/types.rs", &UNUSED);
}

#[test]
fn a_value_that_is_not_send_is_explained_at_its_method() {
    check(&Rustc::new(), "mistakes/threads.rs", &UNUSED);
}

#[test]
fn a_use_that_needs_another_option_names_that_option() {
    check(&Rustc::new(), "mistakes/uses.rs", &UNUSED);
}

#[test]
fn a_mistake_in_a_durable_actor_gets_advice() {
    check(&Rustc::new(), "mistakes/durable.rs", &UNUSED);
}

#[test]
fn a_mistake_in_the_function_of_a_projection_gets_advice() {
    check(&Rustc::new(), "mistakes/projections.rs", &UNUSED);
}

#[test]
fn a_stream_that_borrows_or_has_no_host_gets_advice() {
    check(&Rustc::new(), "mistakes/streams.rs", &UNUSED);
}

#[test]
fn a_second_block_for_a_type_is_explained() {
    check(&Rustc::new(), "mistakes/twice.rs", &UNUSED);
    check(&Rustc::new(), "mistakes/apart.rs", &UNUSED);
}

#[test]
fn a_call_without_await_causes_a_warning() {
    check(&Rustc::new(), "mistakes/warnings.rs", &UNUSED);
}

#[test]
fn the_habits_of_other_libraries_get_advice() {
    check(&Rustc::new(), "mistakes/porting.rs", &UNUSED);
}

#[test]
fn a_library_of_an_earlier_edition_may_forbid_lints() {
    check(&Rustc::new().edition("2021"), "programs/strict.rs", &[]);
}

#[test]
fn an_interface_needs_no_feature_and_another_crate_can_implement_it() {
    let rustc = Rustc::without_features();
    check(&rustc, "programs/interface.rs", &[]);
    check(&rustc, "programs/implementation.rs", &["--extern=interface"]);
}

#[test]
fn a_renamed_dependency_needs_one_line() {
    check(&Rustc::new().renamed("actors"), "programs/renamed.rs", &UNUSED);
}

#[test]
fn the_option_crate_names_a_renamed_or_reexported_dependency() {
    check(&Rustc::new().renamed("actors"), "programs/renamed_by_option.rs", &UNUSED);
}
