//! The end of a turn, and the hold on its delegate.

use std::time::Duration;

use tokio::sync::watch;
use tracing::Span;

use super::work::{Work, guarded, mark_failed, unknown};
use crate::decision::outage::Outages;
use crate::decision::retry::Setbacks;
use crate::decision::turn::{self, Step};
use crate::definition::kind::Provider;
use crate::runtime::feed::Progress;
use crate::runtime::mail::{Done, Request};
use crate::session::Change;
use crate::session::prompt::Tether;
use crate::shell::delegate::Errand;
use crate::trail::Entry;
use crate::{AgentRef, End, Spent};

/// Number of ended turns whose events are kept until the agent rests.
const ENDED_FEEDS_MAX: usize = 16;

/// The wait after which a prompt's caller may have timed out. It is just below the default for durable jobs.
const DELAYED_FROM: Duration = Duration::from_secs(25);

impl Work {
    /// Cancels the turn with an id, or else the current one.
    pub(super) fn cancel(&mut self, id: Option<String>) {
        let current = self.session.turn.as_ref().map(|it| &it.prompt.id);
        if current.is_some_and(|it| id.as_ref().is_none_or(|id| id == it)) {
            self.end(End::Cancelled);
        } else if let Some(id) = id.filter(|id| self.session.inbox.iter().any(|it| it.id == *id)) {
            self.conclude(Change::Withdrawn(id));
        }
    }

    /// Cancels the current turn and the waiting ones.
    pub(super) fn cancel_all(&mut self) {
        for id in Vec::from_iter(self.session.prompts().map(|it| it.id.clone())) {
            self.cancel(Some(id));
        }
    }

    /// Ends all turns at once. A caller would repeat a turn that was only interrupted.
    pub(super) async fn abandon(&mut self) {
        if self.session.turn.is_some() {
            self.close(End::Cancelled);
        }
        self.cancel_all();
        if self.commit().await.is_ok() {
            self.events.drain(..).for_each(|(feed, event)| feed.push(event));
        }
    }

    /// Ends the turn as soon as its open calls are settled. Every end takes this way.
    pub(super) fn end(&mut self, end: End) {
        if turn::unsettled(&self.session, &self.agent.kind.agent).next().is_none() {
            self.close(end);
        } else if self.session.turn.as_ref().is_some_and(|it| it.ending.is_none()) {
            self.change(Change::Ending(end));
            if self.is_delegating() {
                self.abort();
            }
        }
    }

    fn close(&mut self, end: End) {
        for (_, call) in self.session.open_calls() {
            self.audit(self.session.entry("result", &call.request.name, "unknown"));
        }
        for at in std::mem::take(&mut self.consents).into_keys() {
            let call = &self.session.calls()[at];
            if call.started.is_none() {
                self.audit(self.session.entry("result", &call.request.name, "not-executed"));
            }
        }
        self.outages = Outages::default();
        self.abort();
        self.charge_delegate(Vec::new());
        self.report();
        if end != End::Answered {
            mark_failed(&self.span, end.name());
        }
        (self.span, self.setbacks) = (Span::none(), Setbacks::default());
        self.conclude(Change::Ended(end));
    }

    /// Applies a change that yields an outcome, and reports that outcome.
    fn conclude(&mut self, change: Change) {
        self.change(change);
        let (id, outcome) = self.session.outcomes.back().cloned().expect("a turn has just ended");
        let end = outcome.end.name();
        metrics::counter!("umbel_agent_turns_total", "kind" => self.session.kind.clone(), "end" => end).increment(1);
        self.audit(Entry { tokens: outcome.spent.tokens, ..self.session.entry("turn", "", end) });
        self.askers.remove(&id);
        let is_delayed = self.arrivals.remove(&id).is_none_or(|it| it.elapsed() >= DELAYED_FROM);
        // A delegate has one task at a time, and so no backlog.
        if is_delayed && !self.agent.is_delegate() {
            self.change(Change::Delayed(id.clone()));
        }
        self.agent.runtime.update(self.agent.name(), |it| it.ended += 1);
        if let Some(feed) = self.feeds.get(&id).filter(|_| self.agent.runtime.is_relayed) {
            self.ended_feeds.push_front((id.clone(), feed.clone()));
            self.ended_feeds.truncate(ENDED_FEEDS_MAX);
        }
        self.events.extend(self.feeds.remove(&id).map(|feed| (feed, Progress::Ended(outcome))));
    }

    /// Asks for the outcome of a call that has started, and never repeats it. Stops a delegate.
    pub(super) fn recover(&mut self, at: usize, why: String) {
        let call = &self.session.calls()[at];
        let (id, tool) =
            (self.session.request_id(call), self.agent.kind.tools().remove(&call.request.name));
        let errand = self.errand(at).map(|it| Errand { may_have_run: true, ..it });
        let time = self.remaining().time.max(Duration::from_secs(1));
        self.plan(Step::Call(at), self.span.clone(), async move {
            let known = match (errand, tool) {
                (Some(errand), _) => Some(errand.follow(Request::Revoke(id.to_string())).await),
                (None, Some((tool, Provider::Source(source)))) => {
                    let asked = async { source.outcome_of(id).await };
                    guarded(tool.deadline.min(time), asked).await.ok().flatten()
                }
                (None, _) => None,
            };
            Done::Call(at, known.unwrap_or_else(|| unknown(why)))
        });
    }

    /// Returns the delegate of a call.
    pub(super) fn delegate(&self, at: usize) -> Option<AgentRef> {
        let kind =
            turn::delegate_of(&self.agent.kind.agent, &self.session.calls()[at].request.name)?;
        self.agent.delegates().into_iter().find(|it| it.kind.agent.name == kind)
    }

    /// Returns the errand for a call that has started, if it is a delegation.
    pub(super) fn errand(&mut self, at: usize) -> Option<Errand> {
        Some(Errand {
            delegate: self.delegate(at)?,
            tether: self.retie(),
            feed: self.feed(),
            patience: self.remaining().time,
            may_have_run: self.session.calls()[at].attempts > 1,
        })
    }

    /// Closes the tether of this agent's delegate, and returns a new one with the same amounts.
    pub(super) fn retie(&mut self) -> Tether {
        let (tether, lent) = watch::channel(self.lent());
        self.lent = Some(lent);
        tether
    }

    fn lent(&self) -> Spent {
        self.lent.as_ref().map(|it| *it.borrow()).unwrap_or_default()
    }

    /// Adds all that the delegate has reported to this turn, however its call has ended.
    pub(super) fn charge_delegate(&mut self, warnings: Vec<String>) {
        if let Some(lent) = self.lent.take() {
            self.change(Change::Delegated(*lent.borrow(), warnings));
        }
    }

    /// Reports the amounts of the turn to this agent's parent.
    pub(super) fn report(&self) {
        if let Some((turn, tether)) = self.session.turn.as_ref().zip(self.tether()) {
            let mut spent = turn.spent();
            spent += self.lent();
            tether.send_replace(spent);
        }
    }

    /// Returns the tether to this agent's parent.
    pub(super) fn tether(&self) -> Option<&Tether> {
        self.session.turn.as_ref()?.prompt.tether.as_ref()
    }

    /// Returns whether this is a delegate that must wait for its parent.
    pub(super) fn is_orphan(&self) -> bool {
        self.agent.is_delegate()
            && self.session.turn.as_ref().is_some_and(|it| it.ending.is_none())
            && self.tether().is_none_or(Tether::is_closed)
    }
}
