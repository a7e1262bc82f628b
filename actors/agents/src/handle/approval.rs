//! The means to decide an approval.

use std::ops::Deref;

use super::AgentRef;
use crate::{AgentError, ApprovalRequest, Approver, Verdict};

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
        AgentRef::decide(&self.agent.runtime, &self.id, Verdict::Grant(by.into())).await
    }

    /// Refuses the call.
    ///
    /// # Errors
    /// Returns the errors of [`Agents::decide`](crate::Agents::decide).
    pub async fn refuse(&self, by: impl Into<Approver>) -> Result<(), AgentError> {
        AgentRef::decide(&self.agent.runtime, &self.id, Verdict::Refuse(by.into())).await
    }
}

impl Deref for Approval {
    type Target = ApprovalRequest;

    fn deref(&self) -> &ApprovalRequest {
        &self.request
    }
}
