//! The end of a runtime: its shutdown, or the failure of its supervisor.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join, join_all};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use umbel_actors::__private::after;
use umbel_actors::__private::stages::{Deadline, Stage, Staged};
use umbel_actors::__private::task;

use super::shared::Shared;
use crate::modules::phase::Phase;
use crate::modules::view::Ended;

/// The longest time for the last requests to the admin API, when all modules have stopped.
const FINAL_STOP_WITHIN: Duration = Duration::from_secs(5);

/// The time after a runtime's shutdown at which stored work goes on, unless the system ends too.
const RESUME_AFTER: Duration = Duration::from_secs(1);

/// The time that other nodes get to switch to other replicas, before their calls are refused.
const SWITCH_TAKES: Duration = Duration::from_millis(100);

impl Staged for Shared {
    fn stages(&self) -> &'static [Stage] {
        &[Stage::Unready, Stage::Requests, Stage::Work, Stage::Hooks, Stage::Close]
    }

    fn stop(self: Arc<Self>, stage: Stage, deadline: Deadline) -> BoxFuture<'static, Vec<String>> {
        Box::pin(async move {
            match stage {
                Stage::Unready => {
                    self.http.announce_shutdown(deadline.left()).await;
                }
                Stage::Close => self.http.stop_admin(deadline.left().min(FINAL_STOP_WITHIN)).await,
                _ => {
                    self.begin_shutdown(deadline);
                    self.run_stage(stage).await;
                }
            }
            self.resources.losses.all()
        })
    }

    fn is_caller(&self) -> bool {
        let system = &self.resources.system;
        self.table.all().iter().any(|loaded| loaded.is_caller(system))
    }
}

impl Shared {
    /// Sets the deadline of a shutdown of the runtime alone, in which the hooks have the last quarter.
    pub(super) fn begin_shutdown_within(&self, within: Duration) -> Deadline {
        let end = after(within);
        let deadline = Deadline { work: after(within / 4 * 3), hooks: end, end };
        self.begin_shutdown(deadline);
        deadline
    }

    /// Sets the deadline, unless there is an earlier one.
    fn begin_shutdown(&self, deadline: Deadline) {
        self.resources.losses.begin();
        self.stopping.send_modify(|stopping| {
            if stopping.is_none() {
                // Earlier kills are no losses of this shutdown.
                drop(self.supervisor.take_overdue());
            }
            *stopping = Some(stopping.map_or(deadline, |before| before.min(deadline)));
        });
    }

