//! The states of a sandbox, as a pure state machine.
//!
//! Only a termination discards a hibernated state. A failed resume keeps the image, and a checkpoint
//! is never abandoned: it ends the sandbox's processes when it completes, even if that is late.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The state of a sandbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "http", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum State {
    /// It is starting.
    Creating,
    /// It accepts commands.
    Running,
    /// Its processes are stopped.
    Paused,
    /// Its image is being written.
    Hibernating,
    /// It has an image, and no process.
    Hibernated,
    /// It is starting from its image.
    Resuming,
    /// It has no process. After a failed resume or checkpoint it has an image, and can be resumed.
    Failed,
    /// Its processes are ending.
    Terminating,
    /// Nothing is left of it.
    Terminated,
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// The part of a sandbox that survives a hibernation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "http", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Keep {
    /// Its files, and its processes with their memory. Needs the level `container`.
    Memory,
    /// Its files. Its processes are killed.
    Files,
}

/// A state that a caller can ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Goal {
    Running,
    Paused,
    Hibernated(Keep),
    Terminated,
}

impl Goal {
    pub(super) fn state(self) -> State {
        match self {
            Self::Running => State::Running,
            Self::Paused => State::Paused,
            Self::Hibernated(_) => State::Hibernated,
            Self::Terminated => State::Terminated,
        }
    }
}

/// A step from one state to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    Create,
    Pause,
    Thaw,
    Hibernate(Keep),
    Restore,
    Terminate,
}

impl Work {
    /// Returns the state after a success.
    pub(super) fn target(self) -> State {
        match self {
            Self::Create | Self::Thaw | Self::Restore => State::Running,
            Self::Pause => State::Paused,
            Self::Hibernate(_) => State::Hibernated,
            Self::Terminate => State::Terminated,
        }
    }
}

/// The answer to a request for a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Reached,
    /// The shell abandons its current work, begins this one, and asks again at its end.
    Begin(Work),
    /// The shell asks again at the end of the current work.
    Wait,
    /// The hibernation is past its deadline. It continues, but the caller gets an error.
    Overdue,
    Refuse,
}

#[derive(Clone, Debug)]
pub(super) struct Lifecycle {
    /// The state before the current work.
    pub(super) settled: State,
    pub(super) work: Option<Work>,
    has_image: bool,
    is_overdue: bool,
}

impl Lifecycle {
    pub(super) fn new() -> Self {
        Self {
            settled: State::Creating,
            work: Some(Work::Create),
            has_image: false,
            is_overdue: false,
        }
    }

    pub(super) fn hibernated() -> Self {
        Self { settled: State::Hibernated, work: None, has_image: true, is_overdue: false }
    }

    pub(super) fn state(&self) -> State {
        match self.work {
            Some(Work::Hibernate(_)) => State::Hibernating,
            Some(Work::Restore) => State::Resuming,
            Some(Work::Terminate) => State::Terminating,
            _ => self.settled,
        }
    }

    pub(super) fn has_image(&self) -> bool {
        self.has_image
    }

    /// Returns whether the sandbox has failed and holds nothing.
    pub(super) fn is_lost(&self) -> bool {
        self.settled == State::Failed && !self.has_image
    }

    pub(super) fn request(&mut self, goal: Goal) -> Decision {
        let work = match (self.work, self.settled, goal) {
            (None, state, _) if state == goal.state() => return Decision::Reached,
            (Some(Work::Terminate), _, Goal::Terminated) => return Decision::Wait,
            (Some(Work::Terminate), ..) => return Decision::Refuse,
            (.., Goal::Terminated) => Work::Terminate,
            (Some(_), ..) if self.is_overdue => return Decision::Overdue,
            (Some(_), ..) => return Decision::Wait,
            (_, State::Running, Goal::Paused) => Work::Pause,
            (_, State::Paused, Goal::Running) => Work::Thaw,
            (_, State::Running | State::Paused, Goal::Hibernated(keep)) => Work::Hibernate(keep),
            (.., Goal::Running) if self.has_image => Work::Restore,
            _ => return Decision::Refuse,
        };
        self.work = Some(work);
        Decision::Begin(work)
    }

    pub(super) fn succeed(&mut self) {
        if let Some(work) = self.end_work() {
            (self.settled, self.has_image) = (work.target(), matches!(work, Work::Hibernate(_)));
        }
    }

    /// Ends the work after an error. A sandbox that has processes returns to its previous state.
    pub(super) fn fail(&mut self) {
        if let Some(Work::Create | Work::Restore) = self.end_work() {
            self.settled = State::Failed;
        }
    }

    /// Ends a hibernation that has lost the processes, and has saved only the files.
    pub(super) fn salvage(&mut self) {
        if let Some(Work::Hibernate(_)) = self.work {
            self.succeed();
            self.settled = State::Failed;
        }
    }

    /// Notes that a hibernation has reached its deadline.
    pub(super) fn expire(&mut self) {
        self.is_overdue = matches!(self.work, Some(Work::Hibernate(_)));
    }

    /// Notes that the processes have died. Returns `false` while the outcome of some work is open.
    pub(super) fn die(&mut self) -> bool {
        let fails = self.work.is_none() && matches!(self.settled, State::Running | State::Paused);
        if fails {
            self.settled = State::Failed;
        }
        fails
    }

    fn end_work(&mut self) -> Option<Work> {
        self.is_overdue = false;
        self.work.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HIBERNATED: Goal = Goal::Hibernated(Keep::Memory);

    fn hibernating() -> Lifecycle {
        let mut sandbox = Lifecycle::new();
        sandbox.succeed();
        sandbox.request(HIBERNATED);
        sandbox
    }

    #[test]
    fn a_hibernation_past_its_deadline_fails_its_callers_and_still_completes() {
        let mut sandbox = hibernating();
        sandbox.expire();
        assert_eq!(
            (sandbox.request(HIBERNATED), sandbox.state()),
            (Decision::Overdue, State::Hibernating)
        );
        assert!(!sandbox.die());
        sandbox.succeed();
        assert_eq!(sandbox.request(Goal::Running), Decision::Begin(Work::Restore));
        assert_eq!(sandbox.request(Goal::Running), Decision::Wait);
    }

    #[test]
    fn in_every_history_terminate_is_accepted_and_an_image_can_be_resumed() {
        fn explore(sandbox: &Lifecycle, depth: u32) {
            let mut ended = sandbox.clone();
            ended.request(Goal::Terminated);
            ended.succeed();
            assert_eq!((ended.state(), ended.has_image), (State::Terminated, false));
            if sandbox.has_image && sandbox.work.is_none() {
                assert_eq!(sandbox.clone().request(Goal::Running), Decision::Begin(Work::Restore));
            }
            for input in (0..9).filter(|_| depth > 0) {
                let mut next = sandbox.clone();
                match input {
                    0..4 => {
                        _ = next.request(
                            [Goal::Running, Goal::Paused, HIBERNATED, Goal::Terminated][input],
                        )
                    }
                    4 => next.succeed(),
                    5 => next.fail(),
                    6 => next.expire(),
                    7 => next.salvage(),
                    _ => _ = next.die(),
                }
                assert!(
                    !sandbox.has_image
                        || next.has_image
                        || matches!(next.state(), State::Running | State::Terminated)
                );
                explore(&next, depth - 1);
            }
        }
        explore(&Lifecycle::new(), 6);
        explore(&hibernating(), 6);
        explore(&Lifecycle::hibernated(), 5);
    }
}
