//! The flow control for the application's work on a control lane.

use std::collections::VecDeque;

use crate::protocol::Control;

use super::ControlMessage;
use crate::lane::signals;
use crate::topics::is_heartbeat;

/// The cost of the frames that the peer has not confirmed, at which further ones wait.
const WINDOW_BYTES: u64 = 32 << 10;

/// The cost of a frame in addition to its size.
const FRAME_COSTS_BYTES: u64 = 128;

/// Maximum number of unanswered pings that follow signals.
const SIGNAL_PINGS_MAX: u8 = 4;

/// First token of the pings that free the window. It lies between those for announcements and for signals.
const FIRST_TOKEN: u64 = 5 << 61;

/// The frames whose number the application decides. They leave in order, as the peer confirms earlier ones.
///
/// **Invariant:** an urgent frame is behind at most [`WINDOW_BYTES`] of them, and one more frame.
#[derive(Debug, Default)]
pub(super) struct Window {
    /// The frames that wait, each with the number of signals before it.
    waiting: VecDeque<(Vec<u8>, u64)>,
    waiting_bytes: usize,
    /// The costs of the frames that have left, that a ping has followed, and that the peer has handled.
    released: u64,
    pinged: u64,
    confirmed: u64,
    signals_pinged: u64,
    signal_pings: u8,
}

/// The way in which a frame is queued.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Class {
    /// It passes the frames that wait.
    Urgent,
    /// It waits for room in the window.
    Ordered,
    /// It waits for room in the window, and later messages wait for it.
    Signal,
}

impl Window {
    pub(super) fn push(&mut self, frame: Vec<u8>, signals_before: u64) {
        self.waiting_bytes += frame.len();
        self.waiting.push_back((frame, signals_before));
    }

    pub(super) fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    /// Takes the next frame, if the window has room. Also returns the ping that must follow it.
    pub(super) fn release(&mut self) -> Option<(Vec<u8>, Option<Control>)> {
        let has_room = self.released - self.confirmed < WINDOW_BYTES;
        let (frame, _) = self.waiting.pop_front_if(|_| has_room)?;
        self.waiting_bytes -= frame.len();
        self.released += frame.len() as u64 + FRAME_COSTS_BYTES;
        if self.waiting.is_empty() {
            self.waiting.shrink_to(16);
        }
        let ping = (self.released - self.pinged >= WINDOW_BYTES / 4).then(|| {
            self.pinged = self.released;
            Control::Ping { token: FIRST_TOKEN + self.released }
        });
        Some((frame, ping))
    }

    /// Takes all frames, for a lane that closes.
    pub(super) fn drain(&mut self) -> impl Iterator<Item = Vec<u8>> {
        self.waiting_bytes = 0;
        std::mem::take(&mut self.waiting).into_iter().map(|(frame, _)| frame)
    }

    /// Returns one ping for the signals that have left since the last one. `sent` includes those that wait.
    pub(super) fn ping_signals(&mut self, sent: u64) -> Option<Control> {
        let count = self.waiting.front().map_or(sent, |(_, before)| *before);
        (count > self.signals_pinged && self.signal_pings < SIGNAL_PINGS_MAX).then(|| {
            self.signals_pinged = count;
            self.signal_pings += 1;
            Control::Ping { token: signals::FIRST_TOKEN + count }
        })
    }

    pub(super) fn ponged(&mut self, token: u64) {
        if token >= signals::FIRST_TOKEN {
            self.signal_pings = self.signal_pings.saturating_sub(1);
        } else if let Some(cost) = token.checked_sub(FIRST_TOKEN) {
            self.confirmed = cost.clamp(self.confirmed, self.pinged);
        }
    }
}

impl Class {
    pub(super) fn of(message: &ControlMessage) -> Self {
        match message {
            ControlMessage::Core(message) => Self::of_core(message),
            ControlMessage::Subscriptions(it) if it.changes.iter().any(|(_, it)| it.is_some()) => {
                Self::Signal
            }
            ControlMessage::Subscriptions(_) => Self::Ordered,
            ControlMessage::Packet(..)
            | ControlMessage::Sent(_)
            | ControlMessage::Holding
            | ControlMessage::Blocked(_) => Self::Urgent,
        }
    }

    pub(super) fn of_core(message: &Control) -> Self {
        match message {
            Control::Ping { token } if is_heartbeat(*token) => Self::Urgent,
            Control::Pong { .. } | Control::Swim(_) | Control::Renew(_) => Self::Urgent,
            Control::Watch { .. } => Self::Signal,
            _ => Self::Ordered,
        }
    }
}
