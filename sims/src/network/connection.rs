//! A connection: its two ends, and the data between them.

use std::collections::VecDeque;
use std::fmt;
use std::task::Waker;
use std::time::Duration;

use umbel_cluster::protocol::Identity;

use super::{Place, WINDOW_BYTES};
use crate::chance::Chance;
use crate::network_fault::Lane;

/// The number of writes with which a node greets another one.
const GREETING_WRITES: u64 = 2;

/// The size of the packet with the certificates of an end.
const WELCOME_BYTES: usize = 1_300;

/// The side of an end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Side {
    Dialler,
    Acceptor,
}

impl Side {
    pub(crate) const BOTH: [Self; 2] = [Self::Dialler, Self::Acceptor];

    pub(crate) fn other(self) -> Self {
        match self {
            Self::Dialler => Self::Acceptor,
            Self::Acceptor => Self::Dialler,
        }
    }
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Dialler => "d",
            Self::Acceptor => "a",
        })
    }
}

/// A packet from one end to the other.
#[derive(Clone, Debug)]
pub(super) enum Payload {
    /// A request to connect.
    Knock,
    /// The identity of an end. The acceptor sends its own first.
    Welcome(Identity),
    /// No process listens at the address.
    Refused,
    Bytes(Vec<u8>),
    /// The number of bytes that were read.
    Acknowledge(usize),
    /// The end of the stream.
    Done,
    /// The other end was dropped without a shutdown.
    Gone,
    /// The connection was reset.
    Reset,
}

impl Payload {
    pub(super) fn bytes(&self) -> usize {
        if let Self::Bytes(bytes) = self { bytes.len() } else { 0 }
    }

    /// Returns whether a kernel answers this packet with a reset if it does not know the
    /// connection.
    pub(super) fn wants_answer(&self) -> bool {
        matches!(self, Self::Bytes(_) | Self::Welcome(_) | Self::Done)
    }
}

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Knock => f.write_str("knock"),
            Self::Welcome(_) => f.write_str("welcome"),
            Self::Refused => f.write_str("refused"),
            Self::Bytes(bytes) => write!(f, "{} bytes {:016x}", bytes.len(), digest(bytes)),
            Self::Acknowledge(count) => write!(f, "ack {count}"),
            Self::Done => f.write_str("done"),
            Self::Gone => f.write_str("gone"),
            Self::Reset => f.write_str("reset"),
        }
    }
}

/// Distinguishes one content from another: the multiplication of FxHash over words of eight bytes.
fn digest(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks();
    let mix =
        |hash: u64, word: u64| (hash.rotate_left(5) ^ word).wrapping_mul(0x517c_c1b7_2722_0a95);
    let mut hash = mix(0, bytes.len() as u64);
    for word in words {
        hash = mix(hash, u64::from_le_bytes(*word));
    }
    rest.iter().fold(hash, |hash, byte| mix(hash, u64::from(*byte)))
}

/// A connection, from the request to connect until both ends are dropped.
pub(super) struct Connection {
    pub(super) address: String,
    /// The lane that the dialler has asked for.
    pub(super) lane: Option<Lane>,
    /// The size of packets that the dialler has asked for.
    pub(super) packet_bytes_max: Option<u16>,
    /// The machine of the dialled address.
    to: Option<usize>,
    ends: [End; 2],
}

impl Connection {
    pub(super) fn new(
        from: Place,
        identity: Identity,
        address: String,
        to: Option<usize>,
        seed: u64,
    ) -> Self {
        let (dialler, acceptor) =
            (End::new(Chance::of(seed, &[0])), End::new(Chance::of(seed, &[1])));
        let dialler = End { place: Some(from), identity: Some(identity), ..dialler };
        Self { address, lane: None, packet_bytes_max: None, to, ends: [dialler, acceptor] }
    }

    pub(super) fn end(&mut self, side: Side) -> &mut End {
        &mut self.ends[side as usize]
    }

    /// Returns the size of the largest packet that carries a payload.
    pub(super) fn packet_bytes(&self, payload: &Payload) -> usize {
        let is_welcome = matches!(payload, Payload::Welcome(_));
        let bytes = if is_welcome { WELCOME_BYTES } else { payload.bytes() };
        self.packet_bytes_max.map_or(bytes, |max| bytes.min(max.into()))
    }

