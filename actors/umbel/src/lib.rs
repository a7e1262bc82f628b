//! Actors under supervision trees, on one machine or on a cluster.
//!
//! ```
//! use umbel::{System, tokio};
//!
//! struct Greeter(u64);
//!
//! #[umbel::actor]
//! impl Greeter {
//!     pub fn hello(&mut self, name: String) -> String {
//!         self.0 += 1;
//!         format!("hello {name}, you are #{}", self.0)
//!     }
//! }
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let greeter = GreeterRef::start(&System::new("hello"), Greeter(0)).await?;
//!     println!("{}", greeter.hello("Ada".into()).await?); // hello Ada, you are #1
//!     Ok(())
//! }
//! ```
//!
//! # Where to start
//! | start here | for |
//! |---|---|
//! | [`#[actor]`](actor) | writing an actor: its state is `self`, and its methods are its messages |
//! | [`Call`](methods::Call), [`Error`](methods::Error) | calling an actor through its handle |
//! | [`Context`] | watches, streams, slow work and children |
//! | [`System`] | starting actors; their names, topics and shutdown |
//! | [`Address`] | watching and ending an actor |
//! | [`Actor`], [`Reply`] | writing an actor with a message enum by hand |
//! | [`Supervisor`], [`ChildSpec`] | restarting actors after a crash |
//! | [`Topic`] | publish and subscribe |
#![cfg_attr(
    feature = "app",
    doc = "| [`App`] | a whole application: its settings, its start and its end |"
)]
#![cfg_attr(
    feature = "cluster",
    doc = "| [`Node`] | joining a cluster, and finding actors on its nodes |"
)]
//!
//! # An application
//! With the features `app`, `durable` and `http`, this program serves a counter that survives a crash. With `ownership`
//! too, several of its processes form a cluster. The page `docs/guides/web.md` in the repository adds logins, settings,
//! errors and tests.
//!
//! ```no_run
//! # #[cfg(all(feature = "app", feature = "durable", feature = "http"))] mod example {
//! use umbel::http::axum::{Router, extract::State, routing::post};
//! use umbel::http::{IdempotencyKey, Problem};
//! use umbel::{App, app::AppError, tokio};
//!
//! #[derive(Default, serde::Serialize, serde::Deserialize)]
//! struct Counter(u64);
//!
//! #[umbel::actor(durable)]
//! impl Counter {
//!     pub fn add(&mut self, step: u64) -> u64 {
//!         self.0 += step;
//!         self.0
//!     }
//! }
//!
//! // A request that is repeated with the same key counts once.
//! async fn visit(app: State<App>, key: IdempotencyKey) -> Result<String, Problem> {
//!     Ok(app.get::<Counter>("visits").add(1).once(key).await?.to_string())
//! }
//!
//! #[tokio::main]
//! async fn main() -> Result<(), AppError> {
//!     let routes = Router::new().route("/", post(visit));
//!     App::builder("counter").durable::<Counter>().routes(routes).run().await
//! }
//! # }
//! # fn main() {}
//! ```
//!
//! # Features
//! No feature is enabled by default. Each adds a module of the same name:
//!
//! | feature | adds |
//! |---|---|
//! | `app` | a whole application with one start and one end, whose settings make it one process or a cluster |
//! | `cluster` | nodes that reach each other's actors over mutual TLS, with a registry and topics |
//! | `ownership` | singletons, unique names, remote spawn and sharded entities, each on one node at a time |
//! | `durable` | actors whose state, messages and reminders commit together, in SQLite or PostgreSQL; with `ownership`, on a cluster |
//! | `hosting` | a node as a process under Kubernetes or systemd: probes, metrics, renewed certificates and signals |
//! | `services` | typed methods behind a queue and workers, called by name, with retries and middleware |
//! | `modules` | parts of a program that are loaded, reloaded and unloaded while the others run |
//! | `http` | an HTTP server whose routes can change while it runs |
//! | `database` | SQLite and PostgreSQL, with migrations for each module |
//! | `code` | untrusted JavaScript, TypeScript and Python in isolated processes, on Linux |
//! | `sandboxes` | sandboxes for untrusted programs, with warm pools and hibernation, on Linux |
//! | `telemetry` | traces for OpenTelemetry |
//! | `ractor-cluster` | programs written for ractor_cluster, on the links of nodes |
//! | `agents` | agents with tools, budgets, policies and an audit trail |
//! | `models`, `model-server` | a client for OpenAI-compatible servers; a scripted server for tests |
//! | `providers` | clients for the own APIs of Anthropic, Gemini and OpenAI |
//! | `mcp`, `memory`, `cedar` | for agents: tools of MCP servers; notes and sessions in a database; Cedar policies |
//! | `qdrant` | the vectors of agents' notes in Qdrant |
//! | `mcp-server` | methods of services and kinds of agents as tools for MCP clients |
//! | `cluster-agents` | agents that live once in a cluster |
//!
//! The examples in this documentation need `umbel` with the features of the modules that they name. A program that
//! derives `Serialize`, `Deserialize` or `JsonSchema` also depends on `serde` or `schemars`, because those derives
//! refer to their own crates. Other crates whose types Umbel takes or returns are exported in the versions that it
//! uses, for example [`tokio`], `http::axum`, `services::serde_json` and `database::sqlx`.
//!
//! The package `umbel-sims` runs the same program in a deterministic simulation. It is a dependency of tests only,
//! since it replaces the clock and the random numbers of the programs that link it.
//!
//! # A supervised actor, a timer and a topic
//!
//! ```
//! use std::time::Duration;
//! use umbel::{ActorResult, Context, Strategy, Supervisor, System, tokio};
//!
//! #[derive(Clone, Debug, PartialEq)]
//! struct Tick;
//!
//! struct Clock;
//!
//! #[umbel::actor]
//! impl Clock {
//!     fn started(&mut self, context: &Context<Self>) {
//!         context.me().tick().every(Duration::from_millis(10)); // ends with the actor
//!     }
//!
//!     // After a panic, the supervisor starts another clock.
//!     pub fn tick(&self, context: &Context<Self>) -> ActorResult {
//!         context.system().topic("ticks")?.publish(Tick);
//!         Ok(())
//!     }
//! }
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let system = System::new("tower");
//!     let mut ticks = system.topic::<Tick>("ticks")?.subscribe();
//!     let clock = system.supervised("clock", || Clock);
//!     system.supervise(Supervisor::new("tower", Strategy::OneForOne).child(clock)).await?;
//!     assert_eq!(ticks.recv().await, Some(Tick));
//!     Ok(())
//! }
//! ```
//!
//! # Two nodes
//! With the feature `cluster`, actors on different nodes find each other by name and have the same handles as on
//! one machine. The option `remote` lets calls cross nodes. Their arguments and answers are serde types.
//!
//! ```no_run
//! # #[cfg(feature = "cluster")] mod example {
//! use umbel::{Node, Signal};
//!
//! # type Done = Result<(), Box<dyn std::error::Error>>;
//! struct Greeter(u64);
//!
//! #[umbel::actor(remote)]
//! impl Greeter {
//!     pub fn hello(&mut self, name: String) -> String {
//!         self.0 += 1;
//!         format!("hello {name}, you are #{}", self.0)
//!     }
//! }
//!
//! async fn one_process() -> Done {
//!     let node = Node::dev("a").listen("127.0.0.1:7401").start().await?;
//!     let greeter = GreeterRef::start(node.system(), Greeter(0)).await?;
//!     greeter.register(&node, "greeter").await?;
//!     Signal::next().await?; // Ctrl-C, SIGTERM or SIGHUP
//!     node.leave(std::time::Duration::from_secs(10)).await;
//!     Ok(())
//! }
//!
//! async fn another() -> Done {
//!     let node = Node::dev("b").join(["127.0.0.1:7401"]).start().await?;
//!     let greeter = GreeterRef::follow(&node, "greeter");
//!     println!("{}", greeter.hello("Ada".into()).await?);
//!     Ok(())
//! }
//! # }
//! # fn main() {}
//! ```
//!
//! # ractor
//! Supervisors are actors of [ractor]. Programs that know ractor can implement its trait
//! [`ractor::Actor`] and start such actors by [`System::spawn`]. Their messages derive [`Message`], too: Umbel switches
//! on ractor's feature `cluster`, without which ractor would take any type as a message. The page `docs/guides/from-ractor.md` in
//! the repository has an example, and compares the two traits.

