//! Runs the health checks of this node's registered actors, and publishes their results.

mod check;
mod presence;
mod stall;

use std::collections::{BTreeMap, BTreeSet};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::task::AbortOnDrop;
use umbel_actors::wire::Deliver;

pub use self::check::{CustomCheck, HealthCheck};
use crate::context::NodeContext;
use crate::protocol::{
    Checkup, CheckupInput, CheckupOutput, Entry, EntryName, Health, HealthConfig, RegistryInput,
    ReplicaError,
};

/// Interval at which changed loads are published. A load is the number of unread messages of an
/// actor.
const LOAD_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of checks to start before the control lanes are examined for congestion again.
const CHECKS_PER_ROUND: usize = 256;

/// Maximum time to wait for slow peers before the next checks. The limit keeps a slow peer from
/// delaying the health of all actors.
const SLOW_PEER_WAIT_MAX: Duration = Duration::from_millis(100);

/// An actor and one of the names that it is registered under.
type EntryKey = (u64, EntryName);

/// The actors that this node has registered, with their health checks. There are at most as many as
/// the registry may have entries.
///
/// Lock order: this first, then the registry.
pub(crate) struct CheckedActors {
    state: Mutex<State>,
    /// Notified when the next check may be due earlier than expected.
    changed: Notify,
    started: Instant,
}

#[derive(Default)]
struct State {
    actors: BTreeMap<EntryKey, CheckedActor>,
    /// Times of the next checks, in order.
    wakes: BTreeSet<(Duration, EntryKey)>,
    /// Number of registrations so far. It identifies each one, so that a result for an earlier
    /// registration is ignored.
    registrations: u64,
    /// Set when the node starts to leave. Registering then fails.
    closed: bool,
}

struct CheckedActor {
    registration: u64,
    actor: Arc<dyn Deliver>,
    check: HealthCheck,
    /// State of the health checks. `None` with [`HealthCheck::None`].
    checkup: Option<Checkup>,
    /// The last published health, if there are no health checks.
    unchecked: Health,
    wake: Option<Duration>,
    /// The check in progress.
    running: Option<AbortOnDrop>,
}

/// A check that is due.
struct DueCheck {
    key: EntryKey,
    registration: u64,
    number: u64,
    actor: Arc<dyn Deliver>,
    check: HealthCheck,
}

/// The result of a check.
struct CheckResult {
    key: EntryKey,
    registration: u64,
    question: u64,
    passed: bool,
}

/// An actor to register.
pub(super) struct Registration {
    pub(super) name: EntryName,
    pub(super) actor: Arc<dyn Deliver>,
    pub(super) entry: Entry,
    pub(super) check: HealthCheck,
    pub(super) config: HealthConfig,
}

impl CheckedActors {
    pub(crate) fn new() -> Self {
        Self { state: Mutex::default(), changed: Notify::new(), started: Instant::now() }
    }

    fn now(&self) -> Duration {
        self.started.elapsed()
    }
}

impl NodeContext {
    /// Registers an actor and starts its health checks.
    pub(super) fn register_actor(
        &self,
        registration: Registration,
    ) -> Result<(), super::RegisterError> {
        let Registration { name, actor, entry, check, config } = registration;
        let now = self.checked_actors.now();
        let mut checkup = match check {
            HealthCheck::None => None,
            _ => Some(Checkup::new(now, config)?),
        };
        if let (HealthCheck::Mailbox, Some(checkup)) = (&check, &mut checkup)
            && actor.clone().gets_on().now_or_never().is_some()
        {
            // An actor that responds at once is healthy from the start.
            checkup.step(now, CheckupInput::Tick);
            checkup.step(now, CheckupInput::Answered { question: 1, passed: true });
        }
        let unchecked = presence::unchecked(actor.takes_messages());
        let health = checkup.as_ref().map_or(unchecked, Checkup::health);
        let key = (actor.id(), name.clone());
        let mut state = self.checked_actors.state.lock();
        if state.closed {
            return Err(super::RegisterError::Leaving);
        }
        let input = RegistryInput::Register { name, actor: key.0, entry: entry.in_health(health) };
        self.registry(input)?;
        state.registrations += 1;
        let registration = state.registrations;
        let checked = CheckedActor {
            registration,
            actor,
            check,
            checkup,
            unchecked,
            wake: None,
            running: None,
        };
        let replaced = state.forget(&key);
        state.actors.insert(key.clone(), checked);
        state.set_wake(&key);
        drop(state);
        // A custom check may have captured values of the user. Drop them outside the lock, here and
        // below.
        drop(replaced);
        self.checked_actors.changed.notify_one();
        Ok(())
    }

