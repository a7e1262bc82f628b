//! A node as a process under Kubernetes or systemd.
//!
//! A [`Host`] starts a node with all that such a process needs. It serves `/healthz`, `/readyz` and
//! `/metrics`, reads renewed certificates, and leaves the cluster at SIGTERM.
//!
//! ```no_run
//! use umbel::hosting::{CertificateFiles, Host};
//! use umbel::{Node, tokio};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let node = Node::builder().listen("10.0.0.1:7401").join(["10.0.0.2:7401"]);
//!     let host = Host::builder(node)
//!         .certificates(CertificateFiles::in_directory("/certs"))
//!         .probes("10.0.0.1:7402")
//!         .start()
//!         .await?;
//!
//!     // Start your actors on `host.node()` here. The node is not ready before `run`.
//!
//!     println!("{}", host.run().await?);
//!     Ok(())
//! }
//! ```
//!
//! A program that handles the signals itself uses the parts: [`Probes`] and [`CertificateWatch`].

// For maintainers: the settings of an `App` and of `umbel node` both become a `HostBuilder`, which `process` starts
// and ends. `readiness` has the reasons why a node is unready, for the probes and for an application's `/readyz`.

mod error;
mod files;
mod host;
mod http;
mod probes;
mod process;
mod readiness;
mod server;
mod systemd;
mod watch;

pub use error::HostError;
pub use files::CertificateFiles;
pub use host::{Host, HostBuilder};
pub use probes::Probes;
pub use watch::{CertificateWatch, Reread};

/// Items for Umbel's own crates. They can change in any release.
#[doc(hidden)]
pub mod __private {
    pub use crate::hosting::process::{Cause, Process};
    pub use crate::hosting::readiness::check_node;
    pub use crate::hosting::watch::Renewal;

    pub mod http {
        pub use crate::hosting::http::{Handler, Request, Response, plain, response, serve};
    }
}