// The code that `#[umbel::actor]` generates names this crate.
#[cfg(test)]
extern crate self as umbel;

#[doc(hidden)]
pub mod __private;
pub mod methods;

pub use self::actors::{
    Actor, ActorResult, Address, AskError, Backoff, ChildSpec, Context, Exit, Message, Probe,
    Recipient, Reply, Restart, Signal, SpawnError, Strategy, Subscription, Supervisor,
    SupervisorRef, System, TellError, Timer, Topic, ractor, supervision,
};
#[cfg(feature = "app")]
pub use self::app::App;
#[cfg(feature = "cluster")]
pub use self::cluster::Node;
pub use tokio;
#[doc(inline)]
pub use umbel_actors::live;

/// Makes a type an actor whose messages are its methods.
///
/// The attribute implements [`Actor`], and generates a handle with each `pub` method that takes `&self` or
/// `&mut self`. A method of the handle returns a [`Call`](methods::Call), which you await, tell, forward or schedule.
///
/// ```
/// use std::time::Duration;
/// use umbel::methods::Error;
/// use umbel::{Context, System, tokio};
///
/// struct Account(u64);
///
/// #[umbel::actor]
/// impl Account {
///     fn started(&mut self, context: &Context<Self>) {
///         context.me().add_interest().every(Duration::from_secs(3600));
///     }
///
///     pub fn deposit(&mut self, cents: u64) {
///         self.0 += cents;
///     }
///
///     pub async fn withdraw(&mut self, cents: u64) -> Result<u64, String> {
///         self.0 = self.0.checked_sub(cents).ok_or("too little is left")?;
///         Ok(self.0)
///     }
///
///     #[local]
///     fn add_interest(&mut self) {
///         self.0 += self.0 / 100;
///     }
/// }
///
/// #[tokio::main]
/// async fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let account = AccountRef::start(&System::new("bank"), Account(0)).await?;
///     account.deposit(100).tell().await?;
///     assert_eq!(account.withdraw(30).await?, 70);
///     assert_eq!(account.withdraw(500).await, Err(Error::Failed("too little is left".into())));
///     Ok(())
/// }
/// ```
///
/// # Methods
/// The actor runs one method at a time, also across its `await`s. Arguments and answers are owned values. An `Err` is the
/// caller's answer, and the actor continues; its type needs `Display`. A panic fails the actor.
///
/// Callers do not pass a parameter of the type `&Context<Self>` or `&mut Context<Self>`. Neither do they pass a
/// [`Reply`]: a method that takes one answers through it, at any time, and returns nothing or a `Result<(), E>`.
///
/// | mark | effect |
/// |---|---|
/// | `#[local]` | makes a private method a message, and leaves a method out for other nodes, services and tools |
/// | `#[idempotent]` | lets a service retry the method even if it may have run |
/// | `#[name = "pay"]` | sets the name of a method or an argument for other nodes, services and models |
/// | `#[default]` | lets callers of other versions omit an argument, which needs `Default` and `PartialEq` |
///
/// # Hooks
/// Methods with the names [`started`](Actor::started), [`stopped`](Actor::stopped) and [`failed`](Actor::failed) are hooks,
/// and not messages. They may be `async` and take the context, and `failed` may take `why: &str`. They return nothing, or a
/// `Result` whose error fails the actor. The block may also set [`Actor::STOPS_WITH_LAST_ADDRESS`].
///
/// # Options
/// | option | effect | feature |
/// |---|---|---|
/// | `remote` | calls and handles cross nodes; arguments, answers and errors need serde's traits | `cluster`, to use nodes |
/// | `entity(key = K)` | the type is an entity; implies `remote`, and also takes `resources = R` | `ownership` |
/// | `durable` | the state is in a database, and each call is one commit; a method may take `&mut Turn<Self>` | `durable` |
/// | `event = E` | with `durable`: each recorded event must decode as an `E`, and the handle gains `events` | `durable` |
/// | `service` | the methods are those of a service | `services` |
/// | `tools` | agents can call the methods, and read their documentation; implies `service` | `agents` |
/// | `name = "Account"` | sets the name for other nodes and logs | |
/// | `crate = "actors"` | sets the path of `umbel`, if that is renamed or re-exported | |
///
/// `durable` can stand with `service` or `tools`. Each request then also has the actor's `key`, and takes effect once for the
/// id of its call. `umbel::durable::serve` returns the host of that service.
///
/// # Generated items
/// For `Account`, the handle is `AccountRef`. It has `start`, `of` for an [`Address`], and `address`. `remote` adds
/// `register`, `follow`, `resolve` and `entity`, and `service` adds `service`.
///
/// `AccountMessage` is the message type of the address. It wraps the enum `AccountCalls`, whose variants contain structs such
/// as `AccountWithdrawArgs`. With `service`, that struct is also `account::Withdraw`. All of them rest on the public traits
/// in [`methods`].
///
/// # Interfaces
/// Above a trait, the attribute generates a handle that reaches any implementation. Options and marks belong to the trait,
/// and hooks and `entity(key = K)` to each implementation.
///
/// ```
/// use umbel::{System, tokio};
///
/// #[umbel::actor]
/// trait Prices {
///     fn price(&self, item: String) -> u64;
/// }
///
/// struct Flat(u64);
///
/// #[umbel::actor]
/// impl Prices for Flat {
///     fn price(&self, _item: String) -> u64 {
///         self.0
///     }
/// }
///
/// #[tokio::main]
/// async fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let prices = PricesRef::start(&System::new("shop"), Flat(250)).await?;
///     assert_eq!(prices.price("tea".into()).await?, 250);
///     Ok(())
/// }
/// ```
///
/// The page `docs/reference/methods.md` in the repository has further rules, and compares the targets of a handle.
///
/// # In short
pub use umbel_derive::actor;

