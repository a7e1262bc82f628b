//! The decision whether a waiting reader uses busy polling.

use std::time::Duration;

use tokio::time::Instant;

/// Decides whether a reader that waits for data polls the socket in a loop instead of sleeping
/// until the kernel wakes it. Linux calls this busy polling, and KVM calls it halt polling.
///
/// Falling asleep and waking up takes 5 to 30 µs at each end, or more if the core was halted. That
/// is most of the time of an ask and its answer. Polling occupies one core and most of another,
/// because tokio wakes a second worker whenever an idle one finds work. So polling is only used if
/// it helps:
///
/// * After [`STREAK_MIN`] consecutive waits of at most [`WAIT_MAX`], a trial starts.
/// * It continues while most waits are [clearly shorter](Self::worth_max) than those before the
///   trial, which included waking up. If each message depends on the previous one, polling shortens
///   the waits by the cost of waking, on a fast machine as on a slow one.
/// * Messages that arrive at their own rate do not come sooner. They are polled for only if they
///   follow each other within [`ALWAYS_WORTH`].
/// * After each failed trial, the next one needs twice as many short waits, up to [`STREAK_MAX`].
///   So failed trials cost almost nothing.
///
/// Polling also stops soon if [other work](GAP_MAX) occupies the thread, because the socket is not
/// read meanwhile, although another worker could read it. Other processes that need the core are
/// not detected directly: polling stops when waits become long.
#[derive(Debug)]
pub(super) struct BusyPoll {
    mode: Mode,
    wait: Option<Wait>,
    /// The number of consecutive short waits before the next trial.
    streak_min: u32,
    /// The latest short waits during which the reader slept, in any order.
    slept: [Duration; STREAK_MIN as usize],
}

#[derive(Debug)]
enum Mode {
    /// The reader sleeps. `streak` is the number of consecutive short waits.
    Sleeping { streak: u32 },
    /// The reader polls. `failures_left` is the number of failures after which it stops; each
    /// success adds one again. `successes` counts the useful waits, which take at most `worth_max`.
    Polling { failures_left: u32, successes: u32, worth_max: Duration },
    #[cfg(test)]
    Always,
}

/// A wait for data.
#[derive(Debug)]
struct Wait {
    since: Instant,
    last_poll: Instant,
    /// True if the reader was told to poll again at once.
    is_awake: bool,
    /// True if the thread did other work between two polls.
    had_work: bool,
}

/// The maximum time to poll in one wait, and the maximum length of the short waits that start a
/// trial. KVM's `halt_poll_ns` also defaults to 200 µs. With 100 µs, no trial started on machines
/// that halt idle cores, and an ask took 84 to 95 µs.
const WAIT_MAX: Duration = Duration::from_micros(200);

/// The length up to which a wait always counts as a success. Falling asleep and waking up would take
/// much of that time on any machine.
const ALWAYS_WORTH: Duration = Duration::from_micros(50);

/// The number of successes after which a wait above [`ALWAYS_WORTH`] makes the reader measure the
/// cost of waking again. The waits may have become shorter only because the load has grown.
const MEASURE_AFTER: u32 = 4096;

/// The time between two polls above which the thread was busy with other work.
///
/// Asks from 64 concurrent callers stay below this. With polling and free cores, up to one and a
/// half times as many of them were answered (370,000 to 450,000 per second instead of 270,000 to
/// 315,000). If others needed the cores, the rate was the same as without polling, and the p99
/// latency was half as high again.
const GAP_MAX: Duration = WAIT_MAX;

/// The number of consecutive short waits before the first trial. It is low enough that a second
/// series of 50 asks benefits.
const STREAK_MIN: u32 = 8;

/// The maximum number of short waits before a trial. A failed trial then takes less than 1 % of the
/// time.
const STREAK_MAX: u32 = 4096;

/// The number of failures after which a trial ends. The first waits of a trial always fail, because
/// the other end still sleeps and starts its own trial a few waits later. On a shared machine,
/// other processes also take the core away occasionally. With 8, half of the trials failed on such
/// a machine.
const TRIAL_FAILURES: u32 = 32;

/// The number of successes after which the next trial starts soon. This is twice
/// [`TRIAL_FAILURES`].
const SUCCESSES_MIN: u32 = 64;

/// The number of failures that a wait with other work counts for.
const OTHER_WORK_FAILURES: u32 = 4;

impl BusyPoll {
    pub(super) fn new() -> Self {
        Self {
            mode: Mode::Sleeping { streak: 0 },
            wait: None,
            streak_min: STREAK_MIN,
            slept: Default::default(),
        }
    }

