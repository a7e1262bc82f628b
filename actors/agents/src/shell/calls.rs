//! The start of a tool call.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use serde_json::Value;
use tokio::time::Instant;
use tracing::field::Empty;

use super::caller::Caller;
use super::removal::keep_id;
use super::work::{INTERRUPTED, Work, guarded, mark_failed, unknown};
use crate::decision::turn::Step;
use crate::definition::kind::Provider;
use crate::model::description::parse;
use crate::runtime::feed::Progress;
use crate::runtime::mail::{Done, Miss};
use crate::session::prompt::Tether;
use crate::session::{Call, Change, Item, Started};
use crate::shell::arguments::read;
use crate::tool::builtin::{MORE, NOTE};
use crate::tool::enforcer::{Case, Consent, Holder, Permit, Ruling};
use crate::{Action, AgentError, PolicyRequest, Tool, ToolCall, ToolChoice, ToolError};

impl Work {
    /// Starts a call, holds it for an approval, or refuses it.
    pub(super) async fn call(&mut self, at: usize) {
        match self.try_call(at).await {
            Err(why) if self.session.calls()[at].started.is_some() => {
                self.recover(at, format!("{INTERRUPTED}, and then: {why}"))
            }
            Err(why) => self.refuse(at, why),
            Ok(()) => {}
        }
    }

    async fn try_call(&mut self, at: usize) -> Result<(), String> {
        let (call, tools) = (self.session.calls()[at].clone(), self.tools());
        if self
            .session
            .turn
            .as_ref()
            .is_some_and(|it| it.prompt.tool_choice == Some(ToolChoice::None))
        {
            return Err("no tool may be called now; write your answer".into());
        }
        let (name, id) = (&call.request.name, self.session.request_id(&call));
        if let Some(text) = self.call_within(&call.request)? {
            self.change(Change::ToolStarted(at, Started::default()));
            self.finish(at, Ok(text));
            return Ok(());
        }
        let is_in_doubt = call.started.is_some();
        if !tools.contains_key(name)
            && let Some(why) = self.unlisted_outage(at)
        {
            self.missed(at, Miss { why, took: Duration::ZERO, is_in_doubt });
            return Ok(());
        }
        let missing = || format!("there is no tool {name:?}; the tools are {:?}", tools.keys());
        let (tool, provider) = tools.get(name).cloned().ok_or_else(missing)?;
        if call.started.as_ref().is_some_and(|it| !(it.idempotent && tool.is_idempotent)) {
            self.recover(at, INTERRUPTED.into());
            return Ok(());
        }
        let arguments = provider
            .check(name, read(&call.request.arguments)?)
            .map_err(|why| format!("invalid arguments: {why}"))?;
        // The wait precedes the enforcer and the journal, so a crash during it leaves no doubt.
        if let Some(needs) = self.agent.kind.agent.needs_of(&tool)
            && self.allotment.as_ref().is_none_or(|it| it.0 != at)
        {
            let (places, time) = (self.agent.setup.places.clone(), self.remaining().time);
            let allotment =
                guarded(time, places.allot(self.agent.kind.agent.priority, needs.amounts()));
            self.plan(Step::Call(at), self.span.clone(), async move {
                Done::Placed(at, allotment.await.ok().flatten())
            });
            return Ok(());
        }
        if tool.action == Action::Run {
            keep_id(&self.agent, &self.session.id).await.map_err(|why| why.to_string())?;
        }
        let is_announced = self.consents.contains_key(&at);
        match self.rule(at, &tool, &arguments).await {
            Ruling::Denied(reason) if matches!(tool.action, Action::Send | Action::Publish) => {
                return Err(self
                    .agent
                    .runtime
                    .refused(&tool.resource, AgentError::Denied(reason))
                    .to_string());
            }
            Ruling::Denied(reason) => return Err(format!("denied: {reason}")),
            Ruling::Held(mut question) => {
                if self.may_have_run_before(&call) {
                    question.reason += "; an equal call may already have taken effect";
                }
                self.hold(at, self.question(at, question, arguments));
            }
            Ruling::Allowed(terms) => {
                if !is_announced {
                    self.report_event(Progress::ToolStarted(name.clone()));
                }
                if let Provider::Source(source) = &provider
                    && let Some(why) = self.known_outage(at, &tool, &**source)
                {
                    self.missed(at, Miss { why, took: Duration::ZERO, is_in_doubt });
                    return Ok(());
                }
                self.change(Change::ToolStarted(
                    at,
                    Started { idempotent: tool.is_idempotent, redact: terms.redact.clone() },
                ));
                if !tool.labels.is_subset(&self.session.labels) {
                    self.change(Change::Labelled(tool.labels.clone()));
                }
                let holder = Holder {
                    id,
                    agent: self.agent.name.clone(),
                    agent_id: self.session.id.clone(),
                    labels: self.session.labels.clone(),
                    place: None,
                    #[cfg(all(feature = "sandboxes", target_os = "linux"))]
                    needs: self.agent.kind.agent.needs_of(&tool).unwrap_or_default(),
                    #[cfg(all(feature = "sandboxes", target_os = "linux"))]
                    sandboxing: self.agent.runtime.sandboxing.clone(),
                    #[cfg(all(feature = "sandboxes", target_os = "linux"))]
                    has_run: tool.action == crate::Action::Run
                        && self.session.items.iter().flat_map(Item::calls).any(|it| {
                            it.request.name == tool.name && it.result.is_some() && !it.has_failed
                        }),
                    is_retry: self.outages.failures(at) > 0,
                    is_resumed: self
                        .session
                        .turn
                        .as_ref()
                        .is_some_and(|it| !self.arrivals.contains_key(&it.prompt.id)),
                };
                self.execute(at, provider, terms.permit(tool, arguments, holder));
            }
        }
        Ok(())
    }

