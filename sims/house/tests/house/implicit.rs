//! Code states its facts by types and arguments. So the published packages get no new decision by
//! a type's name or an error's text, no new thread-local, and no new hidden method.
//!
//! The rule reads syntax, and knows no types, so it cannot be complete. It sees:
//!
//! * A search such as `contains`, a comparison, or a string pattern, if [`origins`] recognizes the
//!   text. It also sees each call of a function in `guess`, which decides in this way.
//!   It allows the listed modules `migrate` to read the errors in old stored data.
//! * Each `static` in a macro whose name ends with `thread_local` or `task_local`.
//! * Each function with `#[doc(hidden)]`, and the methods of a trait or an inherent `impl` with it.
//!   It allows the contents of `__private`.
//!
//! It misses a text that arrives under a neutral name, such as a parameter `text`, and a type's name
//! that has passed through another function. It also misses a new caller of a listed function, and a
//! new entry in a table that such a function searches.
//! In a macro, it sees decisions only in a list of expressions, in a block, and in `matches!`.
//! It takes any text with the name of an error for one, so give other texts other names.

mod origins;
mod programs;
mod search;
mod tests;

use crate::modules::{Modules, crate_of};
use crate::none;

/// The places that are older than the rule.
const LISTED: &str = include_str!("implicit.txt");

/// One occurrence of something that the rule forbids.
struct Place {
    kind: Kind,
    module: String,
    /// The function, with its type if it is a method, or the name of the thread-local.
    item: String,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    TypeName,
    ErrorText,
    ThreadLocal,
    HiddenMethod,
}

impl Kind {
    fn advice(self) -> &'static str {
        match self {
            Self::TypeName => {
                "decides by a type's name: let the type state the fact by a trait, or use `TypeId`"
            }
            Self::ErrorText => {
                "decides by an error's text: match a variant, a field, a code or its `ErrorClass`"
            }
            Self::ThreadLocal => {
                "is a new thread-local or task-local: pass an argument, or keep it in its owner"
            }
            Self::HiddenMethod => {
                "is a new hidden method: make it `pub(crate)`, or a function in `__private`"
            }
        }
    }
}

fn check(modules: &Modules, listed: &str) -> Vec<String> {
    let mut listed: Vec<_> = listed.lines().filter(|line| !line.starts_with('#')).collect();
    let mut violations = Vec::new();
    for Place { kind, module, item } in search::places(modules) {
        // A line names no module, so that code can move within its crate.
        let line = format!("{kind:?} {} {item}", crate_of(&module));
        match listed.iter().position(|listed| *listed == line) {
            Some(index) => _ = listed.remove(index),
            None => violations.push(format!("`{item}` in {module} {}", kind.advice())),
        }
    }
    violations.extend(listed.iter().map(|line| {
        format!(
            "`{line}` is no longer in the code: delete that line of \
             sims/house/tests/house/implicit.txt, or correct it after a rename"
        )
    }));
    violations
}

#[test]
fn decisions_by_text_thread_locals_and_hidden_methods_are_exactly_the_listed_ones() {
    let mut modules = Modules::read(|_| true);
    programs::add_to(&mut modules);
    none(&check(&modules, LISTED));
}
