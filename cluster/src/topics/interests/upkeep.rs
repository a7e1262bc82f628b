//! The work on subscriptions that grows with their number, in steps on the application's runtime.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout_at};

use super::{Interests, Route, STEP};
use crate::lane::Place;

/// The pause after a step. It also limits the notices that a topic sends during a long overload.
const PAUSE: Duration = Duration::from_millis(5);

impl Interests {
    /// Does the work that the other methods leave. Never returns.
    pub(crate) async fn run(&self) {
        futures_util::future::join(self.wake_waiting(), self.do_chores()).await;
    }

    async fn do_chores(&self) {
        loop {
            let expires = self.state.lock().audience.expire(Instant::now());
            let mut has_more = self.state.lock().audience.sweep(STEP);
            let routes: Vec<_> =
                self.state.lock().links.values().map(|it| it.route.clone()).collect();
            let share = STEP.div_ceil(routes.len().max(1));
            for route in routes {
                has_more |= (0..share).take_while(|_| self.send_notice(&route)).count() == share;
            }
            sleep(PAUSE).await;
            match expires {
                _ if has_more => {}
                Some(at) => _ = timeout_at(at, self.chores.notified()).await,
                None => self.chores.notified().await,
            }
        }
    }

    /// Reports a possible gap to a peer. Returns `false` if there is none, or the link has no room.
    fn send_notice(&self, route: &Arc<Route>) -> bool {
        let node = &route.peer.id.name;
        let mut state = self.state.lock();
        if !state.links.get(node).is_some_and(|link| Arc::ptr_eq(&link.route, route)) {
            return false;
        }
        let Some((topic, counts)) = state.audience.next_owed(node) else { return false };
        drop(state);
        let Some(counts) = counts else { return true };
        let place = Place { series: 0, number: 0, skipped: counts.skipped, tally: counts.tally };
        let sent = route.lane.try_publish(topic.as_str(), 0, place, &Arc::default());
        if sent.is_err() {
            self.give_back(node, &topic, counts);
        }
        sent.is_ok()
    }
}