/// Everything about actors, their systems and supervisors.
pub mod actors {
    #[doc(no_inline)]
    pub use crate::methods;
    pub use umbel_actors::simple::{Actor, ActorResult, Context};
    #[doc(inline)]
    pub use umbel_actors::*;
    // The derive of this name in `umbel_actors` refers to that crate, on which a program need not depend.
    #[doc(inline)]
    pub use umbel_derive::UmbelMessage as Message;
}

/// Nodes, their registry and topics.
#[cfg(feature = "cluster")]
pub mod cluster {
    #[doc(inline)]
    pub use umbel_cluster::*;
    #[cfg(feature = "modules")]
    #[doc(inline)]
    pub use umbel_cluster_modules::*;
    #[cfg(feature = "services")]
    #[doc(inline)]
    pub use umbel_cluster_services::*;
}

/// Actors whose state, messages and reminders commit together, in SQLite or PostgreSQL.
///
/// An application registers its kinds on an `App`, as on [the front page](crate#an-application). A program without an
/// `App` begins with [`Durables`](durable::Durables), which has a whole example.
#[cfg(feature = "durable")]
pub mod durable {
    #[cfg(feature = "services")]
    #[doc(inline)]
    pub use crate::__private::serve;
    #[cfg(feature = "ownership")]
    #[doc(inline)]
    pub use umbel_cluster_durable::*;
    #[doc(inline)]
    pub use umbel_durable::*;
    #[doc(inline)]
    pub use umbel_durable_sql::*;
}

