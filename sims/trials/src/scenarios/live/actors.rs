//! One actor for each host.

use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel_durable::Turn;

/// The event that the store rejects, and the id that its turn leaves in the state.
pub(super) const FORGED_LINE: &str = r#"{"id":0,"previous":0}"#;
pub(super) const FORGED: u64 = u64::MAX;

/// An event that names the one before it, so that a reader sees any gap.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Line {
    pub(super) id: u64,
    pub(super) previous: u64,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Room {
    last: u64,
}

#[umbel::actor(durable, event = Line)]
impl Room {
    pub(super) fn say(&mut self, first: u64, lines: u64, turn: &mut Turn<Self>) {
        for id in first..first + lines {
            turn.record(&Line { id, previous: self.last });
            self.last = id;
        }
    }

    pub(super) fn forge(&mut self, turn: &mut Turn<Self>) {
        self.last = FORGED;
        turn.record(&Line { id: 0, previous: 0 });
    }

    pub(super) fn last(&self) -> u64 {
        self.last
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Gauge(u64);

#[umbel::actor(entity(key = u64))]
impl Gauge {
    pub(super) fn set(&mut self, value: u64) {
        self.0 = value;
    }

    pub(super) fn value(&self) -> u64 {
        self.0
    }

    pub(super) fn numbers(&self, count: u64) -> impl Stream<Item = u64> {
        numbers(count)
    }
}

/// The singleton.
#[derive(Default)]
pub(super) struct Board(u64);

#[umbel::actor(remote)]
impl Board {
    pub(super) fn set(&mut self, value: u64) {
        self.0 = value;
    }

    pub(super) fn value(&self) -> u64 {
        self.0
    }

    pub(super) fn numbers(&self, count: u64) -> impl Stream<Item = u64> {
        numbers(count)
    }
}

/// Yields the numbers below `count`, in bursts.
fn numbers(count: u64) -> impl Stream<Item = u64> {
    stream::iter(0..count).then(|number| async move {
        if number % 40 == 3 {
            sleep(Duration::from_millis(200)).await;
        }
        number
    })
}
