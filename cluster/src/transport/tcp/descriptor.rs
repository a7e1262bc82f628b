//! The socket options that tokio does not offer. They have an effect only on Linux.

#[cfg(target_os = "linux")]
pub(crate) use linux::Descriptor;
#[cfg(not(target_os = "linux"))]
pub(crate) use other::Descriptor;

#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "neither tokio nor rustix has `TCP_INFO` and `TCP_MAXSEG`")]
mod linux {
    use std::os::fd::{AsRawFd, RawFd};
    use std::time::Duration;

    use crate::observe::path::TcpReading;
    use libc::{IPPROTO_TCP, TCP_INFO, TCP_MAXSEG, c_int, socklen_t};

    /// The size of an IPv6 header and a TCP header. TCP's options count as a part of the segment.
    const HEADER_BYTES: u16 = 60;

    /// The smallest segment that every host accepts (RFC 9293, section 3.7.1).
    const SEGMENT_BYTES_MIN: u16 = 536;

    // Offsets in `struct tcp_info` of `linux/tcp.h`, which only grows at its end. The C libraries
    // declare different parts of it.
    const RETRANSMITS: usize = 2;
    const OPTIONS: usize = 5;
    const LAST_ACK_RECV: usize = 56;
    const TOTAL_RETRANS: usize = 100;
    const SEGS_IN: usize = 140;
    const DATA_SEGS_OUT: usize = 156;
    const DSACK_DUPS: usize = 216;
    const INFO_BYTES: usize = 220;

    /// The option of a connection whose receiver reports duplicates.
    const OPTION_SACK: u8 = 2;

    /// The descriptor of a socket. Its holder makes sure that the socket is still open.
    #[derive(Debug)]
    pub(crate) struct Descriptor(RawFd);

    impl Descriptor {
        pub(crate) fn of(socket: &impl AsRawFd) -> Self {
            Self(socket.as_raw_fd())
        }

        /// Limits the packets of a socket that is not connected yet. Its first packet announces the
        /// limit, so the peer keeps it too. If the kernel refuses, the packets have the usual size.
        pub(crate) fn limit_packets(&self, bytes_max: u16) {
            let segment = bytes_max.saturating_sub(HEADER_BYTES).max(SEGMENT_BYTES_MIN);
            let (segment, length) = (c_int::from(segment), size_of::<c_int>() as socklen_t);
            let value = (&raw const segment).cast();
            // SAFETY: the kernel reads `length` bytes at `value`, which is the size of `segment`.
            unsafe { libc::setsockopt(self.0, IPPROTO_TCP, TCP_MAXSEG, value, length) };
        }

        /// Returns the kernel's counters, or `None` before Linux 4.19.
        pub(crate) fn read(&self) -> Option<TcpReading> {
            let (mut info, mut length) = ([0_u8; INFO_BYTES], INFO_BYTES as socklen_t);
            let value = info.as_mut_ptr().cast();
            // SAFETY: the kernel writes at most `length` bytes at `value`, which is the size of
            // `info`.
            let result =
                unsafe { libc::getsockopt(self.0, IPPROTO_TCP, TCP_INFO, value, &raw mut length) };
            if result != 0 || length as usize != INFO_BYTES {
                return None;
            }
            let word = |at: usize| Some(u32::from_ne_bytes(*info[at..].first_chunk()?));
            // A busy receiver acknowledges late, and gets repeats of segments that were never lost.
            let lost = word(TOTAL_RETRANS)?.saturating_sub(word(DSACK_DUPS)?);
            Some(TcpReading {
                sent: word(DATA_SEGS_OUT)?,
                resent: if info[OPTIONS] & OPTION_SACK == 0 { 0 } else { lost },
                received: word(SEGS_IN)?,
                timeouts: info[RETRANSMITS],
                unacknowledged_for: Duration::from_millis(word(LAST_ACK_RECV)?.into()),
            })
        }
    }
}

#[cfg(not(target_os = "linux"))]
mod other {
    use crate::observe::path::TcpReading;

    #[derive(Debug)]
    pub(crate) struct Descriptor;

    impl Descriptor {
        pub(crate) fn of<S>(_: &S) -> Self {
            Self
        }

        pub(crate) fn limit_packets(&self, _: u16) {}

        pub(crate) fn read(&self) -> Option<TcpReading> {
            None
        }
    }
}
