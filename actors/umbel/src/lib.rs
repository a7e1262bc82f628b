//! Actors under supervision trees, on one machine or on a cluster.
//!
//! ```
//! use umbel::{Actor, ActorResult, Context, Message, Reply, System, tokio};
//!
//! #[derive(Message)]
//! struct Hello(String, Reply<String>);
//!
//! struct Greeter(u64);
//!
//! impl Actor for Greeter {
//!     type Message = Hello;
//!
//!     async fn handle(&mut self, Hello(name, reply): Hello, _: &mut Context<Self>) -> ActorResult {
//!         self.0 += 1;
//!         reply.send(format!("hello {name}, you are #{}", self.0));
//!         Ok(())
//!     }
//! }
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let greeter = System::new("hello").start(Greeter(0)).await?;
//!     println!("{}", greeter.ask(|reply| Hello("Ada".into(), reply)).await?);
//!     Ok(())
//! }
//! ```
//!
//! # Where to start
//! | start here | for |
//! |---|---|
//! | [`Actor`], [`Context`] | writing an actor: its state is `self`; the context has timers, watches and children |
//! | [`System`] | starting actors; their names, topics and shutdown |
//! | [`Address`], [`Reply`] | sending messages, and answering them |
//! | [`Supervisor`], [`ChildSpec`] | restarting actors after a crash |
//! | [`Topic`] | publish and subscribe |
#![cfg_attr(
    feature = "cluster",
    doc = "| [`Node`] | joining a cluster, and finding actors on its nodes |"
)]
//!
//! # Features
//! No feature is enabled by default. Each adds a module of the same name:
//!
//! | feature | adds |
//! |---|---|
//! | `cluster` | nodes that reach each other's actors over mutual TLS, with a registry and topics |
//! | `ownership` | singletons, unique names, remote spawn and sharded entities, each on one node at a time |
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
//! | `mcp`, `memory`, `cedar` | for agents: tools of MCP servers; notes and sessions in a database; Cedar policies |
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
//! use umbel::{Actor, ActorResult, Context, Message, Strategy, Supervisor, System, tokio};
//!
//! #[derive(Message, Clone, Debug, PartialEq)]
//! struct Tick;
//!
//! struct Clock;
//!
//! impl Actor for Clock {
//!     type Message = Tick;
//!
//!     async fn started(&mut self, context: &mut Context<Self>) -> ActorResult {
//!         context.send_interval(Duration::from_millis(10), || Tick); // ends with the actor
//!         Ok(())
//!     }
//!
//!     async fn handle(&mut self, tick: Tick, context: &mut Context<Self>) -> ActorResult {
//!         context.system().topic("ticks")?.publish(tick);
//!         Ok(()) // after an error or a panic, the supervisor starts another clock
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
//! With the feature `cluster`, actors on different nodes find each other by name and have the same addresses as on
//! one machine. Messages between nodes are serde types: add `serde` with its feature `derive` to your dependencies.
//!
//! ```no_run
//! # #[cfg(feature = "cluster")] mod example {
//! use serde::{Deserialize, Serialize};
//! use umbel::{Actor, Message, Node, Reply, Signal};
//!
//! #[derive(Message, Serialize, Deserialize)]
//! #[message(remote)]
//! struct Hello(String, Reply<String>);
//!
//! # type Done = Result<(), Box<dyn std::error::Error>>;
//! async fn one_process(greeter: impl Actor<Message = Hello>) -> Done {
//!     let node = Node::dev("a").listen("127.0.0.1:7401").start().await?;
//!     let greeter = node.system().start(greeter).await?;
//!     node.register("greeter", &greeter).await?;
//!     Signal::next().await?; // Ctrl-C or SIGTERM
//!     node.leave(std::time::Duration::from_secs(10)).await;
//!     Ok(())
//! }
//!
//! async fn another() -> Done {
//!     let node = Node::dev("b").join(["127.0.0.1:7401"]).start().await?;
//!     let greeter = node.resolve::<Hello>("greeter").await?;
//!     println!("{}", greeter.ask(|reply| Hello("Ada".into(), reply)).await?);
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

#[doc(hidden)]
pub mod __private;
pub mod methods;

pub use self::actors::{
    Actor, ActorResult, Address, AskError, Backoff, ChildSpec, Context, Exit, Message, Probe,
    Recipient, Reply, Restart, Signal, SpawnError, Strategy, Subscription, Supervisor,
    SupervisorRef, System, TellError, Timer, Topic, ractor, supervision,
};
#[cfg(feature = "cluster")]
pub use self::cluster::Node;
pub use tokio;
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

#[cfg(feature = "agents")]
#[doc(inline)]
pub use umbel_agents as agents;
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
