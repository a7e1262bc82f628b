//! Readings of a system, for the observer of a node. They contain no states, and no messages but stored dead letters.

mod census;
pub mod durable;
mod running;
mod threads;

use std::any::Any;
use std::sync::Arc;

use futures_util::future::BoxFuture;

pub use self::census::{ActorReading, Census, KindReading};
pub(crate) use self::running::{NOT_LISTED, Running};
pub(crate) use self::threads::Threads;
pub use self::threads::{Label, Marked, Occupant, ThreadsReading};

/// A table that a part of the program shows to operators.
pub trait View: Send + Sync {
    /// Passes each row to `visit`.
    fn rows(&self, visit: &mut dyn FnMut(ViewRow));

    /// Passes the rows to `visit`, except those that another table sums up.
    fn notable_rows(&self, visit: &mut dyn FnMut(ViewRow)) {
        self.rows(visit);
    }

    /// Returns the conditions that need an operator's attention. It is called once a second.
    fn troubles(&self) -> Vec<Trouble> {
        Vec::new()
    }

    /// Returns the background tasks that fail and are retried. It is called once a second.
    fn failing_tasks(&self) -> Vec<FailingTask> {
        Vec::new()
    }

    /// Reloads the subject of a row. Returns `None` if this view has nothing to reload by that name.
    fn reload(self: Arc<Self>, _name: &str) -> Option<BoxFuture<'static, Result<(), String>>> {
        None
    }

    /// Returns this view as that of durable actors, if it is one.
    fn durable(self: Arc<Self>) -> Option<Arc<dyn durable::DurableView>> {
        None
    }

    /// Carries out an operator's request, and returns its answer. Both are JSON. Returns `None` if this
    /// view takes no requests.
    fn request(self: Arc<Self>, _json: &str) -> Option<BoxFuture<'static, Result<String, String>>> {
        None
    }
}

/// A row of a [`View`].
#[derive(Debug)]
pub struct ViewRow {
    /// The name of the subject.
    pub name: String,
    /// The node of the subject, if not this one. Empty if it has none.
    pub elsewhere: Option<String>,
    /// The state, in one word.
    pub state: String,
    /// A number that grows with each new holder or instance.
    pub epoch: u64,
    /// The reason for the state or the place.
    pub reason: String,
}

/// A condition of this node that a [`View`] reports. All texts are sentences.
#[derive(Debug)]
pub struct Trouble {
    /// The name of the rule.
    pub rule: &'static str,
    /// The condition.
    pub title: String,
    /// The likely cause.
    pub cause: &'static str,
    /// The facts.
    pub evidence: String,
    /// The effect on the cluster.
    pub consequence: &'static str,
    /// The operator's next step.
    pub next: &'static str,
    /// True if an operator who asks about the database should find this condition.
    pub is_database_suspected: bool,
}

/// A background task that a [`View`] reports.
#[derive(Debug)]
pub struct FailingTask {
    /// The name of its module.
    pub module: String,
    /// The name of the task.
    pub name: String,
    /// Number of its failures in a row.
    pub failures: u64,
    /// The text of the last one.
    pub last_error: String,
}

/// The counters of a topic.
#[derive(Debug)]
pub struct TopicReading {
    /// The name of the topic.
    pub name: Arc<str>,
    /// Number of subscribers in this system.
    pub subscribers: u64,
    /// Number of publications that reached this system.
    pub published: u64,
    /// Number of copies that did not reach a subscriber.
    pub lost: u64,
}

/// A topic of any message type.
pub trait AnyTopic: Any + Send + Sync {
    /// Returns the counters.
    fn read(&self) -> TopicReading;
}
