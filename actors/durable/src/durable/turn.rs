//! A handler's access to its turn.

use std::any::{TypeId, type_name};
use std::fmt;
use std::marker::PhantomData;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::future::BoxFuture;
use serde::Serialize;
use umbel_actors::__private::inspect::Label;
use umbel_actors::System;
use umbel_actors::methods::Interface;

use crate::data::json;
use crate::data::limits::{self, TURN_BYTES_MAX, TURN_ITEMS_MAX};
use crate::data::when::When;
use crate::durable::catch_up;
use crate::durable::letter::Letter;
use crate::durable::methods::Implements;
use crate::durable::reference::Reference;
use crate::durable::{Durable, Failure};
use crate::engine::publication::Publication;
use crate::engine::{Effects, Start};
use crate::options::Options;
use crate::store::{Posted, Store};

/// One turn of the durable actor `A`. All that a handler does through it commits with the state, or not at all.
///
/// A turn cannot ask another durable actor, so two of them never wait for each other. It sends a message,
/// and gets the result as a message in a later turn.
///
/// If a value cannot be stored or a limit is exceeded, the turn fails when its handler has returned.
///
/// A unit test passes a [`TestTurn`](crate::TestTurn) in its place.
pub struct Turn<A> {
    pub(crate) record: Record,
    actor: PhantomData<fn(A)>,
}

/// A turn of any type: its cause, and all that its handler has done through it.
pub(crate) struct Record {
    pub(crate) setting: Arc<Setting>,
    pub(crate) start: Start,
    pub(crate) now: Duration,
    pub(crate) effects: Effects,
    pub(crate) is_deleted: bool,
    /// True once a method of the attribute has returned. Any other handler has `&mut self` also for a read.
    pub(crate) is_method: bool,
    /// True once the handler has called [`Turn::id`].
    pub(crate) has_read_id: AtomicBool,
    pub(crate) refusal: Option<String>,
    pub(crate) mistake: Option<String>,
    /// The number and the length of the effects so far.
    used: (usize, usize),
}

/// The surroundings of all turns of a kind on a node.
pub(crate) struct Setting {
    pub(crate) kind: &'static str,
    pub(crate) system: System,
    pub(crate) store: Arc<dyn Store>,
    pub(crate) options: Arc<Options>,
    pub(crate) turn_seconds: metrics::Histogram,
    /// True once the change of a reading turn was logged.
    pub(crate) has_warned: AtomicBool,
    /// Set by the first turn, which knows the type of the messages.
    pub(crate) label: OnceLock<Label>,
}

impl<A: Durable> Turn<A> {
    pub(crate) fn new(setting: Arc<Setting>, start: Start) -> Self {
        Self { record: Record::new(setting, start), actor: PhantomData }
    }

    /// Returns the key of the actor.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.record.start.key
    }

    /// Returns an id of the message, which is the same in all of its attempts. Pass it to another system
    /// as the key by which that recognizes a repetition.
    ///
    /// No other turn that commits has it, even if a caller uses its own id again. See [`Options::keep_ids`].
    #[must_use]
    pub fn id(&self) -> String {
        let escaped = |text: &str| text.replace('%', "%25").replace('/', "%2F");
        let Start { id, salt, token, .. } = &self.record.start;
        let Some(id) = id else { return format!("{token:016x}") };
        self.record.has_read_id.store(true, Ordering::Relaxed);
        let salt = salt.map(|it| format!("/{it:016x}")).unwrap_or_default();
        // The caller's id is unique only for this actor.
        format!("{}/{}/{id}{salt}", escaped(A::KIND), escaped(self.key()))
    }

    /// Returns the time at which the turn began, by the system's clock.
    #[must_use]
    pub fn now(&self) -> SystemTime {
        UNIX_EPOCH + self.record.now
    }

    /// Returns the time at which a stored message was sent, or a reminder was due. It is the same in all attempts.
    /// For a call whose caller waits, it is [`now`](Self::now).
    #[must_use]
    pub fn due_at(&self) -> SystemTime {
        UNIX_EPOCH + self.record.start.due_at.map_or(self.record.now, limits::duration)
    }

    /// Returns the number of this attempt, from 1.
    #[must_use]
    pub fn attempt(&self) -> u32 {
        self.record.start.attempt
    }

    /// Returns whether the message is not tried again if this turn fails. That is always so for a request
    /// whose caller waits.
    #[must_use]
    pub fn is_last_attempt(&self) -> bool {
        self.record.start.is_last_attempt
    }

    /// Returns the system of the actor's node.
    #[must_use]
    pub fn system(&self) -> &System {
        &self.record.setting.system
    }

    /// Returns the value of this type that was passed to [`Options::resource`].
    ///
    /// # Errors
    /// Fails if there is none.
    pub fn resource<T: Send + Sync + 'static>(&self) -> Result<Arc<T>, Failure> {
        let found = self.record.setting.options.resources.get(&TypeId::of::<T>());
        found.and_then(|it| it.clone().downcast().ok()).ok_or_else(|| {
            let (kind, of) = (A::KIND, type_name::<T>());
            Failure::new(format!(
                "`{kind}` has no resource `{of}`: pass one to `Options::resource`"
            ))
        })
    }

    /// Returns the handle of a durable actor, whose calls you pass to [`Turn::send`].
    #[must_use]
    pub fn to<B: Implements>(&self, key: impl AsRef<str>) -> <B::Interface as Interface>::Handle {
        Reference::in_turn(self.system(), B::KIND, key.as_ref()).handle::<B::Interface>()
    }

    /// Returns the handle of this actor, whose calls you pass to [`Turn::remind`] or [`Turn::send`].
    #[must_use]
    pub fn me(&self) -> <A::Interface as Interface>::Handle
    where
        A: Implements,
    {
        self.to::<A>(self.key())
    }

    /// Sends a message. It takes effect exactly once, or becomes a dead letter. The messages of one actor to
    /// another keep their order, except those that fail.
    ///
    /// The receiver needs the same database. Otherwise the message waits in this one, and the node logs an error.
    pub fn send(&mut self, letter: impl Into<Letter>) {
        if let Some(mut posted) = self.record.accept(letter.into().0, |it| it.mail.message.len()) {
            let trace = self.system().traces().and_then(|it| it.current());
            posted.mail.meta.trace = trace.map(Arc::new);
            self.record.effects.mail.push(posted);
        }
    }

    /// Sends a message to this actor at a later time. Replaces its reminder of the same name.
    pub fn remind(&mut self, name: &str, when: When, letter: impl Into<Letter>) {
        let posted = self.record.reminder(A::KIND, name, &when, letter.into());
        if let Some(posted) = self.record.accept(posted, |it| it.mail.message.len()) {
            self.record.drop_reminder(posted.mail.name.clone());
            self.record.effects.mail.push(posted);
        }
    }

    /// Removes the reminder of this name, if there is one. It does not fire, even if it is already due.
    pub fn forget(&mut self, name: &str) {
        if let Some(name) =
            self.record.accept(limits::name("name of the reminder", name), |it| it.len())
        {
            self.record.drop_reminder(Some(name));
        }
    }

    /// Records an event, for [feeds](crate::Actors::events_of), [pages](crate::Actors::events) and projections.
    ///
    /// With `#[umbel::actor(durable, event = E)]`, the turn fails unless the event decodes as an `E`.
    pub fn record(&mut self, event: &impl Serialize) {
        let check = |json: &str| A::__EVENT.map_or(Ok(()), |of| (of.check)(json));
        let event = json::encode("event", event).and_then(|it| check(&it).map(|()| it));
        let event = self.record.accept(event, |it| it.len());
        self.record.effects.events.extend(event);
    }

    /// Deletes the state and the reminders. The next message finds the actor as its `Default`.
    pub fn delete(&mut self) {
        self.record.is_deleted = true;
        self.record.drop_reminder(None);
    }

    /// Undoes the turn, but still gives the handler's answer to the caller. A stored message has no
    /// caller, and becomes a dead letter with this reason at once. A periodic reminder only goes on with its
    /// next tick, unless its kind [catches up](crate::Options::catch_up).
    ///
    /// A method of `#[umbel::actor(durable)]` does this when it returns an `Err` that is final. A
    /// [`Failure`] is not, nor is a transient or unexpected failure of a service.
    pub fn refuse(&mut self, why: impl fmt::Display) {
        self.record.refusal = Some(why.to_string());
    }
}

