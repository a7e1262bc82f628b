//! The actor of a sandbox. It owns the sandbox's resources, so they end however the actor does.

mod hibernation;

use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{self, AbortHandle, BoxFuture, abortable};
use tokio::sync::oneshot;
use tokio::time::Instant;
use umbel_actors::simple::{Actor, ActorResult, Context};

use super::lifecycle::{Decision, Goal, Lifecycle, Work};
use super::work::Body;
use super::{Answer, SandboxMessage};
use crate::sandboxes::access::{Access, Call, Outcome};
use crate::sandboxes::instance::{Image, Instance, Plan};
use crate::sandboxes::link::{Request, STREAMS_MAX};
use crate::sandboxes::{AuditRecord, Command, Done, Keep, SandboxError, State};

const WAITING_MAX: usize = 1_000;
/// The time for which a sandbox that has failed and holds nothing still shows its reason.
const FAILURE_SHOWN: Duration = Duration::from_secs(600);

/// A message of the actor to itself. Numbers identify a step.
pub(crate) enum Event {
    Worked(u64, Result<Body, SandboxError>),
    /// A hibernation had made this much progress 60 s ago.
    Watched(u64, u64),
    Died(Weak<Instance>, SandboxError),
    Ran(Box<(AuditRecord, Result<Done, SandboxError>, Answer<Done>)>),
    Pinged(Result<(), SandboxError>, Answer<()>),
    /// An agent has got the sandbox from a pool.
    Assigned,
    /// The lifetime has ended.
    Expired,
    Tick,
    /// The schedule may ask again for a state that it has not reached.
    Reschedule,
    Forget,
    /// A request for the image, if the sandbox is hibernated.
    Image(oneshot::Sender<Option<Arc<Image>>>),
}

/// A request that waits for a state.
struct Waiter {
    goal: Goal,
    by: Arc<str>,
    then: Then,
}

enum Then {
    Answer(Answer<()>),
    Run(Command, Answer<Done>),
    Call(Call, Answer<Outcome>),
    Nothing,
}

impl Waiter {
    fn refuse(self, why: SandboxError) {
        match self.then {
            Then::Answer(reply) => reply.send(Err(why)),
            Then::Run(_, reply) => reply.send(Err(why)),
            Then::Call(_, reply) => reply.send(Err(why)),
            Then::Nothing => {}
        }
    }
}

/// The work in progress.
struct Step {
    abort: AbortHandle,
    outcome: future::Shared<BoxFuture<'static, Result<Body, SandboxError>>>,
    record: AuditRecord,
    began: Instant,
}

pub(crate) struct Sandbox {
    plan: Arc<Plan>,
    creator: Arc<str>,
    lifecycle: Lifecycle,
    body: Body,
    step: Option<Step>,
    steps: u64,
    waiting: VecDeque<Waiter>,
    commands: usize,
    access: Access,
    /// The reason why the current instance has died, or why the last one did not start.
    failure: Option<SandboxError>,
    has_run: bool,
    used: Instant,
    /// The state that the schedule has asked for since the last use. It does not ask twice.
    scheduled: Option<State>,
}

impl Actor for Sandbox {
    type Message = SandboxMessage;

    async fn started(&mut self, context: &mut Context<Self>) -> ActorResult {
        match self.lifecycle.work {
            Some(work) => self.begin(work, &self.creator.clone(), context),
            None => self.publish(context),
        }
        self.watch_lifetime(context);
        if let Some(period) = self.plan.shared.options.schedule.period() {
            context.send_interval(period, || SandboxMessage::Event(Event::Tick));
        }
        Ok(())
    }

    async fn handle(
        &mut self,
        message: SandboxMessage,
        context: &mut Context<Self>,
    ) -> ActorResult {
        match message {
            SandboxMessage::Reach { goal, by, reply } => {
                self.admit(Waiter { goal, by, then: Then::Answer(reply) })
            }
            SandboxMessage::Run { command, by, reply } => {
                self.admit(Waiter { goal: Goal::Running, by, then: Then::Run(command, reply) })
            }
            SandboxMessage::View(reply) => reply
                .send(self.plan.shared.view(&self.plan.id).ok_or(self.wrong_state(State::Running))),
            SandboxMessage::Ping(reply) => match self.occupy() {
                Ok(instance) => context.pipe_in_background(
                    async move { Event::Pinged(instance.ask(Request::Ping).await, reply) },
                    SandboxMessage::Event,
                ),
                Err(why) => reply.send(Err(why)),
            },
            SandboxMessage::Call(call, by, reply) if self.access.needs_processes(&call) => {
                self.admit(Waiter { goal: Goal::Running, by, then: Then::Call(call, reply) })
            }
            SandboxMessage::Call(call, by, reply) => self.access.answer(call, &by, None, reply),
            SandboxMessage::Notice(notice) => self.access.note(&notice),
            SandboxMessage::Event(event) => self.note(event, context),
        }
        self.advance(context);
        if self.lifecycle.state() == State::Terminated && self.commands == 0 {
            // A stop would turn a late `Event::Died` into a dead letter, which a shutdown reports as a loss.
            context.address().drain();
        }
        Ok(())
    }

