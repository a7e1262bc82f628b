//! The supervision rules as a state machine, without a runtime, a clock or actors.
//!
//! [`Engine::step`] takes the time and one [`Input`], such as the start or end of a child, a
//! request, or the passing of time. It returns the resulting [`Command`]s in order. The driver
//! executes them and reports back. It answers each `Start` with one `Started` or `StartFailed`, and
//! each `Stop` with one `Stopped`. If it receives a `Stop` for a child that is still starting, it
//! reports only `Stopped`, and nothing for the start. The supervisor actor of this crate is such a
//! driver, and so are the tests.
//!
//! Time is a `Duration` since an origin that the driver chooses, and must not run backwards. Random
//! numbers, for the jitter of back-offs, come from a generator seeded with [`Config::seed`]. The
//! same inputs produce the same commands.
//!
//! Inputs are accepted at any time, except that requests are allowed only after
//! [`Command::Booted`]. OTP's supervisor is blocked while it stops or starts a group of children,
//! and its messages queue up. This engine processes them at once and reaches the same final state;
//! see `engine/group_restart.rs`.

mod child;
mod command;
mod ending;
mod group_restart;
mod request;
pub(crate) mod window;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};

pub use rand;
use rand::{SeedableRng, rngs::Xoshiro256PlusPlus};

use self::{child::Awaited, group_restart::GroupRestart, window::Window};
pub use self::{
    child::{AfterStop, Child, ChildRules, State},
    command::{ChildId, Command, Ending, Input, Refusal, Ticket},
};
use crate::{AutoShutdown, ChildExit, Intensity, Restart, Strategy};

/// The configuration of an engine, which does not change after its creation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Config {
    /// The restart strategy.
    pub strategy: Strategy,
    /// The restart limit.
    pub intensity: Intensity,
    /// The condition under which the end of significant children stops the supervisor.
    pub auto_shutdown: AutoShutdown,
    /// True if children are removed as soon as they have ended for good, and are all stopped at the
    /// same time, as under OTP's `simple_one_for_one`. The strategy must then be one-for-one.
    pub dynamic: bool,
    /// The maximum number of children. Further ones are refused.
    pub children_max: usize,
    /// The seed for the jitter of back-offs.
    pub seed: u64,
}

/// The state machine of one supervisor. See the [module documentation](self).
#[derive(Clone, Debug)]
pub struct Engine {
    config: Config,
    /// In start order, because ids are assigned in start order and never reused.
    children: BTreeMap<ChildId, Child>,
    /// Used for lookups only, never iterated.
    names: HashMap<Arc<str>, ChildId>,
    /// The one-for-one children that wait for their back-off, by due time. (A group has one wait,
    /// which [`GroupRestart`] holds.)
    timers: BTreeSet<(Duration, ChildId)>,
    window: Window,
    /// The total time that group restarts have waited for children to stop. The restart window
    /// ignores this time. Otherwise a child that fails at each start would be restarted forever if
    /// a sibling is slow to stop.
    uncounted: Duration,
    /// The child whose restart in the next step does not count against the limit.
    exempt: Option<ChildId>,
    mode: Mode,
    group_restart: Option<GroupRestart>,
    rng: Xoshiro256PlusPlus,
    next_id: u64,
    /// The exits of children during the first start. They are processed after it, as in OTP.
    early_exits: VecDeque<(ChildId, ChildExit)>,
    out: Vec<Command>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    New,
    Booting,
    Running,
    Ending(Ending),
    Ended,
}

impl Engine {
    /// Creates the engine of a supervisor without children. [`Input::Add`] adds children, and
    /// [`Input::Boot`] starts them.
    pub fn new(config: Config) -> Self {
        Self {
            config,
            children: BTreeMap::new(),
            names: HashMap::new(),
            timers: BTreeSet::new(),
            window: Window::new(config.intensity),
            uncounted: Duration::ZERO,
            exempt: None,
            mode: Mode::New,
            group_restart: None,
            rng: Xoshiro256PlusPlus::seed_from_u64(config.seed),
            next_id: 0,
            early_exits: VecDeque::new(),
            out: Vec::new(),
        }
    }

    /// Reserves capacity for this many additional children.
    pub fn reserve(&mut self, children: usize) {
        self.names.reserve(children);
    }

    /// Returns an id for the next [`Input::Add`]. Ids increase, and order children by their first
    /// start.
    pub fn fresh_id(&mut self) -> ChildId {
        self.next_id += 1;
        ChildId(self.next_id)
    }

