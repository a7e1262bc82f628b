//! The durable actors whose mail waits through an upgrade. Each keeps a list of the messages that it has run.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::sleep;
use umbel::actors::tracing::Instrument;
use umbel::durable::{Actors, DurableError, Durables, Failure, Options, Turn, Which};

use super::event::Event;
use crate::Result;
use crate::event::now;
use crate::nodes::POLL;
use crate::reporting::report;
use crate::traces::{Trace, current_trace, span_in};

/// The postponement that outlasts a trial, and the one that is repeated.
const DAY: Duration = Duration::from_secs(86_400);
const AGAIN_AFTER: Duration = Duration::from_secs(1);
/// The deadline of a call. It has room for a busy machine.
pub(super) const CALL_WITHIN: Duration = Duration::from_secs(60);

/// A message to a recipient.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Note {
    pub(super) number: usize,
    /// The trace in which it is sent.
    pub(super) trace: Option<Trace>,
    pub(super) postponed: Option<Postponement>,
}

/// The reason why a message waits. None ends by itself during a trial.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Postponement {
    /// Each version postpones it again and again, until [`Action::Release`].
    UntilRelease,
    /// This version postpones it by a day. The other one would run it, so an early turn shows.
    ForADayBy(String),
}

/// A message that has run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Delivery {
    pub(super) note: Note,
    /// The trace that its turn has continued.
    pub(super) trace: Option<Trace>,
    pub(super) version: String,
    pub(super) attempt: u32,
}

/// The work of a node for one recipient.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Action {
    Tell(Note),
    /// Lets a turn of the recipient send the message.
    Forward(Note),
    Release,
    /// Deletes the message with this id.
    Cancel(i64),
    Purge,
    Inspect,
}

/// A recipient, as the store and its holder show it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Status {
    pub(super) has_state: bool,
    /// The number of stored messages.
    pub(super) waiting: usize,
    /// The ids of those that have got a later time without a failed attempt.
    pub(super) postponed: Vec<i64>,
    /// The version of the holder, and the id of its process.
    pub(super) holder: String,
    pub(super) process: u32,
    pub(super) deliveries: Vec<Delivery>,
}

impl Status {
    pub(super) fn is_purged(&self) -> bool {
        !self.has_state && self.waiting == 0 && self.deliveries.is_empty()
    }
}

/// The version of this node's program.
struct OwnVersion(String);

#[derive(Default, Serialize, Deserialize)]
struct Recipient {
    is_released: bool,
    deliveries: Vec<Delivery>,
}

#[umbel::actor(durable)]
impl Recipient {
    pub fn deliver(&mut self, note: Note, turn: &mut Turn<Self>) -> Result<(), Failure> {
        let version = turn.resource::<OwnVersion>()?.0.clone();
        match &note.postponed {
            Some(Postponement::UntilRelease) if !self.is_released => {
                return Err(Failure::retry_after(AGAIN_AFTER));
            }
            Some(Postponement::ForADayBy(writer)) if *writer == version => {
                return Err(Failure::retry_after(DAY));
            }
            _ => {}
        }
        let trace = current_trace();
        self.deliveries.push(Delivery { note, trace, version, attempt: turn.attempt() });
        Ok(())
    }

    pub fn forward(&mut self, note: Note, turn: &mut Turn<Self>) {
        turn.send(turn.me().deliver(note));
    }

    pub fn release(&mut self) {
        self.is_released = true;
    }

    pub fn read(&self, turn: &mut Turn<Self>) -> Result<(String, u32, Vec<Delivery>), Failure> {
        Ok((turn.resource::<OwnVersion>()?.0.clone(), std::process::id(), self.deliveries.clone()))
    }
}

/// A handle to the recipients.
#[derive(Clone)]
pub(super) struct Recipients(Actors<Recipient>);

impl Recipients {
    pub(super) async fn start(durables: &Durables, version: String) -> Result<Self> {
        let options = Options::new().in_order().resource(OwnVersion(version));
        Ok(Self(durables.run_with::<Recipient>(options).await?.within(CALL_WITHIN)))
    }