    async fn stopped(&mut self, context: &mut Context<Self>) -> ActorResult {
        self.close(context).await;
        self.access.close();
        if self.lifecycle.state() != State::Terminated && !self.is_kept() {
            let record =
                AuditRecord { to: Some(State::Terminated), ..self.record("terminate", "umbel") };
            self.plan.shared.audit.note(record);
            if let Some(instance) = self.body.instance() {
                instance.kill().await;
            }
        }
        self.plan.shared.audit.drain().await;
        Ok(())
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        self.report_loss();
        self.plan.shared.remove(&self.plan.id);
    }
}

impl Sandbox {
    pub(crate) fn new(plan: Arc<Plan>, creator: Arc<str>) -> Self {
        Self {
            access: Access::new(plan.clone()),
            plan,
            creator,
            lifecycle: Lifecycle::new(),
            body: Body::Nothing,
            step: None,
            steps: 0,
            waiting: VecDeque::new(),
            commands: 0,
            failure: None,
            has_run: false,
            used: Instant::now(),
            scheduled: None,
        }
    }

    fn admit(&mut self, waiter: Waiter) {
        (self.used, self.scheduled) = (Instant::now(), None);
        let template = &self.plan.template;
        let is_first_termination =
            waiter.goal == Goal::Terminated && self.lifecycle.work != Some(Work::Terminate);
        if waiter.goal == Goal::Hibernated(Keep::Memory) && template.keeps() != Keep::Memory {
            let (own, other) = match template.runtime {
                _ if template.is_on_gvisor() => {
                    ("a sandbox with a limit of disk bandwidth".into(), "no such limit")
                }
                Some(runtime) => (format!("runtime {runtime}"), "runtime gvisor"),
                None => (format!("level {}", template.isolation), "level container"),
            };
            waiter.refuse(SandboxError::Unsupported(format!(
                "{own} cannot hibernate with its memory: keep only the files, or use {other}"
            )));
        } else if self.waiting.len() >= WAITING_MAX && !is_first_termination {
            waiter.refuse(SandboxError::full("waiting callers", WAITING_MAX));
        } else {
            self.waiting.push_back(waiter);
        }
    }

    fn note(&mut self, event: Event, context: &Context<Self>) {
        match event {
            Event::Worked(step, result) if step == self.steps => _ = self.finish(result, context),
            Event::Watched(step, before) if step == self.steps => {
                self.watch_progress(Some(before), context)
            }
            Event::Died(dead, why)
                if self.body.instance().is_some_and(|live| Arc::as_ptr(live) == dead.as_ptr()) =>
            {
                self.failure = Some(why)
            }
            Event::Worked(..) | Event::Watched(..) | Event::Died(..) => {}
            Event::Ran(ran) => {
                let (record, done, reply) = *ran;
                (self.commands, self.used) = (self.commands - 1, Instant::now());
                self.plan.shared.audit.note(record.after_command(&done));
                reply.send(done);
            }
            Event::Pinged(result, reply) => {
                self.commands -= 1;
                reply.send(result);
            }
            Event::Assigned => self.watch_lifetime(context),
            Event::Expired => self.schedule(Goal::Terminated),
            Event::Tick => self.follow_schedule(),
            Event::Reschedule if self.lifetime_left() == Some(Duration::ZERO) => {
                self.schedule(Goal::Terminated)
            }
            Event::Reschedule => self.scheduled = None,
            Event::Forget => context.stop(),
            Event::Image(answer) => drop(answer.send(self.body.image().cloned())),
        }
    }

