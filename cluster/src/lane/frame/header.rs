//! The header of a message, answer or publication frame.

use std::time::Duration;

use tokio::time::Instant;
use umbel_actors::__private::owned::Stamp;
use umbel_actors::TraceContext;

use super::{ASKS_PER_MESSAGE_MAX, FrameError, array, byte, put_var, take, var};

pub(super) const ASKS: u8 = 1;
pub(super) const FIELDS: u8 = 2;

pub(super) const DEADLINES: u8 = 1;
pub(super) const TRACE: u8 = 2;
pub(super) const PLACE: u8 = 3;
const STAMP: u8 = 4;

/// The header fields of a frame, except those about its asks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Fields<'a> {
    /// The bytes of a trace context.
    pub(super) trace: Option<&'a [u8]>,
    pub(super) place: Option<Place>,
    pub(super) stamp: Option<Stamp>,
}

/// The position of a publication among all publications of its node to the topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    /// A random number that identifies the series. A publisher starts a new series when it
    /// restarts, or when it released the topic and uses it again.
    pub(crate) series: u32,
    /// The number of the publication in its series. A gap in the numbers means that publications
    /// were lost.
    pub(crate) number: u64,
    /// The number of earlier publications that the publisher has not sent to this receiver, and has
    /// not reported yet.
    pub(crate) skipped: u64,
    pub(crate) tally: Tally,
}

/// The publisher's count of its publications for the subscription of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tally {
    /// The token with which the receiver has announced its subscription.
    pub(crate) subscription: u32,
    /// A number that changes when the publisher begins to count anew.
    pub(crate) series: u32,
    /// The count at the time when the subscription was announced over the current link.
    pub(crate) base: u64,
    /// True if the publisher skips a node without credit soon, or at once.
    pub(crate) is_hurried: bool,
}

/// The asks in a message. They are validated, and decoded while iterating.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Asks<'a> {
    pub(super) correlations: &'a [u8],
    /// The encoded deadlines, one for each ask, or empty.
    pub(super) deadlines: &'a [u8],
}

/// An ask in a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ask {
    pub(crate) correlation: u64,
    /// The time that was left when the frame was written, if the ask has a known deadline.
    pub(crate) remaining: Option<Duration>,
}

impl Ask {
    /// Returns the deadline of the ask, assuming that the frame was written just now.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.deadline_from(Instant::now())
    }

    /// Returns the deadline of the ask if the frame was written at `written`.
    pub(crate) fn deadline_from(&self, written: Instant) -> Option<Instant> {
        // A deadline beyond the range of the clock counts as none.
        self.remaining.and_then(|remaining| written.checked_add(remaining))
    }
}

impl Asks<'_> {
    pub(crate) fn is_empty(&self) -> bool {
        self.correlations.is_empty()
    }

    /// Returns whether there are asks and all of them had expired when the frame was written.
    pub(crate) fn are_late(self) -> bool {
        let mut asks = self;
        !self.is_empty() && asks.all(|ask| ask.remaining == Some(Duration::ZERO))
    }
}

impl Iterator for Asks<'_> {
    type Item = Ask;

    fn next(&mut self) -> Option<Ask> {
        if self.is_empty() {
            return None;
        }
        let correlation = var(&mut self.correlations).ok()?;
        let remaining = var(&mut self.deadlines).ok().and_then(|field| field.checked_sub(1));
        Some(Ask { correlation, remaining: remaining.map(Duration::from_micros) })
    }
}

/// The header of a message or an answer to be written.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Header<'a> {
    /// The correlation ids of the asks in it.
    pub(crate) asks: &'a [u64],
    /// The encoded header fields, one after the other.
    pub(crate) fields: &'a [u8],
}

impl<'a> From<&'a [u64]> for Header<'a> {
    fn from(asks: &'a [u64]) -> Self {
        Self { asks, fields: &[] }
    }
}

impl<'a, const N: usize> From<&'a [u64; N]> for Header<'a> {
    fn from(asks: &'a [u64; N]) -> Self {
        asks.as_slice().into()
    }
}

impl Header<'_> {
    /// Returns the maximum size of a frame with this header, without its payload.
    pub(crate) fn bytes_max(&self) -> usize {
        FRAME_COSTS_BYTES + VAR_BYTES * (self.asks.len() + 1) + self.fields.len()
    }

    pub(super) fn flags(&self) -> u8 {
        let asks = if self.asks.is_empty() { 0 } else { ASKS };
        asks | if self.fields.is_empty() { 0 } else { FIELDS }
    }

    pub(super) fn put(&self, into: &mut Vec<u8>) {
        debug_assert!(self.asks.len() <= ASKS_PER_MESSAGE_MAX);
        if !self.asks.is_empty() {
            into.push(self.asks.len() as u8);
            for ask in self.asks {
                put_var(into, *ask);
            }
        }
        if !self.fields.is_empty() {
            put_var(into, self.fields.len() as u64);
            into.extend_from_slice(self.fields);
        }
    }
}

/// The maximum size of a frame without asks, fields and payload: kind, flags, actor or correlation
/// id, fingerprint, and the number of asks.
const FRAME_COSTS_BYTES: usize = 1 + 1 + VAR_BYTES + 4 + 1;

/// The maximum size of an encoded number.
const VAR_BYTES: usize = 10;

