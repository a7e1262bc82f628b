//! Waits for subscriptions to spread. A change wakes only the tasks that it concerns.

use std::sync::Arc;

use tokio::sync::{Notify, oneshot};

use super::{Interests, STEP, State};
use crate::protocol::Topic;

impl Interests {
    /// Waits until `nodes` other nodes subscribe to a topic, and expect `schema`.
    pub(crate) async fn until_subscribed(&self, topic: &Topic, schema: u32, nodes: usize) {
        let changed = Arc::new(Notify::new());
        let key = {
            let mut state = self.state.lock();
            let key = (topic.clone(), state.next_wait());
            state.until_subscribed.insert(key.clone(), changed.clone());
            key
        };
        let _waiting = OnDrop(|| drop(self.state.lock().until_subscribed.remove(&key)));
        while self.state.lock().audience.nodes(topic, Some(schema)).count() < nodes {
            changed.notified().await;
        }
    }

    /// Waits until each linked node has confirmed the subscriptions so far.
    pub(crate) async fn until_known(&self) {
        let (sender, known) = oneshot::channel();
        let key = self.state.lock().await_confirmation(sender);
        let _waiting = OnDrop(|| drop(self.state.lock().until_known.remove(&key)));
        let _ = known.await;
    }

    /// Wakes the tasks whose versions are confirmed, and reports interruptions. Never returns.
    pub(super) async fn wake_waiting(&self) {
        let _stopped = OnDrop(|| self.state.lock().until_known.clear());
        loop {
            self.confirmed.notified().await;
            if std::mem::take(&mut self.state.lock().is_interrupted) {
                self.interruptions.add(1);
            }
            loop {
                let woken = self.state.lock().take_confirmed();
                if woken.is_empty() {
                    break;
                }
                drop(woken);
                tokio::task::yield_now().await;
            }
        }
    }
}

impl State {
    fn next_wait(&mut self) -> u64 {
        self.waits += 1;
        self.waits
    }

    /// Keeps `sender` until all peers have confirmed the current version. Returns its key.
    fn await_confirmation(&mut self, sender: oneshot::Sender<()>) -> (u64, u64) {
        let key = (self.own.version, self.next_wait());
        if self.confirmed_version() < self.own.version {
            self.until_known.insert(key, sender);
            for link in self.links.values_mut() {
                link.announcer.await_version(self.own.version);
                link.flush(&self.own);
            }
        }
        key
    }

    fn take_confirmed(&mut self) -> Vec<oneshot::Sender<()>> {
        let confirmed = ..=(self.confirmed_version(), u64::MAX);
        self.until_known.extract_if(confirmed, |_, _| true).take(STEP).map(|(_, it)| it).collect()
    }

    fn confirmed_version(&self) -> u64 {
        let confirmed = self.links.values().map(|it| it.announcer.confirmed);
        confirmed.map(|it| if it.is_complete { it.version } else { 0 }).min().unwrap_or(u64::MAX)
    }
}

struct OnDrop<F: FnMut()>(F);

impl<F: FnMut()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        self.0();
    }
}
