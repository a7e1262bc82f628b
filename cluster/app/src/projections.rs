//! Projections that a module owns.

mod handle;

use std::future::pending;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use umbel_actors::__private::stages::{Deadline, Stage, Staged};
use umbel_actors::__private::task;
use umbel_actors::System;
use umbel_database::sqlx::AnyConnection;
use umbel_durable::__private::{Apply, Follower};
use umbel_durable::sql::{ProjectError, SqlStore};
use umbel_durable::{self as durable, Durable, Page, StoreError};
use umbel_services::Failure;

pub use self::handle::CaughtUpError;
use self::handle::Handle;
pub(crate) use self::handle::allow_waits;
use crate::app::App;
use crate::catalog::{self, Comparison, Entry};
use crate::modules::Registration;
use crate::modules::part::Part;

/// The pause after a reader could not be prepared.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The function of a projection, as for [`SqlStore::follow`].
///
/// Each `async fn(&mut AnyConnection, &Page) -> Result<(), durable::Failure>` implements this trait. So does an async
/// closure that can be cloned, and that names the types of its parameters:
/// `async |connection: &mut AnyConnection, page: &Page| { .. }`.
pub trait Projection: Clone + Send + Sync + 'static {
    /// Calls the function.
    #[doc(hidden)]
    fn apply_page<'a>(
        &self,
        connection: &'a mut AnyConnection,
        page: &'a Page,
    ) -> BoxFuture<'a, Result<(), durable::Failure>>;
}

impl<P: for<'a> FnWithExplicitParameterTypes<'a> + Clone + Send + Sync + 'static> Projection for P {
    fn apply_page<'a>(&self, connection: &'a mut AnyConnection, page: &'a Page) -> Applied<'a> {
        self.clone().boxed_call(connection, page)
    }
}

type Applied<'a> = BoxFuture<'a, Result<(), durable::Failure>>;

/// A function whose future is `Send`, which a bound with `AsyncFn` cannot require.
///
/// The name is advice: for a closure without types, the compiler only reports that this trait is "not general enough".
trait FnWithExplicitParameterTypes<'a> {
    fn boxed_call(self, connection: &'a mut AnyConnection, page: &'a Page) -> Applied<'a>;
}

/// Requires that `T` is the result of a projection. The compiler gives advice for a missing trait, but not for a wrong
/// `Output`. `T` is not `Self`, so that the compiler infers a closure's result from the only implementation.
#[diagnostic::on_unimplemented(
    message = "a projection must return `Result<(), umbel::durable::Failure>`",
    note = "its error is `umbel::durable::Failure`, and not the `Failure` of services and modules"
)]
trait PageResult<T> {
    fn of(output: T) -> Result<(), durable::Failure>;
}

impl PageResult<Result<(), durable::Failure>> for () {
    fn of(output: Result<(), durable::Failure>) -> Result<(), durable::Failure> {
        output
    }
}

impl<'a, P, F> FnWithExplicitParameterTypes<'a> for P
where
    P: FnOnce(&'a mut AnyConnection, &'a Page) -> F,
    F: Future + Send + 'a,
    (): PageResult<F::Output>,
{
    fn boxed_call(self, connection: &'a mut AnyConnection, page: &'a Page) -> Applied<'a> {
        let output = self(connection, page);
        Box::pin(async { <()>::of(output.await) })
    }
}

/// The function of a projection, with its work outside the transactions.
pub(crate) trait Reader: Apply {
    /// Runs before the first step, each time the module begins to serve. So a failed load stores nothing.
    fn prepare(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async { Ok(()) })
    }

    /// Runs after each search for events, and after the commit of their page.
    fn after_step(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

/// A function of the program.
struct Plain<P>(P);

/// A projection of one instance of a module. Two instances may run together, as two nodes may.
struct Owned {
    app: App,
    system: System,
    store: SqlStore,
    kind: &'static str,
    name: String,
    reader: Arc<dyn Reader>,
    handle: Arc<Handle>,
    comparison: Comparison,
    task: Mutex<Option<Task>>,
    /// Set if the database was closed. After any other error the projection keeps trying, and its module goes on.
    failure: watch::Sender<Option<Failure>>,
}

/// The task of a projection. Dropping it undoes the page in progress.
struct Task {
    /// The task ends after its page when this is dropped.
    running: Option<oneshot::Sender<()>>,
    ended: Shared<BoxFuture<'static, ()>>,
    abort: AbortHandle,
}

/// Adds the projection `name` of the kind `A` to a module.
pub(crate) fn register<A: Durable>(
    module: &mut Registration,
    name: &str,
    apply: impl Projection,
) -> Result<(), Failure> {
    catalog::declare(&App::of(module)?, module, Entry::projection(A::KIND, name));
    add(module, A::KIND, name, Arc::new(Plain(apply)))
}

/// Adds a projection with any reader to a module.
pub(crate) fn add(
    module: &mut Registration,
    kind: &'static str,
    name: &str,
    reader: Arc<dyn Reader>,
) -> Result<(), Failure> {
    let app = App::of(module)?;
    app.require_database()?;
    let owned = Arc::new(Owned {
        system: module.system().clone(),
        store: app.store().clone(),
        kind,
        name: name.to_owned(),
        reader,
        handle: Handle::of(&app, kind, name),
        comparison: Comparison::of(&app, module),
        task: Mutex::default(),
        failure: watch::Sender::new(None),
        app,
    });
    owned.follower()?;
    module.system().add_staged(Arc::<Owned>::downgrade(&owned));
    module.part(owned);
    Ok(())
}

impl<P: Projection> Apply for Plain<P> {
    fn apply<'a>(&'a self, connection: &'a mut AnyConnection, page: &'a Page) -> Applied<'a> {
        let applied = AssertUnwindSafe(async move { self.0.apply_page(connection, page).await });
        let panicked = |_| Err(durable::Failure::new("the function has panicked"));
        Box::pin(applied.catch_unwind().map(move |it| it.unwrap_or_else(panicked)))
    }
}

