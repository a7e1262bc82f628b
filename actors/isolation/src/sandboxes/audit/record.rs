//! Audit records, and queries for them.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::sandboxes::{Command, ContainerRuntime, Done, SandboxError, State};

/// One event in the audit log. It never contains a command's text, environment or output.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "http", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct AuditRecord {
    /// The record's number, from 1.
    pub seq: u64,
    /// The time, by RFC 3339.
    pub at: String,
    /// The caller: `program`, `http`, `pool`, `schedule`, `sandbox`, `umbel`, or a name that the program set.
    pub by: String,
    /// `create`, `acquire`, `run`, `connect`, `pause`, `resume`, `hibernate`, `fail`, `terminate`,
    /// `upload`, `download`, `list`, `port`, `start` or `kill`.
    pub operation: String,
    /// The sandbox's agent.
    pub agent_id: Option<String>,
    /// The sandbox's id.
    pub sandbox: String,
    /// The state before.
    pub from: Option<State>,
    /// The state after.
    pub to: Option<State>,
    /// `begun`, `ok`, `failed` or `refused`.
    pub outcome: String,
    /// The error, the refused address, the exit of a command as JSON, or the file, port or job.
    pub reason: Option<String>,
    /// The time that the operation took.
    pub duration_ms: u64,
    /// The SHA-256 of a command's arguments, joined by null bytes.
    pub command_sha256: Option<String>,
    /// The length of these arguments.
    pub command_bytes: Option<u64>,
    /// The sandbox's runtime, if it is a container.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub runtime: Option<ContainerRuntime>,
}

impl AuditRecord {
    pub(crate) fn new(sandbox: &str, operation: &str, by: &str) -> Self {
        let by = by[..by.floor_char_boundary(128)].into();
        Self {
            by,
            operation: operation.into(),
            sandbox: sandbox.into(),
            outcome: "ok".into(),
            ..Self::default()
        }
    }

    pub(crate) fn of_command(self, command: &Command) -> Self {
        let text = command.arguments.join("\0");
        let hash = Sha256::digest(&text).iter().map(|byte| format!("{byte:02x}")).collect();
        Self { command_sha256: Some(hash), command_bytes: Some(text.len() as u64), ..self }
    }

    pub(crate) fn after(self, failure: Option<&SandboxError>) -> Self {
        match failure {
            Some(why) => Self {
                outcome: "failed".into(),
                reason: Some(why.to_string().chars().take(500).collect()),
                ..self
            },
            None => self,
        }
    }

    pub(crate) fn after_command(self, done: &Result<Done, SandboxError>) -> Self {
        match done {
            Ok(done) => Self {
                reason: serde_json::to_string(&done.exit).ok(),
                duration_ms: done.duration_ms,
                ..self
            },
            Err(why) => self.after(Some(why)),
        }
    }
}

/// A selection of audit records.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(feature = "http", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(default, deny_unknown_fields)]
pub struct AuditQuery {
    /// Only records with a higher `seq`. The last `seq` of one page selects the next.
    pub after: u64,
    /// Only records of this agent.
    pub agent_id: Option<String>,
    /// Only records of this sandbox.
    pub sandbox: Option<String>,
    /// Maximum number of records, at most 10,000. Default: 1,000.
    pub limit: Option<usize>,
}

impl AuditQuery {
    pub(super) fn matches(&self, record: &AuditRecord) -> bool {
        record.seq > self.after
            && (self.agent_id.is_none() || self.agent_id == record.agent_id)
            && self.sandbox.as_ref().is_none_or(|id| *id == record.sandbox)
    }
}