    /// Asks the policy about each attempt. A repetition is not counted, and is recorded only if the judgement differs.
    async fn rule(&mut self, at: usize, tool: &Arc<Tool>, arguments: &Value) -> Ruling {
        let former = self.consents.remove(&at);
        let labels = former.as_ref().map_or(&self.session.labels, |it| &it.labels).clone();
        let (call, enforcer) = (&self.session.calls()[at], &self.agent.runtime.enforcer);
        let is_new = call.started.is_none() && former.is_none();
        let case = Case {
            request: PolicyRequest {
                arguments,
                labels: &labels,
                ..self.policy_request(tool.action, &tool.resource)
            },
            session: &self.session,
            tool: Some(tool),
            grant: call.grant.as_ref(),
            id: is_new.then(|| self.session.request_id(call).to_string()),
        };
        let judgement = enforcer.judge(&case.request);
        let is_same = |it: &Tool| (it.sends, it.tier_max) == (tool.sends, tool.tier_max);
        let ruling = match former.filter(|it| it.judgement == judgement && is_same(&it.tool)) {
            Some(former) => Ruling::Allowed(former.terms),
            None => enforcer.enforce(&case, judgement.clone()).await,
        };
        if let Ruling::Allowed(terms) = &ruling {
            self.consents.insert(
                at,
                Consent { judgement, terms: terms.clone(), tool: tool.clone(), labels },
            );
        }
        ruling
    }

    /// Returns whether calls must wait, because a service starts or stops with its module.
    pub(super) async fn awaits_service(&mut self) -> bool {
        if *self.agent.runtime.is_serving.borrow() {
            return false;
        }
        for (service, _) in &self.agent.kind.agent.methods {
            if self.agent.setup.lacks(service).await {
                tracing::warn!(target: "umbel::agent", kind = self.session.kind, %service, "a turn waits until its module serves");
                return true;
            }
        }
        false
    }

    /// Returns whether a tool runs. A delegation does not count, because it continues on any node.
    pub(super) fn is_calling(&self) -> bool {
        let mut open = self.session.open_calls().filter(|(at, _)| !self.waiting.contains(at));
        open.any(|(at, _)| self.running.contains(&Step::Call(at)) && self.delegate(at).is_none())
    }

