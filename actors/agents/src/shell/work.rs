//! A loaded session with its running steps.
//!
//! **Invariant:** no step starts, and no caller sees an outcome, before the changes that lead to it are durable.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tracing::field::Empty;
use tracing::{Instrument, Span};
use umbel_actors::Address;

use crate::decision::outage::{Outages, RECOVERY_OF};
use crate::decision::retry::Setbacks;
use crate::decision::turn::{self, Next, Step};
use crate::definition::kind::Tools;
use crate::policy::places::Allotment;
use crate::runtime::feed::{Feed, Progress};
use crate::runtime::life::RECOVERY;
use crate::runtime::mail::{Done, Mail};
use crate::session::{Change, Session};
use crate::tool::enforcer::Consent;
use crate::trail::Entry;
use crate::{
    Action, AgentRef, BoxFuture, Budget, PolicyRequest, SessionLog, Spent, State, Status,
    StoreError, ToolError, ToolResult,
};

pub(super) const INTERRUPTED: &str = "the agent was interrupted";

pub(super) struct Work {
    pub(super) agent: AgentRef,
    pub(super) session: Session,
    /// The events of open turns, by the ids of their prompts.
    pub(super) feeds: BTreeMap<String, Feed>,
    /// The events of turns that have just ended, for callers on other nodes.
    pub(super) ended_feeds: VecDeque<(String, Feed)>,
    /// The spans in which the open turns were requested, by the ids of their prompts.
    pub(super) askers: BTreeMap<String, Span>,
    /// The events that wait for the commit.
    pub(super) events: Vec<(Feed, Progress)>,
    pub(super) is_resting: bool,
    /// True if the next turn waits for the agent's next node.
    pub(super) is_deferred: bool,
    pub(super) span: Span,
    pub(super) setbacks: Setbacks,
    pub(super) outages: Outages,
    /// The consents to the calls without a result, by their indexes.
    pub(super) consents: BTreeMap<usize, Consent>,
    /// The calls among the running steps that wait for their next attempt.
    pub(super) waiting: BTreeSet<usize>,
    log: Box<dyn SessionLog>,
    /// True if the journal has an old format, so that the next commit replaces it.
    is_log_old: bool,
    changes: Vec<String>,
    /// The times at which the open prompts arrived, by their ids. Those from before a restart have none.
    pub(super) arrivals: BTreeMap<String, Instant>,
    snapshot_bytes: usize,
    appended_bytes: usize,
    planned: Vec<BoxFuture<'static, Done>>,
    /// The reports of the delegate. It works only while this exists.
    pub(super) lent: Option<watch::Receiver<Spent>>,
    /// The place that a call has just got. A call that does not start at once loses it.
    pub(super) allotment: Option<(usize, Allotment)>,
    pub(super) running: BTreeSet<Step>,
    tasks: JoinSet<()>,
    is_day_spent: bool,
    epoch: u64,
    /// The time up to which the budget is charged, while it runs.
    counted: Option<Instant>,
}

impl Work {
    pub(super) async fn load(agent: AgentRef) -> Result<Self, StoreError> {
        let (log, records) = agent.open_journal(agent.name()).await?;
        let session = match records.split_first() {
            Some((first, others)) => Session::replay(first, others).map_err(StoreError::Failed)?,
            None => Session::new(&agent.kind.agent.name),
        };
        let mut work = Self {
            epoch: agent.runtime.system.random(),
            agent,
            setbacks: Setbacks::default(),
            outages: Outages::default(),
            consents: BTreeMap::new(),
            waiting: BTreeSet::new(),
            arrivals: BTreeMap::new(),
            is_log_old: records.first().is_some_and(|it| !Session::is_current(it)),
            session,
            log,
            feeds: BTreeMap::new(),
            ended_feeds: VecDeque::new(),
            askers: BTreeMap::new(),
            events: Vec::new(),
            is_resting: false,
            is_deferred: false,
            span: Span::none(),
            changes: Vec::new(),
            snapshot_bytes: records.first().map_or(0, String::len),
            appended_bytes: records.iter().skip(1).map(String::len).sum(),
            planned: Vec::new(),
            lent: None,
            allotment: None,
            running: BTreeSet::new(),
            tasks: JoinSet::new(),
            is_day_spent: false,
            counted: None,
        };
        work.status().approvals.into_iter().for_each(|it| work.announce(it));
        Ok(work)
    }

