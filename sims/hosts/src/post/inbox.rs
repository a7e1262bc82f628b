//! The durable actors of the post. Each keeps a list of the messages and ticks that it has run.

use std::time::{Duration, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel::App;
use umbel::actors::tracing::Instrument;
use umbel::app::AppBuilder;
use umbel::durable::{Failure, Keys, Options, Turn, When, Which};

use super::{PAUSE, RELEASE, WITHIN, is_open};
use crate::Result;
use crate::traces::{Trace, current_trace, span_in};

/// The period of a clock.
pub(crate) const TICK_MS: u64 = 1_000;
/// The limit of a turn. It outlasts a trial, so a turn that hangs uses no attempt.
const TURN_WITHIN: Duration = Duration::from_secs(3_600);

/// A message to an inbox.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Letter {
    pub(crate) number: usize,
    pub(crate) text: String,
    /// The trace in which it is sent.
    pub(crate) trace: Option<Trace>,
    pub(crate) obstacle: Option<Obstacle>,
}

/// The fate of a letter while the gate is closed. With the tag, serde buffers a part of the message.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
pub(crate) enum Obstacle {
    /// The letter is postponed by this time.
    Postponement { ms: u64 },
    /// The letter becomes a dead letter, with its text as the reason.
    Refusal,
    /// The turn waits for the gate.
    Hang,
}

/// The state of an inbox.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Contents {
    pub(crate) deliveries: Vec<Delivery>,
    pub(crate) ticks: Vec<Tick>,
}

/// A letter that has run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Delivery {
    pub(crate) letter: Letter,
    /// The trace that its turn has continued.
    pub(crate) trace: Option<Trace>,
    pub(crate) release: String,
    pub(crate) attempt: u32,
}

/// A tick that has run.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Tick {
    pub(crate) due_ms: u64,
    pub(crate) release: String,
}

/// The work of a node for one inbox.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Action {
    Tell(Letter),
    /// Stores the letter as a reminder that is due at once.
    Remind(Letter),
    /// Sets a periodic reminder.
    StartClock,
    Pause,
    Resume,
}

#[derive(Default, Serialize, Deserialize)]
struct Inbox(Contents);

#[umbel::actor(durable)]
impl Inbox {
    pub async fn deliver(&mut self, letter: Letter, turn: &mut Turn<Self>) -> Result<(), Failure> {
        match letter.obstacle.filter(|_| !is_open()) {
            Some(Obstacle::Postponement { ms }) => {
                return Err(Failure::retry_after(Duration::from_millis(ms)));
            }
            Some(Obstacle::Refusal) => {
                turn.refuse(&letter.text);
                return Ok(());
            }
            Some(Obstacle::Hang) => {
                while !is_open() {
                    sleep(PAUSE).await;
                }
            }
            None => {}
        }
        let (trace, release) = (current_trace(), RELEASE.to_owned());
        self.0.deliveries.push(Delivery { letter, trace, release, attempt: turn.attempt() });
        Ok(())
    }

    pub fn remind_of(&mut self, letter: Letter, turn: &mut Turn<Self>) {
        turn.remind("letter", When::After(Duration::ZERO), turn.me().deliver(letter));
    }

    pub fn start_clock(&mut self, turn: &mut Turn<Self>) {
        turn.remind("clock", When::Every(Duration::from_millis(TICK_MS)), turn.me().tick());
    }

    pub fn tick(&mut self, turn: &mut Turn<Self>) {
        let due = turn.due_at().duration_since(UNIX_EPOCH).unwrap_or_default();
        self.0.ticks.push(Tick { due_ms: due.as_millis() as u64, release: RELEASE.to_owned() });
    }
}

pub(super) fn add(post: AppBuilder) -> AppBuilder {
    post.durable_with::<Inbox>(Options::new().in_order().catch_up().turn_within(TURN_WITHIN))
}

pub(super) async fn act(app: &App, key: &str, action: Action) -> Result<()> {
    let inboxes = app.actors::<Inbox>().within(WITHIN);
    let inbox = inboxes.get(key);
    match action {
        Action::Tell(letter) => {
            let (span, id) = (span_in(letter.trace.as_ref())?, letter.number);
            async { inbox.deliver(letter).once(id).tell().await }.instrument(span).await?;
        }
        Action::Remind(letter) => inbox.remind_of(letter).once("letter").await?,
        Action::StartClock => inbox.start_clock().once("clock").await?,
        Action::Pause => inboxes.pause(Keys::One(key)).await?,
        Action::Resume => inboxes.resume(Keys::One(key)).await?,
    }
    Ok(())
}

pub(super) async fn retry_dead_letters(app: &App) -> Result<()> {
    app.actors::<Inbox>().retry(Which::All).await?;
    Ok(())
}
