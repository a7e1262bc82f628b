//! The text of an argument or an answer: its `Debug`, or else its JSON, or else `_`.
//!
//! The compiler chooses among these by the number of references, as it does for the error of a method.

use std::fmt::Debug;

use serde::Serialize;

use crate::codec::pass;

/// A value of any type.
#[derive(Debug)]
pub struct Shown<'a, T>(pub &'a T);

/// One way to show a value.
pub trait Show {
    /// Returns the text. The name must differ from those in a program's own traits.
    fn umbel_text(&self) -> String;
}

impl<T: Debug> Show for &&Shown<'_, T> {
    fn umbel_text(&self) -> String {
        debugged(self.0)
    }
}

impl<T: Serialize> Show for &Shown<'_, T> {
    fn umbel_text(&self) -> String {
        tried(&|| serde_json::to_string(self.0).ok())
    }
}

impl<T> Show for Shown<'_, T> {
    fn umbel_text(&self) -> String {
        "_".to_owned()
    }
}

fn debugged(value: &dyn Debug) -> String {
    tried(&|| Some(format!("{value:?}")))
}

/// Within a trial, the addresses and replies in a value stay as they are.
fn tried(text: &dyn Fn() -> Option<String>) -> String {
    pass::trial(text).flatten().unwrap_or_else(|| "_".to_owned())
}

/// Returns whether Umbel only tries a value out, so that a panic has no effect.
#[must_use]
pub fn is_trial() -> bool {
    pass::is_trial()
}

/// Reports the arguments or the answer of a method to a simulation.
#[doc(hidden)]
#[macro_export]
macro_rules! __report {
    (text $value:expr) => {{
        use $crate::__private::simulation::{Show as _, Shown as __Shown};
        (&&&__Shown(&$value)).umbel_text()
    }};
    (answer $answer:expr) => {
        if let ::core::option::Option::Some(__simulator) = $crate::__private::simulation::simulator() {
            __simulator.answered(&|| $crate::__report!(text $answer));
        }
    };
    (call $of:ty, $index:expr, $is_mutable:expr, $is_async:expr $(, $argument:expr)*) => {
        if let ::core::option::Option::Some(__simulator) = $crate::__private::simulation::simulator() {
            __simulator.called(
                $crate::__private::simulation::Called {
                    methods: <$of as $crate::methods::Interface>::METHODS,
                    index: $index,
                    is_mutable: $is_mutable,
                    is_async: $is_async,
                },
                &|| ::std::vec![$($crate::__report!(text $argument)),*],
            );
        }
    };
}
