use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The phase that a connection is in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The headers of a request are being read, or the first request is awaited.
    Head = 0,
    /// A request is being handled, or its response is being produced.
    Busy = 1,
    /// The response is complete, and the rest of it is in a buffer.
    Sending = 2,
    /// The response was sent, and no other request has begun.
    Idle = 3,
    /// The connection was upgraded to another protocol.
    Upgraded = 4,
}

impl Phase {
    /// Returns whether the client would lose a response if the connection was closed now.
    pub(crate) fn is_active(self) -> bool {
        matches!(self, Self::Busy | Self::Sending)
    }
}

/// The bits that hold the phase.
const MASK: u64 = 7;

/// The current phase of one connection, shared by the stream that reads its bytes and the service
/// that handles its requests. Both run in one task, so they do not race.
#[derive(Debug, Default)]
pub(crate) struct Phases {
    /// The phase in the lowest bits, and above it the number of phase changes.
    word: AtomicU64,
    /// True if the request's body was not read to its end.
    is_unread: AtomicBool,
    /// True while the handler waits for more of the request's body.
    is_awaited: AtomicBool,
}

impl Phases {
    pub(crate) fn now(&self) -> Phase {
        match self.word() & MASK {
            0 => Phase::Head,
            1 => Phase::Busy,
            2 => Phase::Sending,
            3 => Phase::Idle,
            _ => Phase::Upgraded,
        }
    }

    /// Returns a value that is different for each phase of this connection, also for repeated ones.
    pub(crate) fn word(&self) -> u64 {
        self.word.load(Ordering::Relaxed)
    }

    fn enter(&self, phase: Phase) {
        let next = (self.word() | MASK) + 1 + phase as u64;
        self.word.store(next, Ordering::Relaxed);
    }

    /// Records that bytes were received. If the connection was idle, a new request begins.
    pub(crate) fn bytes_received(&self) {
        if self.now() == Phase::Idle {
            self.enter(Phase::Head);
        }
    }

    pub(crate) fn begin(&self) {
        self.enter(Phase::Busy);
    }

    /// Records that the response was passed on to the connection completely.
    pub(crate) fn end(&self) {
        if self.now() == Phase::Busy {
            self.enter(Phase::Sending);
        }
    }

    /// Records that all buffered bytes were written to the socket.
    pub(crate) fn flushed(&self) {
        if self.now() == Phase::Sending {
            self.enter(Phase::Idle);
        }
    }

    pub(crate) fn upgrade(&self) {
        self.enter(Phase::Upgraded);
    }

    pub(crate) fn is_unread(&self) -> bool {
        self.is_unread.load(Ordering::Relaxed)
    }

    pub(crate) fn is_awaited(&self) -> bool {
        self.is_awaited.load(Ordering::Relaxed)
    }

    pub(crate) fn set_awaited(&self, is_awaited: bool) {
        self.is_awaited.store(is_awaited, Ordering::Relaxed);
    }

    pub(crate) fn set_unread(&self, is_unread: bool) {
        self.is_unread.store(is_unread, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_phase_of_a_connection_has_a_new_word() {
        let phases = Phases::default();
        let mut words = vec![phases.word()];
        assert_eq!(phases.now(), Phase::Head);
        for _ in 0..3 {
            phases.begin();
            assert_eq!(phases.now(), Phase::Busy);
            words.push(phases.word());
            phases.bytes_received();
            assert_eq!(phases.now(), Phase::Busy, "the body's bytes begin no request");
            phases.flushed();
            assert_eq!(phases.now(), Phase::Busy, "the response is not complete yet");
            phases.end();
            assert_eq!(phases.now(), Phase::Sending);
            words.push(phases.word());
            phases.flushed();
            assert_eq!(phases.now(), Phase::Idle);
            words.push(phases.word());
            phases.bytes_received();
            phases.bytes_received();
            assert_eq!(phases.now(), Phase::Head);
            words.push(phases.word());
        }
        assert!(words.is_sorted_by(|one, next| one < next), "{words:?}");
        phases.begin();
        phases.upgrade();
        phases.end();
        assert_eq!(phases.now(), Phase::Upgraded, "an upgrade is final");
    }
}