    pub(super) fn change(&mut self, change: Change) {
        if let Change::Received(prompt) = &change {
            self.arrivals.insert(prompt.id.clone(), Instant::now());
        }
        self.changes.push(serde_json::to_string(&change).expect("a change is JSON"));
        self.session.apply(change).expect("the change fits the session");
    }

    /// Takes back the start of a call that has certainly not run.
    pub(super) fn void(&mut self, at: usize) {
        self.change(Change::Voided(at));
        // The model has read nothing of this step. After a restart, the call's own labels must not hold it.
        if let Some(consent) = self.consents.get(&at)
            && self.session.calls().iter().all(|it| it.started.is_none() && it.result.is_none())
        {
            let labels = consent.labels.clone();
            self.change(Change::Relabelled(labels));
        }
    }

    /// Plans all that can be done now.
    pub(super) async fn advance(&mut self) {
        self.is_day_spent = false;
        self.is_deferred = false;
        while !self.is_orphan() {
            if self.session.turn.is_some() && self.span.is_none() {
                let Session { kind, id, .. } = &self.session;
                let _asker = self.asker().entered();
                self.span = tracing::debug_span!(
                    target: "umbel::agent", "invoke_agent",
                    otel.name = format_args!("invoke_agent {kind}"), otel.status_code = Empty, error.type = Empty,
                    gen_ai.operation.name = "invoke_agent", gen_ai.provider.name = self.agent.kind.pool.provider(),
                    gen_ai.agent.name = kind, gen_ai.conversation.id = id,
                );
            }
            match turn::next((&self.session, &self.agent.kind.agent), &self.running, self.now_ms())
            {
                Next::Wait => break,
                Next::Tomorrow => {
                    self.is_day_spent = true;
                    break;
                }
                Next::Change(Change::Began) if self.agent.runtime.is_relayed => {
                    let (runtime, name) = (&self.agent.runtime, self.agent.name());
                    if !self.agent.is_delegate() && runtime.defers(name) {
                        self.is_deferred = true;
                        break;
                    }
                    self.begin_turn();
                }
                Next::Change(Change::Began) => self.begin_turn(),
                Next::Change(change) => self.change(change),
                Next::Recall => self.recall().await,
                Next::Model => self.think(),
                Next::Call(_) | Next::Recover(_) if self.awaits_service().await => break,
                Next::Call(at) => self.call(at).await,
                Next::Recover(at) => self.recover(at, INTERRUPTED.into()),
                Next::Expire(at) => self.expire(at),
                Next::End(end) => self.end(end),
            }
        }
        // A delegate counts its own time, because it may wait for a person.
        let counts = !self.running.is_empty() && !self.is_delegating();
        self.counted = counts.then(|| self.counted.unwrap_or_else(Instant::now));
    }

    pub(super) fn is_delegating(&self) -> bool {
        turn::is_delegating(&self.session, &self.agent.kind.agent, &self.running)
    }

    /// Returns whether the actor may stop.
    pub(super) fn is_idle(&self) -> bool {
        !self.session.has_work() || (self.is_orphan() && self.running.is_empty())
    }

    pub(super) fn plan(
        &mut self,
        step: Step,
        span: Span,
        work: impl Future<Output = Done> + Send + 'static,
    ) {
        let is_call = matches!(step, Step::Call(_));
        self.running.insert(step);
        // A filter may leave out the spans of agents. The trace must reach the tool all the same.
        let asker = if is_call { self.asker() } else { Span::none() };
        self.planned.push(Box::pin(work.instrument(span).instrument(asker)));
    }

    fn asker(&self) -> Span {
        let span = self.session.turn.as_ref().and_then(|it| self.askers.get(&it.prompt.id));
        span.cloned().unwrap_or_else(Span::none)
    }

    /// Makes the changes durable. Returns whether there were any.
    pub(super) async fn commit(&mut self) -> Result<bool, StoreError> {
        self.report();
        if self.changes.is_empty() {
            return Ok(false);
        }
        let record = format!("[{}]", std::mem::take(&mut self.changes).join(","));
        self.appended_bytes += record.len();
        self.is_resting = false;
        let is_new = self.snapshot_bytes == 0;
        if !is_new
            && !self.is_log_old
            && self.appended_bytes < (64 << 10) + self.snapshot_bytes.max(2 * self.session.bytes())
        {
            return self.log.append(vec![record]).await.map(|()| true);
        }
        let snapshot = self.session.snapshot();
        (self.snapshot_bytes, self.appended_bytes) = (snapshot.len(), 0);
        self.is_log_old = false;
        if is_new { self.log.append(vec![snapshot]) } else { self.log.replace(snapshot) }
            .await
            .map(|()| true)
    }