    /// Returns each registered actor's name and number of unread messages.
    pub(super) fn unread(&self) -> Vec<(EntryName, u64)> {
        let state = self.checked_actors.state.lock();
        state
            .actors
            .iter()
            .map(|((_, name), checked)| (name.clone(), checked.actor.depth()))
            .collect()
    }

    /// Stops offering an actor under a name. Returns `false` if it is not registered under that
    /// name.
    pub(super) fn drain(&self, actor: u64, name: EntryName) -> bool {
        let mut state = self.checked_actors.state.lock();
        let key = (actor, name);
        let Some(checked) = state.actors.get_mut(&key) else { return false };
        match &mut checked.checkup {
            Some(_) => self.step(&mut state, &key, CheckupInput::Drain).is_none(),
            None => {
                checked.unchecked = Health::Draining;
                self.publish_health(&key, Health::Draining).is_ok()
            }
        }
    }

    /// Removes an actor's registration under one name.
    pub(super) fn unregister_actor(&self, actor: u64, name: EntryName) {
        let mut state = self.checked_actors.state.lock();
        let forgotten = state.forget(&(actor, name.clone()));
        // Removing an entry cannot exceed a limit. The same applies below.
        let _ = self.registry(RegistryInput::Unregister { name, actor });
        drop(state);
        drop(forgotten);
    }

    /// Removes all registrations of an actor that has stopped for good.
    pub(super) fn unregister_all(&self, actor: u64) {
        let mut state = self.checked_actors.state.lock();
        let its = state.keys_of(actor);
        let forgotten: Vec<_> = its.iter().map(|key| state.forget(key)).collect();
        let _ = self.registry(RegistryInput::ActorEnded { actor });
        drop(state);
        drop(forgotten);
    }

    /// Removes all registrations and refuses new ones, because the node is leaving.
    pub(crate) fn withdraw(&self) {
        let mut state = self.checked_actors.state.lock();
        state.closed = true;
        state.wakes.clear();
        let checked = std::mem::take(&mut state.actors);
        let _ = self.registry(RegistryInput::Withdraw);
        drop(state);
        drop(checked);
    }

    /// Applies an input to the state of an actor's health checks. The caller starts the check that
    /// it returns.
    fn step(&self, state: &mut State, key: &EntryKey, input: CheckupInput) -> Option<DueCheck> {
        let now = self.checked_actors.now();
        let outputs = state.actors.get_mut(key)?.checkup.as_mut()?.step(now, input);
        self.apply_checkup(state, key, outputs)
    }

    /// Carries out the outputs of an actor's health checks. The caller starts the check that it
    /// returns.
    fn apply_checkup(
        &self,
        state: &mut State,
        key: &EntryKey,
        outputs: Vec<CheckupOutput>,
    ) -> Option<DueCheck> {
        let checked = state.actors.get_mut(key)?;
        let mut due_check = None;
        for output in outputs {
            match output {
                CheckupOutput::Ask { question: number } => {
                    due_check = Some(DueCheck {
                        key: key.clone(),
                        registration: checked.registration,
                        number,
                        actor: checked.actor.clone(),
                        check: checked.check.clone(),
                    });
                }
                CheckupOutput::GiveUp { .. } => checked.running = None,
                CheckupOutput::Became(health) => {
                    let name = &key.1;
                    match health {
                        Health::Unhealthy => {
                            metrics::counter!("umbel_instances_unhealthy_total").increment(1);
                            tracing::warn!(target: "umbel", %name, actor = key.0, "a registered actor fails its health checks, and is unhealthy");
                        }
                        _ => tracing::debug!(target: "umbel", %name, actor = key.0, %health),
                    }
                    let _ = match (health, &checked.check) {
                        (Health::Unhealthy, HealthCheck::Mailbox) => self.publish_busy(key),
                        _ => self.publish_health(key, health),
                    };
                }
                CheckupOutput::Restart if checked.actor.is_frozen() => {}
                CheckupOutput::Restart => {
                    checked.actor.kill();
                }
            }
        }
        state.set_wake(key);
        due_check
    }

    fn publish_health(&self, key: &EntryKey, health: Health) -> Result<(), ReplicaError> {
        let (actor, name) = key.clone();
        self.registry(RegistryInput::Health { name, actor, health })
    }

    /// Publishes that an actor is unhealthy, but still better than none for an address that follows its name.
    fn publish_busy(&self, (actor, name): &EntryKey) -> Result<(), ReplicaError> {
        let key = crate::protocol::EntryKey { name: name.clone(), actor: *actor };
        let Some(entry) = self.with_registry(|it| it.own(&key).cloned()) else { return Ok(()) };
        self.registry(RegistryInput::Register {
            name: key.name,
            actor: *actor,
            entry: entry.busy(),
        })
    }

