//! Configures and starts a node.

pub(crate) mod addresses;

use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use thiserror::Error;
use umbel_actors::__private::task;
use umbel_actors::ractor::SpawnErr;
use umbel_actors::{Address, SHUTDOWN_PER_ACTOR, SpawnError, SpawnOptions, System};
use umbel_derive::DebugAsDisplay;

use self::addresses::{FREE_PORT, endpoint, only_loopback};
use crate::acceptor;
use crate::certs::{CertsError, Credentials, warn_before_expiry};
use crate::config::{Capacities, NodeConfig};
use crate::context::NodeContext;
use crate::coordinator::{Coordinate, Coordinator};
use crate::node::Node;
use crate::observation;
use crate::observe::{Observe, Permission};
use crate::protocol::{IdentityError, NodeName, PeersConfigError, Profile, ProfileError};
use crate::rider::{Rider, RiderError};
use crate::runtimes::{Threads, run_on};
use crate::seeds::{self, AnySource, SeedSource};
use crate::topics::TOPICS_MOST;
use crate::transport::{AddressError, TcpTransport, Transport, TransportError};
use crate::watchdog;

/// Mailbox capacity of the coordinator, which handles the control traffic of all peers. When the
/// mailbox is full, peers have to wait.
const COORDINATOR_CAPACITY: usize = 4096;

const THREAD_RUNS: &str = "the control thread runs while its node starts";

/// The default of [`NodeBuilder::hung_after`].
const HUNG_AFTER: Duration = Duration::from_secs(30);

/// Configures and starts a [`Node`].
#[must_use = "a builder does nothing until `start`"]
#[derive(Default)]
pub struct NodeBuilder {
    dev: Option<String>,
    credentials: Option<Credentials>,
    transport: Option<Arc<dyn Transport>>,
    system: Option<System>,
    listen: Option<String>,
    advertise: Option<String>,
    seeds: Vec<String>,
    sources: Vec<Box<dyn AnySource>>,
    roles: Vec<String>,
    version: String,
    rider: Option<Arc<dyn Rider>>,
    observe: Option<Observe>,
    control_thread: Option<bool>,
    config: NodeConfig,
    hung_after: Option<Duration>,
    blocking_max: Option<Duration>,
    capacities: Capacities,
}

/// An error that prevented a node from starting. Everything that was started before it has been
/// stopped again.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum StartError {
    /// The node's name is invalid.
    #[error("invalid node name: {0}")]
    Name(#[from] IdentityError),
    /// The certificates could not be created or loaded.
    #[error(transparent)]
    Certs(#[from] CertsError),
    /// Neither credentials nor a transport were set.
    #[error("a node needs credentials: create some with `umbel certs`, or use `Node::dev`")]
    NoCredentials,
    /// A development node was configured to listen on a network interface.
    #[error(
        "a development node listens on loopback only, not on {0}: its authority is not made for a \
         network; listen on 127.0.0.1, or use `Node::builder` with credentials of your own"
    )]
    DevNotLoopback(String),
    /// The address to listen on cannot be parsed or resolved.
    #[error("cannot listen on {address:?}: {source}")]
    Address {
        /// The address.
        address: String,
        /// The reason.
        source: std::io::Error,
    },
    /// An endpoint to join or advertise can never be dialled.
    #[error("`{setting}` has {endpoint:?}, which cannot be dialled: {why}")]
    Endpoint {
        /// The setting: `join` or `advertise`.
        setting: &'static str,
        /// The endpoint.
        endpoint: String,
        /// The reason.
        why: AddressError,
    },
    /// The node listens on all interfaces, and no address for other nodes to dial was given.
    #[error(
        "others cannot dial {0}: set `advertise` to an address of this node that they can reach"
    )]
    Advertise(String),
    /// Listening failed.
    #[error(transparent)]
    Transport(#[from] TransportError),
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] PeersConfigError),
    /// A role or the version is invalid.
    #[error("invalid role or version of the node: {0}")]
    Profile(#[from] ProfileError),
    /// [`NodeConfig::frame_bytes_max`] is out of range.
    #[error(
        "`frame_bytes_max` is {0}: it must be from {least} to {most}",
        least = NodeConfig::FRAME_BYTES_LEAST,
        most = NodeConfig::FRAME_BYTES_MOST
    )]
    FrameBytes(usize),
    /// [`NodeConfig::message_bytes_max`] is out of range.
    #[error(
        "`message_bytes_max` is {0}: it must be from {least} to {most}",
        least = NodeConfig::MESSAGE_BYTES_LEAST,
        most = NodeConfig::MESSAGE_BYTES_MOST
    )]
    MessageBytes(usize),
    /// [`NodeConfig::link_age_max`] is out of range.
    #[error(
        "`link_age_max` is {0:?}: it must be from {least:?} to {most:?}",
        least = NodeConfig::LINK_AGE_LEAST,
        most = NodeConfig::LINK_AGE_MOST
    )]
    LinkAge(Duration),
    /// The node's [`Rider`] failed to start.
    #[error("the rider failed to start: {0}")]
    Rider(#[source] RiderError),
    /// The node's internal actors failed to start.
    #[error(transparent)]
    Spawn(SpawnError),
}

