//! Services and their methods.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use futures_util::future::BoxFuture;

use crate::call::CallContext;
use crate::error::CallError;
use crate::failure::Failure;
use crate::method::Method;
use crate::payload::Payload;

/// A service: methods on one value that all workers share.
///
/// A [`ServiceHost`](crate::ServiceHost) runs it, and creates a new value for each start and
/// restart.
///
/// `#[umbel::actor(service)]` implements this trait. Implement it by hand for a [health check](Self::health) in the type itself,
/// or for a method that takes [batches](HandleBatch). Each method is then a type, and callers pass a value of it
/// to [`ServiceManager::call`](crate::ServiceManager::call).
///
/// ```
/// use serde::{Deserialize, Serialize};
/// use umbel::services::{CallContext, Failure, Handle, Method, Methods, Service};
///
/// /// Asks for the price list.
/// #[derive(Clone, Serialize, Deserialize)]
/// struct Prices;
///
/// impl Method for Prices {
///     const NAME: &'static str = "prices";
///     const IDEMPOTENT: bool = true;
///     type Answer = String;
/// }
///
/// struct Catalog(std::path::PathBuf);
///
/// impl Service for Catalog {
///     fn methods(methods: Methods<Self>) -> Methods<Self> {
///         methods.on::<Prices>()
///     }
///
///     async fn health(&self) -> Result<(), Failure> {
///         self.0.metadata()?;
///         Ok(())
///     }
/// }
///
/// impl Handle<Prices> for Catalog {
///     async fn handle(&self, _: Prices, _: &CallContext) -> Result<String, Failure> {
///         Ok(std::fs::read_to_string(&self.0)?)
///     }
/// }
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a service",
    note = "`#[umbel::actor(service)]` above a plain `impl` makes it one if it is `Sync`, and all its methods take `&self`",
    note = "with `&mut self` or an interface trait it runs as an actor: start it, and pass its handle to `services::serve`"
)]
pub trait Service: Send + Sync + Sized + 'static {
    /// Registers the methods of the service.
    fn methods(methods: Methods<Self>) -> Methods<Self>;

    /// Called once, before the first request. If the service's first start fails, its host reports the error.
    /// A restart that fails is tried again without a limit, and the service is unhealthy meanwhile. One that
    /// takes over a minute is cancelled, and the next one gets twice the time.
    fn on_start(&self) -> impl Future<Output = Result<(), Failure>> + Send {
        async { Ok(()) }
    }

    /// Called once, after the last request, if the service is stopped gracefully.
    fn on_stop(&self) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Checks the health of the service. Called once after the start, before the first request, and
    /// then at regular intervals.
    ///
    /// An unhealthy service gets no requests while another instance is healthy. After several
    /// failed checks in a row, the service is restarted; the first check does not count for that.
    fn health(&self) -> impl Future<Output = Result<(), Failure>> + Send {
        async { Ok(()) }
    }
}

/// Implements one method of a service.
pub trait Handle<M: Method>: Service {
    /// Executes a request. The future is dropped if the caller stops waiting for the answer.
    ///
    /// If the method panics, the caller gets [`CallError::Panicked`], and the service continues.
    fn handle(
        &self,
        request: M,
        context: &CallContext,
    ) -> impl Future<Output = Result<M::Answer, Failure>> + Send;
}

/// Implements a method that executes several requests at once.
pub trait HandleBatch<M: Method>: Service {
    /// Executes the requests, of which there is at least one, and returns their answers in the same
    /// order. If answers are missing at the end, those requests fail with [`CallError::BadAnswer`].
    fn handle_batch(
        &self,
        requests: Vec<M>,
    ) -> impl Future<Output = Vec<Result<M::Answer, Failure>>> + Send;
}

/// The methods of a service, by name.
pub struct Methods<S> {
    by_name: BTreeMap<&'static str, usize>,
    entries: Vec<Entry<S>>,
    /// The name of a method that was registered twice.
    duplicate: Option<&'static str>,
    /// True if the methods pass their requests on to the queue of an actor.
    pub(crate) are_forwarded: bool,
}

pub(crate) struct Entry<S> {
    pub(crate) name: &'static str,
    pub(crate) execute: Execute<S>,
}