impl<P: Projection> Reader for Plain<P> {}

impl Owned {
    fn follower(&self) -> Result<Follower, ProjectError> {
        Follower::new(self.store.clone(), self.kind, &self.name, self.reader.clone())
    }

    fn spawn(&self) -> Task {
        let (running, stopped) = oneshot::channel();
        let (reader, handle) = (self.reader.clone(), self.handle.clone());
        let following = follow(self.name.clone(), self.follower(), reader, handle, stopped);
        let failure = self.failure.clone();
        let task = task::spawn(Box::pin(async move {
            if let Err(why) = following.await {
                failure.send_replace(Some(Failure::new(why.to_string())));
            }
        }));
        let abort = task.abort_handle();
        Task { running: Some(running), ended: task.map(drop).boxed().shared(), abort }
    }
}

async fn follow(
    name: String,
    follower: Result<Follower, ProjectError>,
    reader: Arc<dyn Reader>,
    handle: Arc<Handle>,
    mut stopped: oneshot::Receiver<()>,
) -> Result<(), ProjectError> {
    let mut follower = follower?;
    let mut has_warned = false;
    while let Err(why) = reader.prepare().await {
        if !std::mem::replace(&mut has_warned, true) {
            tracing::warn!(target: "umbel", name, %why, "a projection waits for the database");
        }
        if timeout(RETRY_AFTER, &mut stopped).await.is_ok() {
            return Ok(());
        }
    }
    loop {
        // A request that begins to wait during the step may need a further one.
        let mut wanted = handle.wanted.subscribe();
        let pause = follower.step().await?;
        handle.stepped.send_replace(());
        reader.after_step().await;
        let is_healthy = !follower.has_failed();
        tokio::select! {
            biased;
            _ = &mut stopped => return Ok(()),
            _ = wanted.changed(), if is_healthy => {}
            () = sleep(pause) => {}
        }
    }
}

impl Part for Owned {
    fn name(&self) -> String {
        format!("projection/{}", self.name)
    }

    fn start(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            if self.failure.send_replace(None).is_some() {
                *self.task.lock() = None;
            }
            Ok(())
        })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), Failure>> {
        allow_waits(&self.app);
        Box::pin(self.comparison.before_work())
    }

    fn serve(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let mut task = self.task.lock();
            if task.as_ref().is_none_or(|it| it.running.is_none()) && !self.system.is_ending() {
                *task = Some(self.spawn());
            }
        })
    }

    fn retired(&self) -> BoxFuture<'_, ()> {
        self.pause()
    }

    fn pause(&self) -> BoxFuture<'_, ()> {
        match &mut *self.task.lock() {
            Some(task) => {
                task.running = None;
                Box::pin(task.ended.clone())
            }
            None => Box::pin(async {}),
        }
    }

    fn stop(&self, until: Instant) -> BoxFuture<'_, Vec<String>> {
        Box::pin(async move {
            let is_late = timeout_at(until, self.pause()).await.is_err();
            let cut_off = self.task.lock().take().filter(|_| is_late);
            let loss = |_| {
                format!("the projection `{}` was cut off, and continues at its cursor", self.name)
            };
            Vec::from_iter(cut_off.map(loss))
        })
    }

    fn failed(&self) -> BoxFuture<'_, Failure> {
        Box::pin(async move {
            let mut failures = self.failure.subscribe();
            let failure = failures.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
            match failure {
                Some(failure) => failure,
                None => pending().await,
            }
        })
    }
}

impl Staged for Owned {
    fn stages(&self) -> &'static [Stage] {
        &[Stage::StoredWork]
    }

    fn stop(self: Arc<Self>, _: Stage, deadline: Deadline) -> BoxFuture<'static, Vec<String>> {
        Box::pin(async move { Part::stop(&*self, deadline.work).await })
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.abort.abort();
    }
}
