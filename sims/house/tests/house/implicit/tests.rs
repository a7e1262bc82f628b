//! Small sources that show what the rule finds, and what it allows.

use super::search::places;
use super::{Kind, check};
use crate::modules::Modules;

fn found(source: &str) -> Vec<Kind> {
    places(&Modules::parse(&[("low", source)])).iter().map(|place| place.kind).collect()
}

#[test]
fn a_decision_by_the_name_of_a_type_is_found() {
    for source in [
        r#"fn f<T>() { std::any::type_name::<T>().contains("Mutex") }"#,
        r#"fn f() { let name = type_name_of_val(&x); name.rsplit("::").next() == wanted }"#,
        r#"fn f<T>() { match type_name::<T>() { "u8" => 1, _ => 2 } }"#,
        r#"fn f<T>() { matches!(type_name::<T>(), "u8" | "i8") }"#,
        r#"fn f(name: &str) { name.contains("Mutex<") }"#,
        r#"const OWN: [&str; 1] = ["low::"]; fn f() { OWN.iter().any(|it| x.starts_with(it)) }"#,
        "fn f<T>() { name::<T>().ends_with(END) } fn name<T>() -> &str { type_name::<T>() }",
        "fn f<T>() { KNOWN.contains(&type_name::<T>()) }",
        "fn f<E>() { guess::class_of::<E>() }",
    ] {
        assert_eq!(found(source), [Kind::TypeName], "{source}");
    }
}

#[test]
fn a_decision_by_the_text_of_an_error_is_found() {
    for source in [
        r#"fn f() { why.to_string().contains("full") }"#,
        r#"fn f() { status.last_error.as_deref() == Some("full") }"#,
        r#"fn f(e: &io::Error) { let text = format!("{e:?}"); text.ends_with("full") }"#,
        r#"fn f() { if let Err(e) = g() && e.to_string() == full {} }"#,
        r#"fn f() { g().is_err_and(|e| e.to_string().starts_with("full")) }"#,
        r#"fn f() { match why.message() { "full" => 1, _ => 2 } }"#,
        r#"fn f() { matches!(g(), StoreError::Other(text) if text.contains("full")) }"#,
        r#"fn f() { matches!(g(), Err("full")) }"#,
        r#"fn f() { ensure!(!why.contains("full"), "no room") }"#,
        r#"fn f() { select! { why = g() => { why.contains("full") } } }"#,
        "fn f(message: &str) { UNKNOWN.iter().any(|end| message.ends_with(end)) }",
        r#"const FULL: &str = "full"; fn f() { why != FULL }"#,
        r#"impl StoreError { fn f(&self) { self.to_string().strip_prefix("full") } }"#,
    ] {
        assert_eq!(found(source), [Kind::ErrorText], "{source}");
    }
}

#[test]
fn each_thread_local_is_found_also_in_a_shared_block() {
    for source in [
        "thread_local! { static A: Cell<&'static str> = Cell::default(); }",
        "tokio::task_local! { pub(crate) static A: u8; }",
        "scoped_tls::scoped_thread_local!(static A: u8);",
        "fn f() { std::thread_local! { static A: u8 = const { 0 }; } }",
        "macro_rules! m { ($t:ty) => { thread_local! { static A: $t = 0; } } }",
    ] {
        assert_eq!(found(source), [Kind::ThreadLocal], "{source}");
    }
    assert_eq!(found("task_local! { static A: u8; static B: u8; }"), [Kind::ThreadLocal; 2]);
}

#[test]
fn a_hidden_method_is_found() {
    for source in [
        "impl A { #[doc(hidden)] pub fn f() {} pub fn g() {} }",
        "#[doc(hidden)] impl A { pub fn f() {} fn g() {} }",
        "pub trait A { #[doc(hidden)] fn f(); fn g(); }",
        "#[doc(hidden)] pub trait A { fn f(); }",
        "#[doc(hidden)] pub fn f() {}",
        "fn f() { quote! { #[doc(hidden)] pub fn #name() {} pub fn g() {} } }",
    ] {
        assert_eq!(found(source), [Kind::HiddenMethod], "{source}");
    }
}

#[test]
fn display_parsing_typed_decisions_and_tests_are_allowed() {
    for source in [
        r#"fn f<T>() { warn!(state = type_name::<T>(), %why, "cannot decode") }"#,
        r#"fn f<T>() { let name = type_name::<T>(); format!("{name}: {why}") }"#,
        r#"fn f(url: &str) { url.strip_prefix("data:")?.split_once("::") }"#,
        r#"fn f() { read().map_err(wrap)?.starts_with("v1") }"#,
        r#"fn f() { match g() { Err(it) => log(it), Ok(it) => it.contains("a") } }"#,
        r#"fn f() { why == AskError::Timeout || why.kind() == NotFound || why.code() == "42" }"#,
        r#"fn f(message: &Value) { message["method"] == "initialize" }"#,
        r#"fn f() { event.target().starts_with("ractor::") }"#,
        "fn f() { RETRIED.contains(&why) }",
        "#[doc(hidden)] pub mod __private { pub fn f() {} }",
        r#"#[cfg(test)] mod tests { fn f() { why.contains("full") } }"#,
        "#[cfg(test)] thread_local! { static A: u8 = 0; }",
    ] {
        assert_eq!(found(source), [], "{source}");
    }
}

#[test]
fn the_list_allows_each_place_once_and_keeps_no_place_that_was_removed() {
    let check = |source| check(&Modules::parse(&[("low", source)]), "# Old.\nErrorText low f");
    assert_eq!(check("fn f() { why.contains(A) }"), [""; 0]);
    assert_eq!(check("mod moved { fn f() { why.contains(A) } }"), [""; 0]);
    assert_eq!(
        check("fn f() { why.contains(A) || why.contains(B) }"),
        [format!("`f` in low {}", Kind::ErrorText.advice())]
    );
    assert!(matches!(&check("fn f() {}")[..], [only] if only.contains("delete that line")));
}
