//! The actor of an agent. It waits for its storage, but never for a model or a tool.
//!
//! `work` holds the loaded session. The other files start or finish one kind of step each, or answer callers.

mod arguments;
mod caller;
mod calls;
mod delegate;
mod ending;
pub(crate) mod parent;
mod recalling;
mod removal;
mod requests;
mod results;
mod thinking;
mod waiting;
mod work;

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::Instant;
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{Backoff, Reply, Timer};

use self::work::Work;
use crate::runtime::mail::{Mail, Request, Response};
use crate::{AgentError, AgentRef, State, Status, StoreError};

/// Time without work after which the journal is closed.
const REST_AFTER: Duration = Duration::from_secs(1);

/// Time for a caller on another node to fetch the outcome of an agent that serves one chat.
const FETCH_WITHIN: Duration = Duration::from_secs(30);

/// Interval at which an agent checks whether a deferred turn must begin on this node after all.
const DEFERRED_CHECK_EVERY: Duration = Duration::from_millis(200);

/// The delay before an agent reads its session again. It doubles with each failure, the first included.
const RELOAD: Backoff =
    Backoff::exponential(Duration::from_millis(100), Duration::from_millis(25_600));

/// Maximum number of cancellations that wait for a failed store. The first ones are kept, because later ones are
/// of prompts that the store has refused.
const ABANDONED_MAX: usize = 256;

pub(crate) struct Shell {
    agent: AgentRef,
    work: Option<Box<Work>>,
    state: State,
    failure: Option<String>,
    failures: u32,
    /// The turns without a caller whose cancellation is not durable yet.
    abandoned: Vec<String>,
    /// True if the agent is about to move.
    is_settling: bool,
    used: Instant,
    alarm: Option<Timer>,
}

impl Actor for Shell {
    type Message = Mail;

    async fn started(&mut self, context: &mut Context<Self>) -> ActorResult {
        self.alarm = Some(context.send_after(Duration::ZERO, Mail::Alarm));
        Ok(())
    }

    async fn handle(&mut self, mail: Mail, context: &mut Context<Self>) -> ActorResult {
        let mut reply = None;
        // Boxed, so that an idle agent does not carry this future.
        let handled = AssertUnwindSafe(Box::pin(self.process(mail, &mut reply, context)))
            .catch_unwind()
            .await;
        if let Err(why) =
            handled.unwrap_or_else(|_| Err(StoreError::Failed("the agent has panicked".into())))
        {
            self.fail(&why, context);
            reply = reply.map(|(reply, _)| (reply, Err(AgentError::interrupted(why))));
        }
        self.set_alarm(context);
        if let Some((reply, response)) = reply {
            reply.send(response);
        }
        Ok(())
    }
}

type Answering = Option<(Reply<Result<Response, AgentError>>, Result<Response, AgentError>)>;

impl Shell {
    fn new(agent: AgentRef) -> Self {
        Self {
            agent,
            work: None,
            state: State::Created,
            failure: None,
            failures: 0,
            abandoned: Vec::new(),
            is_settling: false,
            used: Instant::now(),
            alarm: None,
        }
    }

    async fn process(
        &mut self,
        mail: Mail,
        answering: &mut Answering,
        context: &mut Context<Self>,
    ) -> Result<(), StoreError> {
        let idle_max = if matches!(mail, Mail::Evict) {
            Duration::ZERO
        } else {
            self.agent.setup.config.idle_after
        };
        self.refresh();
        // Every node of a cluster asks each busy agent for its status. This must not keep the agent busy.
        let is_probe = matches!(&mail, Mail::Request(it, _) if matches!(**it, Request::Status | Request::Expire));
        if !is_probe && !matches!(mail, Mail::Alarm | Mail::Evict) {
            self.used = Instant::now();
        }
        match mail {
            Mail::Settle(reply) => {
                self.is_settling = true;
                reply.send(self.work.as_ref().is_some_and(|it| it.is_calling()));
                return Ok(());
            }
            Mail::Request(request, reply) => {
                let (_, response) = answering.insert((reply, Ok(Response::Done)));
                match *request {
                    Request::Forget => return self.forget(context).await,
                    Request::Expire if !self.load().await?.has_expired() => {}
                    Request::Expire | Request::Discard => return self.expire(context).await,
                    _ => {}
                }
                let is_decision = matches!(*request, Request::Decide(..));
                *response = self.load().await?.serve(*request).await;
                if is_decision && response.is_ok() {
                    // A decision must not survive a crash without the name of its approver.
                    let synced = self.agent.runtime.trail().sync().await;
                    synced.map_err(|why| StoreError::Failed(why.to_string()))?;
                }
            }
            // During a shutdown, services refuse calls and callers vanish. Neither may decide a turn.
            _ if self.agent.runtime.is_stopping()
                && !matches!(&mail, Mail::Done(_, done) if done.outlasts_shutdown()) =>
            {
                return Ok(());
            }
            Mail::Abandoned(id) => {
                self.abandoned.push(id.clone());
                self.abandoned.truncate(ABANDONED_MAX);
                self.load().await?.cancel(Some(id));
            }
            Mail::Done(epoch, done) => self.load().await?.done(epoch, *done),
            Mail::Alarm | Mail::Evict => {}
        }
        self.refresh();
        let (is_closing, work) = (self.is_closing(), self.load().await?);
        if !is_closing {
            work.advance().await;
        }
        let has_written = work.commit().await?;
        let (state, is_idle, has_ended) =
            (work.state(), work.is_idle(), !work.session.outcomes.is_empty());
        self.abandoned.clear();
        if has_written {
            self.failures = 0;
        }
        self.enter(state);
        self.load().await?.release(context.address());
        // A caller on another node fetches the outcome with a request of its own.
        let is_fetched =
            !self.agent.runtime.is_relayed || self.used.elapsed() >= FETCH_WITHIN.min(idle_max);
        if is_idle && has_ended && is_fetched && self.agent.is_single_turn() {
            [State::Running, State::Completed, State::Terminating]
                .into_iter()
                .for_each(|it| self.enter(it));
            self.forget_notes_of_guest().await;
            return self.terminate(Request::Forget, context).await;
        }
        if is_idle && self.used.elapsed() >= self.rest_after().min(idle_max) {
            self.load().await?.rest().await?;
            if self.used.elapsed() >= idle_max {
                context.stop();
            }
        }
        Ok(())
    }

