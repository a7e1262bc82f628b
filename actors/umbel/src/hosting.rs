//! A node as a process under Kubernetes or systemd, for a program without an `App`.
//!
//! A [`Host`] starts a node with all that such a process needs. It serves `/healthz`, `/readyz` and `/metrics`, reads renewed
//! certificates, and leaves the cluster at SIGTERM. [The overview](umbel_cluster::hosting) has more.

pub use umbel_cluster::hosting::{
    CertificateFiles, CertificateWatch, Host, HostBuilder, HostError, Probes, Reread,
};