    fn check_finished(&self, result: CheckResult) -> Option<DueCheck> {
        let CheckResult { key, registration, question, passed } = result;
        let mut state = self.checked_actors.state.lock();
        let checked =
            state.actors.get_mut(&key).filter(|checked| checked.registration == registration)?;
        checked.running = None;
        self.step(&mut state, &key, CheckupInput::Answered { question, passed })
    }

    /// Returns the checks that are due, at most [`CHECKS_PER_ROUND`], and the time of the next one.
    fn due(&self) -> (Vec<DueCheck>, Option<Duration>) {
        let mut state = self.checked_actors.state.lock();
        let mut due = Vec::new();
        let now = self.checked_actors.now();
        for _ in 0..CHECKS_PER_ROUND {
            match state.wakes.first().cloned() {
                Some((at, key)) if at <= now => {
                    due.extend(self.step(&mut state, &key, CheckupInput::Tick));
                }
                next => return (due, next.map(|(at, _)| at)),
            }
        }
        (due, Some(now))
    }

    /// Stores the handle of a check that did not finish at once.
    fn check_started(&self, key: &EntryKey, registration: u64, handle: AbortHandle) {
        let running = AbortOnDrop::new(handle);
        let mut state = self.checked_actors.state.lock();
        let checked =
            state.actors.get_mut(key).filter(|checked| checked.registration == registration);
        if let Some(checked) = checked {
            checked.running = Some(running);
        }
    }

    fn publish_loads(&self) {
        let state = self.checked_actors.state.lock();
        if state.actors.is_empty() {
            return;
        }
        // Between two incarnations, an actor has no load: unread messages count only if its mailbox
        // is retained.
        let present = state.actors.iter().filter(|(_, checked)| checked.actor.takes_messages());
        let depths = present.map(|((id, _), checked)| (*id, checked.actor.depth())).collect();
        let _ = self.registry(RegistryInput::Depths { depths });
    }
}

impl State {
    fn forget(&mut self, key: &EntryKey) -> Option<CheckedActor> {
        let checked = self.actors.remove(key)?;
        if let Some(wake) = checked.wake {
            self.wakes.remove(&(wake, key.clone()));
        }
        Some(checked)
    }

    fn set_wake(&mut self, key: &EntryKey) {
        let Some(checked) = self.actors.get_mut(key) else { return };
        let wake = checked.checkup.as_ref().and_then(Checkup::next_wakeup);
        if let Some(before) = std::mem::replace(&mut checked.wake, wake) {
            self.wakes.remove(&(before, key.clone()));
        }
        if let Some(at) = wake {
            self.wakes.insert((at, key.clone()));
        }
    }
}

/// Checks the health of this node's actors and publishes their loads. Dropping the future aborts
/// all checks.
pub(super) async fn run_health_checks(context: Arc<NodeContext>) {
    let mut checks = JoinSet::new();
    let mut loads = tokio::time::interval(LOAD_INTERVAL);
    loads.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        context.wait_for_slow_peers(SLOW_PEER_WAIT_MAX).await;
        let (due_checks, next) = context.due();
        for due in due_checks {
            start_check(&context, &mut checks, due);
        }
        let due = async {
            match next.and_then(|next| context.checked_actors.started.checked_add(next)) {
                Some(at) => tokio::time::sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            _ = loads.tick() => context.publish_loads(),
            Some(done) = checks.join_next() => {
                // A check that timed out was aborted, which is an error here.
                if let Ok(result) = done && let Some(due) = context.check_finished(result) {
                    start_check(&context, &mut checks, due);
                }
            }
            () = context.checked_actors.changed.notified() => {}
            () = due => {}
        }
    }
}

fn start_check(context: &NodeContext, checks: &mut JoinSet<CheckResult>, due: DueCheck) {
    let DueCheck { key, registration, number, actor, check } = due;
    let result = move |key, passed| CheckResult { key, registration, question: number, passed };
    // A check that finishes at once needs no task.
    if matches!(check, HealthCheck::Mailbox) && actor.clone().gets_on().now_or_never().is_some() {
        let next = context.check_finished(result(key, true));
        debug_assert!(next.is_none(), "the next check is never due at once after one has passed");
        return;
    }
    let of = key.clone();
    let handle = checks.spawn(async move {
        let passed = AssertUnwindSafe(check.run(actor)).catch_unwind().await;
        result(of, passed.unwrap_or(false))
    });
    context.check_started(&key, registration, handle);
}
