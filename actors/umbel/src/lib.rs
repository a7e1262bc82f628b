//! Actors that are supervised, keep their state through a crash, and run on any node of a cluster.
//!
//! This program serves a counter that survives a kill. It needs the features `app`, `durable`, `http` and `ownership`.
//!
//! ```no_run
//! # #[cfg(all(feature = "app", feature = "durable", feature = "http"))] mod example {
//! use umbel::app::{AppBuilder, AppError};
//! use umbel::http::axum::{Router, extract::State, routing::post};
//! use umbel::{App, http::Problem, tokio};
//!
//! #[derive(Default, serde::Serialize, serde::Deserialize)]
//! struct Counter {
//!     count: u64,
//! }
//!
//! #[umbel::actor(durable)]
//! impl Counter {
//!     pub fn add(&mut self, step: u64) -> u64 {
//!         self.count += step;
//!         self.count
//!     }
//! }
//!
//! async fn visit(app: State<App>, id: String) -> Result<String, Problem> {
//!     let count = app.get::<Counter>("visits").add(1).once(id).await?;
//!     Ok(format!("{count}\n"))
//! }
//!
//! fn counter() -> AppBuilder {
//!     App::builder("counter").durable::<Counter>().routes(Router::new().route("/", post(visit)))
//! }
//!
//! #[tokio::main]
//! async fn main() -> Result<(), AppError> {
//!     counter().run().await
//! }
//! # }
//! # fn main() {}
//! ```
//!
//! `curl 127.0.0.1:8080 -d first` counts a visit with the id `first`. Start the program in three terminals, and its processes
//! form a cluster.
//!
//! [`App`] starts and stops all parts of a program, and [`AppBuilder`](app::AppBuilder) lists what you can add to it. The
//! manual is the folder `docs` of the repository.
//!
//! # How do I write an actor?
//! Put [`#[actor]`](actor) above an `impl`. The actor's state is `self`, and each `pub` method is a message. The actor runs one
//! method at a time, so it needs no lock. For `Counter`, the attribute generates the handle `CounterRef`.
//!
//! With the option `durable`, there is one actor for each key, and [`App::get`] returns its handle. A call commits its changes to
//! SQLite or PostgreSQL. Without that option, the state is in memory.
//!
//! # How do I call it, and what if that fails?
//! A method of the handle returns a [`Call`](methods::Call). Await it for the answer, or `tell` it and go on. Its
//! [`Error`](methods::Error) says whether the method may have run. A call to a durable actor is safe to repeat if `once` gives
//! it an id.
//!
//! In an HTTP handler, `?` turns that error into a [`Problem`](http::Problem) with the right status. Routes, extractors and
//! middleware are those of axum: see [`http`].
//!
//! # How do I run a job, or do something later?
//! A durable method can take a [`Turn`](durable::Turn). Its messages, reminders and events commit together with the state.
//!
//! ```no_run
//! # #[cfg(feature = "durable")] mod example {
//! use std::time::Duration;
//! use umbel::durable::{Turn, When};
//!
//! #[derive(Default, serde::Serialize, serde::Deserialize)]
//! struct Trial {
//!     is_open: bool,
//! }
//!
//! #[umbel::actor(durable)]
//! impl Trial {
//!     pub fn open(&mut self, turn: &mut Turn<Self>) {
//!         self.is_open = true;
//!         let month = Duration::from_secs(30 * 24 * 3600);
//!         turn.remind("end", When::After(month), turn.me().close());
//!     }
//!
//!     pub fn close(&mut self) {
//!         self.is_open = false;
//!     }
//! }
//! # }
//! # fn main() {}
//! ```
//!
//! # How do I list or search many actors?
//! A method records events with [`Turn::record`](durable::Turn::record). A [projection](app::AppBuilder::projection) applies each
//! event once to tables of your own, which you query through [`App::database`]. To show changes in a browser, see [`live`].
//!
//! # What happens when an actor panics?
//! A durable actor fails that one call, and keeps its committed state. An actor in memory stops, and a [`Supervisor`] can start
//! another, with the [strategies](Strategy) of Erlang/OTP. This program needs no feature, node or database:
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
//! # How do I reach an actor on another node?
//! Durable actors spread over the nodes by themselves. An actor in memory needs the option `remote`, and a name in the registry.
//! The registry checks its health, and callers get the healthy actors. This needs the features `app` and `ownership`.
//!
//! ```no_run
//! # #[cfg(all(feature = "app", feature = "ownership"))] mod example {
//! use umbel::{App, app::AppBuilder};
//!
//! #[derive(Default)]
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
//! fn greetings() -> AppBuilder {
//!     App::builder("greetings").registered_actor("greeter", Greeter::default)
//! }
//!
//! async fn greet(app: &App) -> Result<String, Box<dyn std::error::Error>> {
//!     Ok(GreeterRef::follow(app.node(), "greeter").hello("Ada".into()).await?)
//! }
//! # }
//! # fn main() {}
//! ```
//!
//! [`cluster`] also has topics for all nodes. For one actor in the whole cluster, or one for each key, see [`ownership`].
//!
//! # How do I test it?
//! [`isolated`](app::AppBuilder::isolated) starts the whole application in a test, with a folder and ports of its own. The package
//! `umbel-sims` runs it on simulated machines, under crashes and network faults that a seed replays. Make that package a
//! dependency of tests only, because it replaces the clock and the random numbers of the programs that link it.
//!
//! # What else is there?
//! [`services`] answer requests in parallel, with retries and middleware. [`modules`] are parts of a large program that reload
//! separately. [`agents`] let a language model use tools. [`code`] and [`sandboxes`] run untrusted programs.
//!
//! Each module begins with the few names that most programs use. [`actors`] has threads, pools and message enums. A program without
//! an `App` has [`hosting`] for its probes and signals, and [`telemetry`] for its traces.
//!
//! # Which features do I need?
//! No feature is enabled by default.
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
//! uses, for example [`tokio`], [`metrics`], `http::axum`, `services::serde_json` and `database::sqlx`.

