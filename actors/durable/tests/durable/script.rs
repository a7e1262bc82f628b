//! An actor that carries out the steps in each message.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use umbel::System;
use umbel::durable::{Actors, Durable, Failure, Letter, Options, Turn, When};

use crate::bench::{Bench, START, until};

pub(crate) const KIND: &str = "script";
pub(crate) const SECOND: Duration = Duration::from_secs(1);

/// The state is the list of the texts that were pushed. It is also each answer.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Script<const PURE: bool>(Vec<String>);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Step {
    Push(String),
    Sleep(Duration),
    Fail,
    /// Fails unless this is the last attempt.
    FailAtFirst,
    /// Asks for a retry after this time, in so many runs of the message.
    Postpone(Duration, usize),
    Panic,
    Refuse,
    Send(String, Vec<Step>),
    After(String, Duration, Vec<Step>),
    /// Sets a reminder for this time after the turn was due.
    AfterDue(Duration, Vec<Step>),
    Every(String, Duration, Vec<Step>),
    Cron(String, Vec<Step>),
    Forget(String),
    Record(u64),
    Delete,
}

/// A run of a handler, whether or not it was committed.
#[derive(Clone, Debug)]
pub(crate) struct Run {
    pub(crate) key: String,
    pub(crate) id: String,
    /// The time since the start of the test.
    pub(crate) at: Duration,
    pub(crate) due: Duration,
    pub(crate) attempt: u32,
}

pub(crate) type Runs = Arc<Mutex<Vec<Run>>>;

/// A process that runs scripts.
pub(crate) struct Stage<const PURE: bool = false> {
    pub(crate) bench: Bench,
    pub(crate) system: System,
    pub(crate) actors: Actors<Script<PURE>>,
    runs: Runs,
}

impl<const PURE: bool> Durable for Script<PURE> {
    const KIND: &str = KIND;
    const PURE: bool = PURE;
    type Message = Vec<Step>;
    type Answer = Vec<String>;

    async fn handle(
        &mut self,
        steps: Vec<Step>,
        turn: &mut Turn<Self>,
    ) -> Result<Vec<String>, Failure> {
        let (key, at) = (turn.key().to_owned(), turn.now().duration_since(UNIX_EPOCH + START)?);
        let due = turn.due_at().duration_since(UNIX_EPOCH + START).unwrap_or_default();
        let runs = turn.resource::<Runs>()?;
        runs.lock().push(Run { key: key.clone(), id: turn.id(), at, due, attempt: turn.attempt() });
        let own = |steps| Letter::to::<Self>(&key, &steps);
        for step in steps {
            match step {
                Step::Push(text) => self.0.push(text),
                Step::Sleep(time) => tokio::time::sleep(time).await,
                Step::FailAtFirst if turn.is_last_attempt() => {}
                Step::Fail | Step::FailAtFirst => return Err("it was told to".into()),
                Step::Postpone(delay, times) => {
                    if runs.lock().iter().filter(|it| it.id == turn.id()).count() <= times {
                        return Err(Failure::retry_after(delay));
                    }
                }
                Step::Refuse => turn.refuse("nothing to do"),
                Step::Panic => panic!("it was told to"),
                Step::Send(to, steps) => turn.send(Letter::to::<Self>(&to, &steps)),
                Step::After(name, delay, steps) => {
                    turn.remind(&name, When::After(delay), own(steps))
                }
                Step::AfterDue(delay, steps) => {
                    turn.remind("due", When::At(turn.due_at() + delay), own(steps))
                }
                Step::Every(name, period, steps) => {
                    turn.remind(&name, When::Every(period), own(steps))
                }
                Step::Cron(times, steps) => {
                    turn.remind("cron", When::cron(times, "Asia/Tokyo"), own(steps))
                }
                Step::Forget(name) => turn.forget(&name),
                Step::Record(number) => turn.record(&number),
                Step::Delete => turn.delete(),
            }
        }
        Ok(self.0.clone())
    }
}

impl Stage {
    pub(crate) async fn new() -> Self {
        Self::on(&Bench::new(), Options::new()).await
    }
}

impl<const PURE: bool> Stage<PURE> {
    pub(crate) async fn on(bench: &Bench, options: Options) -> Self {
        let ((system, durables), runs) = (bench.start().await, Runs::default());
        let actors = durables.run_with(options.resource(runs.clone())).await.unwrap();
        Self { bench: bench.clone(), system, actors, runs }
    }

    /// Runs steps in one turn, which must succeed.
    pub(crate) async fn play(&self, key: &str, steps: impl Into<Vec<Step>>) -> Vec<String> {
        self.actors.ask(key, steps.into()).await.unwrap()
    }

    /// Returns the committed texts of an actor.
    pub(crate) fn texts(&self, key: &str) -> Vec<String> {
        self.bench.state(KIND, key).map(|it| serde_json::from_str(&it).unwrap()).unwrap_or_default()
    }

    pub(crate) fn runs(&self, key: &str) -> Vec<Run> {
        self.runs.lock().iter().filter(|run| run.key == key).cloned().collect()
    }

    /// Waits until the store has no mail.
    pub(crate) async fn drained(&self) {
        until(|| self.bench.mail(KIND).is_empty()).await;
    }
}

pub(crate) fn push(text: impl ToString) -> Step {
    Step::Push(text.to_string())
}

pub(crate) fn send(to: impl ToString, steps: impl Into<Vec<Step>>) -> Step {
    Step::Send(to.to_string(), steps.into())
}
