//! The commands for entities, voters and balancing.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use futures_util::future::LocalBoxFuture;
use umbel_cluster::observe::schema::Request;
use umbel_cluster::observe::text::clean;

use crate::screens::client::Stop;
use crate::screens::tool::{Listing, Target};

/// A command for entities or for their balancing.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub(crate) enum EntityTool {
    /// List the entities of each type by node, and their hottest keys
    Entities(Listing),
    /// Pause or resume the moves that even out the shards, if the leader allows that
    #[command(subcommand)]
    Balancing(Balancing),
}

/// A change of the balancing.
#[derive(Debug, Subcommand)]
pub(crate) enum Balancing {
    /// Begin no more moves for balance; a node that leaves or dies still loses its shards
    Pause(Consent),
    /// Even out the shards again
    Resume(Consent),
}

/// A change of the voters of a running cluster.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub(crate) enum VoterChange {
    /// Take the vote away from a node, and keep it from getting one again
    Remove {
        /// The node
        #[arg(value_name = "NODE")]
        name: String,
        #[command(flatten)]
        consent: Consent,
    },
    /// Let a node that was removed become a voter again
    Admit {
        /// The node
        #[arg(value_name = "NODE")]
        name: String,
        #[command(flatten)]
        consent: Consent,
    },
    /// Give the vote of one node to a spare
    Replace {
        /// The voter, whose name confirms the change
        old: String,
        /// The spare
        new: String,
        #[command(flatten)]
        consent: Consent,
    },
    /// Hand the lead to a voter
    Lead {
        /// The next leader
        #[arg(value_name = "NODE")]
        name: String,
        #[command(flatten)]
        consent: Consent,
    },
}

/// The options of the list of voters.
#[derive(Args, Debug)]
pub(crate) struct VoterList {
    #[command(flatten)]
    target: Target,
}

/// The options of a change, without its target.
#[derive(Args, Debug)]
pub(crate) struct Consent {
    /// Confirm with the target's name, instead of typing it
    #[arg(long, value_name = "NAME")]
    yes: Option<String>,
    #[command(flatten)]
    target: Target,
}

pub(crate) type Running = LocalBoxFuture<'static, Result<(), Stop>>;

impl EntityTool {
    /// Runs the command, as [`Tool::run`](crate::screens::Tool::run) does.
    pub(crate) fn run(self, directories: Vec<PathBuf>) -> Running {
        let (change, consent) = match self {
            Self::Entities(listing) => {
                return show(listing.request("entities"), listing.target, directories);
            }
            Self::Balancing(Balancing::Pause(consent)) => ("pause_balancing", consent),
            Self::Balancing(Balancing::Resume(consent)) => ("resume_balancing", consent),
        };
        let aim = change.replace('_', " ");
        consent.change(Request::change(change, "balancing"), aim, directories)
    }
}

impl VoterList {
    /// Runs the command, as [`Tool::run`](crate::screens::Tool::run) does.
    pub(crate) fn run(self, directories: Vec<PathBuf>) -> Running {
        show(Request::get("voters"), self.target, directories)
    }
}

impl VoterChange {
    /// Runs the command, as [`Tool::run`](crate::screens::Tool::run) does.
    pub(crate) fn run(self, directories: Vec<PathBuf>) -> Running {
        let (request, aim, consent) = match self {
            Self::Remove { name, consent } => (
                Request::change("remove_voter", &name),
                format!("remove the voter {name}"),
                consent,
            ),
            Self::Admit { name, consent } => {
                (Request::change("admit_voter", &name), format!("admit {name} as a voter"), consent)
            }
            Self::Replace { old, new, consent } => {
                let (mut request, aim) = (
                    Request::change("replace_voter", &old),
                    format!("replace the voter {old} by {new}"),
                );
                request.successor = new;
                (request, aim, consent)
            }
            Self::Lead { name, consent } => {
                (Request::change("lead", &name), format!("hand the lead to {name}"), consent)
            }
        };
        consent.change(request, aim, directories)
    }
}

impl Consent {
    pub(crate) fn change(
        self,
        request: Request,
        aim: String,
        directories: Vec<PathBuf>,
    ) -> Running {
        let prompt = format!("{}, type {}", clean(&aim), clean(&request.name));
        let prompt = move |cluster: &str| format!("In the cluster {cluster}, to {prompt}");
        Box::pin(self.target.session(request, directories, async move |session| {
            session.change(self.yes, &prompt).await
        }))
    }
}

pub(crate) fn show(request: Request, target: Target, directories: Vec<PathBuf>) -> Running {
    Box::pin(target.session(request, directories, async |session| session.print().await.map(drop)))
}
