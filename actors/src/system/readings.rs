//! The methods by which the observer of a node reads a system.

use std::sync::{Arc, Weak};

use umbel_supervision::SupervisorRef;

use super::System;
use crate::system::inspect::{Census, TopicReading, View};

#[doc(hidden)]
impl System {
    /// Continues a census by at most 1,024 actors. Returns whether more are left.
    pub fn count_actors(&self, census: &mut Census) -> bool {
        census.step(&mut self.inner.running.lock())
    }

    /// Returns the first `max` supervision trees, and the number of all. Some may have ended.
    #[must_use]
    pub fn trees(&self, max: usize) -> (Vec<SupervisorRef>, usize) {
        let trees = self.inner.supervisors.lock();
        (trees.iter().take(max).cloned().collect(), trees.iter().len())
    }

    /// Returns the counters of the first `max` topics.
    #[must_use]
    pub fn read_topics(&self, max: usize) -> Vec<TopicReading> {
        self.inner.topics.read(max)
    }

    /// Shows a table to operators until it is dropped. `kind` is `modules` or `owned`.
    pub fn publish_view(&self, kind: &'static str, view: Weak<dyn View>) {
        let mut views = self.inner.views.lock();
        views.retain(|(_, view)| view.strong_count() > 0);
        views.push((kind, view));
    }

    /// Returns the published tables with their kinds.
    #[must_use]
    pub fn views(&self) -> Vec<(&'static str, Arc<dyn View>)> {
        let views = self.inner.views.lock();
        views.iter().filter_map(|(kind, view)| Some((*kind, view.upgrade()?))).collect()
    }
}