// The front page links to the modules of all features.
#![cfg_attr(
    not(all(
        feature = "agents",
        feature = "app",
        feature = "code",
        feature = "durable",
        feature = "hosting",
        feature = "http",
        feature = "ownership",
        feature = "sandboxes",
        feature = "telemetry",
    )),
    allow(rustdoc::broken_intra_doc_links)
)]

// This crate is empty until a second feature is on. A manifest cannot make a dependency need two
// features, so cargo would report it as unused.
#[cfg(feature = "cluster")]
use umbel_bridges as _;

#[doc(hidden)]
pub mod __private;
pub mod actors;
#[cfg(feature = "agents")]
pub mod agents;
#[cfg(feature = "app")]
pub mod app;
#[cfg(feature = "cluster")]
pub mod cluster;
#[cfg(feature = "code")]
pub mod code;
#[cfg(feature = "database")]
pub mod database;
#[cfg(feature = "durable")]
pub mod durable;
#[cfg(feature = "hosting")]
pub mod hosting;
#[cfg(feature = "http")]
pub mod http;
pub mod live;
pub mod methods;
#[cfg(feature = "app")]
pub mod modules;
#[cfg(feature = "ownership")]
pub mod ownership;
#[cfg(feature = "sandboxes")]
pub mod sandboxes;
#[cfg(feature = "services")]
pub mod services;
pub mod supervision;
#[cfg(feature = "telemetry")]
pub mod telemetry;

pub use metrics;
pub use tokio;
pub use umbel_actors::simple::{Actor, ActorResult, Context};
pub use umbel_actors::{
    Address, AskError, Backoff, ChildSpec, Exit, Probe, Recipient, Reply, Restart, Signal,
    SpawnError, Strategy, Subscription, Supervisor, SupervisorRef, System, TellError, Timer, Topic,
    ractor,
};
#[cfg(feature = "app")]
pub use umbel_app::App;
#[cfg(feature = "cluster")]
pub use umbel_cluster::Node;

// The trait alone. The derive of this name in `umbel_actors` refers to that crate, on which a program need not depend.
#[doc(inline)]
pub use umbel_actors::__private::derive::Message;
pub use umbel_derive::UmbelMessage as Message;

// Short paths of the modules of `agents`.
#[cfg(feature = "mcp")]
#[doc(no_inline)]
pub use self::agents::mcp;
#[cfg(feature = "memory")]
#[doc(no_inline)]
pub use self::agents::memory;
#[cfg(feature = "models")]
#[doc(no_inline)]
pub use self::agents::models;
#[cfg(feature = "providers")]
#[doc(no_inline)]
pub use self::agents::providers;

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