    /// Processes one input and returns the commands to execute, in order.
    pub fn step(&mut self, now: Duration, input: Input) -> Vec<Command> {
        match input {
            Input::Add { child, name, rules, ticket } => self.add(child, name, rules, ticket, now),
            Input::Boot => self.boot(now),
            Input::Started(id) => self.started(id, now),
            Input::StartFailed(id) => self.start_failed(id, now),
            Input::Exited(id, exit) => self.exited(id, exit, now),
            Input::Stopped(id) => self.stopped(id, now),
            Input::Terminate { name, ticket } => self.terminate(&name, ticket, now),
            Input::Restart { name, ticket } => self.restart_by_hand(&name, ticket, now),
            Input::StopAndStart { name, ticket } => self.stop_and_start(&name, ticket, now),
            Input::Delete { name, ticket } => self.delete(&name, ticket),
            Input::Tick => self.tick(now),
            Input::End => self.begin_ending(Ending::Asked, now),
        }
        self.advance_group_restart(now);
        // If that completed the first start, an exit that was deferred may have exceeded the
        // restart limit.
        if let Mode::Ending(ending) = self.mode {
            self.advance_ending(ending, now);
        }
        self.exempt = None;
        std::mem::take(&mut self.out)
    }

    /// Returns the time at which the next [`Input::Tick`] is due, if any.
    pub fn next_wake(&self) -> Option<Duration> {
        let alone = self.timers.first().map(|(at, _)| *at);
        let group = self.group_restart.as_ref().and_then(GroupRestart::wake);
        alone.into_iter().chain(group).min()
    }

    /// Returns the children in start order.
    pub fn children(&self) -> impl Iterator<Item = (ChildId, &Child)> {
        self.children.iter().map(|(id, child)| (*id, child))
    }

    /// Returns the child with this name.
    pub fn find(&self, name: &str) -> Option<(ChildId, &Child)> {
        let id = *self.names.get(name)?;
        Some((id, &self.children[&id]))
    }

    /// Returns the child with this id, unless it has been removed.
    pub fn child(&self, id: ChildId) -> Option<&Child> {
        self.children.get(&id)
    }

    /// Returns the reason why the supervisor is stopping its children for good, if it is.
    pub fn ending(&self) -> Option<Ending> {
        match self.mode {
            Mode::Ending(ending) => Some(ending),
            _ => None,
        }
    }

    /// Returns the number of restarts that count against the intensity at `now`.
    pub(crate) fn restarts_used(&self, now: Duration) -> u32 {
        self.window.used(now.saturating_sub(self.uncounted))
    }

    /// Gives a child its own restart limit. [`Command::GiveUp`] then concerns only that child.
    pub(crate) fn make_expendable(&mut self, id: ChildId) {
        if let Some(child) = self.children.get_mut(&id) {
            child.own_window = Some(Box::new(Window::new(self.config.intensity)));
        }
    }

    /// Exempts the restart of this child from the restart limit, for the next step.
    pub(crate) fn exempt(&mut self, id: ChildId) {
        self.exempt = Some(id);
    }

    fn boot(&mut self, now: Duration) {
        if self.mode != Mode::New {
            return;
        }
        self.mode = Mode::Booting;
        self.group_restart = Some(GroupRestart::starting_all(now));
    }

    fn booted(&mut self, now: Duration) {
        self.mode = Mode::Running;
        self.out.push(Command::Booted);
        while let Some((id, exit)) = self.early_exits.pop_front() {
            self.exited(id, exit, now);
        }
    }

    fn start(&mut self, id: ChildId, now: Duration) {
        self.set(id, State::Starting, now);
        self.out.push(Command::Start(id));
    }

    fn started(&mut self, id: ChildId, now: Duration) {
        let Some(child) = self.children.get_mut(&id) else { return };
        if child.state != State::Starting {
            return;
        }
        child.state = State::Up;
        child.since = now;
        child.starts += 1;
        for ticket in child.take_start_tickets() {
            self.out.push(Command::Answer(ticket, Ok(id)));
        }
    }

    fn start_failed(&mut self, id: ChildId, now: Duration) {
        if !self.is(id, |state| state == State::Starting) {
            return;
        }
        let child = self.children.get_mut(&id).expect("a child in a state is a known child");
        let stays_down = child.awaits(Awaited::Start) && !child.awaits(Awaited::Restart);
        let never_up = child.starts == 0;
        let by_request = child.take_start_tickets();
        self.set(id, State::Down, now);
        if self.mode == Mode::Booting {
            self.begin_ending(Ending::StartFailed(id), now);
        } else if self.ending().is_some() {
            self.forget(id);
        } else if !stays_down {
            self.restart(id, now);
        } else if never_up || self.config.dynamic {
            self.forget(id);
        }
        for ticket in by_request {
            self.out.push(Command::Answer(ticket, Err(Refusal::StartFailed)));
        }
    }

    fn exited(&mut self, id: ChildId, exit: ChildExit, now: Duration) {
        // A child that is being stopped reports `Stopped` instead, and in all other states no
        // incarnation is running.
        if !self.is(id, |state| state == State::Up) {
            return;
        }
        match self.mode {
            Mode::New | Mode::Ended => {}
            Mode::Booting => self.early_exits.push_back((id, exit)),
            Mode::Ending(_) => self.forget(id),
            Mode::Running => self.decide(id, &exit, now),
        }
    }