    /// Returns whether the conversation has an equal call whose outcome is unknown.
    fn may_have_run_before(&self, Call { request, .. }: &Call) -> bool {
        self.session.items.iter().flat_map(Item::calls).any(|it| {
            it.request.name == request.name
                && it.is_in_doubt
                && read(&it.request.arguments) == read(&request.arguments)
        })
    }

    /// Runs the tool if it touches only the session. The enforcer has already allowed all that is there.
    fn call_within(
        &mut self,
        ToolCall { name, arguments, .. }: &ToolCall,
    ) -> Result<Option<String>, String> {
        Ok(Some(match &**name {
            MORE => self
                .window()
                .more(parse(&read(arguments)?)?)
                .ok_or("no stored result has this id")?,
            NOTE if self.agent.kind.agent.takes_notes => {
                let note = parse(&read(arguments)?)?;
                self.window().admit(&note)?;
                self.change(Change::Noted(note.name, note.text));
                "noted".into()
            }
            _ => return Ok(None),
        }))
    }

    fn caller(&mut self, at: usize) -> Caller {
        let errand = self.errand(at);
        let prompt = &self.session.turn.as_ref().expect("a turn is open").prompt;
        let today = self.session.remaining_today(self.agent.kind.agent.daily);
        Caller {
            errand,
            agent: self.agent.clone(),
            by: prompt.by.clone(),
            tags: prompt.tags.clone(),
            remaining: self.remaining().within(today),
            hops: prompt.hops,
        }
    }

    fn execute(&mut self, at: usize, provider: Provider, mut permit: Permit) {
        let allotment = self.allotment.take_if(|it| it.0 == at).map(|it| it.1);
        permit.holder.place =
            allotment.as_ref().map(|it| self.agent.setup.place_names[it.place].clone());
        let caller = self.caller(at);
        let (tool, trail, time) =
            (permit.tool(), self.agent.runtime.trail().clone(), self.remaining().time);
        let deadline = (tool.action != Action::Delegate).then_some(tool.deadline);
        let span = tracing::debug_span!(
            target: "umbel::agent", parent: &self.span, "execute_tool",
            otel.name = format_args!("execute_tool {}", tool.name), otel.status_code = Empty, error.type = Empty,
            gen_ai.operation.name = "execute_tool", gen_ai.tool.name = tool.name,
        );
        let own_span = span.clone();
        let is_in_doubt = self.session.calls()[at].attempts > 1;
        // A delegation has its own repetitions, and a listener would get a publication twice.
        let is_final = matches!(tool.action, Action::Delegate | Action::Publish);
        let call = async move {
            // An idempotent tool may well be a payment, so it waits for its record like any other.
            let recorded = async {
                // An error would only make the model spend its budget on further attempts.
                while trail.sync().await.is_err() {
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            };
            let since = Instant::now();
            guarded(time, recorded)
                .await
                .map_err(|_| ToolError::NotExecuted("the audit trail cannot be written".into()))?;
            let within =
                deadline.map_or(Duration::MAX, |it| it.min(time.saturating_sub(since.elapsed())));
            let executed = async {
                match &provider {
                    Provider::Builtin => caller.call(permit).await,
                    Provider::Source(source) => source.call(permit).await,
                }
            };
            guarded(within, executed).await.unwrap_or_else(unknown)
        };
        let parent = self.tether().filter(|_| deadline.is_none()).cloned();
        self.plan(Step::Call(at), span, async move {
            let since = Instant::now();
            let result = tokio::select! {
                biased;
                Some(()) = OptionFuture::from(parent.as_ref().map(Tether::closed)) => return Done::Orphaned(at),
                result = call => result,
            };
            drop(allotment);
            result.as_ref().err().into_iter().for_each(|why| mark_failed(&own_span, why.decision()));
            match result {
                Err(ToolError::Unknown(_) | ToolError::Lost(_)) if is_final => Done::Call(at, result),
                Err(why) => Done::Missed(at, Miss { why, took: since.elapsed(), is_in_doubt }),
                other => Done::Call(at, other),
            }
        });
    }
}
