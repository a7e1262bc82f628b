//! Isolation of one process on Linux: namespaces, a cgroup, Landlock, seccomp and resource limits.
//!
//! A [`Host`] starts a process for its [`Task`], as a [`Spec`] describes it.
//!
//! # How a process starts and ends
//! The application starts its own binary again, so the new process has none of its memory. That
//! process is the *keeper*. It forks the *worker*, which isolates itself and runs the [`Task`].
//!
//! The keeper stays outside the isolation and watches its socket to the application. The socket
//! closes when the [`Process`] is dropped or the application dies. The keeper then kills the worker
//! with all its descendants, and removes their cgroup and files.

mod access;
mod address;
mod binary;
mod cgroup;
mod disk;
mod error;
pub mod frame;
mod host;
mod inside;
mod keeper;
mod layers;
mod leftovers;
mod process;
mod root;
mod seccomp;
mod spec;
mod sys;
pub(crate) mod terminal;
mod user;

pub use address::is_private;
pub(crate) use binary::Binary;
pub(crate) use cgroup::Usage;
pub use error::StartError;
pub use host::{Host, HostOptions};
pub use inside::Inside;
pub use keeper::Task;
pub use layers::{Isolation, IsolationLayers};
pub use process::{Process, Started, Status};
pub(crate) use spec::Medium;
pub use spec::{Quota, Role, Spec};