pub(crate) type Outcome = Result<Payload, CallError>;

/// The outcomes of a batch, in the order of its requests.
type Outcomes<'a> = BoxFuture<'a, Vec<Outcome>>;

pub(crate) enum Execute<S> {
    One(fn(&S, CallContext, Payload) -> BoxFuture<'_, Outcome>),
    Batch { max: usize, execute: fn(Arc<S>, Vec<Payload>) -> Outcomes<'static> },
}

impl<S: Service> Methods<S> {
    pub(crate) fn of_service() -> Self {
        S::methods(Self {
            by_name: BTreeMap::new(),
            entries: Vec::new(),
            duplicate: None,
            are_forwarded: false,
        })
    }

    /// Adds a method. A service with two methods of the same name fails to start.
    #[must_use]
    pub fn on<M: Method>(self) -> Self
    where
        S: Handle<M>,
    {
        self.add(Entry { name: M::NAME, execute: Execute::One(execute_one::<S, M>) })
    }

    /// Adds a method that executes up to `max` requests at once (at least one). A free worker takes
    /// the requests that are already waiting; it does not wait for more.
    #[must_use]
    pub fn on_batch<M: Method>(self, max: usize) -> Self
    where
        S: HandleBatch<M>,
    {
        let execute = Execute::Batch { max: max.max(1), execute: execute_batch::<S, M> };
        self.add(Entry { name: M::NAME, execute })
    }

    pub(crate) fn add(mut self, entry: Entry<S>) -> Self {
        if self.by_name.insert(entry.name, self.entries.len()).is_some() {
            self.duplicate = Some(entry.name);
        }
        self.entries.push(entry);
        self
    }

    /// Returns a name that was registered twice.
    pub(crate) fn duplicate(&self) -> Option<&'static str> {
        self.duplicate
    }

    pub(crate) fn index(&self, name: &str) -> Option<usize> {
        self.by_name.get(name).copied()
    }

    pub(crate) fn entry(&self, index: usize) -> &Entry<S> {
        &self.entries[index]
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.by_name.keys().map(ToString::to_string).collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }
}

impl<S> fmt::Debug for Methods<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.by_name.keys()).finish()
    }
}

fn execute_one<S: Handle<M>, M: Method>(
    service: &S,
    context: CallContext,
    request: Payload,
) -> BoxFuture<'_, Outcome> {
    Box::pin(async move {
        let request = request.take::<M>().map_err(bad_request::<M>)?;
        to_outcome::<M>(
            umbel_actors::__simulated!(
                lazy: About::of::<S>(std::any::type_name::<S>(), M::NAME),
                service.handle(request, &context)
            )
            .await,
        )
    })
}

fn execute_batch<S: HandleBatch<M>, M: Method>(
    service: Arc<S>,
    requests: Vec<Payload>,
) -> Outcomes<'static> {
    Box::pin(async move {
        let mut outcomes: Vec<Option<Outcome>> = Vec::with_capacity(requests.len());
        let mut valid = Vec::with_capacity(requests.len());
        for request in requests {
            match request.take::<M>() {
                Ok(request) => {
                    valid.push(request);
                    outcomes.push(None);
                }
                Err(why) => outcomes.push(Some(Err(bad_request::<M>(why)))),
            }
        }
        let answers = match valid.is_empty() {
            true => Vec::new(),
            false => {
                umbel_actors::__simulated!(
                    lazy: About::of::<S>(std::any::type_name::<S>(), M::NAME),
                    service.handle_batch(valid)
                )
                .await
            }
        };
        let mut answers = answers.into_iter().map(to_outcome::<M>);
        let next = |outcome: Option<Outcome>| {
            outcome.or_else(|| answers.next()).unwrap_or_else(|| {
                let why = "the batch returned no answer for this request".into();
                Err(CallError::BadAnswer { why })
            })
        };
        outcomes.into_iter().map(next).collect()
    })
}

pub(crate) fn bad_request<M: Method>(why: impl fmt::Display) -> CallError {
    CallError::BadRequest { method: M::NAME.into(), why: why.to_string() }
}

fn to_outcome<M: Method>(answer: Result<M::Answer, Failure>) -> Outcome {
    answer.map(Payload::answer).map_err(CallError::Failed)
}
