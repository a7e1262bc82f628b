//! The commands for durable actors and their dead letters.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use umbel_cluster::observe::schema::Request;

use crate::screens::steering::{Consent, Running, show};
use crate::screens::tool::Target;

/// The command for durable actors. Without a subcommand it lists their kinds.
#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct DurableTool {
    #[command(subcommand)]
    command: Option<Command>,
    /// List up to 1,000 kinds
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the dead letters of a kind, 20 on a page
    Dead {
        /// The kind of durable actors
        kind: String,
        /// The page, as the previous one names it
        #[arg(long)]
        page: Option<String>,
        #[command(flatten)]
        target: Target,
    },
    /// Send dead letters again, each with all its attempts
    Retry(Letters),
    /// Delete dead letters for good
    Discard(Letters),
    /// List the keys of a kind that have a state, 100 on a page
    Keys {
        /// The kind of durable actors
        kind: String,
        /// The last key of the previous page
        #[arg(long, value_name = "KEY")]
        after: Option<String>,
        #[command(flatten)]
        target: Target,
    },
    /// Show the state, the reminders and the waiting mail of one actor
    Inspect {
        /// The kind of durable actors
        kind: String,
        /// The key of the actor
        key: String,
        #[command(flatten)]
        target: Target,
    },
    /// Stop the stored messages and reminders of one actor or of a kind
    Pause(Pause),
    /// End a pause
    Resume(Pause),
    /// Delete stored messages and reminders of one actor for good
    Cancel {
        /// The kind of durable actors, whose name confirms the change
        kind: String,
        /// The key of the actor
        key: String,
        /// The id of one message
        #[arg(allow_negative_numbers = true, required_unless_present = "all")]
        id: Option<i64>,
        /// All its messages, reminders and dead letters
        #[arg(long, conflicts_with = "id")]
        all: bool,
        #[command(flatten)]
        consent: Consent,
    },
    /// Delete the state, the mail, the answers and the events of one actor for good
    Purge {
        /// The kind of durable actors, whose name confirms the change
        kind: String,
        /// The key of the actor
        key: String,
        #[command(flatten)]
        consent: Consent,
    },
}

#[derive(Args, Debug)]
struct Pause {
    /// The kind of durable actors, whose name confirms the change
    kind: String,
    /// The key of one actor
    #[arg(required_unless_present = "all")]
    key: Option<String>,
    /// The whole kind
    #[arg(long, conflicts_with = "key")]
    all: bool,
    #[command(flatten)]
    consent: Consent,
}

#[derive(Args, Debug)]
struct Letters {
    /// The kind of durable actors, whose name confirms the change
    kind: String,
    /// The id of one dead letter
    #[arg(allow_negative_numbers = true, required_unless_present = "all")]
    id: Option<i64>,
    /// All dead letters of the kind
    #[arg(long, conflicts_with = "id")]
    all: bool,
    #[command(flatten)]
    consent: Consent,
}

impl DurableTool {
    /// Runs the command, as [`Tool::run`](crate::screens::Tool::run) does.
    pub(crate) fn run(self, directories: Vec<PathBuf>) -> Running {
        match self.command {
            None => {
                let mut request = Request::get("durable");
                request.all = self.all;
                show(request, self.target, directories)
            }
            Some(Command::Dead { kind, page, target }) => {
                let mut request = Request::get("dead").named(&kind);
                request.page = page.unwrap_or_default();
                show(request, target, directories)
            }
            Some(Command::Keys { kind, after, target }) => {
                let mut request = Request::get("keys").named(&kind);
                request.key = after.unwrap_or_default();
                show(request, target, directories)
            }
            Some(Command::Inspect { kind, key, target }) => {
                let mut request = Request::get("inspect").named(&kind);
                request.key = key;
                show(request, target, directories)
            }
            Some(Command::Pause(pause)) => pause.change("pause", directories),
            Some(Command::Resume(pause)) => pause.change("resume", directories),
            Some(Command::Cancel { kind, key, id, consent, .. }) => {
                let mail = id.map_or("all mail".to_owned(), |id| format!("the message {id}"));
                let aim = format!("cancel {mail} to the actor {key} of {kind}");
                let mut request = Request::change("cancel_mail", &kind);
                request.key = key;
                request.letter = id.map_or("all".to_owned(), |id| id.to_string());
                consent.change(request, aim, directories)
            }
            Some(Command::Purge { kind, key, consent }) => {
                let aim = format!("delete all data of the actor {key} of {kind}");
                let mut request = Request::change("purge", &kind);
                request.key = key;
                consent.change(request, aim, directories)
            }
            Some(Command::Retry(letters)) => letters.change("retry", directories),
            Some(Command::Discard(letters)) => letters.change("discard", directories),
        }
    }
}

impl Pause {
    fn change(self, verb: &str, directories: Vec<PathBuf>) -> Running {
        let mut request = Request::change(&format!("{verb}_mail"), &self.kind);
        let actors =
            self.key.as_ref().map_or("all actors".to_owned(), |it| format!("the actor {it}"));
        match self.key {
            Some(key) => request.key = key,
            None => request.letter = "all".to_owned(),
        }
        self.consent.change(request, format!("{verb} {actors} of {}", self.kind), directories)
    }
}

impl Letters {
    fn change(self, change: &str, directories: Vec<PathBuf>) -> Running {
        let mut request = Request::change(change, &self.kind);
        let letters;
        (request.letter, letters) = match self.id {
            Some(id) => (id.to_string(), format!("the dead letter {id}")),
            None => ("all".to_owned(), "all dead letters".to_owned()),
        };
        self.consent.change(request, format!("{change} {letters} of {}", self.kind), directories)
    }
}
