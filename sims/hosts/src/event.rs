//! The lines that a trial and its nodes exchange, as JSON on standard input and output.

use std::fmt;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

/// A host, and the node on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Host(pub(crate) u8);

impl Host {
    pub(crate) const ALL: [Self; 5] = [Self(1), Self(2), Self(3), Self(4), Self(5)];
    pub(crate) const SEEDS: [Self; 2] = [Self(1), Self(2)];
    /// The hosts that run an instance of the service.
    pub(crate) const SERVERS: [Self; 2] = [Self(4), Self(5)];

    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|host| host.to_string() == name)
    }

    pub(crate) fn others(self) -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().filter(move |other| *other != self)
    }

    /// Returns the address that the host has at first.
    pub(crate) fn ip(self) -> String {
        format!("10.0.0.{}", self.0)
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

/// A point in time, as the time since 1970.
pub(crate) type Time = Duration;

#[expect(clippy::disallowed_methods, reason = "the times of several processes are compared")]
pub(crate) fn now() -> Time {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}

/// One thing that a node tries again and again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Probe {
    /// A tell and then an ask, to the actor of this host.
    Ask(Host),
    /// The receipt of this host's publications.
    Topic(Host),
    Service,
    Singleton,
}

impl Probe {
    /// Returns all probes of a host.
    pub(crate) fn of(host: Host) -> impl Iterator<Item = Self> {
        let peers = host.others().flat_map(|peer| [Self::Ask(peer), Self::Topic(peer)]);
        peers.chain([Self::Service, Self::Singleton])
    }
}

impl fmt::Display for Probe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ask(peer) => write!(f, "asks of {peer}"),
            Self::Topic(peer) => write!(f, "publications from {peer}"),
            Self::Service => f.write_str("calls of the service"),
            Self::Singleton => f.write_str("asks of the singleton"),
        }
    }
}

/// The identity of a message. The numbers of one process and probe grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Serial {
    pub(crate) process: u32,
    pub(crate) probe: Probe,
    pub(crate) number: u64,
}

/// The error of an attempt.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Failure {
    pub(crate) text: String,
    /// True if the error promises that the message was not handled.
    pub(crate) was_not_handled: bool,
}

/// A report of a node. Its line also has the time.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Event {
    /// The node is linked with all others, and begins its probes as this incarnation.
    Ready(String),
    /// The node was declared down, and continues as this incarnation.
    Renewed(String),
    /// The node sees this incarnation of a host as down, or as left.
    Down(Host, String),
    LeaseLost,
    Leader(Option<Host>),
    /// A timer of the node was this late, and none was later before.
    Lag(Duration),
    /// An ask or a call has returned.
    Tried {
        serial: Serial,
        began: Time,
        failure: Option<Failure>,
    },
    /// An actor has a message, and has not answered yet.
    Handled(Serial),
    /// The subscriber has a publication, and Umbel has reported this many as lost so far.
    Received {
        serial: Serial,
        missed: u64,
    },
}

/// An order to a node.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Order {
    /// Adds bytes to the asks of one host.
    Pad(Host, usize),
    /// Adds bytes to the publications.
    PadPublications(usize),
    /// Starts no further attempts and publications.
    Rest,
    Resume,
    Leave,
}
