//! The commands for durable actors and their dead letters.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use umbel_observe::schema::Request;

use crate::steering::{Consent, Running, show};
use crate::tool::Target;

/// The command for durable actors. Without a subcommand it lists their kinds.
#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub struct DurableTool {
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
    /// Runs the command, as [`Tool::run`](crate::Tool::run) does.
    pub fn run(self, directories: Vec<PathBuf>) -> Running {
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
            Some(Command::Retry(letters)) => letters.change("retry", directories),
            Some(Command::Discard(letters)) => letters.change("discard", directories),
        }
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
