//! A member of a cluster.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::task::AbortHandle;
use tokio::time::Instant;
use umbel_actors::__private::Erased;
use umbel_actors::__private::stages::Stage;
use umbel_actors::__private::task;
use umbel_actors::{
    Address, AskError, RactorActor, ShutdownReport, SpawnError, SpawnOptions, System,
};

use crate::builder::NodeBuilder;
use crate::certs::{CertsError, Credentials};
use crate::config::NodeConfig;
use crate::context::NodeContext;
use crate::coordinator::Coordinate;
use crate::coordinator::farewell;
use crate::extension::{ExtendError, Extension, ExtensionHandle};
use crate::lane::{OpenAsks, Unsent};
use crate::protocol::{InterestView, NodeId, PeersView, RegistryView};
use crate::transport::Transport;

/// A member of a cluster: a [`System`] whose actors can reach, and be reached from, the other
/// nodes.
///
/// Cheap to clone. Stop it with [`Node::leave`]. Dropping the last handle does not stop it.
///
/// ```no_run
/// # use serde::{Deserialize, Serialize};
/// # use umbel::{Actor, Message, Reply};
/// # #[derive(Message, Serialize, Deserialize)]
/// # #[message(remote)]
/// # struct Hello(String, Reply<String>);
/// # async fn two(greeter: impl Actor<Message = Hello>) -> Result<(), Box<dyn std::error::Error>> {
/// use umbel::Node;
///
/// let node = Node::dev("a").listen("127.0.0.1:7401").start().await?;         // one process
/// let greeter = node.system().start(greeter).await?;
/// node.register("greeter", &greeter).await?;
///
/// let node = Node::dev("b").join(["127.0.0.1:7401"]).start().await?;         // another
/// let greeter = node.follow::<Hello>("greeter");
/// println!("{}", greeter.ask(|reply| Hello("Ada".into(), reply)).await?);
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Node {
    inner: Arc<Erased<Inner>>,
}

struct Inner {
    context: Arc<NodeContext>,
    transport: Arc<dyn Transport>,
    coordinator: Address<Coordinate>,
    acceptor: Option<AbortHandle>,
}

impl Node {
    /// Returns a builder for a development node. It joins the cluster `dev` with a certificate from
    /// this user's development authority, and is reachable on loopback only.
    pub fn dev(name: &str) -> NodeBuilder {
        NodeBuilder::dev(name)
    }

    /// Returns a builder for a production node. Give it credentials, an address to listen on, and
    /// nodes to join. Without an address it can only dial: see [`NodeBuilder::listen`].
    pub fn builder() -> NodeBuilder {
        NodeBuilder::default()
    }

    pub(crate) fn new(
        context: Arc<NodeContext>,
        transport: Arc<dyn Transport>,
        coordinator: Address<Coordinate>,
        acceptor: Option<AbortHandle>,
    ) -> Self {
        Self { inner: Arc::new(Box::new(Inner { context, transport, coordinator, acceptor })) }
    }

    pub(crate) fn context(&self) -> &Arc<NodeContext> {
        &self.inner.context
    }

    /// Returns the machine of a simulated node.
    #[doc(hidden)]
    #[must_use]
    pub fn simulation(&self) -> Option<&dyn crate::simulation::Simulation> {
        self.inner.transport.simulation()
    }

    /// Returns the node's name and current incarnation.
    ///
    /// The incarnation changes if the cluster declares the node down while it is unreachable: see
    /// [`MemberChange::Renewed`](crate::MemberChange::Renewed).
    #[must_use]
    pub fn id(&self) -> NodeId {
        NodeId::clone(&self.inner.context.me())
    }

    /// Returns the configuration that the node was started with.
    #[must_use]
    pub fn config(&self) -> &NodeConfig {
        &self.inner.context.config
    }

    /// Returns the address that other nodes dial, with the actual port. Returns `None` if the node
    /// does not listen.
    #[must_use]
    pub fn address(&self) -> Option<String> {
        self.inner.context.listen().map(|endpoint| endpoint.to_string())
    }

    /// Returns the system that the node's actors run in.
    #[must_use]
    pub fn system(&self) -> &System {
        &self.inner.context.system
    }