    /// Runs the stages for the runtime alone. Returns `false` if something had to be cut off.
    pub(super) fn shut_down(self: &Arc<Self>, deadline: Deadline) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let system = &self.resources.system;
            self.run_stage(Stage::Requests).await;
            // Jobs may need the modules' services.
            let jobs = system.staged(Stage::StoredWork);
            let late_jobs = system.run_stage(Stage::StoredWork, deadline).await;
            self.run_stage(Stage::Work).await;
            self.run_stage(Stage::Hooks).await;
            let is_clean = late_jobs.is_empty() && self.resources.losses.all().is_empty();
            self.http.stop_admin(FINAL_STOP_WITHIN).await;
            if !jobs.is_empty() {
                let system = system.clone();
                task::spawn(Box::pin(async move {
                    if timeout(RESUME_AFTER, system.stopped()).await.is_err() && !system.is_ending()
                    {
                        jobs.iter().for_each(|jobs| jobs.resume());
                    }
                }));
            }
            is_clean
        })
    }

    /// Runs a stage that [`Self::begin_shutdown`] has given a deadline. It may be repeated.
    async fn run_stage(self: &Arc<Self>, stage: Stage) {
        let _guard = self.changing.lock().await;
        let mut stopping = self.stopping.subscribe();
        while self.ended.borrow().is_none() || stage == Stage::Requests {
            let Some(deadline) = *stopping.borrow_and_update() else { return };
            let work = async {
                match stage {
                    Stage::Requests => {
                        self.pause_stored_work_before(deadline.work);
                        self.finish_requests(deadline.work).await;
                    }
                    Stage::Work => self.finish_work(deadline).await,
                    _ => self.stop_modules(deadline).await,
                }
            };
            tokio::select! {
                biased;
                // The deadline was moved forward, for example by a second signal.
                _ = stopping.wait_for(|latest| *latest != Some(deadline)) => {}
                () = work => return,
            }
        }
    }

    /// Stops the HTTP server for the modules' routes, and waits for their tasks.
    async fn finish_requests(&self, until: Instant) {
        let instances = self.table.instances();
        // Tell all instances now, so that handlers can end responses that would not end by themselves.
        for instance in &instances {
            instance.context.phases().begin(Phase::Retiring);
        }
        // A call of another node that begins late would be cut off.
        let marks: Vec<_> = instances.iter().map(|it| it.mark_as_leaving()).collect();
        let requests = async {
            if !self.http.stop_modules(until).await {
                self.resources.losses.add("the HTTP server (requests were cut off)".to_owned());
            }
        };
        let _ = join(timeout_at(until, join_all(marks)), requests).await;
        for instance in &instances {
            instance.finish_tasks(until).await;
        }
    }

    /// Takes no more stored work from halfway to `until`, so that running jobs can finish even if a
    /// stream or a task uses up all the time. That may be one of a server outside this runtime.
    fn pause_stored_work_before(&self, until: Instant) {
        let (system, mut ended) = (self.resources.system.clone(), self.ended.subscribe());
        let pause = async move {
            sleep(until.saturating_duration_since(Instant::now()) / 2).await;
            // Only the regular run of the stage cuts jobs off, and reports them.
            system.run_stage(Stage::StoredWork, Deadline::after(Duration::MAX)).await
        };
        task::spawn(Box::pin(async move {
            tokio::select! {
                biased;
                _ = ended.wait_for(Option::is_some) => {}
                _ = timeout_at(until, pause) => {}
            }
        }));
    }

    /// Finishes calls and events. They get a moment even if earlier stages have used up their time.
    async fn finish_work(&self, Deadline { work, hooks, .. }: Deadline) {
        let until = work.max(after(hooks.saturating_duration_since(Instant::now()) / 10));
        self.resources.bus.stop_receiving();
        self.close_to_other_nodes(until).await;
        let _ = timeout_at(until, self.until_idle(until)).await;
    }

    /// Ends the calls of other nodes, which would publish events for handlers that have stopped.
    async fn close_to_other_nodes(&self, until: Instant) {
        let instances = self.table.instances();
        if !instances.iter().any(|it| it.has_handlers()) {
            return;
        }
        let marks: Vec<_> = instances.iter().map(|it| it.mark_as_leaving()).collect();
        let switch = async {
            if join_all(marks).await.contains(&true) {
                sleep(SWITCH_TAKES).await;
            }
            // Running work may wait for an actor on another node that calls back.
            self.until_idle(until).await;
        };
        let _ = timeout(until.saturating_duration_since(Instant::now()) / 4, switch).await;
        for instance in &instances {
            for view in &instance.views {
                instance.context.services().close_to_other_nodes(view);
            }
        }
    }

    /// Waits until no module has a call or an event, so that none needs a module that has stopped.
    async fn until_idle(&self, until: Instant) {
        let (bus, instances) = (&self.resources.bus, self.table.instances());
        // Other nodes and timers may never stop calling.
        let calls_end = after(until.saturating_duration_since(Instant::now()) / 4);
        loop {
            let left = calls_end.saturating_duration_since(Instant::now());
            let mut calls = Vec::new();
            for instance in &instances {
                calls.extend(instance.views.iter().map(|view| view.until_idle(left)));
            }
            let published = bus.published();
            join_all(calls).await;
            bus.until_quiet().await;
            if published == bus.published() || left.is_zero() {
                return;
            }
        }
    }

    /// Stops all modules in reverse order of their start, and then their supervisor.
    async fn stop_modules(&self, Deadline { work, hooks, .. }: Deadline) {
        let losses = &self.resources.losses;
        for instance in self.table.instances().into_iter().rev() {
            // An idle module needs a moment too, also if another one has used up the time for work.
            let until = work.max(after(hooks.saturating_duration_since(Instant::now()) / 20));
            if timeout_at(hooks, self.stop_module(instance.name(), until)).await.is_err() {
                instance.context.record_loss("it did not stop in time");
            }
        }
        for actor in self.supervisor.take_overdue() {
            losses.add(format!("{actor} (it was killed, because it did not stop in time)"));
        }
        if !self
            .supervisor
            .stop_within(hooks.saturating_duration_since(Instant::now()))
            .await
            .is_clean()
        {
            losses.add(format!("runtime '{}' (some of its actors were killed)", self.name));
        }
        self.table.clear();
        self.resources.bus.take_losses().into_iter().for_each(|line| losses.add(line));
        self.record_end(Ended::ShutDown);
    }

    /// Spawns the task that owns the modules. They are freed even if tokio drops it.
    pub(super) fn spawn_clean_up(self: &Arc<Self>) {
        let guard = ModulesGuard(self.clone());
        task::spawn(Box::pin(async move { guard.0.clean_up_when_stopped().await }));
    }

    /// Waits until the runtime's supervisor has ended, and then clears the table of loaded modules.
    async fn clean_up_when_stopped(&self) {
        self.supervisor.ended().await;
        // A shutdown that has begun records the end itself, unless it is cut off.
        if self.stopping.borrow().is_none() {
            self.record_end(Ended::Failed);
            tracing::error!(target: "umbel::module", runtime = %self.name, "the runtime has stopped: its modules failed too often, or its supervisor was stopped");
            // Running changes of the modules notice that the runtime has stopped.
            self.begin_shutdown(Deadline::after(Duration::ZERO));
        }
        let _guard = self.changing.lock().await;
        for loaded in self.table.all().iter() {
            self.resources
                .losses
                .add(format!("module '{}' (it did not stop in order)", loaded.name));
            loaded.current().withdraw().await;
            self.unmount(loaded);
        }
        self.table.clear();
        self.record_end(Ended::ShutDown);
    }

    /// Records how the runtime stopped, unless that is recorded already.
    fn record_end(&self, how: Ended) {
        self.ended.send_modify(|ended| _ = ended.get_or_insert(how));
    }
}

/// A guard that frees the modules without their hooks. A module or its factory may hold the runtime.
struct ModulesGuard(Arc<Shared>);

impl Drop for ModulesGuard {
    fn drop(&mut self) {
        self.0.table.clear();
        // A runtime that has ended still lists its modules, as unloaded.
        if self.0.ended.borrow().is_none() {
            let _factories = std::mem::take(&mut *self.0.known.lock());
            self.0.http.drop_servers();
        }
    }
}
