//! The means to decide an approval.

use std::ops::Deref;
use std::sync::Arc;

use super::AgentRef;
use crate::runtime::Runtime;
use crate::runtime::mail::Request;
use crate::{AgentError, ApprovalRequest, Approver, Verdict};

const REASON_BYTES_MAX: usize = 2 << 10;

/// An open [`ApprovalRequest`], with the means to decide it.
#[derive(Clone, Debug)]
pub struct Approval {
    pub(crate) request: Box<ApprovalRequest>,
    pub(crate) agent: AgentRef,
}

impl Approval {
    /// Lets the call run.
    ///
    /// # Errors
    /// Returns the errors of [`Agents::decide`](crate::Agents::decide).
    pub async fn grant(&self, by: impl Into<Approver>) -> Result<(), AgentError> {
        AgentRef::decide(&self.agent.runtime, &self.id, Verdict::Grant(by.into()), "").await
    }

    /// Refuses the call.
    ///
    /// # Errors
    /// Returns the errors of [`Agents::decide`](crate::Agents::decide).
    pub async fn refuse(&self, by: impl Into<Approver>) -> Result<(), AgentError> {
        self.refuse_because(by, "").await
    }

    /// Refuses the call with a reason, which the model reads.
    ///
    /// # Errors
    /// Returns the errors of [`Agents::refuse_because`](crate::Agents::refuse_because).
    pub async fn refuse_because(
        &self,
        by: impl Into<Approver>,
        reason: &str,
    ) -> Result<(), AgentError> {
        AgentRef::decide(&self.agent.runtime, &self.id, Verdict::Refuse(by.into()), reason).await
    }
}

impl AgentRef {
    /// Passes a verdict to the agent that the id of an approval names.
    pub(crate) async fn decide(
        runtime: &Arc<Runtime>,
        id: &str,
        verdict: Verdict,
        reason: &str,
    ) -> Result<(), AgentError> {
        match runtime.relay() {
            Some(router) if reason.len() <= REASON_BYTES_MAX && id.len() < 512 => {
                let decided = router.decide(id, verdict, reason).await;
                if let Err(AgentError::KindUnavailable(kind)) = &decided {
                    // An id can name a kind that this node lacks, too.
                    runtime.setup().kind(kind)?;
                }
                decided
            }
            _ => Self::pass_verdict((runtime, None), id, verdict, reason).await,
        }
    }

    /// Decides any approval under this reference's grant.
    ///
    /// # Errors
    /// Returns the errors of [`Agents::refuse_because`](crate::Agents::refuse_because).
    #[doc(hidden)]
    pub async fn decide_under_grant(
        &self,
        id: &str,
        verdict: Verdict,
        reason: &str,
    ) -> Result<(), AgentError> {
        Self::pass_verdict((&self.runtime, self.grant.clone()), id, verdict, reason).await
    }

    async fn pass_verdict(
        (runtime, grant): (&Arc<Runtime>, Option<crate::Grant>),
        id: &str,
        verdict: Verdict,
        reason: &str,
    ) -> Result<(), AgentError> {
        if reason.len() > REASON_BYTES_MAX {
            return Err(AgentError::ReasonTooLong);
        }
        let agent = id
            .rsplit_once('/')
            .filter(|_| id.len() < 512 && !id.contains(char::is_control))
            .and_then(|(agent, _)| Self::named(runtime, agent).ok());
        let agent = agent.ok_or(AgentError::NoSuchApproval)?.under(grant);
        agent.request(Request::Decide(id.into(), verdict, reason.trim().into())).await.map(drop)
    }
}

impl Deref for Approval {
    type Target = ApprovalRequest;

    fn deref(&self) -> &ApprovalRequest {
        &self.request
    }
}