    /// Starts an unsupervised actor on this node: see [`System::spawn`].
    ///
    /// # Errors
    /// Returns a [`SpawnError`] if the actor did not start.
    pub async fn spawn<A: RactorActor>(
        &self,
        actor: A,
        arguments: A::Arguments,
    ) -> Result<Address<A::Msg>, SpawnError> {
        self.system().spawn(actor, arguments).await
    }

    /// Starts an unsupervised actor on this node with options: see [`System::spawn_with`].
    ///
    /// # Errors
    /// Returns a [`SpawnError`] if the actor did not start.
    pub async fn spawn_with<A: RactorActor>(
        &self,
        options: SpawnOptions,
        actor: A,
        arguments: A::Arguments,
    ) -> Result<Address<A::Msg>, SpawnError> {
        self.system().spawn_with(options, actor, arguments).await
    }

    /// Returns the other nodes that are linked with this one, ordered by name.
    #[must_use]
    pub fn linked(&self) -> Vec<NodeId> {
        self.inner.context.linked()
    }

    /// Waits until the linked nodes differ from `known`, an earlier result of [`Node::linked`], and
    /// returns them.
    pub async fn links_changed(&self, known: &[NodeId]) -> Vec<NodeId> {
        let mut changes = self.inner.context.links_changed();
        loop {
            let linked = self.linked();
            if linked != known {
                return linked;
            }
            // The sender is owned by `self`, so this cannot fail.
            let _ = changes.changed().await;
        }
    }

    /// Waits until at least `count` other nodes are linked. Returns `false` if `deadline` expires
    /// first.
    pub async fn wait_for_peers(&self, count: usize, deadline: Duration) -> bool {
        let linked = async {
            let mut changes = self.inner.context.links_changed();
            while self.linked().len() < count {
                // The sender is owned by `self`, so this cannot fail.
                let _ = changes.changed().await;
            }
        };
        tokio::time::timeout(deadline, linked).await.is_ok()
    }

    /// Returns the state of every peer and seed.
    ///
    /// # Errors
    /// Returns an [`AskError`] if the node is stopping.
    pub async fn peers(&self) -> Result<PeersView, AskError> {
        self.inner.coordinator.ask(Coordinate::View).await
    }

    /// Returns all registry entries that this node currently knows.
    #[must_use]
    pub fn registry_view(&self) -> RegistryView {
        self.inner.context.with_registry(crate::protocol::Registry::view)
    }

    /// Returns all topics with subscribers that this node currently knows.
    #[must_use]
    pub fn topics_view(&self) -> InterestView {
        self.inner.context.interests.view()
    }

    /// Returns the number of pending asks on each link.
    #[must_use]
    pub fn open_asks(&self) -> BTreeMap<NodeId, OpenAsks> {
        let context = self.context();
        let of = |id: NodeId| {
            let open = context.peer(&id).open_asks();
            (id, open)
        };
        context.linked().into_iter().map(of).collect()
    }

    /// Returns how much data waits to be written to each linked node.
    #[must_use]
    pub fn unsent(&self) -> BTreeMap<NodeId, Unsent> {
        let context = self.context();
        let of = |id: NodeId| {
            let unsent = context.peer(&id).unsent();
            (id, unsent)
        };
        context.linked().into_iter().map(of).collect()
    }

