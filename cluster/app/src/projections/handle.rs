//! The handle by which a request waits until a projection has caught up.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use umbel_derive::DebugAsDisplay;
use umbel_durable::__private::{Goal, Standing};
use umbel_durable::{REQUEST_DEADLINE, StoreError};

use crate::app::App;

/// The interval at which a request looks for the work of other nodes.
const POLL: Duration = Duration::from_millis(100);

/// The reason why [`App::caught_up`] has stopped waiting. The events stay stored, and the projection may apply them later.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum CaughtUpError {
    /// No module of this node has a projection of this name, and the database lists none that is followed.
    #[error("there is no projection {0:?}: use the name under which it is registered")]
    NotFound(String),
    /// The projection keeps failing, and needs a repair or a skip.
    #[error("the projection {name:?} is stalled: {why}")]
    #[non_exhaustive]
    Stalled {
        /// The name of the projection.
        name: String,
        /// Its stored error, as `umbel status` shows it.
        why: String,
    },
    /// The projection of this name is too slow, is still rebuilding, or runs on no node.
    #[error("the projection {0:?} has not caught up within {REQUEST_DEADLINE:?}")]
    TimedOut(String),
    /// The application is starting, and its projections begin only after the `on_startup` of all modules.
    #[error(
        "projections do not run before the application has started: wait in a task, and not in `on_startup`"
    )]
    Starting,
    /// The database has failed. Call again.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The signals between the requests of this node and its tasks of one projection.
pub(super) struct Handle {
    /// Changes when a request waits, which ends the pause of an idle task.
    pub(super) wanted: watch::Sender<()>,
    /// Changes after each step of a task.
    pub(super) stepped: watch::Sender<()>,
}

/// The handles of an application, by the name and the kind of their projections.
#[derive(Default)]
struct Handles(Mutex<BTreeMap<(String, &'static str), Weak<Handle>>>);

/// True once the `on_startup` of the first modules has returned.
#[derive(Default)]
struct HasStarted(AtomicBool);

/// Lets requests wait for projections from now on.
pub(crate) fn allow_waits(app: &App) {
    app.state::<HasStarted>().0.store(true, Ordering::Release);
}

impl App {
    /// Waits until a projection has applied all events that were committed before this call, for at most 30 s.
    ///
    /// Call it before a query that must see an earlier call of an actor, outside any transaction and `on_startup`. It works on each
    /// node, whichever one runs the projection. If several kinds have a projection of this name, it waits for all that
    /// this node runs. On a node that runs none, it waits for all that have ever run and are not retired.
    ///
    /// # Errors
    /// Returns a [`CaughtUpError`]. In a route, `?` gives the status 500 for a wrong name or a stalled projection, and
    /// otherwise 504.
    pub async fn caught_up(&self, name: &str) -> Result<(), CaughtUpError> {
        let late = |_| Err(CaughtUpError::TimedOut(name.to_owned()));
        timeout(REQUEST_DEADLINE, self.catching_up(name)).await.unwrap_or_else(late)
    }

    /// Returns the wait in a box, so that it is compiled here and not in each program that awaits it.
    fn catching_up<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), CaughtUpError>> {
        Box::pin(async move {
            let mut kinds = self.state::<Handles>().named(name);
            // The wait would pass as long as no event is pending, and then fail each start.
            let is_own = self.is_alone() || !kinds.is_empty();
            if is_own && !self.state::<HasStarted>().0.load(Ordering::Acquire) {
                return Err(CaughtUpError::Starting);
            }
            if kinds.is_empty() {
                for kind in Goal::kinds(self.store(), name).await? {
                    kinds.push((kind, None));
                }
            }
            if kinds.is_empty() {
                return Err(CaughtUpError::NotFound(name.to_owned()));
            }
            for (kind, handle) in kinds {
                let goal = Goal::now(self.store(), &kind).await?;
                reach(&goal, name, handle.as_deref()).await?;
            }
            Ok(())
        })
    }
}

/// Waits until the stored cursor has reached a goal. The handle only shortens that wait.
async fn reach(goal: &Goal<'_>, name: &str, handle: Option<&Handle>) -> Result<(), CaughtUpError> {
    loop {
        // The subscription precedes the read, so that it misses no step.
        let stepped = handle.map(|it| it.stepped.subscribe());
        match goal.standing(name).await? {
            Standing::Reached => return Ok(()),
            Standing::Stalled(why) => {
                return Err(CaughtUpError::Stalled { name: name.to_owned(), why });
            }
            Standing::Behind => {}
        }
        match handle.zip(stepped) {
            Some((handle, mut stepped)) => {
                handle.wanted.send_replace(());
                let _ = timeout(POLL, stepped.changed()).await;
            }
            None => sleep(POLL).await,
        }
    }
}

impl Handle {
    /// Returns the handle of a projection. The instances of a module share it during a reload.
    pub(super) fn of(app: &App, kind: &'static str, name: &str) -> Arc<Self> {
        let handles = app.state::<Handles>();
        let mut handles = handles.0.lock();
        handles.retain(|_, it| it.strong_count() > 0);
        let slot = handles.entry((name.to_owned(), kind)).or_default();
        let handle = slot.upgrade().unwrap_or_else(|| {
            Arc::new(Self { wanted: watch::Sender::new(()), stepped: watch::Sender::new(()) })
        });
        *slot = Arc::downgrade(&handle);
        handle
    }
}

impl Handles {
    /// Returns each kind whose projection of this name a module has, with its handle.
    fn named(&self, name: &str) -> Vec<(String, Option<Arc<Handle>>)> {
        let mut kinds = Vec::new();
        for ((projection, kind), handle) in self.0.lock().iter() {
            if projection == name
                && let Some(handle) = handle.upgrade()
            {
                kinds.push(((*kind).to_owned(), Some(handle)));
            }
        }
        kinds
    }
}

impl From<CaughtUpError> for umbel_http::Problem {
    fn from(why: CaughtUpError) -> Self {
        match why {
            CaughtUpError::NotFound(_)
            | CaughtUpError::Starting
            | CaughtUpError::Stalled { .. } => Self::internal(why),
            // The request may have written before it waited, so 503 would invite a repetition.
            CaughtUpError::TimedOut(_) | CaughtUpError::Store(_) => {
                Self::from(umbel_durable::DurableError::Unknown(why.to_string()))
                    .detail("the data is not up to date yet")
            }
        }
    }
}