impl From<SpawnError> for StartError {
    fn from(why: SpawnError) -> Self {
        if let SpawnError::Failed(SpawnErr::StartupFailed(cause)) = &why
            && let Some(cause) = cause.downcast_ref::<RiderError>()
        {
            return Self::Rider(cause.clone());
        }
        Self::Spawn(why)
    }
}

impl NodeBuilder {
    pub(crate) fn dev(name: &str) -> Self {
        Self { dev: Some(name.to_owned()), listen: Some(FREE_PORT.to_owned()), ..Self::default() }
    }

    /// Sets the node's credentials. The certificate also contains the node's name and cluster.
    pub fn credentials(mut self, credentials: Credentials) -> Self {
        self.credentials = Some(credentials);
        self
    }

    /// Sets a transport to use instead of TCP with mutual TLS. It also determines the node's
    /// identity.
    pub fn transport(mut self, transport: impl Transport) -> Self {
        self.transport = Some(Arc::new(transport));
        self
    }

    /// Sets the system to run in. Default: a new system with the node's name.
    pub fn system(mut self, system: System) -> Self {
        self.system = Some(system);
        self
    }

    /// Sets the address to listen on, as `host:port`. Port 0 selects a free port.
    ///
    /// A node that does not listen can dial other nodes, but cannot be dialled. Two nodes that both
    /// do not listen are therefore never linked, even if both join a third one. Messages between
    /// their actors fail, and neither receives the other's publications.
    ///
    /// Nodes of [`Node::dev`] listen by default. All others need an address, because a node cannot
    /// know which of its addresses the other nodes can reach.
    pub fn listen(mut self, address: impl Into<String>) -> Self {
        self.listen = Some(address.into());
        self
    }

    /// Sets the address that other nodes dial, if it differs from the address to listen on. This is
    /// needed behind a proxy, or if the node listens on all interfaces.
    pub fn advertise(mut self, endpoint: impl Into<String>) -> Self {
        self.advertise = Some(endpoint.into());
        self
    }

    /// Adds nodes to join the cluster through. With TCP, each is a `host:port`. They may be down:
    /// the node keeps dialling them, with back-off. Through any one of them, it learns of all other
    /// members.
    ///
    /// Also call [`Self::listen`], unless all other nodes listen: two nodes that only dial are
    /// never linked.
    pub fn join<S: Into<String>>(mut self, seeds: impl IntoIterator<Item = S>) -> Self {
        self.seeds.extend(seeds.into_iter().map(Into::into));
        self
    }

    /// Adds a source of nodes to join, in addition to those of [`Self::join`]. This is a DNS name
    /// ([`Dns`](crate::Dns)) or your own implementation. Can be called more than once.
    pub fn discover(mut self, source: impl SeedSource) -> Self {
        self.sources.push(Box::new(source));
        self
    }

    /// Adds a role, which other nodes can read in the node's profile. At most 8 roles of at most 63
    /// bytes.
    pub fn role(mut self, role: impl Into<String>) -> Self {
        self.roles.push(role.into());
        self
    }

    /// Sets the program's version, which other nodes can read in the node's profile. At most 63
    /// bytes, in any format.
    pub fn version(mut self, version: impl Into<String>) -> Self {
        self.version = version.into();
        self
    }

    /// Sets a protocol to run over the node's links. Default: none.
    pub fn rider(mut self, rider: impl Rider) -> Self {
        self.rider = Some(Arc::new(rider));
        self
    }

    /// Sets limits and timeouts.
    pub fn config(mut self, config: NodeConfig) -> Self {
        self.config = config;
        self
    }