    /// Returns the number of refused incoming and outgoing connections since the start, by cause.
    #[must_use]
    pub fn refusals(&self) -> BTreeMap<&'static str, u64> {
        self.inner.context.refusals.totals()
    }

    /// Returns the node's current credentials, or `None` if its transport uses none.
    #[must_use]
    pub fn credentials(&self) -> Option<Credentials> {
        self.inner.transport.credentials()
    }

    /// Replaces the credentials of the running node: its certificate, the trusted authorities and
    /// the revocation lists. They must be for the same node and cluster.
    ///
    /// Links to peers that are no longer trusted are closed before this method returns, and those
    /// peers are told the reason. All other links stay up. If the certificate changed, the node
    /// replaces the connections of every link within a few seconds to present it; no message is
    /// lost.
    ///
    /// ```no_run
    /// # async fn renew(node: umbel::Node) -> Result<(), umbel::cluster::CertsError> {
    /// use umbel::cluster::Credentials;
    ///
    /// node.rotate(Credentials::load("a.pem", "a-key.pem", "ca.pem")?).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns [`CertsError::OtherIdentity`] or [`CertsError::OtherUri`] if the credentials belong
    /// to another node, and [`CertsError::NotUsed`] if the node's transport uses no credentials.
    /// The node then keeps its current credentials.
    pub async fn rotate(&self, credentials: Credentials) -> Result<(), CertsError> {
        let before = self.credentials();
        self.inner.transport.rotate(&credentials)?;
        let is_other =
            before.is_none_or(|before| before.certificate_pem() != credentials.certificate_pem());
        // This fails only if the node is stopping, and then there are no links to update.
        let _ = self.inner.coordinator.ask(|done| Coordinate::Rotated { is_other, done }).await;
        Ok(())
    }

    /// Replaces the node's revocation lists by those in `file`. Links to peers on one of the lists
    /// are closed, and their connections are refused from then on.
    ///
    /// This is [`Node::rotate`] with [`Credentials::with_revocation_lists`].
    ///
    /// # Errors
    /// Returns a [`CertsError`] that names the file if it contains no revocation list, and
    /// [`CertsError::NotUsed`] if the node's transport uses no certificates. The node then keeps
    /// its current lists.
    pub async fn revoke(&self, file: impl AsRef<Path>) -> Result<(), CertsError> {
        let credentials = self.credentials().ok_or(CertsError::NotUsed)?;
        self.rotate(credentials.with_revocation_lists(file)?).await
    }

    /// Adds a protocol of another crate, which can then exchange packets with the linked nodes. It
    /// is removed when the last clone of its handle is dropped.
    ///
    /// # Errors
    /// Returns an [`ExtendError`] if the node has another extension of this name, or is stopping.
    pub async fn extend(
        &self,
        extension: Arc<dyn Extension>,
    ) -> Result<ExtensionHandle, ExtendError> {
        let handle = ExtensionHandle::new(extension, self.context().clone())?;
        let registration = handle.registration().clone();
        let added = self.inner.coordinator.ask(|reply| Coordinate::Extend(registration, reply));
        added.await.map_err(|_| ExtendError::Stopping)??;
        Ok(handle)
    }

    /// Returns the number of connections that this node has replaced since its start. It replaces
    /// those that it dialled itself: when they reach their age limit, and after [`Node::rotate`]
    /// with a new certificate.
    #[must_use]
    pub fn renewals(&self) -> u64 {
        self.inner.context.renewals.load(Ordering::Relaxed)
    }

    /// Leaves the cluster and shuts the node down within `deadline`, in these steps:
    ///
    /// 1. Stops accepting connections and unregisters all actors, so that other nodes no longer
    ///    find them. From now on, nothing can be registered.
    /// 2. Waits until the running asks in both directions have finished, for at most half of
    ///    `deadline`, or three quarters if asks have moved with an entity. The report counts the rest.
    /// 3. Says goodbye to all peers. Answers, messages and publications that were sent before still
    ///    arrive, in both directions. The node waits for that for half of the remaining time, or for
    ///    two seconds if that is more. A link on which nothing moves for a second is given up. That time is
    ///    30 s if the peer has answered the goodbye, because its application may be busy. Such a link's
    ///    data is lost. Asks to this node that are still pending fail with [`AskError::LinkLost`].
    /// 4. Shuts the system down as [`System::shutdown`] does, with the rest of `deadline`.
    ///
    /// Before all of that, a runtime of modules finishes its work and stops, as in [`System::shutdown`].
    ///
    /// A node with singletons or entities first moves them to other nodes, for at most half of
    /// `deadline`. The steps above share the rest. The report names those that were not handed over.
    /// The turns of durable actors can use 70 % of `deadline`, and the moves then 85 %.
    ///
    /// In a hook of one of the node's own actors, this method returns at once with an empty report,
    /// and the node leaves in the background. The actor can thus finish its work and answer. Use
    /// [`System::stopped`] in `main` to wait for the end.
    pub async fn leave(&self, deadline: Duration) -> ShutdownReport {
        let system = self.system();
        let can_wait = system.calling_actor().is_none() && !system.is_called_by_staged();
        if can_wait && system.staged(Stage::Hooks).is_empty() {
            return self.leave_and_wait(deadline).await;
        }
        // The end of a module may cancel the caller, and the leave must go on then.
        let node = self.clone();
        let leave = task::spawn(Box::pin(async move { node.leave_and_wait(deadline).await }));
        let mut report = ShutdownReport::default();
        if can_wait {
            match leave.await {
                Ok(left) => report = left,
                Err(why) => report.failed.push(format!("the leave ({why})")),
            }
        }
        report
    }

    /// Waits for the running asks, for a part of the time that is `left`. Describes those that remain.
    async fn finish_asks(&self, left: Duration) -> Vec<String> {
        let mut quiet = pin!(self.context().wait_until_quiet());
        let has_moved_asks = || self.context().owner().is_some_and(|it| it.has_moved_asks());
        if tokio::time::timeout(left / 2, &mut quiet).await.is_ok()
            || (has_moved_asks() && tokio::time::timeout(left / 4, quiet).await.is_ok())
        {
            return Vec::new();
        }
        // Other asks of this node are no work that it has accepted.
        let is_loss = |asks: &OpenAsks| asks.theirs > 0 || (asks.ours > 0 && has_moved_asks());
        let open = self.open_asks().into_iter().filter(|(_, asks)| is_loss(asks));
        let describe = |(peer, OpenAsks { ours, theirs }): (NodeId, _)| {
            format!(
                "the link with {} ({theirs} asks from it and {ours} to it had no answer)",
                peer.name
            )
        };
        open.map(describe).collect()
    }

    /// Closes all links. Describes those that have not written their messages in time.
    async fn say_goodbye(&self, within: Duration) -> Vec<String> {
        let link = |peer: NodeId| {
            let link = self.context().peer(&peer).current_link()?;
            Some((peer.name, link.data.has_unwritten(), link))
        };
        let links: Vec<_> = self.linked().into_iter().filter_map(link).collect();
        let left = self.inner.coordinator.ask_within(within, Coordinate::Leave);
        let pause = farewell::longest_pause(left).await;
        let losses = links.into_iter().filter_map(|(peer, had_unwritten, link)| {
            if link.data.has_unwritten() {
                return Some(format!("the link with {peer} (messages were not sent)"));
            }
            // A socket accepts a write although the peer has closed it.
            (had_unwritten && pause >= farewell::BUSY_TIMEOUT)
                .then(|| format!("the link with {peer} (messages may have been sent too late)"))
        });
        losses.collect()
    }

    fn leave_and_wait(&self, deadline: Duration) -> BoxFuture<'_, ShutdownReport> {
        Box::pin(async move {
            let ending = self.system().begin_end(deadline);
            let deadline = if ending.has_work() { ending.finish_work().await } else { deadline };
            let begun = Instant::now();
            let left = || deadline.saturating_sub(begun.elapsed());
            let mut losses = None;
            if let Some(owner) = self.context().owner() {
                let account = owner.account();
                owner.hand_over(deadline).await;
                losses = Some((account, owner.unmoved()));
            }
            if let Some(acceptor) = &self.inner.acceptor {
                acceptor.abort();
            }
            self.context().withdraw();
            let unanswered = self.finish_asks(left()).await;
            let farewell = (left() / 2).max(farewell::CLOSE_TIMEOUT * 2).min(left());
            let unsent = self.say_goodbye(farewell).await;
            let undelivered = self.context().backlogs.finish(left() / 2).await;
            if let Some(observer) = self.observer() {
                observer.remove_socket();
            }
            let mut report = self.system().shutdown(left()).await;
            if let Some(owner) = self.context().owner() {
                let _ = tokio::time::timeout(left(), owner.ended()).await;
            }
            report.failed.extend(unanswered);
            report.failed.extend(unsent);
            report.failed.extend(undelivered);
            if let Some((account, unmoved)) = losses {
                report.failed.extend(unmoved);
                account(&mut report);
            }
            ending.finish(&mut report).await;
            self.inner.transport.simulation().inspect(|machine| machine.left(&report));
            report
        })
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node")
            .field("id", &self.id())
            .field("address", &self.address())
            .finish_non_exhaustive()
    }
}
