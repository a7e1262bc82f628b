//! The wait for running turns at the end of a process or of a module.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout_at};
use umbel_actors::__private::stages::{Deadline, Stage, Staged};

use crate::outage::RECOVERY_OF;
use crate::runtime::{Active, Runtime};
use crate::turn::delegate_of;
use crate::{BoxFuture, State};

const CHECK_EVERY: Duration = Duration::from_millis(10);

/// Time after which a tool, or a later step of the end, may be waiting for a deferred turn through another node.
const STALLED_AFTER: Duration = Duration::from_secs(2);

type Actors = BTreeMap<Arc<str>, Active>;

impl Staged for Runtime {
    fn stages(&self) -> &'static [Stage] {
        // Without modules, a shutdown interrupts turns at once, unless the program drains them.
        if self.system.views().iter().any(|it| it.0 == "modules") { &[Stage::Work] } else { &[] }
    }

    fn stop(self: Arc<Self>, _: Stage, deadline: Deadline) -> BoxFuture<'static, Vec<String>> {
        Box::pin(async move {
            match timeout_at(deadline.work, self.pause()).await {
                Ok(()) => Vec::new(),
                Err(_) => self.cut_off(),
            }
        })
    }
}

impl Runtime {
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
        let actors = self.active.lock();
        actors
            .iter()
            .any(|(name, it)| !it.is_overdue && is_selected(name, it) && works(&actors, name))
    }

    /// Returns a line for each kind with unfinished turns that no earlier call has reported.
    pub(crate) fn cut_off(&self) -> Vec<String> {
        let has_next_node = self.has_next_node();
        let mut actors = self.active.lock();
        // In a cluster, another node continues a turn that has stopped between two steps.
        let is_left = |it: &Active| {
            self.router.is_none()
                && it.status.state == State::Running
                && it.status.waits_for.iter().all(|step| step.starts_with(RECOVERY_OF))
        };
        // A turn that has begun during the end only moves, unless the stop interrupts its tool.
        for it in actors.values_mut().filter(|it| it.is_late) {
            it.awaited = 0;
        }
        let is_loss = |it: &Active| {
            !has_next_node || it.ended < it.awaited || (it.is_calling && self.is_closing())
        };
        let are_cut: Vec<_> = actors
            .iter()
            .map(|(name, it)| {
                !it.is_overdue && is_loss(it) && (is_left(it) || works(&actors, name))
            })
            .collect();
        let mut turns = BTreeMap::<_, usize>::new();
        for ((name, agent), _) in actors.iter_mut().zip(are_cut).filter(|it| it.1) {
            agent.is_overdue = true;
            *turns.entry(name.split('/').next().unwrap_or_default()).or_default() +=
                agent.status.open_turns;
        }
        turns.retain(|_, turns| *turns > 0);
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
