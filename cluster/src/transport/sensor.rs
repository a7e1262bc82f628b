//! A view into a connection that another task owns.

use std::sync::Arc;

use parking_lot::Mutex;

use super::tcp::Descriptor;
use crate::observe::path::TcpReading;

/// A handle that reads how far a dial has come, and later the counters of its socket.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sensor(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    step: Step,
    socket: Option<Descriptor>,
}

/// The step of a dial.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Step {
    /// The transport is at work, and does not report its steps.
    #[default]
    Opening,
    Resolving,
    Connecting,
    Securing,
    Greeting,
}

/// A guard that lets a sensor read a socket. It must be dropped before the socket is closed.
#[derive(Debug)]
pub(super) struct Attachment(Sensor);

impl Sensor {
    pub(crate) fn step(&self) -> Step {
        self.0.lock().step
    }

    pub(crate) fn begin(&self, step: Step) {
        self.0.lock().step = step;
    }

    /// Returns the kernel's counters, if the connection is an open TCP socket on Linux.
    pub(crate) fn read(&self) -> Option<TcpReading> {
        // The lock keeps the socket open during the call.
        self.0.lock().socket.as_ref()?.read()
    }

    pub(super) fn attach(&self, socket: Descriptor) -> Attachment {
        self.0.lock().socket = Some(socket);
        Attachment(self.clone())
    }
}

impl Step {
    /// Returns whether a packet of the peer may have arrived. Earlier steps send only small
    /// packets.
    pub(crate) fn may_be_connected(self) -> bool {
        !matches!(self, Self::Resolving | Self::Connecting)
    }

    /// Describes a dial that has stalled at this step.
    pub(crate) fn stalled(self) -> &'static str {
        match self {
            Self::Opening => "the connection did not open",
            Self::Resolving => "the host's name was not resolved",
            Self::Connecting => "TCP did not connect",
            Self::Securing => "TCP connected, but TLS stalled",
            Self::Greeting => "the connection opened, but the greeting stalled",
        }
    }
}

impl Drop for Attachment {
    fn drop(&mut self) {
        self.0.0.lock().socket = None;
    }
}
