//! Sandboxes for untrusted programs, with templates, warm pools, hibernation and an audit log.
//!
//! ```
//! use umbel::sandboxes::{Create, Exit, Keep, Sandboxes, SandboxesOptions, Template};
//! use umbel::System;
//!
//! # use umbel::tokio;
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let system = System::new("agents");
//! let sandboxes = Sandboxes::start(&system, SandboxesOptions::from_env()?).await?;
//! sandboxes.templates().register("small", Template::from_toml("resources.memory_gb = 0.25")?)?;
//!
//! let sandbox = sandboxes.create(Create::new("ada").template("small")).await?;
//! sandbox.run(["sh", "-c", "echo tea > notes"]).await?;
//! sandbox.hibernate(Keep::Files).await?;
//! let done = sandbox.run(["cat", "notes"]).await?; // resumes the sandbox
//! assert_eq!((done.stdout.as_str(), done.exit), ("tea\n", Exit::Code(0)));
//! sandbox.terminate().await?;
//! # Ok(())
//! # }
//! ```
//!
//! | start here | for |
//! |---|---|
//! | [`Sandboxes`], [`Create`], [`SandboxesOptions`] | creating and finding sandboxes |
//! | [`SandboxRef`], [`Command`], [`State`] | running commands, pausing, hibernating |
//! | [`SandboxRef::upload`], [`Download`], [`FileEntry`] | files |
//! | [`Start`], [`JobRef`] | commands in the background, their output, and terminals |
//! | [`SandboxRef::connect`], [`SandboxRef::forward`] | servers inside a sandbox |
//! | [`Template`], [`Level`], [`ContainerRuntime`], [`Network`], [`Bandwidth`] | isolation, limits and network lists |
//! | [`Sandboxes::pool`], [`Sandboxes::acquire`] | warm pools |
//! | [`Sandboxes::check_host`] | what a host lacks |
//! | [`Schedule`] | cleaning up idle sandboxes |
//! | [`SandboxesOptions::state_directory`] | sandboxes and templates that survive a restart |
//! | [`Sandboxes::audit`] | the audit log |
//! | `Sandboxes::mount`, with the feature `http` | the REST API |
//!
//! The manual is `docs/guides/sandboxes.md` in the repository. This module exists only on Linux.

// Invariants:
// - The application bounds all that it reads from a sandbox. At every level of isolation, the commands and
//   connections of a sandbox share two pipes to its init process.
// - The state directory has a sandbox's image only while the sandbox has no newer state. A crash can therefore
//   lose a running sandbox, but never brings back outdated files.

mod access;
mod audit;
mod bandwidth;
mod channel;
mod check;
mod command;
mod create;
mod error;
mod files;
#[cfg(feature = "http")]
mod http;
mod init;
mod instance;
mod job;
mod level;
mod link;
mod manager;
mod network;
mod options;
mod pool;
mod port;
mod restart;
mod sandbox;
mod schedule;
mod store;
mod table;
mod template;
mod transfer;
mod view;

pub use crate::confine::{HostOptions, Isolation, IsolationLayers, StartError as IsolationError};
pub use audit::{AuditQuery, AuditRecord};
pub use bandwidth::Bandwidth;
pub use check::HostCheck;
pub use command::{Command, Done, Exit};
pub use create::Create;
pub use error::SandboxError;
pub use files::{DoneWithFiles, Download, FileEntry, FileKind};
pub use init::enter;
pub use job::{Chunk, JobOutput, JobRef, JobView, Start, TerminalSize};
pub use level::{ContainerRuntime, HostSupport, Level};
pub use manager::Sandboxes;
pub use network::Network;
pub use options::{SandboxesOptions, Tools};
pub use pool::{PoolOptions, PoolView};
pub use port::Connection;
pub use sandbox::{Keep, SandboxRef, State};
pub use schedule::Schedule;
pub use template::{Resources, Template, Templates};
pub use view::SandboxView;

/// Items for the other crates of Umbel. They may change in any release.
#[doc(hidden)]
pub mod __private {
    pub use crate::sandboxes::manager::{adopt_options, ended, has_files, has_state_directory};
    pub use crate::sandboxes::transfer::{export, import};
}