    /// Sets the time without progress of any task after which the application counts as hung, from 1 s on.
    /// `Duration::MAX` switches that off. Default: 30 s.
    ///
    /// A hung node lets its lease expire if other nodes can take over its owned actors. It also fails `/healthz`.
    /// Choose more than the longest time for which your code blocks all threads of its runtime.
    pub fn hung_after(mut self, hung_after: Duration) -> Self {
        self.hung_after = Some(hung_after);
        self
    }

    /// Sets the time for which one call of an actor may hold its thread without an `await`, from 1 s on. After it, the
    /// application counts as [hung](Self::hung_after), although other threads run. Time in `block_in_place` counts too.
    ///
    /// By default there is no limit, and the node only reports such a call. Set one if the node runs entities or
    /// durable actors: a blocked one also stops others of its type.
    pub fn blocking_max(mut self, blocking_max: Duration) -> Self {
        self.blocking_max = Some(blocking_max);
        self
    }

    /// Sets the maximum number of topics to which this node subscribes. Default: 2,097,152. A value
    /// above 8,388,608 counts as that. Other nodes need no such setting to store these topics.
    pub fn topics_max(mut self, topics: usize) -> Self {
        self.capacities.topics = topics.min(TOPICS_MOST);
        self
    }

    /// Sets the maximum number of registrations of one node. Default: 65,536.
    ///
    /// Use the same value on all nodes: a node ignores the further entries of a peer, and logs a warning.
    /// A node handles all entries of a peer at once when their link begins or ends, which delays its heartbeats.
    pub fn entries_max(mut self, entries: usize) -> Self {
        self.capacities.entries = entries;
        self
    }

    /// Sets what operators can see and change with the command `umbel`.
    ///
    /// By default a node answers on a local socket and allows no changes. A development node allows
    /// [`Permission::Leave`], [`Permission::Restart`], [`Permission::DeadLetters`] and
    /// [`Permission::Messages`]. A node with a [transport](Self::transport) of its own, such as a
    /// simulated one, has no observer by default.
    pub fn observe(mut self, observe: Observe) -> Self {
        self.observe = Some(observe);
        self
    }

    /// Sets whether heartbeats, leases and votes run on a thread of their own, where busy actors cannot delay them.
    ///
    /// By default they do, with two exceptions:
    ///
    /// * The [transport](Transport::bulk_on_thread) allows no threads.
    /// * The runtime is a `current_thread` runtime of a test: the program has tokio's feature `test-util`, or the
    ///   thread has a local recorder of metrics.
    ///
    /// The thread has the real clock, so a program that asks for it must not pause tokio's clock.
    pub fn control_thread(mut self, is_wanted: bool) -> Self {
        self.control_thread = Some(is_wanted);
        self
    }

    /// Starts the node. When this method returns, the node is listening; it joins the cluster in
    /// the background.
    ///
    /// # Errors
    /// Returns a [`StartError`] if the node could not start.
    pub async fn start(self) -> Result<Node, StartError> {
        self.starting().await
    }