    /// Serves the waiting requests in their order, as far as the state permits.
    fn advance(&mut self, context: &Context<Self>) {
        let from = Some(self.lifecycle.state());
        if self.failure.is_some() && self.lifecycle.die() {
            self.body = Body::Nothing;
            let record =
                AuditRecord { from, to: Some(State::Failed), ..self.record("fail", "umbel") };
            self.plan.shared.audit.note(record.after(self.failure.as_ref()));
            self.publish(context);
        }
        for waiter in std::mem::take(&mut self.waiting) {
            let is_in_use = self.commands > 0 || self.access.idle_since().is_none();
            if matches!(waiter.goal, Goal::Hibernated(_)) && is_in_use {
                waiter.refuse(SandboxError::InUse);
                continue;
            }
            match self.lifecycle.request(waiter.goal) {
                Decision::Reached => self.serve(waiter, context),
                Decision::Begin(work) => {
                    if let Work::Hibernate(_) = work {
                        self.plan.shared.set_notice(&self.plan.id, None);
                    }
                    self.begin(work, &waiter.by, context);
                    self.waiting.push_back(waiter);
                }
                Decision::Wait => self.waiting.push_back(waiter),
                Decision::Overdue => waiter.refuse(SandboxError::failed(
                    "the sandbox is still hibernating, without progress for 60 s: try again, or terminate it",
                )),
                Decision::Refuse => {
                    // The creator may ask only after the start has failed.
                    let start_error = self.reason().filter(|_| !self.has_run).cloned();
                    let why = start_error.unwrap_or(self.wrong_state(waiter.goal.state()));
                    waiter.refuse(why);
                }
            }
        }
    }

    fn serve(&mut self, waiter: Waiter, context: &Context<Self>) {
        let (command, reply) = match waiter.then {
            Then::Answer(reply) => return reply.send(Ok(())),
            Then::Run(command, reply) => (command, reply),
            Then::Call(call, reply) => {
                return self.access.answer(call, &waiter.by, self.body.instance(), reply);
            }
            Then::Nothing => return,
        };
        let instance = match command.check().and_then(|()| self.occupy()) {
            Ok(instance) => instance,
            Err(why) => return reply.send(Err(why)),
        };
        let record = self.record("run", &waiter.by).of_command(&command);
        let running = async move {
            let done = instance.run(command, record.agent_id.clone()).await;
            Event::Ran(Box::new((record, done, reply)))
        };
        context.pipe_in_background(running, SandboxMessage::Event);
    }

    /// Counts one more command, and returns the instance for it.
    fn occupy(&mut self) -> Result<Arc<Instance>, SandboxError> {
        let instance = self.body.instance().filter(|_| self.lifecycle.state() == State::Running);
        let instance = instance.cloned().ok_or(self.wrong_state(State::Running))?;
        if self.commands >= STREAMS_MAX {
            return Err(SandboxError::full("commands at a time", STREAMS_MAX));
        }
        self.commands += 1;
        Ok(instance)
    }

    fn begin(&mut self, work: Work, by: &str, context: &Context<Self>) {
        let record = AuditRecord { to: Some(work.target()), ..self.record(work.name(), by) };
        let (working, abort) =
            abortable(work.perform(self.plan.clone(), self.body.clone(), record.clone()));
        let outcome = working.map(|result| result.unwrap_or(Ok(Body::Nothing))).boxed().shared();
        let step = Step { abort, outcome: outcome.clone(), record, began: Instant::now() };
        if let Some(abandoned) = self.step.replace(step) {
            abandoned.abort.abort();
        }
        self.steps += 1;
        let step = self.steps;
        context.pipe_in_background(outcome, move |result| {
            SandboxMessage::Event(Event::Worked(step, result))
        });
        if let Work::Hibernate(_) = work {
            self.watch_progress(None, context);
        }
        self.publish(context);
    }

