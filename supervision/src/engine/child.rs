use std::{sync::Arc, time::Duration};

use serde::{Deserialize, Serialize};

use super::{Ticket, window::Window};
use crate::{Backoff, Restart};

/// The engine's state of one child.
#[derive(Clone, Debug)]
pub struct Child {
    pub(super) name: Arc<str>,
    pub(super) rules: ChildRules,
    pub(super) state: State,
    /// The time at which the child entered this state.
    pub(super) since: Duration,
    /// The number of successful starts.
    pub(super) starts: u64,
    /// The number of consecutive failures, for the back-off.
    pub(super) failures: u32,
    /// The restarts of an expendable child. Those of all others count for the supervisor.
    pub(super) own_window: Option<Box<Window>>,
    pub(super) tickets: Vec<(Ticket, Awaited)>,
}

/// The part of a child's declaration that affects the engine's decisions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChildRules {
    /// The condition under which the child is restarted.
    pub restart: Restart,
    /// The delay before a restart.
    pub backoff: Backoff,
    /// True if the end of the child may stop the supervisor.
    pub significant: bool,
}

/// The state of a child.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The child is declared, but not running, and no start is planned.
    Down,
    /// A `Start` is in progress.
    Starting,
    /// The child is running.
    Up,
    /// The child will start after a back-off, or when it is its turn in a group restart.
    Waiting {
        /// The earliest time of the start.
        until: Duration,
    },
    /// A `Stop` is in progress.
    Stopping {
        /// The next step after the stop.
        then: AfterStop,
    },
}

/// The next step for a child after it has been stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AfterStop {
    /// The child stays declared, but down.
    StayDown,
    /// The child is removed.
    Remove,
    /// The child is started again, with its group if it has one.
    Restart,
}

/// The change of a child that a request waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Awaited {
    /// A start after whose failure the child stays down.
    Start,
    /// A start after whose failure the supervisor tries again.
    Restart,
    Stop,
}

impl Child {
    pub(super) fn new(name: Arc<str>, rules: ChildRules, state: State, now: Duration) -> Self {
        Self {
            name,
            rules,
            state,
            since: now,
            starts: 0,
            failures: 0,
            own_window: None,
            tickets: Vec::new(),
        }
    }

    pub(super) fn is_expendable(&self) -> bool {
        self.own_window.is_some()
    }

    /// Returns the name of the child, unique among its siblings.
    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// Returns the rules from the declaration.
    pub fn rules(&self) -> ChildRules {
        self.rules
    }

    /// Returns the current state.
    pub fn state(&self) -> State {
        self.state
    }

    /// Returns the time at which the child entered the current state.
    pub fn since(&self) -> Duration {
        self.since
    }

    /// Returns the number of restarts after the first start.
    pub fn restarts(&self) -> u64 {
        self.starts.saturating_sub(1)
    }

    /// Returns whether an incarnation of the child exists, including one that is starting or
    /// stopping.
    pub fn is_live(&self) -> bool {
        matches!(self.state, State::Starting | State::Up | State::Stopping { .. })
    }

    pub(super) fn take_start_tickets(&mut self) -> Vec<Ticket> {
        [self.take_tickets(Awaited::Start), self.take_tickets(Awaited::Restart)].concat()
    }

    pub(super) fn awaits(&self, awaited: Awaited) -> bool {
        self.tickets.iter().any(|(_, wanted)| *wanted == awaited)
    }

    pub(super) fn take_stop_tickets(&mut self) -> Vec<Ticket> {
        self.take_tickets(Awaited::Stop)
    }

    fn take_tickets(&mut self, awaited: Awaited) -> Vec<Ticket> {
        self.tickets
            .extract_if(.., |(_, wanted)| *wanted == awaited)
            .map(|(ticket, _)| ticket)
            .collect()
    }
}
