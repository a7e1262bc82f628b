//! The wait for running turns at the end of a process or of a module.
//!
//! A turn that stops between two steps continues later, so only a tool that is cut off is a loss.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use umbel_actors::__private::stages::{Deadline, Stage, Staged};

use crate::decision::outage::RECOVERY_OF;
use crate::decision::turn::delegate_of;
use crate::runtime::{Active, Halt, Runtime};
use crate::{BoxFuture, State};

const CHECK_EVERY: Duration = Duration::from_millis(10);

/// Time after which a tool, or a later step of the end, may be waiting for a deferred turn through another node.
const STALLED_AFTER: Duration = Duration::from_secs(2);

type Actors = BTreeMap<Arc<str>, Active>;

impl Staged for Runtime {
    fn stages(&self) -> &'static [Stage] {
        // Without modules, a shutdown interrupts turns at once, unless the program drains them.
        if self.has_modules() {
            &[Stage::Requests, Stage::Work]
        } else if self.router.is_some() && self.setup().has_sandboxes() {
            &[Stage::Work]
        } else {
            &[]
        }
    }

    fn stop(self: Arc<Self>, stage: Stage, deadline: Deadline) -> BoxFuture<'static, Vec<String>> {
        Box::pin(async move {
            if !self.has_modules() {
                return self.save_sandboxes(deadline.hooks).await;
            }
            if stage == Stage::Requests {
                // A request may wait for a turn, so this cannot wait for its own stage.
                tokio::spawn(async move {
                    tokio::select! {
                        biased;
                        () = self.system.stopped() => {}
                        _ = join(self.halt_before(deadline.work), self.save_early(deadline)) => {}
                    }
                });
                return Vec::new();
            }
            let mut losses = match timeout_at(deadline.work, self.pause()).await {
                Ok(()) => Vec::new(),
                Err(_) => self.cut_off(),
            };
            // The agents of a module do this when they stop.
            if !self.is_relayed {
                losses.extend(self.save_sandboxes(deadline.hooks).await);
            }
            losses
        })
    }
}

impl Runtime {
    fn has_modules(&self) -> bool {
        self.system.views().iter().any(|it| it.0 == "modules")
    }

    /// Begins no step after half of the time, so that the running ones end before `until`.
    pub(crate) async fn halt_before(&self, until: Instant) {
        let left = until.saturating_duration_since(Instant::now());
        // A stream needs a moment to send its last event.
        let last = until - left / 10;
        sleep(left / 2).await;
        self.is_draining.store(true, Ordering::SeqCst);
        let _ = timeout_at(last, self.wait_for(|_, _| true)).await;
        #[cfg(all(feature = "sandboxes", target_os = "linux"))]
        if self.has_next_node() {
            self.sandboxing.refuse_commands();
        }
        self.halt.send_modify(|halt| *halt = Halt::Turns.max(*halt));
        sleep_until(last).await;
        self.halt.send_replace(Halt::Requests);
    }

    /// Saves the sandboxes as soon as no step begins, so that late work cannot use up their time.
    ///
    /// The stop of the agents repeats each save that has failed, and reports the losses.
    async fn save_early(&self, deadline: Deadline) {
        sleep(deadline.work.saturating_duration_since(Instant::now()) / 2).await;
        if !self.is_stopped.load(Ordering::SeqCst) {
            self.save_sandboxes(deadline.hooks).await;
        }
    }

    /// Leaves the files of this node's sandboxes to the next node. Returns a line for each kind of loss.
    #[cfg(all(feature = "sandboxes", target_os = "linux"))]
    pub(crate) async fn save_sandboxes(&self, until: Instant) -> Vec<String> {
        let setup = self.setup();
        let Some(sandboxes) = &setup.sandboxes else { return Vec::new() };
        let losses = self.sandboxing.leave(sandboxes, |kind| setup.kinds.contains_key(kind), until);
        losses.await.iter().map(|why| format!("{} ({why})", self.name)).collect()
    }

