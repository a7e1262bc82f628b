//! Keeps panics in the `Drop` and `Display` of user code from unwinding into code that serves other
//! actors.

use std::{
    any::Any,
    ops::{Deref, DerefMut},
    panic::{AssertUnwindSafe, catch_unwind},
};

/// A value of a user's type. A panic in its `Drop` is logged and does not propagate.
#[derive(Debug)]
pub struct Contained<T>(Option<T>);

impl<T> Contained<T> {
    /// Wraps a value.
    #[inline]
    pub fn new(value: T) -> Self {
        Self(Some(value))
    }

    /// Returns the value.
    #[inline]
    pub fn into_inner(mut self) -> T {
        self.0.take().expect(PRESENT)
    }

    /// Drops the value now. It must not be used afterwards.
    pub fn discard(&mut self) {
        if let Some(value) = self.0.take()
            && let Err(panic) = run(|| drop(value))
        {
            report_drop(std::any::type_name::<T>(), &panic);
        }
    }
}

#[cold]
fn report_drop(kind: &str, panic: &str) {
    tracing::warn!(target: "umbel", "a value panicked when it was dropped: {panic} ({kind})");
}

const PRESENT: &str = "a contained value is used only before it is discarded";

impl<T> Deref for Contained<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        self.0.as_ref().expect(PRESENT)
    }
}

impl<T> DerefMut for Contained<T> {
    #[inline]
    fn deref_mut(&mut self) -> &mut T {
        self.0.as_mut().expect(PRESENT)
    }
}

impl<T> Drop for Contained<T> {
    #[inline]
    fn drop(&mut self) {
        if self.0.is_some() {
            self.discard();
        }
    }
}

/// Drops a value of a user's type. A panic in its `Drop` is logged and does not propagate.
///
/// Discard the items of a collection one by one: if two of them panic in the same drop, the process
/// aborts.
pub fn discard<T>(value: T) {
    drop(Contained::new(value));
}

/// Returns the message of a panic and drops its payload, which may panic as well.
pub fn panic_text(panic: Box<dyn Any + Send>) -> String {
    let text = match panic.downcast::<String>() {
        Ok(text) => return *text,
        Err(panic) => match panic.downcast::<&str>() {
            Ok(text) => return (*text).to_owned(),
            Err(panic) => catch_unwind(AssertUnwindSafe(|| drop(panic))),
        },
    };
    // Leak the payload: its drop panicked with another payload, whose drop might panic again,
    // without end.
    text.unwrap_or_else(std::mem::forget);
    "a payload that is not text".to_owned()
}

/// Runs user code. Returns the message of the panic if it panics.
pub fn run<R>(work: impl FnOnce() -> R) -> Result<R, String> {
    catch_unwind(AssertUnwindSafe(work)).map_err(panic_text)
}

/// Returns the text that `print` makes of a user's error, whose `Display` may panic.
pub fn text(print: impl FnOnce() -> String) -> String {
    run(print).unwrap_or_else(|panic| format!("an error that cannot be printed: {panic}"))
}

#[cfg(test)]
mod tests {
    use std::{fmt, panic::panic_any};

    use super::*;

    /// Panics when it is dropped, with another `Bomb` as the payload. The number is the count of
    /// panics.
    struct Bomb(u32);

    impl Drop for Bomb {
        fn drop(&mut self) {
            if let Some(left) = self.0.checked_sub(1) {
                panic_any(Bomb(left));
            }
        }
    }

    impl fmt::Display for Bomb {
        fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
            panic!("no text")
        }
    }

    #[test]
    fn a_panic_in_drop_does_not_propagate_even_if_its_payload_panics_too() {
        for bombs in 0..4 {
            discard(Bomb(bombs));
        }
    }

    #[test]
    fn an_error_whose_display_panics_still_has_a_text() {
        assert_eq!(text(|| Bomb(0).to_string()), "an error that cannot be printed: no text");
    }

    #[test]
    fn into_inner_does_not_drop_the_value() {
        let bomb = Contained::new(Bomb(1)).into_inner();
        std::mem::forget(bomb);
    }
}
