//! Sandboxes for untrusted programs, with templates, warm pools, hibernation and an audit log. They need Linux.
//!
//! [`Sandboxes`] creates a sandbox from a [`Template`], and its [`SandboxRef`] runs each [`Command`].
//! [The overview](umbel_isolation::sandboxes) has a whole example.

#![cfg_attr(not(target_os = "linux"), allow(rustdoc::broken_intra_doc_links))]

#[cfg(target_os = "linux")]
pub use umbel_isolation::sandboxes::{
    AuditQuery, AuditRecord, Bandwidth, Chunk, Command, Connection, ContainerRuntime, Create, Done,
    DoneWithFiles, Download, Exit, FileEntry, FileKind, HostCheck, HostOptions, HostSupport,
    Isolation, IsolationError, IsolationLayers, JobOutput, JobRef, JobView, Keep, Level, Network,
    PoolOptions, PoolView, Resources, SandboxError, SandboxRef, SandboxView, Sandboxes,
    SandboxesOptions, Schedule, Start, State, Template, Templates, TerminalSize, Tools, enter,
};
