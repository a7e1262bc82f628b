//! Errors of a host and of its parts.

use std::io;
use std::path::PathBuf;

use thiserror::Error;
use umbel_actors::Signal;
use umbel_derive::DebugAsDisplay;

use crate::{CertsError, StartError, Validity};

/// An error of a [`Host`](crate::hosting::Host) or of one of its parts.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum HostError {
    /// The certificates cannot be used. A running node keeps its previous ones.
    #[error(transparent)]
    Certs(#[from] CertsError),
    /// The certificate has expired or is not valid yet. A running node keeps its previous one.
    #[error("the certificate {} has expired or is not valid yet; issue a new one, or set the clock", file.display())]
    NotValidNow {
        /// The file with the certificate.
        file: PathBuf,
        /// The certificate's dates.
        validity: Validity,
    },
    /// The probes have no address. The node was not started.
    #[error("could not listen on {address} for the probes: {source}; choose a free host:port")]
    Listen {
        /// The address.
        address: String,
        /// The cause.
        source: io::Error,
    },
    /// The process already has a recorder of metrics. The node was not started.
    #[error(
        "this process already has a metrics recorder; pass it to `AppBuilder::metrics`, `HostBuilder::metrics` or `Probes::with_metrics`"
    )]
    RecorderTaken,
    /// The process cannot handle signals. The node was not started.
    #[error("could not install the signal handlers: {0}")]
    Signals(#[source] io::Error),
    /// The node failed to start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// A second signal arrived while the node was leaving. Its actors may still run.
    #[error("{0} arrived before the node had left; its unfinished work is lost")]
    Interrupted(Signal),
    /// The node has left, because it cannot use its shared log. Contains the reason.
    #[error("the node has left its cluster: {0}")]
    Refused(String),
    /// The node has stopped without a signal or a request of an operator.
    #[error("the node has stopped, although no signal or operator asked for it; see its log")]
    Stopped,
}
