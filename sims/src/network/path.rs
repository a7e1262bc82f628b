//! A direction between two machines.

use std::time::Duration;

/// The fault of a path, and its end.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Condition {
    /// Nothing gets through. Data arrives after the repair, as with TCP. New connections wait.
    Cut { until: Duration },
    /// All packets are lost, and wait for their retransmission.
    Outage { until: Duration },
    /// Large packets are lost, and wait for their retransmission.
    Narrow { bytes_max: usize, until: Duration },
    /// New connections are never answered.
    HalfOpen { until: Duration },
    /// Every packet takes longer.
    Delay { extra: Duration, until: Duration },
    /// The bandwidth is limited.
    Slow { bytes_per_second: u64, until: Duration },
}

/// A direction between two machines.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Path {
    cut_until: Option<Duration>,
    outage_until: Option<Duration>,
    narrow: Option<(usize, Duration)>,
    half_open_until: Option<Duration>,
    delay: Option<(Duration, Duration)>,
    slow: Option<(u64, Duration)>,
    /// The time at which everything on a slow path has arrived.
    busy_until: Duration,
}

/// The faults of a path that have just ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Mended {
    /// The cut has ended: held data can be sent.
    pub(super) cut: bool,
    /// The path is fast again: data in transit arrives soon.
    pub(super) pace: bool,
}

impl Path {
    pub(super) fn spoil(&mut self, condition: Condition) {
        match condition {
            Condition::Cut { until } => self.cut_until = self.cut_until.max(Some(until)),
            Condition::Outage { until } => self.outage_until = self.outage_until.max(Some(until)),
            Condition::Narrow { bytes_max, until } => {
                let until = self.narrow.map_or(until, |(_, before)| before.max(until));
                self.narrow = Some((bytes_max, until));
            }
            Condition::HalfOpen { until } => {
                self.half_open_until = self.half_open_until.max(Some(until));
            }
            Condition::Delay { extra, until } => {
                let until = self.delay.map_or(until, |(_, before)| before.max(until));
                self.delay = Some((extra, until));
            }
            Condition::Slow { bytes_per_second, until } => {
                let until = self.slow.map_or(until, |(_, before)| before.max(until));
                self.slow = Some((bytes_per_second.max(1), until));
            }
        }
    }

    pub(super) fn is_cut(&self) -> bool {
        self.cut_until.is_some()
    }

    /// Returns whether a packet with this many bytes of data is lost.
    pub(super) fn loses(&self, bytes: usize) -> bool {
        self.outage_until.is_some() || self.narrow.is_some_and(|(bytes_max, _)| bytes > bytes_max)
    }

    pub(super) fn is_slow(&self) -> bool {
        self.delay.is_some() || self.slow.is_some()
    }

    pub(super) fn is_half_open(&self) -> bool {
        self.half_open_until.is_some()
    }

    pub(super) fn is_clear(&self) -> bool {
        let answers = self.half_open_until.is_none() && !self.loses(usize::MAX);
        answers && self.cut_until.is_none() && !self.is_slow()
    }

    /// Ends the faults that have expired.
    pub(super) fn mend(&mut self, now: Duration) -> Mended {
        self.half_open_until.take_if(|until| *until <= now);
        self.outage_until.take_if(|until| *until <= now);
        self.narrow.take_if(|(_, until)| *until <= now);
        let delay = self.delay.take_if(|(_, until)| *until <= now).is_some();
        let slow = self.slow.take_if(|(_, until)| *until <= now).is_some();
        if slow {
            self.busy_until = Duration::ZERO;
        }
        Mended { cut: self.cut_until.take_if(|until| *until <= now).is_some(), pace: delay || slow }
    }

    /// Returns the arrival time of `bytes` that are sent now and take `latency` on a good path. A
    /// delay is the same for every packet. All connections share the bandwidth of a slow path.
    pub(super) fn arrival(&mut self, now: Duration, latency: Duration, bytes: usize) -> Duration {
        let latency = latency + self.delay.map_or(Duration::ZERO, |(extra, _)| extra);
        let Some((bytes_per_second, _)) = self.slow else { return now + latency };
        let nanos = bytes as u128 * 1_000_000_000 / u128::from(bytes_per_second);
        let nanos = u64::try_from(nanos).unwrap_or(u64::MAX);
        self.busy_until = self.busy_until.max(now).saturating_add(Duration::from_nanos(nanos));
        self.busy_until.saturating_add(latency)
    }
}
