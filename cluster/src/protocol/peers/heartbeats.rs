//! Heartbeats: regular pings on each link, and timeouts for links without data.

use std::collections::BTreeMap;
use std::time::Duration;

use super::agenda::Agenda;
use crate::protocol::{LinkId, PeersConfig};

/// Number of ticks per ping interval. Each link is pinged at one of them, so the number of wake-ups
/// does not grow with the number of links.
const TICKS: u32 = 4;

/// Monitors the activity on each link, and determines which links to ping and which are quiet or
/// silent.
///
/// A quiet link does not mean that its peer is down, since other nodes may still reach it.
/// [`Swim`](super::swim::Swim) decides that.
#[derive(Debug)]
pub(crate) struct Heartbeats {
    ping_interval: Duration,
    quiet_after: Duration,
    silence_max: Duration,
    beats: BTreeMap<LinkId, LinkActivity>,
    /// The next time at which each link needs attention. Received data does not update it, because
    /// data only postpones deadlines.
    visits: Agenda<LinkId>,
    ran_at: Duration,
}

#[derive(Debug)]
struct LinkActivity {
    active_at: Duration,
    ping_at: Duration,
    pings: u64,
    quiet: bool,
}

/// The links for which an action is due.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Due {
    /// Links to ping, each with the token of the ping.
    pub(crate) pings: Vec<(LinkId, u64)>,
    /// Links that have just become quiet.
    pub(crate) quiet: Vec<LinkId>,
    /// Links without data for `silence_max`, to be closed.
    pub(crate) silent: Vec<LinkId>,
}

impl Heartbeats {
    pub(crate) fn new(config: &PeersConfig) -> Self {
        Self {
            ping_interval: config.ping_interval,
            quiet_after: config.quiet_after(),
            silence_max: config.silence_max,
            beats: BTreeMap::new(),
            visits: Agenda::default(),
            ran_at: Duration::ZERO,
        }
    }

    pub(crate) fn watch(&mut self, link: LinkId, now: Duration) {
        let ping_at = self.next_ping(now);
        self.visits.set(&link, Some(ping_at));
        self.beats.insert(link, LinkActivity { active_at: now, ping_at, pings: 0, quiet: false });
    }

    pub(crate) fn forget(&mut self, link: LinkId) {
        self.beats.remove(&link);
        self.visits.set(&link, None);
    }

    /// Records that data was received. Returns whether the link had been quiet.
    pub(crate) fn data_received(&mut self, link: LinkId, now: Duration) -> bool {
        let Some(beat) = self.beats.get_mut(&link) else { return false };
        beat.active_at = now;
        std::mem::take(&mut beat.quiet)
    }

    pub(crate) fn is_quiet(&self, link: LinkId) -> bool {
        self.beats.get(&link).is_some_and(|beat| beat.quiet)
    }

    /// Detects whether this node itself was not running, and returns for how long. Call it in every
    /// step.
    ///
    /// Each link needs a wake-up once per interval. If the last step was more than two intervals
    /// ago, this node was suspended or overloaded, and data from its peers is still unread. The
    /// pause then does not count as silence of the peers. (Lifeguard, Dadgar et al. 2018, uses the
    /// same idea for SWIM: a slow node must not trust its own timeouts.)
    pub(crate) fn detect_pause(&mut self, now: Duration) -> Duration {
        let elapsed = now.saturating_sub(self.ran_at);
        self.ran_at = now;
        if elapsed <= self.ping_interval.saturating_mul(2) {
            return Duration::ZERO;
        }
        let pause = elapsed - self.ping_interval;
        for beat in self.beats.values_mut() {
            beat.active_at = beat.active_at.saturating_add(pause).min(now);
        }
        pause
    }

    pub(crate) fn due(&mut self, now: Duration) -> Due {
        let mut due = Due::default();
        let next_ping = self.next_ping(now);
        for link in &self.visits.take_due(now) {
            let Some(beat) = self.beats.get_mut(link) else { continue };
            if beat.active_at.saturating_add(self.silence_max) <= now {
                due.silent.push(*link);
                continue;
            }
            if !beat.quiet && beat.active_at.saturating_add(self.quiet_after) <= now {
                beat.quiet = true;
                due.quiet.push(*link);
            }
            if beat.ping_at <= now {
                beat.ping_at = next_ping;
                beat.pings += 1;
                due.pings.push((*link, beat.pings));
            }
            let wait = if beat.quiet { self.silence_max } else { self.quiet_after };
            self.visits.set(link, Some(beat.ping_at.min(beat.active_at.saturating_add(wait))));
        }
        due
    }