    /// Returns whether the reader should poll again at once, after it found no data.
    pub(super) fn idle(&mut self, now: Instant) -> bool {
        let first = Wait { since: now, last_poll: now, is_awake: false, had_work: false };
        let is_first = self.wait.is_none();
        let wait = self.wait.get_or_insert(first);
        // With a clock that does not advance, polling would never end.
        let time_passes = is_first || now > wait.last_poll;
        wait.record_poll(now);
        wait.is_awake = match self.mode {
            Mode::Sleeping { .. } => false,
            Mode::Polling { .. } => time_passes && now - wait.since < WAIT_MAX,
            #[cfg(test)]
            Mode::Always => true,
        };
        wait.is_awake
    }

    /// Ignores the current wait, because the reader may not poll now.
    pub(super) fn forget_wait(&mut self) {
        self.wait = None;
    }

    /// Records that data was read.
    pub(super) fn busy(&mut self, now: impl FnOnce() -> Instant) {
        let Some(mut wait) = self.wait.take() else { return };
        let now = now();
        wait.record_poll(now);
        let waited = now - wait.since;
        let cost = match self.mode {
            _ if wait.had_work => OTHER_WORK_FAILURES,
            Mode::Polling { worth_max, .. } => u32::from(waited > worth_max),
            _ => 0,
        };
        match &mut self.mode {
            Mode::Sleeping { streak } if waited > WAIT_MAX => *streak = 0,
            Mode::Sleeping { streak } => {
                self.slept[(*streak % STREAK_MIN) as usize] = waited;
                *streak += 1;
                if *streak >= self.streak_min {
                    let worth_max = self.worth_max();
                    self.mode =
                        Mode::Polling { failures_left: TRIAL_FAILURES, successes: 0, worth_max };
                }
            }
            Mode::Polling { successes: MEASURE_AFTER.., .. }
                if cost == 0 && waited > ALWAYS_WORTH =>
            {
                self.streak_min = STREAK_MIN;
                self.mode = Mode::Sleeping { streak: 0 };
            }
            Mode::Polling { failures_left, successes, .. } if cost == 0 => {
                *failures_left = (*failures_left + 1).min(TRIAL_FAILURES);
                *successes = successes.saturating_add(1);
            }
            Mode::Polling { failures_left, successes, .. } if *failures_left <= cost => {
                let is_promising = *successes >= SUCCESSES_MIN;
                self.streak_min =
                    if is_promising { STREAK_MIN } else { (2 * self.streak_min).min(STREAK_MAX) };
                self.mode = Mode::Sleeping { streak: 0 };
            }
            Mode::Polling { failures_left, .. } => *failures_left -= cost,
            #[cfg(test)]
            Mode::Always => {}
        }
    }

    /// Returns the maximum length of a successful wait: polling has to save an eighth of the time.
    ///
    /// The second shortest sleep is the measure. The shortest may have ended before the thread was
    /// asleep. Against the median, half of all messages that arrive at random would be successes.
    fn worth_max(&self) -> Duration {
        let mut slept = self.slept;
        slept.sort_unstable();
        (slept[1] - slept[1] / 8).max(ALWAYS_WORTH)
    }

    /// Creates a policy that always polls.
    #[cfg(test)]
    pub(super) fn always() -> Self {
        Self { mode: Mode::Always, ..Self::new() }
    }
}

