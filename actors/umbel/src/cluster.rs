//! The registry and the topics that all nodes share.
//!
//! [`App::node`](crate::App::node) returns the [`Node`] of a process. An [`Offer`] gives a registered actor its tags and
//! its [`HealthCheck`], and a [`Discovery`] lists the healthy actors of a name. A [`ClusterTopic`] reaches subscribers on all nodes.
//!
//! The guides are `docs/guides/clusters.md` and `docs/guides/topics.md` in the repository.
//!
//! [`advanced::cluster`](crate::advanced::cluster) has all names of this module.

#[doc(hidden)]
pub use crate::advanced::cluster::*;
#[doc(inline)]
pub use crate::advanced::cluster::{ClusterTopic, Discovery, HealthCheck, Offer};
