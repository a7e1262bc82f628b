//! The durable kind that numbers the events of a topic, and deletes them when they expire.

use std::collections::BTreeSet;
use std::marker::PhantomData;
use std::time::{Duration, UNIX_EPOCH};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel_actors::__private::task;
use umbel_durable::{Durable, Durables, Failure, Options, StartError, Turn};

use super::entry::{Body, Entry, Trace};
use super::event::StoredEvent;
use super::sweeper;
use crate::app::App;

const PREFIX: &str = "topic/";
const KIND_BYTES_MAX: usize = PREFIX.len() + 64;

/// The pause after a kind has failed to start.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// A topic, without the type of its events.
#[derive(Clone, Copy)]
pub(super) struct Topic {
    pub(super) name: &'static str,
    pub(super) kind: &'static str,
    start: fn(Durables) -> BoxFuture<'static, Result<(), StartError>>,
}

/// The actors of a topic. They have no state.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
pub(super) struct Recorder<E>(PhantomData<fn(E)>);

/// The topics that run in an application. Several types may have one topic.
#[derive(Default)]
struct Running(Mutex<BTreeSet<&'static str>>);

impl Topic {
    pub(super) fn of<E: StoredEvent>() -> Self {
        Self { name: E::TOPIC, kind: Recorder::<E>::KIND, start: Recorder::<E>::start }
    }

    /// Runs the topic's kind in this process, until the process ends. Publishers do so too, so that events expire
    /// without a subscriber. It also starts the sweeper.
    ///
    /// The kind starts in the background, because the caller may have the only write transaction of SQLite.
    pub(super) fn run(self, app: &App) {
        if !app.state::<Running>().0.lock().insert(self.name) {
            return;
        }
        sweeper::start(app);
        let system = app.system().clone();
        let durables = app.durables().clone();
        task::spawn(Box::pin(async move {
            let attempts = async {
                while !system.is_ending()
                    && let Err(why) = (self.start)(durables.clone()).await
                {
                    tracing::warn!(target: "umbel", topic = self.name, %why, "stored events wait for their topic");
                    sleep(RETRY_AFTER).await;
                }
            };
            tokio::select! {
                biased;
                () = system.stopped() => {}
                () = attempts => {}
            }
        }));
    }
}

impl<E: StoredEvent> Recorder<E> {
    const PADDED_KIND: &'static [u8; KIND_BYTES_MAX] = &padded_kind(E::TOPIC.as_bytes());

    fn start(durables: Durables) -> BoxFuture<'static, Result<(), StartError>> {
        let options = Options::new().keep_events(E::KEEP);
        Box::pin(async move { durables.run_with::<Self>(options).await.map(drop) })
    }
}

impl<E: StoredEvent> Durable for Recorder<E> {
    const KIND: &'static str = match str::from_utf8(Self::PADDED_KIND.trim_ascii_end()) {
        Ok(kind) => kind,
        Err(_) => panic!("a topic was checked to be ASCII"),
    };
    const PURE: bool = true;
    type Message = Body;
    type Answer = ();

    async fn handle(&mut self, body: Body, turn: &mut Turn<Self>) -> Result<(), Failure> {
        let id = u64::from_str_radix(&turn.id(), 16)?.cast_signed();
        let at = turn.due_at().duration_since(UNIX_EPOCH)?.as_millis().try_into()?;
        turn.record(&Entry { id, at, body, trace: Trace::current(turn.system()) });
        Ok(())
    }

    fn only_reads(_: &Body) -> bool {
        true
    }
}

impl<E> Default for Recorder<E> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

/// Returns the kind that has the events of a topic.
pub(crate) fn topic_kind(topic: &str) -> String {
    format!("{PREFIX}{topic}")
}

/// Returns the name of a topic's kind, followed by spaces. An invalid topic fails the build.
const fn padded_kind(topic: &[u8]) -> [u8; KIND_BYTES_MAX] {
    let mut kind = [b' '; KIND_BYTES_MAX];
    let (prefix, rest) = kind.split_at_mut(PREFIX.len());
    prefix.copy_from_slice(PREFIX.as_bytes());
    assert!(!topic.is_empty() && topic.len() <= rest.len(), "a `TOPIC` has 1 to 64 characters");
    let mut at = 0;
    while at < topic.len() {
        assert!(topic[at].is_ascii_graphic(), "a `TOPIC` has only visible ASCII characters");
        rest[at] = topic[at];
        at += 1;
    }
    kind
}
