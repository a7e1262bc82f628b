//! The end of a tool call, and the questions to people about one.

use serde_json::Value;

use super::work::Work;
use crate::model::attachment::{self, ATTACHED_BYTES_MAX};
use crate::model::output::RESULT_BYTES_MAX;
use crate::policy::a_day;
use crate::runtime::feed::Progress;
use crate::session::Change;
use crate::shell::arguments::read;
use crate::text::clip;
use crate::tool::enforcer::{Question, redact};
use crate::trail::Entry;
use crate::trail::digest;
use crate::{ApprovalRequest, Attachment, OnUnknown, ToolError, ToolOutput, ToolResult};

const EVENT_BYTES_MAX: usize = 32 << 10;

impl Work {
    pub(super) fn returned(&mut self, at: usize, result: ToolResult) {
        let call = self.session.calls()[at].clone();
        let fields = call.started.unwrap_or_default().redact;
        let hide = |text: String| redact(clip(&text, RESULT_BYTES_MAX), &fields);
        let warnings = result.as_ref().map(|it| it.warnings.clone()).unwrap_or_default();
        if self.delegate(at).is_some() {
            self.charge_delegate(warnings);
        } else {
            warnings.into_iter().for_each(|it| self.change(Change::warning(it)));
        }
        let decision = result.as_ref().err().map_or("done", ToolError::decision);
        let result = match result.map_err(ToolError::settled) {
            Ok(ToolOutput { text, labels, attachments, unavailable, .. }) => {
                for tool in unavailable {
                    self.change(Change::GaveUp(tool));
                }
                if !labels.is_subset(&self.session.labels) {
                    self.change(Change::Labelled(labels));
                }
                Ok(self.attach(at, redact(text, &fields), attachments))
            }
            Err(ToolError::NotExecuted(why) | ToolError::Unavailable(why)) => {
                Err(ToolError::NotExecuted(hide(why)))
            }
            Err(ToolError::Failed(why)) => Err(ToolError::Failed(hide(why))),
            Err(ToolError::Unknown(why) | ToolError::Lost(why)) => {
                Err(ToolError::Unknown(hide(why)))
            }
        };
        let (name, tools) = (&call.request.name, self.agent.kind.tools());
        let labels = tools.get(name).into_iter().flat_map(|it| it.0.labels.clone()).collect();
        let digest = result.as_ref().map(|it| self.session.digest(it)).unwrap_or_default();
        self.audit(Entry { labels, digest, ..self.session.entry("result", name, decision) });
        self.settle(at, result);
    }

    /// Stores the attachments of a result. Returns its text with that of its text files, and with each omission.
    fn attach(&mut self, at: usize, mut text: String, attachments: Vec<Attachment>) -> String {
        if attachments.is_empty() {
            return text;
        }
        let calls = self.session.calls();
        let is_redacted = calls[at].started.as_ref().is_some_and(|it| !it.redact.is_empty());
        let mut bytes = attachment::bytes(calls.iter().flat_map(|it| &it.attachments));
        let (count, mut kept, mut left_out) = (attachments.len(), Vec::new(), 0);
        for it in attachments {
            let size = attachment::bytes([&it]);
            if is_redacted || bytes + size > ATTACHED_BYTES_MAX {
                left_out += 1;
                continue;
            }
            bytes += size;
            match it.text() {
                Some(content) => text += &format!("\n[the file {:?}]\n{content}", it.name()),
                None => kept.push(it),
            }
        }
        text = clip(&text, RESULT_BYTES_MAX);
        if left_out > 0 {
            let why = if is_redacted { "they cannot be redacted" } else { "a step may have 8 MiB" };
            let remark = format!("{left_out} of {count} attachments are left out, because {why}");
            text += &format!("\n[{remark}]");
            self.change(Change::warning(remark));
        }
        if !kept.is_empty() {
            self.change(Change::Attached(at, kept));
        }
        text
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
            // The trail has allowed the call, so it needs a result.
            None if self.consents.contains_key(&at) => {
                self.returned(at, Err(ToolError::NotExecuted(why)))
            }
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
        let is_in_doubt = matches!(result, Err(ToolError::Unknown(_) | ToolError::Lost(_)));
        let (id, result) =
            (self.session.calls()[at].request.id.clone(), result.map_err(|why| why.to_string()));
        let short = |text: &String| clip(text, EVENT_BYTES_MAX);
        self.report_event(Progress::ToolFinished(id, result.as_ref().map(short).map_err(short)));
        self.change(Change::ToolFinished(at, result));
        if is_in_doubt {
            self.change(Change::InDoubt(at));
        }
        self.outages.finished(at);
        self.consents.remove(&at);
    }

    pub(super) fn question(
        &self,
        at: usize,
        question: Question,
        arguments: Value,
    ) -> ApprovalRequest {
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

    pub(super) fn hold(&mut self, at: usize, request: ApprovalRequest) {
        self.change(Change::Held(at, Box::new(request.clone())));
        self.announce(request);
    }

    pub(super) fn announce(&mut self, request: ApprovalRequest) {
        self.report_event(Progress::ApprovalRequested(self.agent.name.clone(), Box::new(request)));
    }
}
