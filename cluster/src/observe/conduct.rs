//! The recent faults of the links with one peer. They outlast a link, because its replacement often
//! hides their cause.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use crate::observe::observed::LinkReading;
use crate::observe::path::TcpReading;
use crate::observe::text::clean;
use crate::protocol::{Incarnation, Lane, LinkEnd};

/// Time for which stalls and losses of a link are counted.
pub(crate) const COUNTED_FOR: Duration = Duration::from_secs(300);

/// Time for which they are reported after the last one.
const SHOWN_FOR: Duration = Duration::from_secs(60);

/// Number of stalls, and of losses, that are kept.
const KEPT_MAX: usize = 16;

/// Number of returns from which a link flaps.
const RETURNS_MIN: usize = 3;

/// Number of samples over which retransmissions are judged.
pub(crate) const RESENDS_MAX: usize = 30;

/// Number of those samples with retransmissions from which a link is lossy. One outage causes at
/// most four before it ends the link, because TCP doubles its timer.
const LOSSY_SAMPLES_MIN: usize = 6;

/// Share of retransmitted segments from which a link is lossy, in percent.
const LOSSY_PERCENT_MIN: u64 = 3;

/// Number of TCP's timeouts in a row from which a connection has stalled. They take at least 6 s.
const TIMEOUTS_MIN: u8 = 5;

/// Number of dials in a row that must need small packets. A single one can be chance.
const FALLBACKS_MIN: u32 = 2;

/// Number of asks in a row that must time out.
const EXPIRED_MIN: u64 = 3;

/// Time for which those are reported after the last one.
const EXPIRED_SHOWN_FOR: Duration = Duration::from_secs(30);

/// The observations on the links with one peer.
#[derive(Default)]
pub(crate) struct Conduct {
    /// The lanes whose stall ended a link, the oldest first.
    stalls: VecDeque<(Instant, Lane)>,
    /// The times at which a lost link was replaced, each with the reason for the loss.
    returns: VecDeque<(Instant, String)>,
    lost: Option<(Incarnation, LinkEnd)>,
    /// The sent and the retransmitted segments of the control lane in each sample.
    resends: VecDeque<(u32, u32)>,
    is_lossy: bool,
    is_one_way: bool,
    link: Current,
}

/// The observations that end with a link.
#[derive(Default)]
struct Current {
    control: Option<TcpReading>,
    stalled: Option<(Lane, Duration)>,
    fallbacks: u32,
    expired: u64,
    /// The first and the last sample in which `expired` rose.
    expired_at: Option<(Instant, Instant)>,
    is_paused: bool,
}

/// The faults that are worth a finding.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Symptoms {
    /// The lane that delivers nothing now, and for how long.
    pub(crate) stalled: Option<(Lane, Duration)>,
    /// The number of links that a stall has ended, and the lane and the age of the last.
    pub(crate) stalls: Option<(u64, Lane, Duration)>,
    /// The number of returns of a flapping link, and the reason for its last loss.
    pub(crate) returns: Option<(u64, String)>,
    /// The retransmitted and all segments of a lossy link.
    pub(crate) resent: Option<(u64, u64)>,
    /// The number of dials in a row that needed small packets.
    pub(crate) fallbacks: Option<u64>,
    /// The number of asks in a row that have timed out.
    pub(crate) expired: Option<u64>,
}

fn keep<T>(queue: &mut VecDeque<T>, max: usize, value: T) {
    if queue.len() == max {
        queue.pop_front();
    }
    queue.push_back(value);
}

impl Conduct {
    /// Records the end of the link with an incarnation of the peer.
    pub(crate) fn ended(&mut self, now: Instant, incarnation: Incarnation, why: &LinkEnd) {
        if let LinkEnd::Stalled { lane, .. } = *why.original() {
            keep(&mut self.stalls, KEPT_MAX, (now, lane));
        }
        let is_planned =
            matches!(why, LinkEnd::Goodbye | LinkEnd::Leaving | LinkEnd::Replaced { .. });
        self.lost = (!is_planned).then(|| (incarnation, why.clone()));
        self.link = Current::default();
    }

