//! The steps that call tools.

use std::time::Duration;

use futures_util::future::OptionFuture;
use serde_json::Value;
use umbel_trail::__private::digest;
use umbel_trail::Entry;

use super::caller::Caller;
use super::removal::keep_id;
use super::work::{INTERRUPTED, Work, guarded, unknown};
use crate::builtin::{MORE, NOTE};
use crate::description::parse;
use crate::enforcer::{Case, Holder, Permit, Question, Ruling, redact};
use crate::feed::Progress;
use crate::kind::Provider;
use crate::mail::Done;
use crate::outcome::Tether;
use crate::output::RESULT_BYTES_MAX;
use crate::policy::a_day;
use crate::session::{Change, Started};
use crate::text::clip;
use crate::turn::Step;
use crate::{
    Action, AgentError, ApprovalRequest, OnUnknown, PolicyRequest, ToolCall, ToolError, ToolOutput,
    ToolResult,
};

pub(super) const ARGUMENTS_BYTES_MAX: usize = 64 << 10;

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
        let (call, tools) = (self.session.calls()[at].clone(), self.agent.kind.tools());
        let (name, id) = (&call.request.name, self.session.request_id(&call));
        if let Some(text) = self.call_within(&call.request)? {
            self.change(Change::ToolStarted(at, Started::default()));
            self.finish(at, Ok(text));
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
            let (places, time) = (self.agent.runtime.places.clone(), self.remaining().time);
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
        let request = PolicyRequest {
            arguments: &arguments,
            ..self.policy_request(tool.action, &tool.resource)
        };
        let case = Case {
            request,
            session: &self.session,
            tool: Some(&tool),
            grant: call.grant.as_ref(),
            id: call.started.is_none().then(|| id.to_string()),
        };
        match self.agent.runtime.enforcer.rule(&case).await {
            Ruling::Denied(reason) if matches!(tool.action, Action::Send | Action::Publish) => {
                return Err(self
                    .agent
                    .runtime
                    .refused(&tool.resource, AgentError::Denied(reason))
                    .to_string());
            }
            Ruling::Denied(reason) => return Err(format!("denied: {reason}")),
            Ruling::Held(question) => self.hold(at, self.question(at, question, arguments)),
            Ruling::Allowed(terms) => {
                self.change(Change::ToolStarted(
                    at,
                    Started { idempotent: tool.is_idempotent, redact: terms.redact.clone() },
                ));
                if !tool.labels.is_subset(&self.session.labels) {
                    self.change(Change::Labelled(tool.labels.clone()));
                }
                let feed = self.feed();
                self.events.push((feed, Progress::ToolStarted(name.clone())));
                let holder = Holder {
                    id,
                    agent: self.agent.name.clone(),
                    agent_id: self.session.id.clone(),
                    labels: self.session.labels.clone(),
                    place: None,
                };
                self.execute(at, provider, terms.permit(tool, arguments, holder));
            }
        }
        Ok(())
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
            allotment.as_ref().map(|it| self.agent.runtime.place_names[it.place].clone());
        let caller = self.caller(at);
        let (tool, trail, time) =
            (permit.tool(), self.agent.runtime.trail().clone(), self.remaining().time);
        let deadline = (tool.action != Action::Delegate).then_some(tool.deadline);
        let span = tracing::debug_span!(target: "umbel::agent", parent: &self.span, "execute_tool", gen_ai.operation.name = "execute_tool", gen_ai.tool.name = tool.name);
        let is_repeated = self.session.calls()[at].attempts > 1;
        let call = async move {
            // An idempotent tool may well be a payment, so it waits for its record like any other.
            let recorded = async {
                // An error would only make the model spend its budget on further attempts.
                while trail.sync().await.is_err() {
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            };
            let since = tokio::time::Instant::now();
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
            let result = tokio::select! {
                biased;
                Some(()) = OptionFuture::from(parent.as_ref().map(Tether::closed)) => return Done::Orphaned(at),
                result = call => result,
            };
            drop(allotment);
            match result {
                Err(ToolError::NotExecuted(why)) if is_repeated => {
                    Done::Call(at, unknown(format!("its repetition did not run: {why}")))
                }
                other => Done::Call(at, other),
            }
        });
    }

    pub(super) fn returned(&mut self, at: usize, result: ToolResult) {
        let call = self.session.calls()[at].clone();
        let fields = call.started.unwrap_or_default().redact;
        let hide = |text: String| redact(clip(&text, RESULT_BYTES_MAX), &fields);
        if self.delegate(at).is_some() {
            self.charge_delegate(result.as_ref().map(|it| it.warnings.clone()).unwrap_or_default());
        }
        let (decision, result) = match result {
            Ok(ToolOutput { text, labels, .. }) => {
                if !labels.is_subset(&self.session.labels) {
                    self.change(Change::Labelled(labels));
                }
                ("done", Ok(redact(text, &fields)))
            }
            Err(ToolError::NotExecuted(why)) => {
                ("not-executed", Err(ToolError::NotExecuted(hide(why))))
            }
            Err(ToolError::Failed(why)) => ("failed", Err(ToolError::Failed(hide(why)))),
            Err(ToolError::Unknown(why)) => ("unknown", Err(ToolError::Unknown(hide(why)))),
        };
        let (name, tools) = (&call.request.name, self.agent.kind.tools());
        let labels = tools.get(name).into_iter().flat_map(|it| it.0.labels.clone()).collect();
        let digest = result.as_ref().map(|it| self.session.digest(it)).unwrap_or_default();
        self.audit(Entry { labels, digest, ..self.session.entry("result", name, decision) });
        self.settle(at, result);
    }

    /// Passes a result to the model, or an unknown outcome to a person.
    fn settle(&mut self, at: usize, result: Result<String, ToolError>) {
        match result {
            Err(ToolError::Unknown(why))
                if self.agent.kind.agent.on_unknown == OnUnknown::AskPerson =>
            {
                let reason = format!(
                    "the call may have taken effect ({}); grant if it did, refuse if not",
                    clip(&why, 512)
                );
                let approvers = self.session.calls()[at].grant.iter().flat_map(|it| &it.roles);
                let question = Question {
                    reason,
                    roles: approvers.chain(&self.agent.kind.agent.confirmers).cloned().collect(),
                    within: a_day(),
                    policy: String::new(),
                };
                let arguments =
                    read(&self.session.calls()[at].request.arguments).unwrap_or_default();
                self.hold(
                    at,
                    ApprovalRequest {
                        is_about_outcome: true,
                        ..self.question(at, question, arguments)
                    },
                );
            }
            other => self.finish(at, other),
        }
    }

    /// Ends a call without running it. One that has started before is recovered instead.
    pub(super) fn refuse(&mut self, at: usize, why: String) {
        match self.session.calls()[at].started {
            Some(_) => self.change(Change::Refused(at)),
            None => self.finish(at, Err(ToolError::NotExecuted(why))),
        }
    }

    pub(super) fn expire(&mut self, at: usize) {
        let call = &self.session.calls()[at];
        self.audit(self.session.entry("approval", &call.request.name, "expired"));
        let why = "no person has decided in time".into();
        match call.question.as_ref().filter(|it| it.is_about_outcome) {
            Some(_) => self.finish(at, Err(ToolError::Unknown(why))),
            None => self.refuse(at, why),
        }
    }

    pub(super) fn finish(&mut self, at: usize, result: Result<String, ToolError>) {
        self.change(Change::ToolFinished(at, result.map_err(|why| why.to_string())));
    }

    fn question(&self, at: usize, question: Question, arguments: Value) -> ApprovalRequest {
        let Question { reason, roles, within, policy } = question;
        ApprovalRequest {
            id: format!("{}/{}", self.agent.name(), digest::random::<8>()),
            tool: self.session.calls()[at].request.name.clone(),
            expires_ms: self
                .now_ms()
                .saturating_add(within.as_millis().try_into().unwrap_or(u64::MAX)),
            is_about_outcome: false,
            arguments,
            reason,
            roles,
            policy,
        }
    }

    fn hold(&mut self, at: usize, request: ApprovalRequest) {
        self.change(Change::Held(at, Box::new(request.clone())));
        self.announce(request);
    }

    pub(super) fn announce(&mut self, request: ApprovalRequest) {
        let (feed, agent) = (self.feed(), self.agent.name.clone());
        self.events.push((feed, Progress::ApprovalRequested(agent, Box::new(request))));
    }
}

/// The stored form of arguments that are too long.
pub(super) const TOO_LONG: &str = "the arguments are longer than 64 KiB";

fn read(arguments: &str) -> Result<Value, String> {
    /// Maximum depth. The journal nests arguments further, and must stay readable.
    const DEPTH_MAX: usize = 64;
    fn depth(value: &Value) -> usize {
        let below = value
            .as_array()
            .into_iter()
            .flatten()
            .chain(value.as_object().into_iter().flat_map(|it| it.values()));
        1 + below.map(depth).max().unwrap_or(0)
    }
    match serde_json::from_str(if arguments.trim().is_empty() { "{}" } else { arguments }) {
        Ok(value) if depth(&value) <= DEPTH_MAX => Ok(value),
        Ok(_) => Err(format!("the arguments are nested deeper than {DEPTH_MAX} levels")),
        Err(_) if arguments == TOO_LONG => Err(TOO_LONG.into()),
        Err(why) => Err(format!("the arguments are not JSON: {why}")),
    }
}
