//! The trait of stored events.

use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// An event that is stored with its publisher's transaction or turn. Each subscribing module handles it on one of
/// its replicas.
///
/// It is stored as JSON, and a subscriber ignores the fields that its type lacks. A broadcast
/// [`Event`](crate::modules::Event) has another trait, so the compiler refuses a mix of the two.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is no stored event",
    note = "implement `StoredEvent` for it; a broadcast `Event` goes with `events().publish` and `on_event`"
)]
pub trait StoredEvent: Serialize + DeserializeOwned + Send + 'static {
    /// The name of these events in the database, such as `orders.placed`. It has 1 to 64 visible ASCII characters.
    const TOPIC: &'static str;

    /// The time for which an event waits for a module that is down. A module that returns later gets a dead letter
    /// with the number of events that it has missed. Use the same time in every process. Default: 7 days.
    const KEEP: Duration = Duration::from_secs(7 * 24 * 3600);

    /// Returns a key of 1 to 256 bytes. A module handles the events of one key one at a time, in the order of their
    /// publisher. Later events pass one that has failed, unless the handler has
    /// [`in_order`](umbel_durable::Options::in_order). Default: no key, and no order.
    fn key(&self) -> Option<String> {
        None
    }
}
