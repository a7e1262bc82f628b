//! The names that few programs need.
//!
//! Several modules at the top, such as `umbel::http`, show only what most programs use. Their namesakes here show
//! everything. Both paths lead to the same items, so `umbel::http::HttpServer` is `umbel::advanced::http::HttpServer`.
//!
//! | to | see |
//! |---|---|
//! | write an actor with a message enum by hand | [`actors::Actor`] |
//! | run actors on a thread or in a pool | [`actors::OnThread`], [`actors::Pool`] |
//! | start a node without an `App` | [`cluster::Node`], and [`hosting`] for its probes and signals |
//! | run durable actors or modules without an `App` | [`durable::Durables`], [`modules::Runtime`] |
//! | write a store or a transport | [`durable::store`], [`cluster::transport`] |
//! | send traces to OpenTelemetry without an `App` | [`telemetry`] |
//! | keep actors that were written for ractor | [`actors::ractor`], and the package `umbel-ractor-cluster` |
//!
//! Supervisors are actors of ractor. A program can implement its trait `Actor` too, and start such an actor by
//! [`System::spawn`](crate::System::spawn). Its messages derive [`Message`](crate::Message), because Umbel switches on ractor's
//! feature `cluster`. The page `docs/guides/from-ractor.md` in the repository has an example, and compares the two traits.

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
    #[cfg(feature = "modules")]
    #[doc(inline)]
    pub use umbel_app::modules::cluster::*;
    #[cfg(feature = "services")]
    #[doc(inline)]
    pub use umbel_bridges::services::*;
    #[doc(inline)]
    pub use umbel_cluster::*;
}

/// Actors whose state, messages and reminders commit together, in SQLite or PostgreSQL.
///
/// A program without an `App` begins with [`Durables`](durable::Durables), which has a whole example.
#[cfg(feature = "durable")]
pub mod durable {
    #[cfg(feature = "services")]
    #[doc(inline)]
    pub use crate::__private::serve;
    #[cfg(feature = "ownership")]
    #[doc(inline)]
    pub use umbel_bridges::durable::*;
    #[doc(inline)]
    pub use umbel_durable::sql::*;
    #[doc(inline)]
    pub use umbel_durable::*;
}

/// Methods as messages: the types and traits behind [`#[umbel::actor]`](crate::actor).
///
/// The attribute implements the traits, and a program could do so by hand.
pub mod methods {
    #[doc(inline)]
    pub use crate::methods::{assert_compatible, read_target};
    #[doc(inline)]
    pub use umbel_actors::methods::*;
}

#[cfg(feature = "agents")]
#[doc(inline)]
pub use umbel_agents as agents;
#[cfg(feature = "modules")]
#[doc(inline)]
pub use umbel_app::modules;
#[cfg(feature = "hosting")]
#[doc(inline)]
pub use umbel_cluster::hosting;
#[cfg(feature = "database")]
#[doc(inline)]
pub use umbel_database as database;
#[cfg(feature = "http")]
#[doc(inline)]
pub use umbel_http as http;
#[cfg(feature = "ownership")]
#[doc(inline)]
pub use umbel_ownership as ownership;
#[cfg(feature = "services")]
#[doc(inline)]
pub use umbel_services as services;
#[cfg(feature = "telemetry")]
#[doc(inline)]
pub use umbel_telemetry as telemetry;
