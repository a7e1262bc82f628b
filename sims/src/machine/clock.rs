//! The clocks of a machine: the monotonic clock of its timers, and its wall clock.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use umbel_actors::Clock;

/// A date in 2033, so that nothing in a simulation looks like the present.
const EPOCH: Duration = Duration::from_secs(2_000_000_000);

/// The clocks of a machine. Both may run too fast or too slow, and the wall clock can be set.
/// Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct MachineClock(Arc<Mutex<State>>);

#[derive(Clone, Copy, Debug)]
struct State {
    /// The world's time of the last change of the rate, and the machine's time at that moment.
    anchor: (Duration, Duration),
    /// The error of the rate, in millionths. Positive if the clock is too fast.
    millionths: i64,
    /// The current time of the world.
    world: Duration,
    /// The difference between the wall clock and the machine's monotonic time.
    wall: Duration,
}

impl MachineClock {
    /// Creates the clocks of a new machine. Machines differ by up to two seconds.
    pub(crate) fn new(seed: u64) -> Self {
        let wall = EPOCH + Duration::from_micros(seed % 2_000_000);
        let (anchor, world) = ((Duration::ZERO, Duration::ZERO), Duration::ZERO);
        Self(Arc::new(Mutex::new(State { anchor, millionths: 0, world, wall })))
    }

    pub(crate) fn set_world(&self, now: Duration) {
        self.0.lock().world = now;
    }

    /// Returns the machine's time since its creation.
    pub(crate) fn monotonic(&self) -> Duration {
        let state = self.0.lock();
        state.at(state.world)
    }

    /// Returns the machine's time at a given time of the world.
    pub(crate) fn monotonic_at(&self, world: Duration) -> Duration {
        self.0.lock().at(world)
    }

    /// Changes the rate of the clocks from now on.
    pub(crate) fn drift(&self, millionths: i64) {
        let mut state = self.0.lock();
        state.anchor = (state.world, state.at(state.world));
        state.millionths = millionths;
    }

    /// Sets the wall clock back to the time of the machine's creation.
    pub(crate) fn turn_back(&self) {
        let mut state = self.0.lock();
        state.wall = EPOCH - state.at(state.world).min(EPOCH);
    }

    /// Changes the wall clock by the given number of milliseconds.
    pub(crate) fn jump(&self, by_ms: i64) {
        let mut state = self.0.lock();
        let by = Duration::from_millis(by_ms.unsigned_abs());
        state.wall = if by_ms < 0 { state.wall.saturating_sub(by) } else { state.wall + by };
    }
}

impl State {
    fn at(&self, world: Duration) -> Duration {
        if self.millionths == 0 {
            return self.anchor.1 + world.saturating_sub(self.anchor.0);
        }
        let since = world.saturating_sub(self.anchor.0).as_nanos() as i128;
        let passed = since + since * i128::from(self.millionths) / 1_000_000;
        self.anchor.1 + Duration::from_nanos(passed.max(0) as u64)
    }
}

impl Clock for MachineClock {
    fn now(&self) -> Duration {
        let state = self.0.lock();
        state.wall + state.at(state.world)
    }
}