    /// Takes a sample of the link, or notes that there is none.
    pub(crate) fn sample(&mut self, now: Instant, link: Option<&LinkReading>) {
        self.stalls.retain(|(at, _)| now - *at < COUNTED_FOR);
        self.returns.retain(|(at, _)| now - *at < COUNTED_FOR);
        self.sample_resends(link.and_then(|link| link.path.control));
        let Some(link) = link else { return };
        if let Some((incarnation, why)) = self.lost.take() {
            // A closed link and a new incarnation mean a restart, which is no fault of the link.
            let was_silent = matches!(why, LinkEnd::Silent | LinkEnd::Down | LinkEnd::Renewed);
            if was_silent || incarnation == link.peer.incarnation {
                keep(&mut self.returns, KEPT_MAX, (now, clean(&why.to_string())));
            }
        }
        self.is_one_way = match (self.link.control, link.path.control) {
            (Some(before), Some(after)) if (1..=after.timeouts).contains(&before.timeouts) => {
                self.is_one_way || after.received != before.received
            }
            _ => false,
        };
        // TCP may notice missing acknowledgements before the link reports a stalled lane.
        let is_control_sound = link.path.control.is_some_and(|it| it.timeouts == 0);
        let stuck = link.path.data.filter(|it| is_control_sound && it.timeouts >= TIMEOUTS_MIN);
        let expired_at = match link.expired_asks.cmp(&self.link.expired) {
            _ if link.expired_asks == 0 => None,
            std::cmp::Ordering::Less => Some((now, now)),
            std::cmp::Ordering::Equal => self.link.expired_at,
            std::cmp::Ordering::Greater => Some((self.link.expired_at.map_or(now, |it| it.0), now)),
        };
        self.link = Current {
            control: link.path.control,
            stalled: link.stalled.or(stuck.map(|it| (Lane::Data, it.unacknowledged_for))),
            fallbacks: link.path.fallbacks,
            expired: link.expired_asks,
            expired_at,
            is_paused: link.paused_actor.is_some(),
        };
    }

    /// Judges only the control lane. A busy data lane loses packets whenever it fills the path.
    fn sample_resends(&mut self, after: Option<TcpReading>) {
        // The counters of a new connection begin at zero, and then nothing is added.
        let added = self.link.control.zip(after).map_or((0, 0), |(before, after)| {
            (after.sent.saturating_sub(before.sent), after.resent.saturating_sub(before.resent))
        });
        keep(&mut self.resends, RESENDS_MAX, added);
        let samples = self.resends.iter().filter(|(_, resent)| *resent > 0).count();
        let (resent, sent) = self.resent();
        // The limits are halved for a link that is lossy already, so that the finding does not flicker.
        let ease = 1 + u8::from(self.is_lossy);
        self.is_lossy = samples * usize::from(ease) >= LOSSY_SAMPLES_MIN
            && resent * 100 * u64::from(ease) >= sent * LOSSY_PERCENT_MIN;
    }

    fn resent(&self) -> (u64, u64) {
        self.resends.iter().fold((0, 0), |(all_resent, all_sent), (sent, resent)| {
            (all_resent + u64::from(*resent), all_sent + u64::from(*sent))
        })
    }

    /// Returns whether packets of the peer kept arriving while it acknowledged none of this node's.
    /// After the end of a link, the result is that of its last sample.
    pub(crate) fn is_one_way(&self) -> bool {
        self.is_one_way
    }

    pub(crate) fn symptoms(&self, now: Instant) -> Symptoms {
        let Current { stalled, fallbacks, expired, expired_at, is_paused, .. } = self.link;
        let stall = self.stalls.back().filter(|(at, _)| now - *at < SHOWN_FOR);
        let flap = self.returns.back().filter(|(at, _)| now - *at < SHOWN_FOR);
        let keeps_expiring =
            expired_at.is_some_and(|(first, last)| first < last && now - last < EXPIRED_SHOWN_FOR);
        Symptoms {
            stalled,
            stalls: stall.map(|(at, lane)| (self.stalls.len() as u64, *lane, now - *at)),
            returns: flap
                .filter(|_| self.returns.len() >= RETURNS_MIN)
                .map(|(_, why)| (self.returns.len() as u64, why.clone())),
            resent: self.is_lossy.then(|| self.resent()),
            fallbacks: (fallbacks >= FALLBACKS_MIN).then_some(fallbacks.into()),
            expired: (keeps_expiring && expired >= EXPIRED_MIN && !is_paused).then_some(expired),
        }
    }
}

#[cfg(test)]
mod tests;