    pub(crate) fn next_wakeup(&self) -> Option<Duration> {
        self.visits.first()
    }

    /// Returns the last tick that is at most one interval away. A wake-up that is late by less than
    /// one tick therefore does not shift the pings of its links.
    fn next_ping(&self, now: Duration) -> Duration {
        let latest = now.saturating_add(self.ping_interval);
        let past_tick = latest.as_nanos().checked_rem((self.ping_interval / TICKS).as_nanos());
        let past_tick = past_tick.and_then(|nanos| u64::try_from(nanos).ok()).unwrap_or(0);
        latest.saturating_sub(Duration::from_nanos(past_tick))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINK: LinkId = LinkId(1);

    fn secs(secs: u64) -> Duration {
        Duration::from_secs(secs)
    }

    fn watching() -> Heartbeats {
        let mut heartbeats = Heartbeats::new(&PeersConfig::default());
        heartbeats.watch(LINK, secs(0));
        heartbeats
    }

    fn run(heartbeats: &mut Heartbeats, now: Duration) -> Due {
        heartbeats.detect_pause(now);
        heartbeats.due(now)
    }

    #[test]
    fn a_link_is_pinged_once_per_interval() {
        let mut heartbeats = watching();
        assert_eq!(heartbeats.next_wakeup(), Some(secs(1)));
        assert_eq!(run(&mut heartbeats, secs(1)).pings, [(LINK, 1)]);
        assert_eq!(run(&mut heartbeats, secs(1)), Due::default());
        assert_eq!(run(&mut heartbeats, secs(2)).pings, [(LINK, 2)]);
    }

    #[test]
    fn a_thousand_links_are_pinged_at_four_ticks_and_late_wake_ups_do_not_shift_them() {
        let mut heartbeats = Heartbeats::new(&PeersConfig::default());
        for number in 0..1000 {
            heartbeats.watch(LinkId(number), Duration::from_millis(number));
        }
        let mut pinged: BTreeMap<LinkId, Vec<Duration>> = BTreeMap::new();
        for _ in 0..10 * TICKS {
            let at = heartbeats.next_wakeup().unwrap();
            let now = at + Duration::from_millis(30);
            for (link, _) in run(&mut heartbeats, now).pings {
                heartbeats.data_received(link, now);
                pinged.entry(link).or_default().push(at);
            }
        }
        assert_eq!(pinged.len(), 1000);
        for times in pinged.values() {
            assert_eq!(*times, (0..10).map(|ping| times[0] + secs(ping)).collect::<Vec<_>>());
        }
    }

    #[test]
    fn a_link_is_silent_after_exactly_the_configured_time() {
        let mut heartbeats = watching();
        for second in 1..5 {
            assert!(run(&mut heartbeats, secs(second)).silent.is_empty(), "at {second} s");
        }
        let just_before = secs(5) - Duration::from_nanos(1);
        assert!(run(&mut heartbeats, just_before).silent.is_empty());
        assert_eq!(heartbeats.next_wakeup(), Some(secs(5)));
        assert_eq!(run(&mut heartbeats, secs(5)).silent, [LINK]);
    }

    #[test]
    fn a_quiet_link_is_reported_once_until_data_arrives() {
        let mut heartbeats = watching();
        assert!(run(&mut heartbeats, secs(1)).quiet.is_empty());
        assert_eq!(run(&mut heartbeats, secs(2)).quiet, [LINK]);
        assert!(run(&mut heartbeats, secs(3)).quiet.is_empty());
        assert!(heartbeats.is_quiet(LINK) && heartbeats.data_received(LINK, secs(4)));
        assert!(!heartbeats.is_quiet(LINK) && !heartbeats.data_received(LINK, secs(4)));
        assert!(run(&mut heartbeats, secs(5)).quiet.is_empty());
        assert_eq!(run(&mut heartbeats, secs(6)).quiet, [LINK]);
    }

    #[test]
    fn a_pause_of_this_node_does_not_count_as_silence_of_peers() {
        let mut heartbeats = watching();
        run(&mut heartbeats, secs(1));
        assert!(run(&mut heartbeats, secs(60)).silent.is_empty());
        for second in 61..63 {
            assert!(run(&mut heartbeats, secs(second)).silent.is_empty(), "at {second} s");
        }
        // One second of silence was before the pause, and the first second of the pause counts too.
        assert_eq!(run(&mut heartbeats, secs(63)).silent, [LINK]);
    }
}