    /// Starts the planned steps and publishes the events. Follows a commit.
    pub(super) fn release(&mut self, myself: &Address<Mail>) {
        std::mem::take(&mut self.events).into_iter().for_each(|(feed, event)| feed.push(event));
        self.allotment = None;
        while self.tasks.try_join_next().is_some() {}
        for step in self.planned.drain(..) {
            let (myself, epoch) = (myself.clone(), self.epoch);
            let leases = self.agent.grant.as_ref().and_then(|it| it.leases.clone());
            self.tasks.spawn(async move {
                // After a pause, the end of the grant arrives later than the steps wake.
                let done = match leases {
                    Some([node, shard]) => node.run(shard.run(step)).await.flatten(),
                    None => Some(step.await),
                };
                match done {
                    Some(done) => _ = myself.tell(Mail::Done(epoch, Box::new(done))).await,
                    None => _ = myself.stop(),
                }
            });
        }
    }

    pub(super) async fn rest(&mut self) -> Result<(), StoreError> {
        if self.is_resting {
            return Ok(());
        }
        let can_expire = self.agent.kind.agent.expire_after.is_some() && !self.agent.is_delegate();
        if can_expire && self.snapshot_bytes > 0 && self.session.dated_ms.is_none() {
            self.change(Change::Dated(self.now_ms()));
            self.commit().await?;
        }
        self.is_resting = true;
        self.ended_feeds = VecDeque::new();
        self.log.rest(self.session.dated_ms).await
    }

    /// Returns whether the session is too old. So is an empty one, whose removal may have been interrupted.
    pub(super) fn has_expired(&self) -> bool {
        let is_old = |ms| self.agent.kind.agent.is_too_old(ms, self.now_ms());
        self.snapshot_bytes == 0
            || (!self.session.is_suspended && self.session.dated_ms.is_some_and(is_old))
    }

    pub(super) fn done(&mut self, epoch: u64, done: Done) {
        if epoch != self.epoch {
            return;
        }
        self.count_time();
        let (step, name) = match &done {
            Done::Recall(_) => (Step::Recall, "recall"),
            Done::Model(_) => (Step::Model, "model"),
            Done::Paused => (Step::Pause, "pause"),
            Done::Waited(at) => (Step::Call(*at), "pause"),
            Done::Call(at, _) | Done::Missed(at, _) | Done::Orphaned(at) => {
                (Step::Call(*at), "tool")
            }
            Done::Placed(at, _) => (Step::Call(*at), "place"),
        };
        self.running.remove(&step);
        metrics::counter!("umbel_agent_steps_total", "kind" => self.session.kind.clone(), "step" => name).increment(1);
        match done {
            Done::Recall(recalled) => self.recalled(recalled),
            Done::Model(thought) => self.thought(thought),
            Done::Paused => {}
            Done::Call(at, result) => self.returned(at, result),
            Done::Missed(at, miss) => self.missed(at, miss),
            Done::Waited(at) => _ = self.waiting.remove(&at),
            Done::Placed(at, allotment) => self.allotment = allotment.map(|it| (at, it)),
            Done::Orphaned(_) => drop(self.retie()),
        }
    }

    fn count_time(&mut self) {
        let Some(since) = self.counted else { return };
        let ms = since.elapsed().as_micros().div_ceil(1000) as u64;
        if ms > 0 {
            self.counted = Some(since + Duration::from_millis(ms));
            self.change(Change::ElapsedMs(ms));
        }
    }

    /// Drops all steps, and stops the delegate.
    pub(super) fn abort(&mut self) {
        self.count_time();
        if self.lent.is_some() {
            self.retie();
        }
        self.tasks.abort_all();
        self.planned.clear();
        self.running.clear();
        self.waiting.clear();
        (self.epoch, self.counted) = (self.epoch.wrapping_add(1), None);
    }

    /// Ends the streams of all callers without an outcome.
    pub(super) fn interrupt(&mut self, why: &str) {
        let feeds = std::mem::take(&mut self.feeds).into_values();
        feeds
            .chain(self.events.drain(..).map(|it| it.0))
            .for_each(|it| it.push(Progress::Interrupted(why.into())));
    }