    /// Carries out actions, and reports the inspected recipients or the first error.
    pub(super) async fn obey(&self, actions: Vec<(String, Action)>) {
        // Each has a task, because an ask would wait behind the earlier tells of its task.
        let mut tasks = JoinSet::new();
        for (key, action) in actions {
            let recipients = self.clone();
            tasks.spawn(async move {
                let status = recipients.act(&key, action.clone()).await;
                let status = status.map_err(|why| format!("{action:?} of {key} failed: {why}"))?;
                Ok(status.map(|status| (key, status)))
            });
        }
        let outcomes = tasks.join_all().await;
        report(&Event::Acted(outcomes.into_iter().filter_map(Result::transpose).collect()));
    }

    /// Sends mail to recipients and purges them, again and again until `end`. Reports the start and the outcome.
    pub(super) async fn purge_until(&self, mail: Vec<(String, Vec<Note>)>, end: impl Future) {
        let has_ended = Arc::new(AtomicBool::new(false));
        let mut tasks = JoinSet::<Result<usize, String>>::new();
        for (key, notes) in mail {
            let (recipients, has_ended) = (self.clone(), has_ended.clone());
            tasks.spawn(async move {
                let mut moves = 0;
                // The first purge finds the mail that is already stored.
                let mut next: &[Note] = &[];
                loop {
                    let has_moved = recipients.send_and_purge(&key, next).await;
                    moves += usize::from(has_moved.map_err(|why| format!("{key}: {why}"))?);
                    if has_ended.load(Ordering::Relaxed) {
                        return Ok(moves);
                    }
                    next = &notes;
                }
            });
        }
        report(&Event::Purged(Ok(0)));
        end.await;
        has_ended.store(true, Ordering::Relaxed);
        report(&Event::Purged(tasks.join_all().await.into_iter().sum()));
    }

    /// Returns whether the recipient has had one holder just before its purge, and another one just after it.
    async fn send_and_purge(&self, key: &str, notes: &[Note]) -> Result<bool, Failure> {
        for note in notes {
            self.act(key, Action::Forward(note.clone())).await?;
        }
        let before = self.inspect(key).await?;
        self.erase(key, None).await?;
        let after = self.inspect(key).await?;
        if !after.is_purged() {
            return Err(Failure::new(format!("its purge has left {after:?}")));
        }
        Ok(before.waiting > 0 && before.process != after.process)
    }

    /// Deletes one message or the whole recipient. A move can interrupt that, and the caller must then repeat it.
    async fn erase(&self, key: &str, message: Option<i64>) -> Result<(), DurableError> {
        let deadline = now() + CALL_WITHIN;
        loop {
            let erased = match message {
                Some(id) => self.0.cancel(key, Which::One(id)).await.map(drop),
                None => self.0.purge(key).await,
            };
            match erased {
                Err(DurableError::Unknown(_) | DurableError::Unavailable(_))
                    if now() < deadline =>
                {
                    sleep(POLL).await
                }
                other => return other,
            }
        }
    }

    async fn act(&self, key: &str, action: Action) -> Result<Option<Status>, Failure> {
        let recipient = self.0.get(key);
        match action {
            Action::Tell(note) => {
                let (span, id) = (span_in(note.trace.as_ref())?, note.number.to_string());
                async { recipient.deliver(note).once(id).tell().await }.instrument(span).await?;
            }
            Action::Forward(note) => {
                let (span, id) = (span_in(note.trace.as_ref())?, note.number.to_string());
                async { recipient.forward(note).once(id).await }.instrument(span).await?;
            }
            Action::Release => recipient.release().once("release").await?,
            Action::Cancel(id) => self.erase(key, Some(id)).await?,
            Action::Purge => self.erase(key, None).await?,
            Action::Inspect => return self.inspect(key).await.map(Some),
        }
        Ok(None)
    }

    async fn inspect(&self, key: &str) -> Result<Status, Failure> {
        let stored = self.0.inspect(key).await?;
        let (holder, process, deliveries) = self.0.get(key).read().await?;
        let postponed = stored
            .mail
            .iter()
            .filter(|it| it.attempts == 0 && it.error.is_some() && it.due > Some(it.sent));
        Ok(Status {
            has_state: stored.state.is_some(),
            waiting: stored.mail.len(),
            postponed: postponed.map(|it| it.id).collect(),
            holder,
            process,
            deliveries,
        })
    }
}