    fn rest_after(&self) -> Duration {
        if self.agent.runtime.is_relayed && self.agent.is_single_turn() {
            FETCH_WITHIN
        } else {
            REST_AFTER
        }
    }

    /// Takes the definitions of a reload between two steps, where a restart would take them, too.
    fn refresh(&mut self) {
        let is_between = self
            .work
            .as_ref()
            .is_none_or(|it| it.running.len() == it.waiting.len() && it.allotment.is_none());
        if is_between && self.agent.refresh() {
            self.agent.runtime.update(self.agent.name(), |it| it.setup = self.agent.setup.clone());
            if let Some(work) = &mut self.work {
                work.agent = self.agent.clone();
            }
        }
    }

    fn is_closing(&self) -> bool {
        self.is_settling || self.agent.runtime.is_closing()
    }

    /// Returns the work, and reads the session first if necessary.
    async fn load(&mut self) -> Result<&mut Work, StoreError> {
        let work = match self.work.take() {
            Some(work) => work,
            None => {
                // The failure stays in the health meanwhile: a silent store fails only at its deadline.
                self.enter(State::Initializing);
                let mut work = Box::new(Work::load(self.agent.clone()).await?);
                self.failure = None;
                self.abandoned.iter().for_each(|id| work.cancel(Some(id.clone())));
                work
            }
        };
        Ok(self.work.insert(work))
    }

    /// Drops all that is not durable. The next message or alarm reads the journal again.
    fn fail(&mut self, why: &StoreError, context: &Context<Self>) {
        tracing::warn!(target: "umbel::agent", kind = self.agent.kind.agent.name, %why, "an agent has failed");
        if let Some(mut work) = self.work.take() {
            work.interrupt(&why.to_string());
        }
        (self.failure, self.failures) = (Some(why.to_string()), self.failures.saturating_add(1));
        match *why == StoreError::Fenced || self.state.go(State::Failed).is_err() {
            true => context.stop(),
            false => self.enter(State::Failed),
        }
    }

    /// Changes the state, and publishes the status.
    fn enter(&mut self, state: State) {
        if state != self.state {
            self.state = self.state.go(state).expect("the shell follows the life cycle");
        }
        let status = self.work.as_ref().map(|it| it.status()).unwrap_or_default();
        self.agent
            .runtime
            .publish(self.agent.name(), Status { state, failure: self.failure.clone(), ..status });
        let is_calling = self.work.as_ref().is_some_and(|it| it.is_calling());
        self.agent.runtime.update(self.agent.name(), |it| it.is_calling = is_calling);
    }

    fn set_alarm(&mut self, context: &Context<Self>) {
        let idle_after = self.agent.setup.config.idle_after;
        let after = match &self.work {
            _ if self.is_closing() => None,
            None => Some(RELOAD.ceiling(self.failures.saturating_add(1))),
            Some(work) if work.is_deferred => Some(DEFERRED_CHECK_EVERY),
            Some(work) if !work.is_idle() => work.next_expiry(),
            Some(work) if work.is_resting => Some(idle_after.saturating_sub(self.used.elapsed())),
            Some(_) => Some(self.rest_after().min(idle_after).saturating_sub(self.used.elapsed())),
        };
        let alarm = after.map(|after| context.send_after(after, Mail::Alarm));
        if let Some(former) = std::mem::replace(&mut self.alarm, alarm) {
            former.cancel();
        }
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        // The journal must be closed before another actor can open it.
        self.work = None;
        self.agent.runtime.deregister(self.agent.name());
    }
}
