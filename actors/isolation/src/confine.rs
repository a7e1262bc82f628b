//! Isolation of one process on Linux: namespaces, a cgroup, Landlock, seccomp and resource limits.
//!
//! This crate is the base of `umbel-code` and `umbel-sandboxes`, which most programs use instead.
//! On other systems than Linux it is empty.
//!
//! ```standalone_crate
//! use std::os::unix::process::CommandExt;
//! use umbel_isolation::confine::{Host, HostOptions, Role, Spec, Status, Task};
//!
//! const LIST: Task = Task { name: "list", run: |inside| Err(inside.command("/bin/ls").exec()) };
//!
//! fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     LIST.enter(); // does not return in a worker
//!     tokio::runtime::Runtime::new()?.block_on(async {
//!         let host = Host::open(LIST, HostOptions::default()).await?;
//!         let started = host.start(Spec::new(Role::Program)).await?;
//!         assert_eq!(started.process.ended().await, Status::Code(0));
//!         Ok(())
//!     })
//! }
//! ```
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
pub mod terminal;
mod user;

pub use binary::Binary;
pub use cgroup::Usage;
pub use error::StartError;
pub use host::{Host, HostOptions};
pub use inside::Inside;
pub use keeper::Task;
pub use layers::{Isolation, IsolationLayers};
pub use process::{Process, Started, Status};
pub use spec::{Medium, Quota, Role, Spec};

/// Items that only Umbel's other crates use.
#[doc(hidden)]
pub mod __private {
    pub use crate::confine::address::is_private;
}
