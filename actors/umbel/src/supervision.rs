//! The limits, events and snapshots of supervisors.
//!
//! A program begins with [`Supervisor`](crate::Supervisor) and [`ChildSpec`](crate::ChildSpec). [`Intensity`] limits the restarts,
//! and an [`Event`] reports each start and exit. [The overview](umbel_actors::supervision) has a whole example.

pub use umbel_actors::supervision::engine::rand;
pub use umbel_actors::supervision::{
    AutoShutdown, ChildCount, ChildError, ChildExit, ChildKind, ChildSnapshot, ChildState, Event,
    EventKind, EventStream, GaveUp, Intensity, InvalidChildSpec, Observed, StartError, StopReport,
    SupervisorGone, SupervisorSnapshot,
};