    #[cfg(not(all(feature = "sandboxes", target_os = "linux")))]
    pub(crate) async fn save_sandboxes(&self, _: Instant) -> Vec<String> {
        Vec::new()
    }

    /// Returns whether an end can leave turns to another node. The last node ends as one without a cluster.
    pub(crate) fn has_next_node(&self) -> bool {
        self.relay().is_some_and(|it| it.has_peers())
    }

    /// Continues no more stored turns, and waits for those that are open now. Callers may never stop adding more.
    pub(crate) async fn pause(&self) {
        self.is_serving.send_replace(false);
        if !self.has_next_node() {
            for it in self.active.lock().values_mut() {
                it.awaited = it.ended + it.status.open_turns.max(1);
            }
            return self.wait_for(|_, it| it.ended < it.awaited).await;
        }
        // An end pauses several times, and all its pauses wait for the same turns.
        if self.defers_until.lock().replace(Instant::now() + STALLED_AFTER).is_none() {
            let callers = self.callers.lock().clone();
            for (name, it) in &mut *self.active.lock() {
                let open = it.status.open_turns;
                it.awaited =
                    it.ended + if callers.contains_key(name) { open.max(1) } else { open.min(1) };
            }
        }
        while self.is_busy(|_, it| it.ended < it.awaited) {
            self.extend_deferral();
            sleep(CHECK_EVERY).await;
        }
        self.extend_deferral();
    }

    /// Defers new turns until the oldest running tool, or else the rest of the end, has stalled.
    fn extend_deferral(&self) {
        let oldest =
            self.active.lock().values().filter(|it| it.is_calling).map(|it| it.changed).min();
        if let Some(until) = &mut *self.defers_until.lock() {
            *until = oldest.unwrap_or_else(Instant::now) + STALLED_AFTER;
        }
    }

    /// Waits until none of the selected agents works.
    pub(crate) async fn wait_for(&self, is_selected: impl Fn(&str, &Active) -> bool) {
        while self.is_busy(&is_selected) {
            sleep(CHECK_EVERY).await;
        }
    }

    fn is_busy(&self, is_selected: impl Fn(&str, &Active) -> bool) -> bool {
        // The next node, or the next start, repeats a call of a model.
        let is_halted = *self.halt.borrow() >= Halt::Turns;
        let actors = self.active.lock();
        actors.iter().any(|(name, it)| {
            let has_step = if is_halted { it.is_calling } else { works(&actors, name) };
            !it.is_overdue && has_step && is_selected(name, it)
        })
    }

    /// Returns a line for each kind with running tools that no earlier call has reported.
    pub(crate) fn cut_off(&self) -> Vec<String> {
        let mut actors = self.active.lock();
        let mut turns = BTreeMap::<_, usize>::new();
        for (name, agent) in actors.iter_mut().filter(|it| it.1.is_calling && !it.1.is_overdue) {
            agent.is_overdue = true;
            *turns.entry(name.split('/').next().unwrap_or_default()).or_default() +=
                agent.status.open_turns;
        }
        let line = |(kind, turns)| {
            format!("{}/{kind} (turns that were cut off, and continue later: {turns})", self.name)
        };
        turns.into_iter().map(line).collect()
    }
}

/// Returns whether an agent goes on by itself. It does not while it or its delegate waits for a person,
/// or for a tool that is away.
fn works(actors: &Actors, name: &str) -> bool {
    let Some((agent, (kind, key))) = actors.get(name).zip(name.split_once('/')) else {
        return false;
    };
    let is_running = |step: &String| {
        let Some(delegate) = delegate_of(&agent.setup.kinds[kind].agent, step) else {
            return !step.starts_with(RECOVERY_OF);
        };
        let name = format!("{delegate}/{key}~{kind}");
        // A delegate without work is about to get its task, or has just answered.
        actors.get(&*name).is_none_or(|it| it.status.state == State::Ready) || works(actors, &name)
    };
    match agent.status.state {
        State::Created | State::Initializing => agent.status.failure.is_none(),
        _ => agent.status.waits_for.iter().any(is_running),
    }
}
