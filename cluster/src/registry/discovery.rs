//! A live view of the actors that match a query.

use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures_util::Stream;
use umbel_actors::{Message, RemoteMessage};

use super::instance::Instance;
use super::live_instances::LiveInstances;
use super::pick::{Candidate, Pick};
use crate::context::NodeContext;
use crate::protocol::Query;

/// A live view of the actors that match a [`Query`], created by
/// [`Node::discovery`](crate::Node::discovery).
///
/// ```no_run
/// # use serde::{Deserialize, Serialize};
/// # use umbel::{Message, Reply};
/// # #[derive(Message, Serialize, Deserialize)]
/// # #[message(remote)]
/// # enum Order { Count(Reply<u64>) }
/// # async fn shop(node: umbel::Node) -> Result<(), Box<dyn std::error::Error>> {
/// use umbel::cluster::{ByKey, Query, RoundRobin};
///
/// let mut orders = node.discovery::<Order>(Query::name("orders").tag("eu"));
/// let mut turns = RoundRobin::default();
/// if let Some(instance) = orders.pick(&mut turns) {
///     println!("{} has {}", instance.node, instance.address.ask(Order::Count).await?);
/// }
/// let of_ada = orders.pick(&mut ByKey(b"ada"));
/// # Ok(())
/// # }
/// ```
pub struct Discovery<M: RemoteMessage> {
    reported: LiveInstances<M>,
    /// The view that [`Self::pick`] uses. It is always current, while `reported` ends with the last
    /// change that was returned.
    pick_view: Option<Box<PickView<M>>>,
}

struct PickView<M: RemoteMessage> {
    live: LiveInstances<M>,
    candidates: Vec<Candidate>,
}

/// A change among the actors that match a query.
#[non_exhaustive]
pub enum Change<M: Message> {
    /// The actor was registered, or is healthy again.
    Added(Instance<M>),
    /// The actor's tags or metadata changed. If the query includes unhealthy actors, its health may
    /// have changed instead. A change of the load alone is not reported.
    Changed(Instance<M>),
    /// The actor or its node stopped, the actor is not healthy at the moment, or it no longer
    /// matches the query.
    Removed(Instance<M>),
}

impl<M: RemoteMessage> Discovery<M> {
    pub(super) fn new(context: Arc<NodeContext>, query: Query) -> Self {
        Self { reported: LiveInstances::new(context, query), pick_view: None }
    }

    /// Returns the actors as of the last reported change, ordered by node and age.
    #[must_use]
    pub fn instances(&self) -> &[Instance<M>] {
        &self.reported.instances
    }

    /// Waits for the next change and applies it to [`Self::instances`]. Cancel safe: no change is
    /// lost.
    ///
    /// The reported changes always lead to the current state. If more than 1,024 changes are
    /// unread, they are replaced by the differences between the old and the current state.
    pub async fn changed(&mut self) -> Change<M> {
        poll_fn(|cx| self.poll_changed(cx)).await
    }

    /// Picks one of the current actors with a load-balancing policy. Returns `None` if there is
    /// none, for example while the only one restarts. [`Node::resolve`](crate::Node::resolve) waits
    /// for one instead.
    ///
    /// The choice may be based on newer information than [`Self::instances`]. It does not consume
    /// changes of [`Self::changed`].
    pub fn pick(&mut self, policy: &mut (impl Pick + ?Sized)) -> Option<&Instance<M>> {
        let pick_view = self.pick_view.get_or_insert_with(|| {
            let live = self.reported.fresh();
            let candidates = candidates(&live);
            Box::new(PickView { live, candidates })
        });
        let mut cx = Context::from_waker(Waker::noop());
        let mut is_new = false;
        while pick_view.live.poll_change(&mut cx).is_ready() {
            is_new = true;
        }
        if is_new {
            pick_view.candidates = candidates(&pick_view.live);
        }
        let system = &pick_view.live.context().system;
        let picked = policy.pick(&pick_view.candidates, &mut || system.random())?;
        pick_view.live.instances.get(picked)
    }

    /// Returns an endless stream that yields each current actor as [`Change::Added`], and then each
    /// change.
    #[must_use]
    pub fn into_changes(self) -> Changes<M> {
        let begin = self.reported.instances.iter().cloned().collect();
        Changes { begin, discovery: self }
    }

    fn poll_changed(&mut self, cx: &mut Context<'_>) -> Poll<Change<M>> {
        loop {
            if let Some(change) = std::task::ready!(self.reported.poll_change(cx)) {
                return Poll::Ready(change);
            }
        }
    }
}

fn candidates<M: RemoteMessage>(live: &LiveInstances<M>) -> Vec<Candidate> {
    let me = live.context().me();
    live.instances.iter().map(|it| it.candidate(it.node == *me)).collect()
}

/// A stream of the current actors and then each change, created by [`Discovery::into_changes`].
pub struct Changes<M: RemoteMessage> {
    begin: VecDeque<Instance<M>>,
    discovery: Discovery<M>,
}

impl<M: RemoteMessage> Stream for Changes<M> {
    type Item = Change<M>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Change<M>>> {
        let this = self.get_mut();
        match this.begin.pop_front() {
            Some(instance) => Poll::Ready(Some(Change::Added(instance))),
            None => this.discovery.poll_changed(cx).map(Some),
        }
    }
}

/// Written by hand because a derived one would require `M: Debug`.
impl<M: Message> fmt::Debug for Change<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (what, instance) = match self {
            Self::Added(instance) => ("Added", instance),
            Self::Changed(instance) => ("Changed", instance),
            Self::Removed(instance) => ("Removed", instance),
        };
        f.debug_tuple(what).field(instance).finish()
    }
}

impl<M: RemoteMessage> fmt::Debug for Discovery<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Discovery")
            .field("query", self.reported.query())
            .field("instances", &self.reported.instances)
            .finish_non_exhaustive()
    }
}

impl<M: RemoteMessage> fmt::Debug for Changes<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Changes").field(&self.discovery).finish()
    }
}
