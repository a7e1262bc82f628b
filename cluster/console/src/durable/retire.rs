//! `umbel durable retire`: deletes all rows of a kind, a projection or a subscription.

use std::io::{self, Write};

use clap::{Args, Subcommand};
use umbel_cluster::observe::text::{clean, count};
use umbel_durable::__private::{RetireError, Retirement};
use umbel_durable::sql::SqlStore;

use super::{confirm, open};
use crate::failure::Failure;

pub(super) const HELP: &str = "\
Examples:
  umbel durable retire sqlite:shop.db kind order
  umbel durable retire sqlite:shop.db projection order sales
  umbel durable retire sqlite:shop.db subscription billing placed

Remove the name from your program first, and deploy that. The rest of the program may keep running. The command
waits up to 16 s for a process that still runs the name, and then refuses. That check makes a running kind
reload its actors, which can fail some calls. A stopped process is not noticed.
Put the password in PGPASSWORD or ~/.pgpass, because other users can see arguments.";

#[derive(Args, Debug)]
pub(super) struct RetireArgs {
    /// The URL of the database
    url: String,
    #[command(subcommand)]
    name: Name,
    /// Confirm with the name of the kind, the projection or the module, instead of typing it
    #[arg(long, value_name = "NAME", global = true)]
    yes: Option<String>,
}

#[derive(Debug, Subcommand)]
enum Name {
    /// Delete all actors of a kind, with their mail, answers and events, and the cursors of its projections
    Kind {
        /// The kind of durable actors
        kind: String,
    },
    /// Delete the cursor of a projection; its tables stay
    Projection {
        /// The kind that has its events
        kind: String,
        /// The name of the projection
        name: String,
    },
    /// Delete the waiting events and the dead letters of a subscription, and stop reporting it
    Subscription {
        /// The subscribing module
        module: String,
        /// The topic of its stored events
        topic: String,
    },
}

pub(super) async fn run(args: RetireArgs) -> Result<(), Failure> {
    let store = open(&args.url).await?;
    let outcome = retire(&store, args).await;
    // The outcome is settled, however the connections end.
    let _ = store.database().close().await;
    outcome
}

async fn retire(store: &SqlStore, args: RetireArgs) -> Result<(), Failure> {
    let (retirement, name, target) = match &args.name {
        Name::Kind { kind } => (Retirement::Kind(kind), kind, format!("the kind {kind}")),
        Name::Projection { kind, name } => (
            Retirement::Projection { kind, name },
            name,
            format!("the projection {name} of {kind}"),
        ),
        Name::Subscription { module, topic } => {
            let target = format!("the subscription of {module} to {topic}");
            (Retirement::Subscription { module, topic }, module, target)
        }
    };
    let target = clean(&target);
    if !retirement.is_stored(store).await.map_err(Failure::unexpected)? {
        let message = format!("nothing was changed: the database does not know {target}");
        return Err(Failure::new(message, "check the URL and the spelling"));
    }
    confirm(&format!("delete {target}"), name, args.yes)?;
    let rows = retirement.run(store).await.map_err(|why| {
        let advice = match why {
            RetireError::Store(_) => "repeat the command",
            _ => "remove it from all programs, deploy them, and repeat the command",
        };
        Failure::new(format!("{target} is not retired: {why}"), advice)
    })?;
    Ok(writeln!(io::stdout(), "Retired {target}, and deleted {}.", count(rows, "row"))?)
}