    /// Drops all steps, and waits until they have ended.
    pub(super) async fn join(&mut self) {
        self.tasks.shutdown().await;
    }

    /// Records something that has already happened. With a full trail, the enforcer stops all further actions.
    pub(super) fn audit(&self, entry: Entry) {
        if let Err(why) = self.agent.runtime.trail().append(entry) {
            tracing::error!(target: "umbel::agent", %why, "a record of the audit trail is lost");
        }
    }

    pub(super) fn feed(&mut self) -> Feed {
        let turn = self.session.turn.as_ref().expect("a turn is open");
        self.feeds.entry(turn.prompt.id.clone()).or_default().clone()
    }

    /// Reports an event of the current turn after the next commit.
    pub(super) fn report_event(&mut self, event: Progress) {
        let feed = self.feed();
        self.events.push((feed, event));
    }

    /// Returns the tools that the current turn offers.
    pub(super) fn tools(&self) -> Tools {
        let mut tools = self.agent.kind.tools();
        tools.retain(|name, _| self.session.turn.as_ref().is_none_or(|it| it.prompt.offers(name)));
        tools
    }

    pub(super) fn remaining(&self) -> Budget {
        self.session.remaining(self.agent.kind.agent.budget)
    }

    pub(super) fn policy_request<'a>(
        &'a self,
        action: Action,
        resource: &'a str,
    ) -> PolicyRequest<'a> {
        let Session { kind, labels, .. } = &self.session;
        PolicyRequest {
            kind,
            key: self.agent.key(),
            action,
            resource,
            arguments: &serde_json::Value::Null,
            remaining: self.remaining(),
            labels,
        }
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.agent.runtime.system.clock().now().as_millis() as u64
    }

    pub(super) fn next_expiry(&self) -> Option<Duration> {
        let midnight = self.is_day_spent.then(|| (self.session.day + 1) * turn::DAY_MS);
        let first = self.session.questions().map(|(_, it)| it.expires_ms).chain(midnight).min()?;
        // The wall clock can jump, so the agent looks at it once a minute.
        Some(Duration::from_millis(first.saturating_sub(self.now_ms()).clamp(1, 60_000)))
    }

    pub(super) fn state(&self) -> State {
        match self.running.is_empty() {
            true if self.session.is_suspended || self.session.questions().next().is_some() => {
                State::Suspended
            }
            true if self.is_day_spent || self.is_orphan() => State::Suspended,
            true if !self.session.has_work() => State::Ready,
            _ => State::Running,
        }
    }

    pub(super) fn status(&self) -> Status {
        let session = &self.session;
        let step = |step: &Step| match step {
            Step::Recall => "the memory".to_owned(),
            Step::Model => "the model".to_owned(),
            Step::Pause => RECOVERY.to_owned(),
            Step::Call(at) if self.waiting.contains(at) => {
                format!("{RECOVERY_OF}{}", session.calls()[*at].request.name)
            }
            Step::Call(at) => session.calls()[*at].request.name.clone(),
        };
        Status {
            state: self.state(),
            id: session.id.clone(),
            open_turns: session.inbox.len() + usize::from(session.turn.is_some()),
            waits_for: self.running.iter().map(step).collect(),
            approvals: session.questions().map(|(_, it)| it.clone()).collect(),
            is_day_spent: self.is_day_spent,
            failure: None,
        }
    }
}

impl Drop for Work {
    fn drop(&mut self) {
        self.interrupt("its actor has stopped");
    }
}

/// Runs foreign code within a deadline, and contains its panic.
pub(super) async fn guarded<T>(
    within: Duration,
    work: impl Future<Output = T>,
) -> Result<T, String> {
    match timeout(within, AssertUnwindSafe(work).catch_unwind()).await {
        Ok(ended) => ended.map_err(|_| "it has panicked".into()),
        Err(_) => Err(format!("no answer within {within:?}")),
    }
}

/// Marks the span of a step or a turn as failed, by OpenTelemetry's conventions.
pub(super) fn mark_failed(span: &Span, error: &str) {
    span.record("otel.status_code", "error").record("error.type", error);
}

/// Returns the result of a call that may have run.
pub(super) fn unknown(why: impl Into<String>) -> ToolResult {
    Err(ToolError::Unknown(why.into()))
}
