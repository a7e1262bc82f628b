//! Deterministic simulation of clustered applications. Real nodes run on simulated machines, networks,
//! clocks and disks. A seed determines the faults, invariants detect failures, and every run can be replayed.
//!
//! Start with [`search`] and [`World`]. The [`guide`] explains it with the example of a bank.
//!
//! ```
//! use umbel_sims::{Faults, World};
//!
//! let outcome = World::new(7)
//!     .nodes(3, |host| async move { host.node().start().await })
//!     .faults(Faults::Random(4))
//!     .invariant("no-node-is-alone", |snapshot| match snapshot.nodes {
//!         [one] => Err(format!("{} is alone", one.node)),
//!         _ => Ok(()),
//!     })
//!     .run();
//! assert!(outcome.ok, "{outcome}");
//! ```
//!
//! # Where things are
//! | type or module | purpose |
//! |---|---|
//! | `simulation`, `Client` | a short test of an application's routes, with the feature `app` |
//! | [`search`], [`check()`], [`sometimes!`] | a test of many seeds, and the cases that it must reach |
//! | [`World`] | the nodes, faults and invariants of a simulation |
//! | [`Host`] | a program's access to its machine |
//! | [`Fault`], [`Faults`] | faults of machines, disks and the network, drawn or listed |
//! | [`NetworkFault`] | faults of one connection, direction or path, with the retransmissions of TCP |
//! | [`SimStore`], [`StoreFault`], [`Committed`] | the database of durable actors, its faults and its content |
//! | [`ProcessFault`] | other orders of turns, stalls, and crashes at a commit, a sync or an answer |
//! | [`Operation`] | planned changes: rolling restarts, new disks, more and fewer nodes |
//! | [`Plan`] | a list of faults and operations, which can be replayed and edited |
//! | [`Snapshot`], [`Standing`] | the state of all nodes, for invariants |
//! | [`Outcome`], [`Violation`] | the result of a run |
//! | [`Disk`] | a disk that loses and tears data, fills up and fails; usable alone |
//!
//! # What is simulated
//! Production code above [`Transport`](umbel_cluster::Transport), [`Clock`](umbel_actors::Clock) and
//! [`Storage`](umbel_actors::storage::Storage). Each process has its own tokio runtime with paused time, and
//! dropping the runtime is a power cut. All processes run on one thread, a millisecond each in turn. No packet is
//! faster, so within a millisecond no machine depends on another. Calls of simulated code to the operating system
//! are answered by the world as well, if [`in_force`] returns `Ok`: time, random numbers, sockets, threads and file locks.
//!
//! **Invariants of the simulator itself.** One thread runs at a time. There is one clock and one random number generator.
//! Everything that is iterated is ordered. Counters of the process (tasks, threads, ractor's actors) are in no
//! trace.

// For maintainers: `kernel` gives each process its threads, sockets and file locks, and `ambient` has the `unsafe`
// code that replaces functions of libc. `sqlite` hooks into SQLite, and `postgres` runs a real PostgreSQL in step
// with a world.
//
// Invariant: only simulated threads get time, random numbers, threads and sockets from the simulation. All other
// threads of the same process get them from the operating system.

#![cfg_attr(
    not(all(
        target_os = "linux",
        target_env = "gnu",
        target_pointer_width = "64",
        not(target_feature = "crt-static")
    )),
    allow(dead_code, reason = "no world runs on this platform")
)]

mod admission;
mod ambient;
mod assertions;
mod bug;
mod chance;
mod check;
#[cfg(target_os = "linux")]
mod child;
#[cfg(feature = "app")]
mod client;
mod context;
mod directories;
mod disk;
mod episode;
mod fault;
mod fleet;
mod host;
mod invariants;
mod judge;
#[cfg_attr(
    not(all(
        target_os = "linux",
        target_env = "gnu",
        target_pointer_width = "64",
        not(target_feature = "crt-static")
    )),
    path = "kernel/absent.rs"
)]
mod kernel;
mod logs;
mod machine;
mod network;
mod network_fault;
mod operation;
mod outcome;
mod own_sql;
mod plan;
#[cfg_attr(
    not(all(
        target_os = "linux",
        target_env = "gnu",
        target_pointer_width = "64",
        not(target_feature = "crt-static")
    )),
    path = "postgres/absent.rs"
)]
mod postgres;
mod process_fault;
mod progress;
mod record;
mod run;
mod seen;
mod shared;
mod shrink;
mod snapshot;
#[cfg_attr(
    not(all(
        feature = "app",
        target_os = "linux",
        target_env = "gnu",
        target_pointer_width = "64",
        not(target_feature = "crt-static")
    )),
    path = "sqlite/absent.rs"
)]
mod sqlite;
mod standing;
mod store;
mod store_fault;
mod tap;
mod theme;
mod trace;
mod turns;
mod twice;
mod world;

#[doc = include_str!("../GUIDE.md")]
pub mod guide {}

pub use admission::NotAdmitted;
pub use ambient::{NotInForce, in_force};
pub use check::{check, search};
#[cfg(feature = "app")]
pub use client::{Client, Request, Response};
pub use disk::{DISK_BYTES, Disk, FailedSync, Losses, SimStorage};
pub use fault::{Fault, Faults, NotFaults, Planned};
pub use host::Host;
pub use network_fault::{Lane, NetworkFault};
pub use operation::Operation;
pub use outcome::{Outcome, Violation};
pub use plan::{AnyFault, Plan};
pub use process_fault::{Interruption, Point, ProcessFault};
pub use snapshot::Snapshot;
pub use standing::Standing;
pub use store::{Committed, SimStore, StoredMail};
pub use store_fault::StoreFault;
/// Makes a test of an `async fn` that is the [`Client`] of simulated applications. Needs the feature `app`.
///
/// The arguments are calls of [`World`]'s methods:
///
/// ```
/// # fn shop() -> umbel::app::AppBuilder { umbel::App::builder("shop") }
/// #[umbel_sims::simulation(apps(3, shop), postgres(), seeds(20))]
/// async fn an_unknown_order_is_not_found(client: umbel_sims::Client) {
///     assert_eq!(client.get("/orders/7").await.status, 404);
/// }
/// ```
///
/// This test calls [`search`] with `world.apps(3, shop).postgres().seeds(20).client(..)`. On a platform without
/// simulation, it is ignored with that reason.
#[cfg(feature = "app")]
pub use umbel_derive::simulation;
pub use world::{MACHINES_MAX, World};

/// Items for Umbel's macros and its own trials. They can change in any release.
#[doc(hidden)]
pub mod __private {
    pub use crate::assertions::note_condition;
    pub use crate::bug::Bug;
    pub use crate::chance::Chance;
    pub use crate::check::Test;
    pub use crate::episode::Episode;
    pub use crate::host::{TrialHost, address};
    pub use crate::invariants::{Findings, Invariant, Limits, disagreement};
    pub use crate::judge::Judge;
    pub use crate::network::Place;
    pub use crate::process_fault::draw_busy;
    pub use crate::record::{ProgramRecord, Record, Recorded, Recorder};
    pub use crate::snapshot::plan_of;
    pub use crate::store::TrialStore;
    pub use crate::tap::tap;
    pub use crate::trace::Trace;
    pub use crate::twice::{Taking, twice};
    pub use crate::world::{Outline, Processes, TrialWorld, on_postgres};
}
