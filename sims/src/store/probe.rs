//! The way from a store in a real database to its world.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use umbel_actors::__private::simulation::Tables;
use umbel_durable::__private::{DatabaseProbe, FeedProbe};

use crate::process_fault::Point;
use crate::shared::Shared;

/// The observer of one process's store in a real database.
pub(crate) struct SqlProbe {
    shared: Arc<Shared>,
    /// `None` for a store that an invariant has opened.
    machine: Option<usize>,
    feeds: Arc<dyn FeedProbe>,
}

impl SqlProbe {
    /// Notes that the running process has opened a store.
    pub(crate) fn open(shared: &Arc<Shared>, tables: &Tables) -> Arc<dyn DatabaseProbe> {
        let machine = shared.turns().machine;
        let mut store = shared.store();
        store.databases.add_store(tables);
        let feeds = store.data.feeds.of(tables).probe(machine);
        Arc::new(Self { shared: shared.clone(), machine, feeds })
    }

    fn reach(&self, point: Point, turns: &[u64]) -> BoxFuture<'_, ()> {
        let is_interrupted =
            self.machine.is_some_and(|it| self.shared.turns().commit_reaches(point, it, turns));
        Box::pin(async move {
            if is_interrupted {
                self.shared.next_step().await;
            }
        })
    }
}

impl DatabaseProbe for SqlProbe {
    fn feeds(&self) -> Arc<dyn FeedProbe> {
        self.feeds.clone()
    }

    fn commits(&self, turns: &[u64]) -> BoxFuture<'_, ()> {
        self.reach(Point::BeforeCommit, turns)
    }

    fn committed(&self, turns: &[u64]) -> BoxFuture<'_, ()> {
        self.reach(Point::Commit, turns)
    }
}
