//! The way from a node to the holders of durable actors.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use umbel_actors::__private::task;
use umbel_actors::{AskError, System};
use umbel_durable::__private::{
    Cluster, Hint, HintTopics, Holder, Inbox, Outcome, Received, Request,
};
use umbel_durable::store::{Deployment, SHARDS, shard_of};
use umbel_durable::{DurableError, Failover, Home, StartError, Store};
use umbel_ownership::__private::{
    DATABASE, MovingHolder, NodeId, compare_database, fail_early, hears, held_shards, holder_of,
    holder_replaced, lease_returns, require_database, set_jobs, watch_database, withdraw_entities,
};
use umbel_ownership::{Entities, EntityOptions, Ownership, OwnershipError};

use crate::durable::comparison::{self, Comparison};
use crate::durable::hints::Hints;
use crate::durable::jobs::{self, Turns};
use crate::durable::marks::StoreMarks;
use crate::durable::shard::{Keys, Shard, ToShard};

/// Minimum time between two searches that hints cause for a kind that no node runs.
const SEARCH_INTERVAL: Duration = Duration::from_secs(5);

/// Time for which a tell waits for the leader, to find its kind.
const TELL_FINDS_WITHIN: Duration = Duration::from_millis(500);

/// The same for feeds, which poll until they have found it.
const FEED_FINDS_WITHIN: Duration = Duration::from_secs(1);

/// Pause after a declaration that has failed for this node's database.
const REFUSAL_PAUSE: Duration = Duration::from_secs(5);

/// The end of the reason for which a tell has failed on a node whose store differs.
const OTHER_DATABASE: &str =
    "; this node cannot store the tell, because the holders have another database";

/// The form in which an `Ownership` is a [`Home`] of durable actors.
#[derive(Debug)]
#[non_exhaustive]
pub struct OnCluster;

#[derive(Clone)]
struct Nodes {
    owned: Ownership,
    keys: Keys,
    runtime: Handle,
    hints: Arc<Hints>,
    known: Arc<Mutex<Known>>,
}

#[derive(Default)]
struct Known {
    kinds: BTreeMap<&'static str, Entities<Shard>>,
    searched: BTreeMap<&'static str, Instant>,
    /// The kinds whose declaration has begun, and has not accepted this node's database.
    undeclared: BTreeSet<&'static str>,
    /// The kinds that the cluster has accepted on this store.
    hosted: BTreeSet<&'static str>,
    /// The tasks that repeat a declaration.
    repeating: BTreeMap<&'static str, JoinHandle<()>>,
    comparisons: BTreeMap<&'static str, Arc<Comparison>>,
    /// The ownership checks the store until this is dropped.
    _watch: Option<Arc<dyn Any + Send + Sync>>,
}

impl Home<OnCluster> for Ownership {
    fn parts(&self) -> (System, Deployment, Option<Arc<dyn Cluster>>) {
        let nodes = Nodes {
            owned: self.clone(),
            keys: Keys::new(),
            runtime: Handle::current(),
            hints: Hints::new(self.clone()).into(),
            known: Arc::default(),
        };
        let deployment =
            if self.is_dev() { Deployment::Development } else { Deployment::Production };
        (self.node().system().clone(), deployment, Some(Arc::new(nodes)))
    }
}

impl Nodes {
    /// Returns the verdict on this node's store for a kind, or else that for any other kind.
    fn differs(&self, kind: &str) -> bool {
        let Known { comparisons, hosted, .. } = &*self.known.lock();
        let own = comparisons.get(kind).and_then(|it| it.differs());
        // A kind in a second database proves nothing about one that runs on this store.
        let mut others =
            comparisons.iter().filter(|(it, _)| !hosted.contains(kind) || hosted.contains(*it));
        own.unwrap_or_else(|| others.any(|(_, it)| it.differs() == Some(true)))
    }

    async fn find(&self, kind: &'static str) -> Result<Entities<Shard>, String> {
        if let Some(shards) = self.known.lock().kinds.get(kind) {
            return Ok(shards.clone());
        }
        fail_early(&self.owned, &name(kind));
        let found = self.owned.find_entities(&name(kind)).await.map_err(|why| why.to_string())?;
        let shards = found.ok_or_else(|| format!("no node runs the durable actors `{kind}`"))?;
        self.known.lock().kinds.insert(kind, shards.clone());
        Ok(shards)
    }

