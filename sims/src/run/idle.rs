//! Skips the steps of a run in which nothing would happen.

use std::time::Duration;

use super::{LOOK, Run};

impl Run<'_> {
    /// Moves the world's time to the next step that has work.
    pub(super) fn skip_idle_steps(&mut self) {
        let step = self.world.step;
        let steps = self.idle_for().as_nanos() / step.as_nanos();
        self.now += step * steps as u32;
    }

    /// Returns the time until the next step that has work.
    fn idle_for(&self) -> Duration {
        let now = self.now;
        let mut idle = Duration::MAX;
        for machine in &self.machines {
            idle = idle.min(machine.idle_for(now));
            if idle.is_zero() {
                return idle;
            }
        }
        if self.operator.is_busy() || !self.shared.fleet().skipped.is_zero() {
            return Duration::ZERO;
        }
        let in_steps = [
            self.restarts.first().map(|(at, _)| *at),
            self.shared.network().next_event(),
            self.shared.store().next_event(),
            self.shared.turns().scheduler.next_wake(),
        ];
        // These happen between two steps. The step before them sets the clocks of the machines.
        let look = LOOK * (now.as_millis() / LOOK.as_millis() + 1) as u32;
        let fault = self.plan.0.iter().map(|it| it.at()).find(|at| *at > now);
        let after_steps = [Some(look), fault, Some(self.faults_end).filter(|at| *at > now)];
        let after_steps = after_steps.map(|at| Some(at?.saturating_sub(self.world.step)));
        let next = in_steps.into_iter().chain(after_steps).flatten();
        next.map(|at| at.saturating_sub(now)).fold(idle, Duration::min)
    }
}