#[cfg(feature = "agents")]
#[doc(inline)]
pub use umbel_agents as agents;
#[cfg(feature = "app")]
#[doc(inline)]
pub use umbel_app as app;
#[cfg(feature = "cedar")]
#[doc(inline)]
pub use umbel_cedar as cedar;
#[cfg(feature = "cluster-agents")]
#[doc(inline)]
pub use umbel_cluster_agents as cluster_agents;
#[cfg(feature = "code")]
#[doc(inline)]
pub use umbel_code as code;
#[cfg(feature = "database")]
#[doc(inline)]
pub use umbel_database as database;
#[cfg(feature = "hosting")]
#[doc(inline)]
pub use umbel_hosting as hosting;
#[cfg(feature = "http")]
#[doc(inline)]
pub use umbel_http as http;
#[cfg(feature = "mcp")]
#[doc(inline)]
pub use umbel_mcp as mcp;
#[cfg(feature = "memory")]
#[doc(inline)]
pub use umbel_memory as memory;
#[cfg(feature = "models")]
#[doc(inline)]
pub use umbel_models as models;
#[cfg(feature = "modules")]
#[doc(inline)]
pub use umbel_modules as modules;
#[cfg(feature = "ownership")]
#[doc(inline)]
pub use umbel_ownership as ownership;
#[cfg(feature = "providers")]
#[doc(inline)]
pub use umbel_providers as providers;
#[cfg(feature = "qdrant")]
#[doc(inline)]
pub use umbel_qdrant as qdrant;
#[cfg(feature = "ractor-cluster")]
#[doc(inline)]
pub use umbel_ractor_cluster as ractor_cluster;
#[cfg(feature = "sandboxes")]
#[doc(inline)]
pub use umbel_sandboxes as sandboxes;
#[cfg(feature = "services")]
#[doc(inline)]
pub use umbel_services as services;
#[cfg(feature = "telemetry")]
#[doc(inline)]
pub use umbel_telemetry as telemetry;