    /// Decides what follows from the exit of a child.
    fn decide(&mut self, id: ChildId, exit: &ChildExit, now: Duration) {
        let child = self.children.get_mut(&id).expect("a child that ends is a known child");
        let rules = child.rules;
        if now.saturating_sub(child.since) >= rules.backoff.stable_after() {
            child.failures = 0;
        }
        self.set(id, State::Down, now);
        if let Some(until) = self.group_restart_due(id) {
            // The group restart was about to stop this child, so the exit is part of it.
            match rules.restart {
                Restart::Temporary => self.forget(id),
                _ => self.set(id, State::Waiting { until }, now),
            }
            return;
        }
        match rules.restart {
            Restart::Temporary => {
                self.forget(id);
                self.significant_end(id, rules, now);
            }
            Restart::Transient if !exit.is_abnormal() => {
                if self.config.dynamic || self.children[&id].is_expendable() {
                    self.forget(id);
                }
                self.significant_end(id, rules, now);
            }
            Restart::Permanent | Restart::Transient => self.restart(id, now),
        }
    }

    /// Restarts a child that is down, unless that exceeds the restart limit.
    fn restart(&mut self, id: ChildId, now: Duration) {
        let stopping = self.group_restart.as_ref().map_or(Duration::ZERO, |group| group.delay(now));
        let child = self.children.get_mut(&id).expect("a child to restart is a known child");
        let window = child.own_window.as_deref_mut().unwrap_or(&mut self.window);
        if self.exempt != Some(id) && !window.admits(now.saturating_sub(self.uncounted + stopping))
        {
            self.out.push(Command::GiveUp(id));
            if child.is_expendable() {
                let rules = child.rules;
                self.forget(id);
                self.significant_end(id, rules, now);
            } else {
                self.begin_ending(Ending::GaveUp(id), now);
            }
            return;
        }
        child.failures = child.failures.saturating_add(1);
        let wait = child.rules.backoff.wait(child.failures, &mut self.rng);
        let until = now + wait;
        if !wait.is_zero() {
            self.out.push(Command::Wait(id, wait));
        }
        match self.first_of_group(id) {
            Some(first) => self.restart_group(first, until, now),
            None if wait.is_zero() => self.start(id, now),
            None => {
                self.set(id, State::Waiting { until }, now);
                self.timers.insert((until, id));
            }
        }
    }

    /// Returns the oldest child that restarts with this one, or `None` if children restart alone.
    fn first_of_group(&self, id: ChildId) -> Option<ChildId> {
        match self.config.strategy {
            Strategy::OneForOne => None,
            Strategy::OneForAll => self.children.keys().next().copied(),
            Strategy::RestForOne => Some(id),
        }
    }

    fn stopped(&mut self, id: ChildId, now: Duration) {
        let Some(child) = self.children.get_mut(&id) else { return };
        let State::Stopping { then } = child.state else { return };
        let done = child.take_stop_tickets();
        match then {
            AfterStop::Remove => self.forget(id),
            AfterStop::StayDown => self.set(id, State::Down, now),
            AfterStop::Restart if self.config.strategy == Strategy::OneForOne => {
                self.start(id, now);
            }
            AfterStop::Restart => {
                let until = self.group_restart.as_ref().map_or(now, |group| group.not_before);
                self.set(id, State::Waiting { until }, now);
            }
        }
        for ticket in done {
            self.out.push(Command::Answer(ticket, Ok(id)));
        }
    }

    fn tick(&mut self, now: Duration) {
        while let Some((at, id)) = self.timers.first().copied() {
            if at > now {
                break;
            }
            self.timers.pop_first();
            self.start(id, now);
        }
    }

    fn stop(&mut self, id: ChildId, then: AfterStop, now: Duration) {
        self.set(id, State::Stopping { then }, now);
        self.out.push(Command::Stop(id));
    }

    /// Removes a child that can never start again.
    fn forget(&mut self, id: ChildId) {
        let Some(mut child) = self.children.remove(&id) else { return };
        self.names.remove(&child.name);
        for ticket in child.take_start_tickets() {
            self.out.push(Command::Answer(ticket, Err(Refusal::Cancelled)));
        }
        if let State::Waiting { until } = child.state {
            self.timers.remove(&(until, id));
        }
        self.out.push(Command::Forget(id));
    }

    fn set(&mut self, id: ChildId, state: State, now: Duration) {
        let Some(child) = self.children.get_mut(&id) else { return };
        if let State::Waiting { until } = child.state {
            self.timers.remove(&(until, id));
        }
        child.state = state;
        child.since = now;
    }

    fn is(&self, id: ChildId, what: impl Fn(State) -> bool) -> bool {
        self.children.get(&id).is_some_and(|child| what(child.state))
    }
}