impl Publication {
    /// Sends a letter to a topic, and lets the commit record that for at least the time `keep`.
    pub fn send<A: Durable>(turn: &mut Turn<A>, letter: Letter, keep: Duration) {
        if let Ok(posted) = &letter.0 {
            turn.record.effects.topics.insert(posted.kind, keep);
        }
        turn.send(letter);
    }
}

impl Record {
    fn new(setting: Arc<Setting>, start: Start) -> Self {
        let now = setting.system.clock().now();
        Self {
            setting,
            start,
            now,
            effects: Effects::default(),
            is_deleted: false,
            is_method: false,
            has_read_id: AtomicBool::new(false),
            refusal: None,
            mistake: None,
            used: (0, 0),
        }
    }

    /// Returns the work that lets new periodic reminders catch up, if there is any.
    pub(crate) fn backdating(&mut self) -> Option<BoxFuture<'_, ()>> {
        let since = self.start.due_at.filter(|_| self.setting.options.catch_up)?;
        let (mail, own) = (&mut self.effects.mail, self.start.reminder.as_deref());
        mail.iter().find(|it| it.mail.repeat.is_some())?;
        Some(Box::pin(catch_up::backdate(&*self.setting.store, mail, since, own)))
    }

    fn reminder(
        &self,
        kind: &str,
        name: &str,
        when: &When,
        letter: Letter,
    ) -> Result<Posted, String> {
        let mut posted = letter.0?;
        if (posted.kind, &*posted.mail.key) != (kind, &*self.start.key) {
            return Err(format!("the reminder `{name}` is for another actor: use `turn.me()`"));
        }
        posted.mail.name = Some(limits::name("name of the reminder", name)?);
        (posted.mail.due, posted.mail.repeat) = when.plan(self.now)?;
        Ok(posted)
    }

    /// Forgets one reminder or all, also those that this turn has set.
    fn drop_reminder(&mut self, name: Option<Arc<str>>) {
        let Effects { mail, forgotten, .. } = &mut self.effects;
        mail.retain(|it| it.mail.name.is_none() || name.is_some() && it.mail.name != name);
        if !forgotten.contains(&name) {
            forgotten.push(name);
        }
    }

    /// Counts an effect, or notes the first reason why the turn fails.
    fn accept<T>(&mut self, effect: Result<T, String>, bytes: impl Fn(&T) -> usize) -> Option<T> {
        let counted = effect.and_then(|effect| {
            self.used = (self.used.0 + 1, self.used.1 + bytes(&effect));
            if self.used.0 > TURN_ITEMS_MAX || self.used.1 > TURN_BYTES_MAX {
                return Err(format!(
                    "a turn may have {TURN_ITEMS_MAX} messages, reminders and events, with \
                     {TURN_BYTES_MAX} bytes in all: continue by a message to the actor itself"
                ));
            }
            Ok(effect)
        });
        counted.map_err(|why| _ = self.mistake.get_or_insert(why)).ok()
    }
}

impl<A: Durable> fmt::Debug for Turn<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Turn({}/{})", A::KIND, self.key())
    }
}
