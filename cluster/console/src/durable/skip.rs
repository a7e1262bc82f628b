//! `umbel durable skip`: lets a stalled projection go on without the event that fails.

use std::io::{self, Write};

use clap::Args;
use umbel_cluster::observe::text::clean;
use umbel_durable::__private::{EventPlace, Skip};
use umbel_durable::sql::SqlStore;

use super::{confirm, open};
use crate::failure::Failure;

pub(super) const HELP: &str = "\
Example:
  umbel durable skip sqlite:shop.db order sales 17:3

The projection's error names the event, and `umbel durable` shows that error. The program may keep running, and goes
on within seconds. The projection's tables lack this event for good. The event itself stays, and the database records
the skip. Put the password in PGPASSWORD or ~/.pgpass, because other users can see arguments.";

#[derive(Args, Debug)]
pub(super) struct SkipArgs {
    /// The URL of the database
    url: String,
    /// The kind of durable actors, whose name confirms the change
    kind: String,
    /// The name of the projection
    projection: String,
    /// The event, as the projection's error names it
    event: EventPlace,
    /// Confirm with the kind's name, instead of typing it
    #[arg(long, value_name = "NAME")]
    yes: Option<String>,
}

pub(super) async fn run(args: SkipArgs) -> Result<(), Failure> {
    let store = open(&args.url).await?;
    let outcome = skip(&store, args).await;
    // The outcome is settled, however the connections end.
    let _ = store.database().close().await;
    outcome
}

async fn skip(store: &SqlStore, args: SkipArgs) -> Result<(), Failure> {
    let SkipArgs { kind, projection, event, yes, .. } = args;
    let target = format!("the projection {} of {}", clean(&projection), clean(&kind));
    let not_stalled = || {
        let message = format!("nothing was changed: {target} is not stalled at the event {event}");
        Failure::new(message, "see `umbel durable` for its kind, its name and its error")
    };
    let prepared = Skip::prepare(store, &kind, &projection, event).await;
    let skip = prepared.map_err(Failure::unexpected)?.ok_or_else(not_stalled)?;
    let event_of_actor = format!("the event {event} of the actor {}", clean(&skip.key));
    writeln!(io::stdout(), "The error of {target} is: {}", clean(&skip.error))?;
    confirm(&format!("skip {event_of_actor}"), &kind, yes)?;
    let unsure = |why: umbel_durable::StoreError| {
        Failure::new(why.to_string(), "repeat the command, which skips no further event")
    };
    if !skip.commit().await.map_err(unsure)? {
        return Err(not_stalled());
    }
    Ok(writeln!(io::stdout(), "Skipped {event_of_actor} in {target}.")?)
}
