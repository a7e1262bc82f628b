//! Runs untrusted JavaScript, TypeScript and Python, with limits on memory, time and output.
//!
//! ```
//! use umbel::code::{Code, CodeOptions, Ended, Run};
//! use umbel::System;
//!
//! # use umbel::tokio;
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let system = System::new("grader");
//! let code = Code::start(&system, CodeOptions::from_env()?).await?;
//! let done = code.run(Run::new("js", "console.log('hello'); return_val({ points: 3 })")).await?;
//! assert_eq!((done.ended, done.stdout.as_str()), (Ended::Finished, "hello\n"));
//! assert_eq!(done.ret_val.as_deref(), Some(r#"{"points":3}"#));
//! # Ok(())
//! # }
//! ```
//!
//! The application's process never parses or executes the code. Each run has a new, isolated worker
//! process without a network. QuickJS runs JavaScript, and the host's `python3` runs Python.
//! On other systems than Linux this crate is empty.
//!
//! | start here | for |
//! |---|---|
//! | [`Code`], [`Run`], [`Done`] | running code |
//! | [`Code::run_for_files`], [`Files`] | the charts and files of a run |
//! | [`CodeOptions`], [`Limits`] | limits, and running it on another server |
//! | [`Code::service`], [`RunCode`], [`ValidateCode`] | offering it to other nodes |
//! | `Code::serve`, with the feature `http` | offering it over HTTP |
//! | [`enter`] | programs that want no code before `main` |
//!
//! The manual is `docs/guides/code.md` in the repository.

// Invariant: the application bounds all that it reads from a worker.

#![cfg(target_os = "linux")]

mod backend;
mod error;
mod files;
mod format;
#[cfg(feature = "http")]
mod http;
mod language;
mod options;
mod pool;
mod run;
mod runner;
mod service;
mod worker;

pub use error::{RunError, SyntaxError};
pub use files::Files;
#[cfg(feature = "http")]
pub use http::{ServeError, ServeOptions};
pub use language::Language;
pub use options::{CODE_BYTES_MAX, CodeOptions, Limits};
pub use run::{Done, Ended, Output, Run, Streams};
pub use runner::Code;
pub use service::{RunCode, ValidateCode};
pub use umbel_config::secret::Secret;
pub use umbel_isolation::{HostOptions, Isolation, IsolationError, IsolationLayers};
pub use worker::enter;
