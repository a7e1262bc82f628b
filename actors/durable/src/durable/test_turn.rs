//! A turn for unit tests, which needs no store.

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, OnceLock};
use std::time::{SystemTime, UNIX_EPOCH};

use serde::de::DeserializeOwned;
use umbel_actors::System;

use crate::data::hot::HotStates;
use crate::data::limits;
use crate::durable::Durable;
use crate::durable::letter::Letter;
use crate::durable::turn::{Record, Setting, Turn};
use crate::engine::Start;
use crate::options::Options;
use crate::store::{Mail, MemoryStore, Posted};

/// A [`Turn`] for a unit test that calls a method on the plain value. It shows what the method has done through it.
///
/// ```
/// use std::time::Duration;
/// use umbel::durable::{Letter, TestTurn, Turn, When};
///
/// const DAY: Duration = Duration::from_secs(24 * 3600);
///
/// #[derive(Default, serde::Serialize, serde::Deserialize)]
/// struct Account(i64);
///
/// #[umbel::actor(durable, event = i64)]
/// impl Account {
///     pub fn add(&mut self, cents: i64) {
///         self.0 += cents;
///     }
///
///     pub fn pay(&mut self, to: String, cents: i64, turn: &mut Turn<Self>) {
///         self.0 -= cents;
///         turn.record(&cents);
///         turn.send(turn.to::<Account>(to).add(cents));
///         turn.remind("fee", When::After(DAY), turn.me().add(-1));
///     }
/// }
///
/// # use umbel::tokio;
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() {
/// let mut turn = TestTurn::new("ada");
/// Account(10).pay("bob".into(), 3, &mut turn);
/// assert_eq!(turn.events::<i64>(), [3]);
/// assert_eq!(turn.sent(), [Letter::from(turn.to::<Account>("bob").add(3))]);
/// assert_eq!(turn.reminder("fee"), Some((turn.now() + DAY, turn.me().add(-1).into())));
/// # }
/// ```
///
/// The turn is never committed or undone. So the value and the effects also stay after an `Err` of the method. To
/// test whole turns, run [`Durables`](crate::Durables) on a [`MemoryStore`].
///
/// # Panics
/// The methods that show effects panic if a real turn would fail because of one. Examples are an event of a wrong
/// type, and an invalid cron expression.
pub struct TestTurn<A>(Turn<A>);

impl<A: Durable> TestTurn<A> {
    /// Creates a turn of the actor with this key, in a system of its own.
    ///
    /// # Panics
    /// Panics outside a tokio runtime.
    #[must_use]
    pub fn new(key: &str) -> Self {
        Self::with(&System::new("test"), key, Options::new())
    }

    /// Creates a turn with the clock of a system, and with the [resources](Options::resource) of these options.
    #[must_use]
    pub fn with(system: &System, key: &str, options: Options) -> Self {
        let setting = Setting {
            kind: A::KIND,
            system: system.clone(),
            store: Arc::new(MemoryStore::new()),
            options: Arc::new(options),
            turn_seconds: metrics::Histogram::noop(),
            has_warned: false.into(),
            label: OnceLock::new(),
        };
        let start = Start {
            turn: 0,
            key: key.into(),
            state: None,
            hot: Arc::new(HotStates::new(0)),
            checks_text: true,
            message: Arc::default(),
            trace: None,
            id: None,
            salt: None,
            token: system.random(),
            is_mail: false,
            is_last_attempt: true,
            attempt: 1,
            due_at: None,
            reminder: None,
            wants_position: false,
        };
        let mut turn = Turn::new(Arc::new(setting), start);
        // Reminders have whole milliseconds, and a test compares their times with this one.
        turn.record.now = limits::duration(limits::millis(turn.record.now));
        Self(turn)
    }

    /// Makes this turn an attempt at a message that is tried again if it fails. Attempts count from 1.
    ///
    /// Without this call, the turn is the first and [last attempt](Turn::is_last_attempt), as for a caller that waits.
    #[must_use]
    pub fn early_attempt(mut self, attempt: u32) -> Self {
        let start = &mut self.0.record.start;
        (start.attempt, start.is_last_attempt) = (attempt, false);
        self
    }

    /// Returns the recorded events, in order.
    ///
    /// # Panics
    /// Panics if an event is no `E`.
    #[must_use]
    #[track_caller]
    pub fn events<E: DeserializeOwned>(&self) -> Vec<E> {
        let mut events = Vec::new();
        for json in &self.checked().effects.events {
            match serde_json::from_str(json) {
                Ok(event) => events.push(event),
                Err(why) => panic!("cannot decode the event {json}: {why}"),
            }
        }
        events
    }

    /// Returns the sent messages, in order and without the reminders.
    #[must_use]
    #[track_caller]
    pub fn sent(&self) -> Vec<Letter> {
        let mail = &self.checked().effects.mail;
        mail.iter().filter(|it| it.mail.name.is_none()).map(letter).collect()
    }

    /// Returns the first time and the message of a reminder, if the turn has set it.
    #[must_use]
    #[track_caller]
    pub fn reminder(&self, name: &str) -> Option<(SystemTime, Letter)> {
        let mail = &self.checked().effects.mail;
        let posted = mail.iter().find(|it| it.mail.name.as_deref() == Some(name))?;
        Some((UNIX_EPOCH + limits::duration(posted.mail.due), letter(posted)))
    }

    /// Returns whether the turn has removed a reminder and has not set it again. A deletion removes all reminders.
    #[must_use]
    #[track_caller]
    pub fn has_forgotten(&self, name: &str) -> bool {
        let forgotten = &self.checked().effects.forgotten;
        forgotten.iter().any(|it| it.as_deref().is_none_or(|it| it == name))
            && self.reminder(name).is_none()
    }

    /// Returns whether the turn has [deleted](Turn::delete) the actor.
    #[must_use]
    #[track_caller]
    pub fn is_deleted(&self) -> bool {
        self.checked().is_deleted
    }

    #[track_caller]
    fn checked(&self) -> &Record {
        if let Some(why) = &self.0.record.mistake {
            panic!("a real turn would fail: {why}");
        }
        &self.0.record
    }
}

/// Returns mail as the letter from which it was made.
fn letter(posted: &Posted) -> Letter {
    let mail = Mail::plain(posted.mail.key.clone(), posted.mail.encoded());
    Letter(Ok(Posted { kind: posted.kind, mail }))
}

impl<A> Deref for TestTurn<A> {
    type Target = Turn<A>;

    fn deref(&self) -> &Turn<A> {
        &self.0
    }
}

impl<A> DerefMut for TestTurn<A> {
    fn deref_mut(&mut self) -> &mut Turn<A> {
        &mut self.0
    }
}

impl<A: Durable> fmt::Debug for TestTurn<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}
