//! The work that the current task does for a module.

use crate::modules::phase::Phases;

tokio::task_local! {
    /// A task-local, because `EventBus::publish`, `Runtime::unload` and a shutdown have no parameter for their caller.
    static CURRENT: Activity;
}

/// The work that a task does for a module. An operation reads it so that it does not wait for its own caller.
pub(crate) enum Activity {
    /// The handler of an event of this topic.
    Event(&'static str),
    /// A background task or an HTTP request of the instance with these phases.
    Instance(Phases),
}

impl Activity {
    /// Runs `work` as this activity.
    pub(crate) fn run<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, work)
    }

    /// Returns the topic whose event the current task handles, or `None` outside a handler.
    pub(crate) fn handled_topic() -> Option<&'static str> {
        let topic = CURRENT.try_with(|current| match current {
            Self::Event(topic) => Some(*topic),
            Self::Instance(_) => None,
        });
        topic.ok()?
    }

    /// Returns whether the current task is a background task or an HTTP request of an instance.
    pub(crate) fn is_of(instance: &Phases) -> bool {
        CURRENT.try_with(|it| matches!(it, Self::Instance(own) if own.is_same(instance)))
            == Ok(true)
    }
}