    /// Finds the shards for a request. The error is the outcome of that request.
    async fn find_for(
        &self,
        kind: &'static str,
        request: &Request,
        within: Duration,
    ) -> Result<Entities<Shard>, Outcome> {
        let within = if request.is_tell { within.min(TELL_FINDS_WITHIN) } else { within };
        let late = |_| Err("the leader of the cluster has not answered".into());
        let found = timeout(within, self.find(kind)).await.unwrap_or_else(late);
        found.map_err(|why| self.later(kind, request, why))
    }

    /// Returns the outcome of a request that no holder will handle.
    fn later(&self, kind: &str, request: &Request, mut why: String) -> Outcome {
        if request.is_tell && self.differs(kind) {
            why.push_str(OTHER_DATABASE);
        }
        Outcome::Later(why)
    }

    /// Converts the result of an ask to the outcome of its request.
    fn outcome(&self, kind: &str, request: &Request, answer: Result<Outcome, AskError>) -> Outcome {
        let later = |why| self.later(kind, request, why);
        match answer {
            Ok(outcome) => outcome,
            // These errors name the time of this attempt, which is not the caller's deadline.
            Err(AskError::TimedOut(_)) => {
                Outcome::Failed(DurableError::Unknown("no answer before the deadline".into()))
            }
            Err(AskError::NoRoom(_)) => {
                later("the actor was busy or without a reachable holder until the deadline".into())
            }
            Err(AskError::NoOwner | AskError::Restarting) => later(format!(
                "the actor has no holder: it moves, no node runs `{kind}`, or this node has no lease"
            )),
            Err(why) => {
                // The error of durable actors says itself whether the request has taken effect.
                let text = why.to_string();
                let cause = text.split("; ").next().unwrap_or_default().to_owned();
                match why.was_not_handled() {
                    true => later(cause),
                    false => Outcome::Failed(DurableError::Unknown(cause)),
                }
            }
        }
    }

    async fn declare(&self, kind: &'static str, inbox: &Arc<Inbox>) -> Result<(), OwnershipError> {
        fail_early(&self.owned, &name(kind));
        set_jobs(&self.owned, &name(kind), Arc::new(Turns(inbox.clone())));
        let options = EntityOptions::with_resources((inbox.clone(), self.keys.clone()));
        let options = options.shards(SHARDS as u16).remember(self.keys.clone()).end_with_lease();
        self.known.lock().undeclared.insert(kind);
        let shards = self.owned.entities_with(&name(kind), options).await;
        if !matches!(
            shards,
            Err(OwnershipError::Unknown | OwnershipError::Invalid { what: DATABASE, .. })
        ) {
            self.known.lock().undeclared.remove(kind);
        }
        let shards = shards?;
        self.known.lock().hosted.insert(kind);
        self.known.lock().kinds.insert(kind, shards);
        Ok(())
    }

    /// Repeats a declaration until it succeeds or cannot succeed, or until the node stops.
    async fn declare_later(self, kind: &'static str, inbox: Arc<Inbox>) {
        let mut is_refused = false;
        loop {
            if !is_refused {
                tracing::warn!(
                    target: "umbel", kind,
                    "this node takes no shards until it has compared its database with the other nodes: check that all reach it"
                );
            }
            let declared = tokio::select! {
                biased;
                () = self.owned.node().system().stopped() => return,
                declared = self.declare(kind, &inbox) => declared,
            };
            match declared {
                Ok(()) => return,
                Err(OwnershipError::Unknown) => {}
                // After a failover, the same URL can lead to the right database.
                Err(why @ OwnershipError::Invalid { what: DATABASE, .. }) => {
                    tracing::error!(target: "umbel", kind, %why, "this node takes no shards");
                    is_refused = true;
                    sleep(REFUSAL_PAUSE).await;
                }
                Err(why) => {
                    return tracing::error!(target: "umbel", kind, %why, "this node takes no shards");
                }
            }
        }
    }
}

impl HintTopics for Nodes {
    fn has_subscribers(&self, topic: &str) -> bool {
        self.hints.has_subscribers(topic)
    }

    fn publish(&self, topic: &str, hint: Hint) {
        self.hints.publish(topic, hint);
    }

