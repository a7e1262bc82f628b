//! The proof that the lanes of a link are alive.

use std::collections::BTreeMap;

use crate::protocol::Lane;

use super::progress::Progress;
use crate::lane::{DataLane, SentBytes};
use crate::transport::{ByteStream, Meter};

/// Watches the lanes of a link, except the control lane, whose pings it uses as its clock.
#[derive(Default)]
pub(super) struct LaneChecks(BTreeMap<Lane, LaneCheck>);

#[derive(Default)]
struct LaneCheck {
    meter: Meter,
    progress: Progress,
    /// True if the lane's task has not run between two pings, at either end.
    was_held_up: bool,
}

impl LaneChecks {
    /// Starts to watch a lane. Returns the stream that the lane must use.
    pub(super) fn watch(&mut self, lane: Lane, stream: impl ByteStream) -> Box<dyn ByteStream> {
        self.meter(lane).measure(stream)
    }

    /// Starts to watch a lane whose streams are opened elsewhere. Returns the meter for them.
    pub(super) fn meter(&mut self, lane: Lane) -> Meter {
        self.0.entry(lane).or_default().meter.clone()
    }

    /// Answers a ping of the peer on each lane, and returns the report for the control lane.
    pub(super) fn answer(&mut self, data: &DataLane) -> SentBytes {
        let mut written = |lane| {
            let LaneCheck { meter, progress, was_held_up } = self.0.get_mut(&lane)?;
            let totals = meter.totals();
            meter.wake_reader();
            let has_run = progress.answer(totals);
            *was_held_up |= !has_run;
            has_run.then_some(totals.written_bytes)
        };
        // A sign of life is only queued here. One more byte makes the peer expect it.
        SentBytes {
            data: written(Lane::Data).map(|bytes| {
                data.send_sign_of_life();
                // A lane that waits for the control lane has not stalled.
                bytes + u64::from(!data.signals.are_outstanding())
            }),
            bulk: written(Lane::Bulk).map(|bytes| {
                data.bulk.send_sign_of_life();
                bytes + 1
            }),
            rider: written(Lane::Rider),
        }
    }

    /// Handles the report in the peer's answer to a ping.
    pub(super) fn reported(&mut self, SentBytes { data, bulk, rider }: SentBytes) {
        for (lane, sent) in [(Lane::Data, data), (Lane::Bulk, bulk), (Lane::Rider, rider)] {
            let Some(check) = self.0.get_mut(&lane) else { continue };
            match sent {
                Some(sent) => check.progress.reported(sent),
                None => check.was_held_up = true,
            }
        }
    }

    /// Returns whether a busy runtime at either end has held up a lane since the last call.
    pub(super) fn take_held_up(&mut self, lane: Lane) -> bool {
        self.0.get_mut(&lane).is_some_and(|check| std::mem::take(&mut check.was_held_up))
    }

    /// Judges each lane when this node sends a ping.
    pub(super) fn ping(&mut self) {
        for LaneCheck { meter, progress, .. } in self.0.values_mut() {
            if !progress.ping(meter.totals()) {
                // The next ping then shows whether the lane's task runs.
                meter.wake_reader();
            }
        }
    }

    /// Returns the number of bytes that the connection of a lane has accepted.
    pub(super) fn written_bytes(&self, lane: Lane) -> u64 {
        self.0.get(&lane).map_or(0, |check| check.meter.totals().written_bytes)
    }

    /// Returns the number of bytes that the lanes of actors' messages have read and written.
    pub(super) fn moved_bytes(&self) -> u64 {
        let checks = [Lane::Data, Lane::Bulk].into_iter().filter_map(|lane| self.0.get(&lane));
        checks.map(|check| check.meter.totals()).map(|it| it.read_bytes + it.written_bytes).sum()
    }

    /// Returns the lane that has missed the most pings, and their number.
    pub(super) fn worst(&self) -> Option<(Lane, u32)> {
        let lanes = self.0.iter().rev().map(|(lane, check)| (*lane, check.progress.missed()));
        lanes.max_by_key(|(_, missed)| *missed)
    }
}