    /// Returns the same for the first payload that is held for this side.
    pub(super) fn first_held_bytes(&self, side: Side) -> Option<usize> {
        self.ends[side as usize].held.front().map(|payload| self.packet_bytes(payload))
    }

    /// Loses everything in both directions from now on.
    pub(super) fn kill(&mut self, now: Duration) {
        self.ends.iter_mut().for_each(|end| end.kill(now));
    }

    pub(super) fn machines(&self) -> [Option<usize>; 2] {
        [self.ends[0].place.map(|place| place.machine), self.to]
    }

    /// Returns the machines between which packets to this side travel. `None` if no machine has the
    /// dialled address.
    pub(super) fn way(&self, to: Side) -> Option<(usize, usize)> {
        let [Some(dialler), Some(acceptor)] = self.machines() else { return None };
        Some(if to == Side::Acceptor { (dialler, acceptor) } else { (acceptor, dialler) })
    }

    pub(super) fn is_held_by(&self, side: Side, place: Place) -> bool {
        let end = &self.ends[side as usize];
        end.place == Some(place) && !end.dropped
    }

    /// Returns the time since which no packet gets through to this side, if its node waits for data
    /// after the greetings. The other end may be dropped already, when a connection is replaced.
    pub(super) fn blocked_since(&self, side: Side) -> Option<Duration> {
        let end = &self.ends[side as usize];
        let is_greeted = self.ends.iter().all(|end| end.writes_received >= GREETING_WRITES);
        if !is_greeted || end.dropped || end.ending.is_some() {
            return None;
        }
        end.dead_since.into_iter().chain(end.held_since).min()
    }

    /// Returns whether the connection can be forgotten.
    pub(super) fn is_over(&self) -> bool {
        let [dialler, acceptor] = &self.ends;
        // An acceptor that was not yet reached has no data in transit that matters.
        dialler.dropped && (acceptor.dropped || acceptor.place.is_none())
    }
}

/// An end of a connection.
pub(super) struct End {
    /// The randomness of packet times to this end, and of its reads.
    chance: Chance,
    pub(super) place: Option<Place>,
    pub(super) identity: Option<Identity>,
    inbox: VecDeque<u8>,
    writes_received: u64,
    /// The event after the last byte.
    ending: Option<Ending>,
    /// The identity of the acceptor, or the refusal.
    answer: Option<Result<Identity, Refused>>,
    unacknowledged: usize,
    read: usize,
    shut_down: bool,
    dropped: bool,
    reading: Option<Waker>,
    writing: Option<Waker>,
    /// The arrival time of the last packet in transit to this end.
    last_arrival: Duration,
    held: VecDeque<Payload>,
    /// The time since which packets are held.
    held_since: Option<Duration>,
    /// The time since which all packets to this end are lost for ever.
    dead_since: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    Done,
    Gone,
    Reset,
}

/// The refusal of a connection: no process listens, or the connection broke before an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refused {
    Nobody,
    Broken,
}

/// The result of a write.
pub(super) enum Written {
    Bytes(usize),
    Pending,
    Reset,
    Broken,
}

/// The result of a read.
pub(super) enum Read {
    Bytes(Vec<u8>),
    Pending,
    Done,
    Gone,
    Reset,
}

impl End {
    fn new(chance: Chance) -> Self {
        Self {
            chance,
            place: None,
            identity: None,
            inbox: VecDeque::new(),
            writes_received: 0,
            ending: None,
            answer: None,
            unacknowledged: 0,
            read: 0,
            shut_down: false,
            dropped: false,
            reading: None,
            writing: None,
            last_arrival: Duration::ZERO,
            held: VecDeque::new(),
            held_since: None,
            dead_since: None,
        }
    }

    pub(super) fn chance(&mut self) -> &mut Chance {
        &mut self.chance
    }

    pub(super) fn is_dropped(&self) -> bool {
        self.dropped
    }

    pub(super) fn is_gone(&self) -> bool {
        self.ending.is_some_and(|it| it != Ending::Done)
    }

    pub(super) fn holds(&self) -> bool {
        !self.held.is_empty()
    }