/// Appends the field with the time that is left for each ask. Appends nothing if no ask has a known
/// deadline.
pub(crate) fn put_deadlines(
    into: &mut Vec<u8>,
    remaining: impl Iterator<Item = Option<Duration>> + Clone,
) {
    if remaining.clone().all(|remaining| remaining.is_none()) {
        return;
    }
    let field = |remaining: Option<Duration>| {
        remaining.map_or(0, |left| u64::try_from(left.as_micros()).unwrap_or(u64::MAX - 1) + 1)
    };
    let bytes = remaining.clone().map(|remaining| var_bytes(field(remaining))).sum::<usize>();
    into.push(DEADLINES);
    put_var(into, bytes as u64);
    remaining.for_each(|remaining| put_var(into, field(remaining)));
}

/// Appends the field with the trace that the message continues.
pub(crate) fn put_trace(into: &mut Vec<u8>, trace: &TraceContext) {
    into.push(TRACE);
    put_var(into, (TRACE_COSTS_BYTES + trace.state().len()) as u64);
    trace.write(into);
}

/// Appends the field with the grant of an owned sender.
pub(crate) fn put_stamp(into: &mut Vec<u8>, stamp: Stamp) {
    into.extend([STAMP, 8 + var_bytes(stamp.epoch) as u8]);
    into.extend(stamp.name.to_le_bytes());
    put_var(into, stamp.epoch);
}

impl Place {
    /// Returns whether the frame only reports counts, and has no message.
    pub(crate) fn is_notice(self) -> bool {
        self.number == 0
    }

    /// Returns the encoded header field.
    pub(crate) fn field(self) -> Vec<u8> {
        let mut field = Vec::with_capacity(48);
        field.extend([PLACE, 0]);
        put_var(&mut field, u64::from(self.series));
        put_var(&mut field, self.number);
        put_var(&mut field, self.skipped);
        let Tally { subscription, series, base, is_hurried } = self.tally;
        field.extend(subscription.to_le_bytes());
        field.extend(series.to_le_bytes());
        put_var(&mut field, base);
        field.push(is_hurried.into());
        field[1] = field.len() as u8 - 2;
        field
    }
}

/// The size of an encoded trace without its state.
const TRACE_COSTS_BYTES: usize = 16 + 8 + 1;

pub(super) fn flags(rest: &mut &[u8]) -> Result<u8, FrameError> {
    let flags = byte(rest)?;
    if flags & !(ASKS | FIELDS) != 0 { Err(FrameError::UnknownFlags(flags)) } else { Ok(flags) }
}

pub(super) fn asks<'a>(flags: u8, rest: &mut &'a [u8]) -> Result<Asks<'a>, FrameError> {
    if flags & ASKS == 0 {
        return Ok(Asks::default());
    }
    let count = byte(rest)?;
    let start = *rest;
    for _ in 0..count {
        var(rest)?;
    }
    Ok(Asks { correlations: &start[..start.len() - rest.len()], deadlines: &[] })
}

/// Reads the fields that follow the correlation ids. Deadlines are stored in `asks`.
pub(super) fn fields<'a>(
    flags: u8,
    rest: &mut &'a [u8],
    asks: &mut Asks<'a>,
) -> Result<Fields<'a>, FrameError> {
    let mut known = Fields::default();
    if flags & FIELDS == 0 {
        return Ok(known);
    }
    let length = var(rest)?;
    let mut fields = take(rest, length)?;
    while let Some((tag, bytes)) = next_field(&mut fields)? {
        let invalid = |_| FrameError::Field(tag);
        let mut numbers = bytes;
        match tag {
            DEADLINES if asks.deadlines.is_empty() => {
                for _ in *asks {
                    var(&mut numbers).map_err(invalid)?;
                }
                if !numbers.is_empty() {
                    return Err(FrameError::Field(tag));
                }
                asks.deadlines = bytes;
            }
            TRACE if known.trace.is_none() => known.trace = Some(bytes),
            STAMP if known.stamp.is_none() => {
                let name = u64::from_le_bytes(array(&mut numbers).map_err(invalid)?);
                known.stamp = Some(Stamp { name, epoch: var(&mut numbers).map_err(invalid)? });
            }
            PLACE if known.place.is_none() => {
                let series = var(&mut numbers).map_err(invalid)?;
                let series = u32::try_from(series).map_err(|_| FrameError::Field(tag))?;
                let number = var(&mut numbers).map_err(invalid)?;
                let skipped = var(&mut numbers).map_err(invalid)?;
                let tally = tally(&mut numbers).map_err(invalid)?;
                known.place = Some(Place { series, number, skipped, tally });
            }
            _ => skip_field(tag)?,
        }
    }
    Ok(known)
}

fn tally(rest: &mut &[u8]) -> Result<Tally, FrameError> {
    let subscription = u32::from_le_bytes(array(rest)?);
    let series = u32::from_le_bytes(array(rest)?);
    Ok(Tally { subscription, series, base: var(rest)?, is_hurried: byte(rest)? & 1 != 0 })
}

/// Returns the next field as its tag and its bytes, if there is one.
pub(crate) fn next_field<'a>(fields: &mut &'a [u8]) -> Result<Option<(u8, &'a [u8])>, FrameError> {
    if fields.is_empty() {
        return Ok(None);
    }
    let tag = byte(fields)?;
    let length = var(fields)?;
    Ok(Some((tag, take(fields, length)?)))
}

/// Skips an unknown field. Returns an error if the field is mandatory.
pub(crate) fn skip_field(tag: u8) -> Result<(), FrameError> {
    if tag < 0x80 { Ok(()) } else { Err(FrameError::UnknownField(tag)) }
}

/// Returns the number of bytes that `put_var` writes.
fn var_bytes(number: u64) -> usize {
    (64 - (number | 1).leading_zeros() as usize).div_ceil(7)
}