impl Wait {
    fn record_poll(&mut self, now: Instant) {
        self.had_work |= self.is_awake && now - self.last_poll > GAP_MAX;
        self.last_poll = now;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A series of simulated waits.
    struct Waits {
        busy_poll: BusyPoll,
        now: Instant,
    }

    impl Waits {
        fn new() -> Self {
            Self { busy_poll: BusyPoll::new(), now: Instant::now() }
        }

        /// Waits for `micros`. Returns how many of them were spent polling.
        fn wait(&mut self, micros: u64) -> u64 {
            self.wait_at_work(micros, 0)
        }

        /// Waits like `wait`, but the thread is busy with other work for the first `work`
        /// microseconds.
        fn wait_at_work(&mut self, micros: u64, work: u64) -> u64 {
            let end = self.now + Duration::from_micros(micros);
            let mut polled = 0;
            while self.now < end && self.busy_poll.idle(self.now) {
                let step = if polled == 0 { work.max(1) } else { 1 };
                self.now += Duration::from_micros(step);
                polled += step;
            }
            self.now = end;
            self.busy_poll.busy(|| end);
            polled
        }
    }

    #[test]
    fn rare_messages_are_not_polled_for() {
        let mut waits = Waits::new();
        assert!((0..1000).all(|_| waits.wait(201) == 0));
    }

    #[test]
    fn messages_that_depend_on_each_other_are_polled_for() {
        let mut waits = Waits::new();
        // At first both ends sleep, then both poll.
        assert!((0..STREAK_MIN).all(|_| waits.wait(90) == 0));
        assert_eq!([60, 40, 15].map(|wait| waits.wait(wait)), [60, 40, 15]);
        assert!((0..10_000).all(|_| waits.wait(15) == 15));
        // Occasionally, a wait takes longer.
        assert!((0..10_000).all(|number| waits.wait(if number % 3 == 0 { 80 } else { 15 }) > 0));
    }

    #[test]
    fn on_a_slow_machine_messages_are_polled_for_if_that_saves_the_waking() {
        for (awake, waking) in [(55, 17), (70, 60), (120, 70)] {
            let mut waits = Waits::new();
            let polled = (0..20_000).filter(|_| {
                let sleeps = matches!(waits.busy_poll.mode, Mode::Sleeping { .. });
                waits.wait(if sleeps { awake + waking } else { awake }) > 0
            });
            let polled = polled.count();
            assert!(polled > 19_900, "{polled} waits of {awake} µs");
        }
    }

    #[test]
    fn polling_ends_if_only_a_higher_load_has_shortened_the_waits() {
        let mut waits = Waits::new();
        assert!((0..STREAK_MIN).all(|_| waits.wait(180) == 0));
        assert!((0..MEASURE_AFTER).all(|_| waits.wait(100) == 100));
        let polled = (0..50_000).filter(|_| waits.wait(100) > 0).count();
        assert!(polled < 1_000, "{polled}");
    }

    #[test]
    fn messages_at_an_irregular_slow_rate_are_hardly_ever_polled_for() {
        let mut waits = Waits::new();
        let polled = (0..50_000).filter(|number| waits.wait(1 + number * 77 % 199) > 0).count();
        assert!(polled < 2_000, "{polled}");
    }

    #[test]
    fn polling_continues_after_a_single_long_pause() {
        let mut waits = Waits::new();
        for _ in 0..100 {
            waits.wait(15);
        }
        assert_eq!([1_000_000, 15, 15].map(|wait| waits.wait(wait)), [200, 15, 15]);
    }

    #[test]
    fn after_a_successful_trial_the_next_one_starts_soon() {
        let mut waits = Waits::new();
        for _ in 0..100 {
            waits.wait(15);
        }
        assert!((0..TRIAL_FAILURES).all(|_| waits.wait(1_000_000) == 200));
        assert!((0..1000).all(|_| waits.wait(1_000_000) == 0));
        assert!((0..STREAK_MIN).all(|_| waits.wait(90) == 0));
        assert_eq!(waits.wait(15), 15);
    }

    #[test]
    fn messages_at_a_constant_slow_rate_are_hardly_ever_polled_for() {
        let mut waits = Waits::new();
        let mut polled = |count| (0..count).map(|_| waits.wait(100)).sum::<u64>();
        polled(STREAK_MAX * 2 + TRIAL_FAILURES * 10);
        let share = polled(100_000) * 1000 / 10_000_000;
        assert!((1..=10).contains(&share), "{share} per mille");
    }

    #[test]
    fn a_thread_with_other_work_soon_stops_polling() {
        let mut waits = Waits::new();
        for _ in 0..100 {
            waits.wait(15);
        }
        assert!(
            (0..TRIAL_FAILURES / OTHER_WORK_FAILURES).all(|_| waits.wait_at_work(5_000, 5_000) > 0)
        );
        assert_eq!(waits.wait_at_work(5_000, 5_000), 0);
        // Short work during a wait is no reason to stop.
        let mut waits = Waits::new();
        for _ in 0..STREAK_MIN {
            waits.wait(40);
        }
        assert!((0..1000).all(|_| waits.wait_at_work(40, 30) > 0));
    }

    #[test]
    fn an_ignored_wait_does_not_count_as_other_work() {
        let mut waits = Waits::new();
        for _ in 0..100 {
            waits.wait(15);
        }
        for _ in 0..1000 {
            assert!(waits.busy_poll.idle(waits.now));
            waits.busy_poll.forget_wait();
            waits.now += Duration::from_millis(5);
            waits.busy_poll.busy(|| waits.now);
        }
        assert_eq!(waits.wait(15), 15);
    }

    #[test]
    fn messages_at_a_constant_fast_rate_are_polled_for() {
        let mut waits = Waits::new();
        assert!((0..STREAK_MIN).all(|_| waits.wait(40) == 0));
        assert!((0..10_000).all(|_| waits.wait(40) == 40));
    }

    #[test]
    fn a_stopped_clock_does_not_cause_endless_polling() {
        let mut waits = Waits::new();
        for _ in 0..1000 {
            waits.busy_poll.idle(waits.now);
            assert!(!waits.busy_poll.idle(waits.now));
            waits.busy_poll.busy(|| waits.now);
        }
    }

    proptest! {
        #[test]
        fn no_wait_is_polled_for_longer_than_200_us(
            all in prop::collection::vec(prop_oneof![1..60_u64, 1..300_u64, 1..2_000_u64], 0..300),
        ) {
            let mut waits = Waits::new();
            for wait in all {
                prop_assert!(waits.wait(wait) <= 200);
            }
        }
    }
}
