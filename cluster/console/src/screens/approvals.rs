//! The commands for the approvals of agents.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use umbel_cluster::observe::schema::Request;

use crate::screens::steering::{Consent, Running, show};
use crate::screens::tool::Target;

/// The command for approvals. Without a subcommand it lists them.
#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct ApprovalTool {
    #[command(subcommand)]
    command: Option<Command>,
    /// The beginning of an id; a whole id shows all arguments of its call
    id: Option<String>,
    /// List up to 1,000 approvals
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Let a call run, or state that a call with an unknown outcome took effect
    Grant {
        /// The id of the approval
        id: String,
        #[command(flatten)]
        consent: Consent,
    },
    /// Refuse a call, or state that a call with an unknown outcome had no effect
    Refuse {
        /// The id of the approval
        id: String,
        /// The reason, which the model reads and can repeat to its user
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
        #[command(flatten)]
        consent: Consent,
    },
}

impl ApprovalTool {
    /// Runs the command, as [`Tool::run`](crate::screens::Tool::run) does.
    pub(crate) fn run(self, directories: Vec<PathBuf>) -> Running {
        let (change, id, reason, consent) = match self.command {
            Some(Command::Grant { id, consent }) => ("grant", id, None, consent),
            Some(Command::Refuse { id, reason, consent }) => ("refuse", id, reason, consent),
            None => {
                let mut request = Request::get("approvals").named(&self.id.unwrap_or_default());
                request.all = self.all;
                return show(request, self.target, directories);
            }
        };
        let mut request = Request::change(change, &id);
        request.reason = reason.unwrap_or_default();
        consent.change(request, format!("{change} this approval"), directories)
    }
}
