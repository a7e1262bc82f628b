//! OTP-style supervision trees for [`ractor`] actors.
//!
//! A [`Supervisor`] starts its children in order, restarts those that fail, and stops them in
//! reverse order. Its policies are declared, with the terms and defaults of OTP. A child can be any
//! ractor actor.
//!
//! ```
//! use std::time::Duration;
//! use umbel::ractor::{Actor, ActorProcessingErr, ActorRef};
//! use umbel::{Backoff, ChildSpec, Restart, Strategy, Supervisor};
//!
//! struct Store;
//!
//! impl Actor for Store {
//!     type Msg = String;
//!     type State = Vec<String>;
//!     type Arguments = ();
//!
//!     async fn pre_start(&self, _: ActorRef<String>, _: ()) -> Result<Vec<String>, ActorProcessingErr> {
//!         Ok(Vec::new())
//!     }
//! }
//!
//! # use umbel::tokio;
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let backoff = Backoff::exponential(Duration::from_millis(100), Duration::from_secs(10));
//! let orders = Supervisor::new("orders", Strategy::RestForOne)
//!     .intensity(3, Duration::from_secs(5))
//!     .child(ChildSpec::actor("store", || (Store, ())).backoff(backoff))
//!     .child(ChildSpec::actor("import", || (Store, ())).restart(Restart::Transient))
//!     .child(ChildSpec::supervisor("sessions", || Supervisor::dynamic("sessions")))
//!     .start()
//!     .await?;
//!
//! let sessions = orders.supervisor("sessions").await?.expect("it was started above");
//! sessions.start_child(ChildSpec::actor("ada", || (Store, ()))).await?;
//!
//! println!("{}", orders.snapshot().await?);
//! // orders [rest-for-one, 3 in 5s]
//! // ├─ store running for 0ns
//! // ├─ import running for 0ns
//! // └─ sessions [dynamic, 1 in 5s] running for 0ns
//! //    └─ ada running for 0ns
//!
//! orders.stop().await; // ada, sessions, import, store
//! # Ok(())
//! # }
//! ```
//!
//! # Where to look
//!
//! * To declare a tree: [`Supervisor`], [`ChildSpec`], and the policies [`Strategy`], [`Restart`],
//!   [`Intensity`], [`Backoff`], [`Shutdown`], [`AutoShutdown`], [`Probe`].
//! * To change a running tree: [`SupervisorRef`] adds, stops, restarts and deletes children.
//! * To observe a tree: [`SupervisorSnapshot`] shows its current state, and [`EventStream`] yields
//!   its events. [`Supervisor::events`] includes those of the first start.
//! * To use the rules without a runtime: [`engine`].
//!
//! # Guarantees
//!
//! * Children start one after the other, and `start` returns when all of them are running. If one
//!   fails to start, the earlier ones are stopped in reverse order, and the error names the child.
//! * A stop is graceful and in reverse start order. Each child gets the time of its [`Shutdown`].
//!   If a supervisor is *killed*, ractor kills its whole tree at once, and no `post_stop` runs.
//! * A supervisor never waits inside a hook. A child that waits for its back-off, hangs in
//!   `pre_start` or does not stop delays only the children that the strategy restarts with it.
//! * Only one incarnation of a child runs at a time. This also holds for the children of a killed
//!   supervisor: a kill takes effect at an actor's next `await`, and the successor waits for that.
//!   The mailbox of a failed incarnation is lost.
//! * The declaration of a child is dropped as soon as the child can never start again, see
//!   [`ChildSpec`].
//! * The end of one child does not harm the others. A panic in the `Drop` of its state, its error
//!   or its declaration is logged. A slow `Drop` of its state delays only its own next start.
//! * No actor is registered under a name in ractor, and the crate has no global state.
//! * Time comes from tokio's clock, which can be paused, and randomness from a seeded generator.
//!   The same events at the same times lead to the same decisions.
//!
//! # Differences from OTP
//!
//! Strategies, restart types, intensity, shutdown, significant children and the operations on a
//! running supervisor follow OTP, with its defaults. There are four differences: a supervisor is
//! never blocked by a child, it can wait before a restart, it can [probe](ChildSpec::probe) whether
//! a child still responds, and it *fails* when it gives up. The page [`comparison`] has the
//! details, and a comparison with other libraries.

mod backoff;
pub mod comparison;
mod contained;
pub mod engine;
mod error;
mod event;
mod exit;
mod inspect;
mod policy;
mod probe;
mod reference;
mod report;
mod shell;
mod snapshot;
mod spec;
mod stopper;
mod supervisor;
mod unfinished_tasks;

pub use crate::{
    backoff::Backoff,
    error::{ChildError, GaveUp, InvalidChildSpec, StartError, SupervisorGone},
    event::{Event, EventKind, EventStream, Observed},
    exit::ChildExit,
    policy::{AutoShutdown, Intensity, Restart, Shutdown, Strategy},
    probe::Probe,
    reference::SupervisorRef,
    report::StopReport,
    snapshot::{ChildCount, ChildSnapshot, ChildState, SupervisorSnapshot},
    spec::{ChildKind, ChildSpec},
    supervisor::Supervisor,
};

/// Items for Umbel's own crates. They can change in any release.
#[doc(hidden)]
pub mod __private {
    pub use crate::engine::window::Window;
    pub use crate::exit::{CAUSES_MAX, causes, chain, with_causes};
    pub use crate::stopper::{SHUTDOWN, Stopper, time_to_drain};

    pub mod contained {
        pub use crate::contained::*;
    }
    pub mod inspect {
        pub use crate::inspect::*;
    }
}