    /// Ends the work in progress, and returns its error.
    fn finish(
        &mut self,
        result: Result<Body, SandboxError>,
        context: &Context<Self>,
    ) -> Option<SandboxError> {
        let (step, work) = (self.step.take()?, self.lifecycle.work?);
        let is_start = matches!(work, Work::Create | Work::Restore);
        let mut failure = result.map(|body| self.body = body).err();
        if failure.is_some() {
            self.lifecycle.fail()
        } else if let Body::Stored(image) = &self.body
            && image.loss.is_some()
        {
            (failure, self.failure) = (image.loss.clone(), image.loss.clone());
            self.plan.shared.set_notice(&self.plan.id, failure.as_ref().map(ToString::to_string));
            self.lifecycle.salvage()
        } else {
            self.lifecycle.succeed()
        }
        debug_assert_eq!(self.lifecycle.has_image(), matches!(self.body, Body::Stored(_)));
        if is_start {
            (self.failure, self.used) = (failure.clone(), Instant::now());
            if let Some(instance) = self.body.instance() {
                self.has_run = true;
                let watched = Arc::downgrade(instance);
                context.pipe_in_background(instance.death(), |why| {
                    SandboxMessage::Event(Event::Died(watched, why))
                });
            }
        }
        let notice = self.plan.shared.notice(&self.plan.id);
        let record = AuditRecord {
            to: Some(self.lifecycle.state()),
            duration_ms: step.began.elapsed().as_millis() as u64,
            reason: notice.filter(|_| matches!(work, Work::Hibernate(_) | Work::Restore)),
            ..step.record
        };
        self.plan.shared.audit.note(record.after(failure.as_ref()));
        if let Some(why) = &failure {
            self.recover(work, why, context);
        }
        self.publish(context);
        // All callers that have waited for this step share its failure.
        for waiter in std::mem::take(&mut self.waiting) {
            match &failure {
                Some(why) if waiter.goal.state() == work.target() => waiter.refuse(why.clone()),
                _ => self.waiting.push_back(waiter),
            }
        }
        failure
    }

    fn follow_schedule(&mut self) {
        let Plan { shared, id, guard, template, .. } = &*self.plan;
        let Some(assigned) = shared.table.lock().entries.get(id).and_then(|entry| entry.assigned)
        else {
            return;
        };
        let idle_since =
            guard.idle_since().filter(|_| self.commands == 0 && self.lifecycle.work.is_none());
        let idle_since = idle_since.zip(self.access.idle_since()).map(|(a, b)| a.max(b));
        let idle = idle_since.map(|since| since.max(self.used).max(assigned).elapsed());
        let goal =
            match shared.options.schedule.due(self.lifecycle.state(), assigned.elapsed(), idle) {
                due if due == self.scheduled => return,
                None => return,
                Some(State::Paused) => Goal::Paused,
                Some(State::Hibernated) => Goal::Hibernated(template.keeps()),
                Some(_) => Goal::Terminated,
            };
        self.schedule(goal);
    }

    fn lifetime_left(&self) -> Option<Duration> {
        let table = self.plan.shared.table.lock();
        let entry = table.entries.get(&self.plan.id)?;
        Some(entry.settings.lifetime?.saturating_sub(entry.assigned?.elapsed()))
    }

    fn watch_lifetime(&self, context: &Context<Self>) {
        if let Some(rest) = self.lifetime_left() {
            context.send_after(rest, SandboxMessage::Event(Event::Expired));
        }
    }

    fn schedule(&mut self, goal: Goal) {
        self.scheduled = Some(goal.state());
        self.waiting.push_back(Waiter { goal, by: "schedule".into(), then: Then::Nothing });
    }

    /// Copies the state to the table. Callers are answered only after this.
    fn publish(&self, context: &Context<Self>) {
        let Plan { shared, id, slot, .. } = &*self.plan;
        let mut table = shared.table.lock();
        let Some(entry) = table.entries.get_mut(id) else { return };
        let is_terminated = self.lifecycle.state() == State::Terminated;
        let lasts = slot.is_some() && self.has_run && !is_terminated && !self.lifecycle.is_lost();
        entry.sandbox.lasts.store(lasts, Ordering::SeqCst);
        if is_terminated {
            drop(table);
            return shared.remove(id);
        }
        let was_pooled = entry.assigned.is_none() && entry.view.status == State::Running;
        entry.view.status = self.lifecycle.state();
        entry.view.reason = self.reason().map(ToString::to_string).or(entry.notice.clone());
        entry.instance = self.body.instance().map(Arc::downgrade).unwrap_or_default();
        entry.is_lost = self.lifecycle.is_lost();
        if entry.is_lost {
            context.send_after(
                if was_pooled { Duration::ZERO } else { FAILURE_SHOWN },
                SandboxMessage::Event(Event::Forget),
            );
        }
    }

    fn reason(&self) -> Option<&SandboxError> {
        self.failure.as_ref().filter(|_| self.lifecycle.state() == State::Failed)
    }

    fn wrong_state(&self, wanted: State) -> SandboxError {
        SandboxError::WrongState { state: self.lifecycle.state(), wanted }
    }

    fn record(&self, operation: &str, by: &str) -> AuditRecord {
        AuditRecord {
            from: Some(self.lifecycle.settled),
            ..self.plan.shared.record(&self.plan.id, operation, by)
        }
    }
}