    /// Returns the start in a box, so that it is compiled here and not in each program that awaits it.
    fn starting(self) -> BoxFuture<'static, Result<Node, StartError>> {
        Box::pin(async move {
            self.config.check()?;
            if self.dev.is_some()
                && let Some(listen) = &self.listen
            {
                only_loopback(listen)?;
            }
            let observe = self.observe.or_else(|| match (&self.transport, &self.dev) {
                (Some(_), _) => None,
                (None, Some(_)) => {
                    use Permission::{DeadLetters, Leave, Messages, Restart};
                    let allowed = [Leave, Restart, DeadLetters, Messages];
                    Some(allowed.into_iter().fold(Observe::new(), Observe::allow))
                }
                (None, None) => Some(Observe::new()),
            });
            let tcp = |credentials: &Credentials| {
                Arc::new(TcpTransport::new(credentials).busy_poll(self.config.busy_poll))
            };
            let transport: Arc<dyn Transport> = match (self.transport, self.credentials, &self.dev)
            {
                (Some(transport), _, _) => transport,
                (None, Some(credentials), _) => tcp(&credentials),
                (None, None, Some(name)) => tcp(&Credentials::development(&NodeName::new(name)?)?),
                (None, None, None) => return Err(StartError::NoCredentials),
            };
            let endpoint = |setting, text: &str| endpoint(&*transport, setting, text);
            let seeds = self.seeds.iter().map(|seed| endpoint("join", seed));
            let seeds = seeds.collect::<Result<Vec<_>, _>>()?;
            let advertised = self.advertise.as_ref().map(|text| endpoint("advertise", text));
            let advertised = advertised.transpose()?;
            let identity = transport.identity().clone();
            let (mut threads, runtimes) = Threads::start(&*transport, self.control_thread);
            let control = runtimes.control.clone();
            let listener = match self.listen {
                Some(address) => {
                    let transport = transport.clone();
                    let listening = Box::pin(async move { transport.listen(&address).await });
                    Some(run_on(&control, listening).await.expect(THREAD_RUNS)?)
                }
                None => None,
            };
            let advertise = match (advertised, &listener) {
                (Some(advertised), _) => Some(advertised),
                (None, Some(listener)) => {
                    let address = listener.address();
                    let parsed = address.parse::<SocketAddr>();
                    if parsed.is_ok_and(|address| address.ip().is_unspecified()) {
                        return Err(StartError::Advertise(address));
                    }
                    Some(endpoint("advertise", &address)?)
                }
                (None, None) => None,
            };
            let mut profile = Profile::default().with_endpoint(advertise.clone());
            for role in &self.roles {
                profile = profile.role(role)?;
            }
            profile = profile.version(&self.version)?;
            let system = self.system.unwrap_or_else(|| System::new(identity.node.as_str()));
            let context = NodeContext::new(
                system.clone(),
                identity,
                profile.clone(),
                self.config,
                self.capacities,
                runtimes,
            );
            if let Some(advertise) = advertise {
                context.set_listen(advertise);
            }
            let options = SpawnOptions {
                name: Some("umbel.coordinator".to_owned()),
                mailbox_capacity: Some(COORDINATOR_CAPACITY),
                // Handle one message at a time, whatever throughput the system has for its other actors.
                throughput: Some(NonZeroUsize::MIN),
            };
            let (shared, own) = (context.clone(), transport.clone());
            let coordinator =
                Coordinator { context: shared, transport: own, profile, rider: self.rider };
            let spawning = Box::pin({
                let system = system.clone();
                async move { system.spawn_with(options, coordinator, ()).await }
            });
            let coordinator = run_on(&control, spawning).await.expect(THREAD_RUNS)?;
            let acceptor = listener.map(|listener| {
                let accepting = acceptor::run(listener, context.clone(), coordinator.clone());
                let system = system.clone();
                let task = task::spawn_on(
                    &control,
                    Box::pin(async move {
                        tokio::select! {
                            biased;
                            () = system.stopped() => {}
                            () = accepting => {}
                        }
                    }),
                );
                task.abort_handle()
            });
            stop_with_coordinator(&coordinator, &system);
            task::spawn(Box::pin(warn_before_expiry(transport.clone(), system.clone())));
            watchdog::start(
                context.clone(),
                coordinator.clone(),
                self.hung_after.unwrap_or(HUNG_AFTER),
                self.blocking_max.unwrap_or(Duration::MAX),
            );
            let node = Node::new(context, transport, coordinator.clone(), acceptor);
            if let Some(options) = observe {
                let runtime = threads.add_observer().unwrap_or(control);
                let _entered = runtime.enter();
                observation::start(&node, &coordinator, options);
            }
            threads.end_with(system.clone());
            // Cannot fail: the mailbox is empty and its actor is running.
            let _ = coordinator.try_tell(Coordinate::Join(seeds));
            for (number, source) in self.sources.into_iter().enumerate() {
                seeds::follow(number, source, coordinator.clone(), system.clone());
            }
            Ok(node)
        })
    }
}

/// Shuts the system down if the coordinator fails.
///
/// Without its coordinator, a node has lost the state of its links. Stopping lets the other nodes
/// notice the failure and a process supervisor restart the process.
fn stop_with_coordinator(coordinator: &Address<Coordinate>, system: &System) {
    let (end, system) = (coordinator.watch(), system.clone());
    task::spawn(Box::pin(async move {
        let exit = end.await;
        if !exit.is_normal() {
            tracing::error!(target: "umbel", %exit, "the node's coordinator failed: shutting down");
            system.shutdown(SHUTDOWN_PER_ACTOR).await;
        }
    }));
}

impl std::fmt::Debug for NodeBuilder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeBuilder")
            .field("dev", &self.dev)
            .field("listen", &self.listen)
            .field("advertise", &self.advertise)
            .field("seeds", &self.seeds)
            .field("sources", &self.sources)
            .field("roles", &self.roles)
            .field("version", &self.version)
            .field("config", &self.config)
            .finish_non_exhaustive()
    }
}