    fn subscribe(&self, topic: &str) -> Result<BoxStream<'static, Received>, String> {
        self.hints.subscribe(topic)
    }

    fn hinted_shards(&self, kind: &'static str) -> BoxFuture<'_, u64> {
        Box::pin(async move {
            match timeout(FEED_FINDS_WITHIN, self.find(kind)).await {
                Ok(Ok(shards)) => self.hints.senders(&shards.holders()),
                _ => 0,
            }
        })
    }

    fn store_differs(&self, kind: &str) -> bool {
        self.differs(kind)
    }
}

impl Cluster for Nodes {
    fn host(
        &self,
        kind: &'static str,
        inbox: Arc<Inbox>,
        store: Arc<dyn Store>,
        failover: Failover,
    ) -> BoxFuture<'_, Result<(), StartError>> {
        Box::pin(async move {
            self.hints.announce();
            let marks = StoreMarks { store, kind, failover };
            require_database(&self.owned, &name(kind), Box::new(marks));
            let began = Instant::now();
            let mut declared = self.declare(kind, &inbox).await;
            while matches!(declared, Err(OwnershipError::Unknown))
                && !self.owned.has_lease()
                && lease_returns(&self.owned, began).await
            {
                declared = self.declare(kind, &inbox).await;
            }
            match declared {
                Ok(()) => Ok(()),
                // An outage of the database does not fail a start.
                Err(OwnershipError::Unknown) if self.owned.has_lease() => {
                    let task = task::spawn(Box::pin(self.clone().declare_later(kind, inbox)));
                    if let Some(earlier) = self.known.lock().repeating.insert(kind, task) {
                        earlier.abort();
                    }
                    Ok(())
                }
                Err(OwnershipError::Invalid { what: DATABASE, why }) => {
                    Err(StartError::Store(format!("cannot run the durable actors `{kind}`: {why}")))
                }
                Err(why) => Err(StartError::NotStarted { kind, why: why.to_string() }),
            }
        })
    }

    fn unhost(&self, kind: &'static str, until: Instant) -> BoxFuture<'_, Vec<String>> {
        Box::pin(async move {
            let repeating = self.known.lock().repeating.remove(kind);
            if let Some(task) = repeating {
                task.abort();
                // Until its end, the task could declare the kind again.
                let _ = task.await;
            }
            self.known.lock().undeclared.remove(kind);
            self.known.lock().hosted.remove(kind);
            withdraw_entities(&self.owned, &name(kind), SHARDS as u16, until).await
        })
    }

    fn has_other_holder(&self, kind: &str) -> bool {
        let (shards, own) = (self.known.lock().kinds.get(kind).cloned(), self.owned.node().id());
        shards.is_some_and(|it| it.holders().iter().flatten().any(|holder| holder.node != own))
    }

    fn watch_store(&self, store: Arc<dyn Store>) {
        // Without an identity, only a common kind shows that two nodes have the same database.
        let identity @ 1.. = store.identity().cast_unsigned() else { return };
        let marks = Box::new(StoreMarks { store, kind: "", failover: Failover::AfterLease });
        self.known.lock()._watch = Some(watch_database(&self.owned, identity, marks));
    }

    fn compare_store(&self, kind: &'static str, store: Arc<dyn Store>) {
        self.known.lock().comparisons.entry(kind).or_insert_with(|| {
            let new = Arc::new(Comparison::new(self.owned.clone(), store, kind, name(kind)));
            let system = self.owned.node().system().clone();
            task::spawn_on(
                &self.runtime,
                Box::pin(comparison::repeat(Arc::downgrade(&new), system)),
            );
            new
        });
    }

    fn runs_elsewhere<'a>(
        &'a self,
        kind: &'a str,
        store: Arc<dyn Store>,
    ) -> BoxFuture<'a, Option<bool>> {
        // A comparison uses only the store of these marks.
        let marks = Box::new(StoreMarks { store, kind: "", failover: Failover::AfterLease });
        Box::pin(async move {
            Some(!compare_database(&self.owned, &name(kind), SHARDS as u16, marks).await?)
        })
    }

    fn has_other_store<'a>(&'a self, kind: &'a str, within: Duration) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let comparison = self.known.lock().comparisons.get(kind).cloned();
            if let Some(comparison) = comparison {
                // Without an answer, the last verdict counts.
                let _ = timeout(within, comparison.refresh()).await;
            }
            self.differs(kind)
        })
    }

    fn doubts_store(&self) -> bool {
        !self.known.lock().undeclared.is_empty()
    }

    fn granted(&self, kind: &'static str) -> BoxFuture<'static, Vec<u8>> {
        let owned = self.owned.clone();
        Box::pin(async move {
            held_shards(&owned, &name(kind)).await.into_iter().map(|it| it as u8).collect()
        })
    }

    fn send(
        &self,
        kind: &'static str,
        request: Request,
        within: Duration,
    ) -> BoxFuture<'_, Outcome> {
        Box::pin(async move {
            let began = Instant::now();
            let shards = match self.find_for(kind, &request, within).await {
                Ok(shards) => shards,
                Err(outcome) => return outcome,
            };
            let (key, left) =
                (self.keys.of(shard_of(&request.key)), within.saturating_sub(began.elapsed()));
            let answer = ask(&shards, key, &request, left).await;
            self.outcome(kind, &request, answer)
        })
    }

    fn send_repeatable(
        &self,
        kind: &'static str,
        request: Request,
        within: Duration,
    ) -> BoxFuture<'_, Result<Outcome, Holder>> {
        Box::pin(async move {
            let began = Instant::now();
            let shards = match self.find_for(kind, &request, within).await {
                Ok(shards) => shards,
                Err(outcome) => return Ok(outcome),
            };
            let shard = shard_of(&request.key);
            let (key, left) = (self.keys.of(shard), within.saturating_sub(began.elapsed()));
            let current = || holder_of(&shards, shard.into());
            // The request cannot be the cause of a silence that has begun before it.
            let silent = current().filter(|it| !hears(&self.owned, it));
            let lost = tokio::select! {
                biased;
                answer = ask(&shards, key, &request, left) => match answer {
                    Err(AskError::LinkLost(node)) => {
                        let known = current().filter(|it| it.name.as_str() == node);
                        Some(Holder { node, incarnation: known.map(|it| it.incarnation.0) })
                    }
                    answer => return Ok(self.outcome(kind, &request, answer)),
                },
                former = holder_replaced(&shards, shard.into()) => former.as_ref().map(holder),
            };
            match lost.filter(|lost| silent.is_none_or(|it| it.name.as_str() != lost.node)) {
                Some(lost) => Err(lost),
                None => Ok(Outcome::Failed(DurableError::Unknown("its holder was lost".into()))),
            }
        })
    }

    fn hears(&self, process: &Holder) -> bool {
        self.owned.node().linked().iter().any(|it| holder(it) == *process && hears(&self.owned, it))
    }

    fn hint(&self, kind: &'static str, shard: u8) {
        let mut known = self.known.lock();
        if let Some(shards) = known.kinds.get(kind).cloned() {
            drop(known);
            // Without the hint, the holder finds the mail within a second.
            let _ = shards.try_tell(self.keys.of(shard), ToShard::Hint);
        } else if known.searched.get(kind).is_none_or(|last| last.elapsed() >= SEARCH_INTERVAL) {
            known.searched.insert(kind, Instant::now());
            let nodes = self.clone();
            task::spawn(Box::pin(async move { nodes.find(kind).await.is_ok() }));
        }
    }
}

/// Asks the entity of a shard, or its node while the shard moves.
async fn ask(
    shards: &Entities<Shard>,
    key: u16,
    request: &Request,
    within: Duration,
) -> Result<Outcome, AskError> {
    let began = Instant::now();
    let message = |reply| ToShard::Request(request.clone(), within, reply);
    let answer = shards.ask_ungated(within, key, message).await;
    if matches!(answer, Err(AskError::NoOwner))
        && let Some(holder) = MovingHolder::of(shards, shard_of(&request.key).into())
    {
        let left = within.saturating_sub(began.elapsed());
        return Box::pin(jobs::ask(holder, request, left)).await;
    }
    answer
}

fn holder(node: &NodeId) -> Holder {
    Holder { node: node.name.to_string(), incarnation: Some(node.incarnation.0) }
}

/// Returns the name of the entities of a kind.
fn name(kind: &str) -> String {
    format!("durable/{kind}")
}