    pub(super) fn hold(&mut self, payload: Payload, now: Duration) {
        self.held_since.get_or_insert(now);
        self.held.push_back(payload);
    }

    pub(super) fn kill(&mut self, now: Duration) {
        self.dead_since.get_or_insert(now);
    }

    pub(super) fn is_dead(&self) -> bool {
        self.dead_since.is_some()
    }

    pub(super) fn take_held(&mut self) -> VecDeque<Payload> {
        self.held_since = None;
        std::mem::take(&mut self.held)
    }

    /// Returns the arrival time of a packet that would arrive at `at`, behind all that are in
    /// transit already.
    pub(super) fn arrives(&mut self, at: Duration) -> Duration {
        self.last_arrival = at.max(self.last_arrival);
        self.last_arrival
    }

    /// Allows packets to arrive before those that were in transit.
    pub(super) fn hasten(&mut self) {
        self.last_arrival = Duration::ZERO;
    }

    pub(super) fn take(&mut self, payload: Payload) -> Vec<Waker> {
        let over = self.ending == Some(Ending::Reset);
        match payload {
            _ if over => {}
            Payload::Bytes(bytes) => {
                self.writes_received += 1;
                self.inbox.extend(bytes);
            }
            Payload::Acknowledge(count) => {
                self.unacknowledged = self.unacknowledged.saturating_sub(count);
                return self.writing.take().into_iter().collect();
            }
            Payload::Welcome(identity) => self.answer = Some(Ok(identity)),
            Payload::Refused => self.answer = Some(Err(Refused::Nobody)),
            Payload::Done => self.ending = Some(Ending::Done),
            Payload::Gone => self.ending = Some(Ending::Gone),
            Payload::Reset => {
                self.ending = Some(Ending::Reset);
                self.inbox.clear();
            }
            Payload::Knock => {}
        }
        if self.ending.is_some_and(|ending| ending != Ending::Done) && self.answer.is_none() {
            self.answer = Some(Err(Refused::Broken));
        }
        [self.reading.take(), self.writing.take()].into_iter().flatten().collect()
    }

    pub(super) fn answer(&mut self, waker: &Waker) -> Option<Result<Identity, Refused>> {
        let answer = self.answer.clone();
        if answer.is_none() {
            self.reading = Some(waker.clone());
        }
        answer
    }

    pub(super) fn write(&mut self, bytes: &[u8], waker: &Waker) -> Written {
        if self.ending == Some(Ending::Reset) {
            return Written::Reset;
        }
        if self.shut_down || self.ending == Some(Ending::Gone) {
            return Written::Broken;
        }
        let count = bytes.len().min(WINDOW_BYTES - self.unacknowledged);
        if count == 0 && !bytes.is_empty() {
            self.writing = Some(waker.clone());
            return Written::Pending;
        }
        self.unacknowledged += count;
        Written::Bytes(count)
    }

    /// Reads up to `room` bytes. Returns as well how many bytes to acknowledge to the other end.
    pub(super) fn read(&mut self, room: usize, waker: &Waker) -> (Read, usize) {
        if self.ending == Some(Ending::Reset) {
            return (Read::Reset, 0);
        }
        if self.inbox.is_empty() {
            let read = match self.ending {
                Some(Ending::Done) => Read::Done,
                Some(_) => Read::Gone,
                None => {
                    self.reading = Some(waker.clone());
                    Read::Pending
                }
            };
            return (read, 0);
        }
        let count = room.min(self.inbox.len());
        let bytes = self.inbox.make_contiguous()[..count].to_vec();
        self.inbox.drain(..count);
        self.read += bytes.len();
        // As TCP does, acknowledge each half of the window and not each byte.
        let acknowledge =
            if self.read >= WINDOW_BYTES / 2 { std::mem::take(&mut self.read) } else { 0 };
        (Read::Bytes(bytes), acknowledge)
    }

    /// Shuts the end down. Returns whether it was open.
    pub(super) fn shut_down(&mut self) -> bool {
        !std::mem::replace(&mut self.shut_down, true)
    }

    /// Drops the end. Returns whether it was shut down before.
    pub(super) fn drop_end(&mut self) -> bool {
        self.dropped = true;
        self.reading = None;
        self.writing = None;
        self.inbox = VecDeque::new();
        self.shut_down
    }
}
