//! The trait of durable actors, and the failure of a turn.
//!
//! The folder has all that the author of an actor uses: its methods, its turn, its answers, and a turn for tests.

pub(crate) mod answer;
mod catch_up;
pub(crate) mod letter;
pub(crate) mod methods;
pub(crate) mod reference;
pub(crate) mod state;
pub(crate) mod test_turn;
pub(crate) mod turn;

use std::error::Error;
use std::fmt;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use umbel_actors::__private::methods::Retryable;
use umbel_actors::methods::{DurableError, ErrorClass};
use umbel_actors::supervision::__private::with_causes;

use self::methods::EventType;
use self::turn::Turn;
use crate::data::limits::reason;

/// An actor with a key, whose state is in a database. It begins as its `Default`.
///
/// Each message is one *turn*. The state, messages, reminders, events and answer of a turn commit together,
/// or not at all.
///
/// `#[umbel::actor(durable)]` implements this trait, as [`Durables`](crate::Durables) shows. Implement it by
/// hand for a message type of your own:
///
/// ```
/// use serde::{Deserialize, Serialize};
/// use umbel::durable::{Actors, Durable, DurableError, Failure, Turn};
///
/// #[derive(Default, Serialize, Deserialize)]
/// struct Counter(u64);
///
/// impl Durable for Counter {
///     const KIND: &str = "counter";
///     type Message = u64;
///     type Answer = u64;
///
///     async fn handle(&mut self, step: u64, _: &mut Turn<Self>) -> Result<u64, Failure> {
///         self.0 = self.0.checked_add(step).ok_or("the counter is full")?;
///         Ok(self.0)
///     }
/// }
///
/// async fn count(counters: &Actors<Counter>) -> Result<u64, DurableError> {
///     counters.ask_once("visits", "request-17", 1).await
/// }
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` is no durable actor",
    note = "write `#[umbel::actor(durable)]` above its `impl` block"
)]
pub trait Durable: Default + Serialize + DeserializeOwned + Send + 'static {
    /// The name of these actors in the database, of 1 to 100 bytes. Their data stays under it for ever.
    const KIND: &'static str;

    /// The version of the state. Raise it when a field is removed or changes its meaning. A program never
    /// reads a state of a higher format than its own.
    const FORMAT: u32 = 1;

    /// True if [`handle`](Self::handle) acts only on `self` and on its turn, and does not wait. A turn may
    /// then start before the previous one is committed, so one actor does many turns in each commit.
    /// The actors also [fail over](crate::Options::failover) without a wait for a lease.
    const PURE: bool = false;

    /// True if turns that [only read](Self::only_reads) may share one decoded state for up to a second. That
    /// makes reads of a large state much faster. Otherwise each turn decodes the state.
    ///
    /// Set it only if no read changes the state, for example through a `Mutex` or a skipped `Cell`. Later
    /// reads would see such a change. A write never sees it, so it is never stored.
    const SHARES_STATE: bool = false;

    /// True if an actor's first write stores its state even if that equals the `Default`. Otherwise such an actor
    /// has no row, and changes with the `Default`.
    ///
    /// Set it if the `Default` reads a clock or a random number, or if a later version may change it.
    const STORES_DEFAULT: bool = false;

    /// The type of the option `event`.
    #[doc(hidden)]
    const __EVENT: Option<EventType> = None;

    /// The messages that an actor handles.
    type Message: Serialize + DeserializeOwned + Send + 'static;

    /// The answer to a message.
    type Answer: Serialize + DeserializeOwned + Send + 'static;

    /// Handles a message. The caller gets the answer after the commit.
    ///
    /// An error, a panic or the deadline undoes the turn. A stored message is then tried again later.
    /// So effects on other systems happen at least once: pass [`Turn::id`] to those.
    fn handle(
        &mut self,
        message: Self::Message,
        turn: &mut Turn<Self>,
    ) -> impl Future<Output = Result<Self::Answer, Failure>> + Send;

    /// Converts a state of a lower `format` to the current one.
    ///
    /// # Errors
    /// An error makes the state unreadable, and leaves it as it is.
    fn upgrade(format: u32, state: &mut serde_json::Value) -> Result<(), Failure> {
        let _ = (format, state);
        Ok(())
    }

    /// Returns whether a message leaves the state as it is. The state is then not stored.
    fn only_reads(message: &Self::Message) -> bool {
        let _ = message;
        false
    }
}

/// The reason why a turn has failed, and may succeed later. `?` converts any error or text to it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Failure {
    why: String,
    #[serde(skip)]
    pub(crate) delay: Option<Duration>,
    /// The class of a method's error. Any other failure is internal.
    #[serde(skip)]
    class: Option<ErrorClass>,
}

impl Failure {
    /// Creates a failure with this reason.
    pub fn new(why: impl fmt::Display) -> Self {
        Self { why: why.to_string(), delay: None, class: None }
    }

    /// Creates a failure after which a stored message is tried again in `delay`, and has used no attempt.
    ///
    /// The method must return it as a `Failure`. An awaited call fails as with any other one.
    #[must_use]
    pub fn retry_after(delay: Duration) -> Self {
        Self { why: format!("try again in {delay:?}"), delay: Some(delay), class: None }
    }

    /// Returns the error for a caller that waits, unless the failure is internal.
    pub(crate) fn for_caller(&self) -> Option<DurableError> {
        match self.class? {
            ErrorClass::NotExecuted => Some(DurableError::Unavailable(reason(&self.why))),
            ErrorClass::Unknown => Some(DurableError::Unknown(reason(&self.why))),
            _ => None,
        }
    }
}

impl<E: Into<Box<dyn Error>>> From<E> for Failure {
    fn from(why: E) -> Self {
        let why = why.into();
        Self { why: with_causes(why.to_string(), why.source()), delay: None, class: None }
    }
}

impl Retryable for Failure {
    fn is_retryable(&self) -> bool {
        true
    }

    fn delay(&self) -> Option<Duration> {
        self.delay
    }
}

impl From<Failure> for anyhow::Error {
    fn from(why: Failure) -> Self {
        Self::msg(why)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.why)
    }
}

/// A `main` that returns the failure prints this, so it is a sentence.
impl fmt::Debug for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.why)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_reason_is_shortened_for_the_caller() {
        let long = "x".repeat(1 << 20);
        for class in [ErrorClass::NotExecuted, ErrorClass::Unknown] {
            let failure = Failure { class: Some(class), ..Failure::new(&long) };
            assert!(failure.for_caller().unwrap().to_string().len() < long.len());
        }
    }
}
