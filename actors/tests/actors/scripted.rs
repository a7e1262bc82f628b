//! An actor whose hooks and messages are closures, so that each test shows all of its behaviour.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{Address, Message, Reply, SpawnOptions};

pub(crate) const SECOND: Duration = Duration::from_secs(1);

type Code =
    Box<dyn for<'a> FnOnce(&'a mut Context<Scripted>) -> BoxFuture<'a, ActorResult> + Send + Sync>;

/// Turns a block, which may await and use `?`, into the code of a hook or a message.
macro_rules! code {
    (|$context:pat_param| $body:expr) => {
        $crate::scripted::boxed(move |$context| {
            Box::pin(async move {
                $body;
                #[allow(unreachable_code)]
                Ok(())
            })
        })
    };
}
pub(crate) use code;

/// Gives a closure of [`code`] its type.
pub(crate) fn boxed(
    code: impl FnOnce(&mut Context<Scripted>) -> BoxFuture<'_, ActorResult> + Send + Sync + 'static,
) -> Code {
    Box::new(code)
}

#[derive(Message)]
pub(crate) enum Do {
    Run(Code),
    /// Writes a line into the log.
    Note(String),
    /// Takes this long, and then writes `worked` into the log.
    Work(Duration),
    Ping(Reply<()>),
    Fail,
}

#[derive(Default)]
pub(crate) struct Scripted {
    pub(crate) log: Log,
    pub(crate) started: Option<Code>,
    pub(crate) stopped: Option<Code>,
}

/// The lines that actors have written.
#[derive(Clone, Default)]
pub(crate) struct Log(Arc<Mutex<Vec<String>>>);

impl Log {
    pub(crate) fn write(&self, line: impl Into<String>) {
        self.0.lock().push(line.into());
    }

    pub(crate) fn lines(&self) -> Vec<String> {
        self.0.lock().clone()
    }

    pub(crate) fn count(&self, line: &str) -> usize {
        self.0.lock().iter().filter(|it| *it == line).count()
    }

    /// Returns an actor that writes into this log.
    pub(crate) fn actor(&self) -> Scripted {
        Scripted { log: self.clone(), ..Scripted::default() }
    }

    /// Returns a function that makes such actors.
    pub(crate) fn maker(&self) -> impl Fn() -> Scripted + Send + Sync + use<> {
        let log = self.clone();
        move || log.actor()
    }
}

impl Scripted {
    pub(crate) fn on_started(self, code: Code) -> Self {
        Self { started: Some(code), ..self }
    }

    pub(crate) fn on_stopped(self, code: Code) -> Self {
        Self { stopped: Some(code), ..self }
    }
}

impl Actor for Scripted {
    type Message = Do;

    async fn started(&mut self, context: &mut Context<Self>) -> ActorResult {
        let Some(code) = self.started.take() else { return Ok(()) };
        code(context).await
    }

    async fn handle(&mut self, message: Do, context: &mut Context<Self>) -> ActorResult {
        match message {
            Do::Run(code) => code(context).await?,
            Do::Note(line) => self.log.write(line),
            Do::Work(time) => {
                tokio::time::sleep(time).await;
                self.log.write("worked");
            }
            Do::Ping(reply) => reply.send(()),
            Do::Fail => return Err("as requested".into()),
        }
        Ok(())
    }

    async fn stopped(&mut self, context: &mut Context<Self>) -> ActorResult {
        let Some(code) = self.stopped.take() else { return Ok(()) };
        code(context).await
    }
}

pub(crate) fn note(line: impl ToString) -> Do {
    Do::Note(line.to_string())
}

pub(crate) fn capacity(messages: usize) -> SpawnOptions {
    SpawnOptions { mailbox_capacity: Some(messages), ..SpawnOptions::default() }
}

/// Waits until the actor has handled its messages so far.
pub(crate) async fn settle(actor: &Address<Do>) {
    actor.ask_within(3600 * SECOND, Do::Ping).await.unwrap();
}

/// Returns the output of `work`, which must not wait for ever. The clock must be paused.
pub(crate) async fn in_time<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(3600 * SECOND, work).await.expect("it waits for ever")
}
