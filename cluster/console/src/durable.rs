//! `umbel durable`: the durable actors of running nodes, and the copy of a stopped store.

use std::io::{self, Write};

use clap::{Args, Subcommand};
use umbel_cluster::run_directories;
use umbel_durable_sql::{CopyError, CopyOptions, SqlStore};
use umbel_observe::text::count;
use umbel_screens::DurableTool;

use crate::failure::Failure;
use crate::logging;

const COPY_HELP: &str = "\
Example:
  umbel durable copy sqlite:shop.db postgres://shop@db.example.org/shop

Stop all processes that use the file first. Its contents do not change. The target must have no durable actors,
and gets all rows or none. Put the password in PGPASSWORD or ~/.pgpass, because other users can see arguments.";

#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct DurableArgs {
    #[command(flatten)]
    tool: DurableTool,
    #[command(subcommand)]
    command: Option<StoreCommand>,
}

#[derive(Debug, Subcommand)]
enum StoreCommand {
    /// Copy a stopped store from SQLite to PostgreSQL, and verify it
    #[command(after_help = COPY_HELP)]
    Copy(CopyArgs),
}

#[derive(Args, Debug)]
struct CopyArgs {
    /// The URL of the SQLite file
    from: String,
    /// The URL of the PostgreSQL database
    to: String,
    /// Confirm that you move your own tables, indexes and triggers yourself
    #[arg(long)]
    only_store: bool,
}

pub(crate) async fn run(args: DurableArgs) -> Result<(), Failure> {
    match args.command {
        None => Ok(args.tool.run(run_directories()).await?),
        Some(StoreCommand::Copy(args)) => copy(args).await,
    }
}

async fn copy(CopyArgs { from, to, only_store }: CopyArgs) -> Result<(), Failure> {
    // sqlx would report the query of each large table as slow.
    logging::start("warn,sqlx::query=error", None)?;
    let mut options = CopyOptions::default();
    options.only_store = only_store;
    let copied = SqlStore::copy(&from, &to, options).await.map_err(|why| match why {
        CopyError::OwnObjects(_) => {
            Failure::new(why.to_string(), "move them yourself, and confirm with --only-store")
        }
        why => Failure::unexpected(why),
    })?;
    let mut out = io::stdout().lock();
    for (table, rows) in &copied.rows {
        writeln!(out, "{table:<16}{}", count(*rows, "row"))?;
    }
    writeln!(out, "The store is copied and verified. Start your program only with the new URL.")?;
    if !copied.left_out.is_empty() {
        writeln!(out, "Before that, move your own {}.", copied.left_out.join(", "))?;
    }
    if copied.has_shared_log {
        writeln!(
            out,
            "The copy has the shared log of a development cluster, which refuses any other cluster.\n\
             For a new cluster, see \"Move from SQLite to PostgreSQL\" in the manual."
        )?;
    }
    Ok(())
}
