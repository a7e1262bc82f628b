//! `umbel durable`: the durable actors of running nodes, and the commands that open a store themselves.

mod retire;
mod skip;

use std::io::{self, IsTerminal, Write};

use clap::{Args, Subcommand};
use umbel_cluster::observe::text::{clean, count, quoted};
use umbel_cluster::run_directories;
use umbel_database::sqlx::Executor;
use umbel_database::{Database, DatabaseUrl};
use umbel_durable::sql::{CopyError, CopyOptions, SqlStore};

use crate::failure::Failure;
use crate::logging;
use crate::screens::DurableTool;

const COPY_HELP: &str = "\
Example:
  umbel durable copy --new-cluster sqlite:shop.db postgres://shop@db.example.org/shop

Stop all processes that use the file first. Its contents do not change. The target must have no durable actors,
and gets all rows or none. Put the password in PGPASSWORD or ~/.pgpass, because other users can see arguments.

Your own tables are copied too. Run your program's migrations on the target first, as AppBuilder::migrate does.";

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
    /// Let a stalled projection go on without the event that fails
    #[command(after_help = skip::HELP)]
    Skip(skip::SkipArgs),
    /// Delete all rows of a kind, a projection or a subscription that no program runs any more
    #[command(after_help = retire::HELP)]
    Retire(retire::RetireArgs),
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
    /// Do not copy this table, TABLE.COLUMN, index, trigger, view or module's history; can be repeated
    #[arg(long, value_name = "NAME", conflicts_with = "only_store")]
    leave_out: Vec<String>,
    /// Delete the rows that this table of yours has in the target, such as those from a migration; can be repeated
    #[arg(long, value_name = "TABLE", conflicts_with = "only_store")]
    replace: Vec<String>,
    /// Omit the shared log of a development cluster, which would refuse a production process
    #[arg(long)]
    new_cluster: bool,
}

pub(crate) async fn run(args: DurableArgs) -> Result<(), Failure> {
    match args.command {
        None => Ok(args.tool.run(run_directories()).await?),
        Some(StoreCommand::Skip(args)) => skip::run(args).await,
        Some(StoreCommand::Retire(args)) => retire::run(args).await,
        Some(StoreCommand::Copy(args)) => copy(args).await,
    }
}

/// Opens a store that exists. A mistyped URL creates neither a file nor tables.
async fn open(url: &str) -> Result<SqlStore, Failure> {
    let advice = "name the database that the program uses";
    let parsed = url.parse::<DatabaseUrl>().map_err(Failure::unexpected)?;
    if let Some(path) = parsed.path().filter(|it| !it.exists()) {
        return Err(Failure::new(format!("{} does not exist", path.display()), advice));
    }
    let database = Database::open(url).await.map_err(Failure::unexpected)?;
    let probe = database.pool().execute("SELECT 1 FROM umbel_cursor LIMIT 0").await;
    probe.map_err(|why| Failure::new(format!("cannot read the store: {why}"), advice))?;
    SqlStore::new(database).await.map_err(Failure::unexpected)
}

/// Fails unless the operator confirms an action with a name, by `--yes` or on the terminal.
fn confirm(action: &str, name: &str, mut yes: Option<String>) -> Result<(), Failure> {
    if yes.is_none() && io::stdin().is_terminal() {
        write!(io::stderr(), "To {action} for good, type {}: ", clean(name))?;
        let mut line = String::new();
        io::stdin().read_line(&mut line)?;
        yes = Some(line.trim().to_owned());
    }
    if yes.as_deref() == Some(name) {
        return Ok(());
    }
    Err(Failure::new("nothing was changed", format!("confirm with --yes {}", quoted(name))))
}

async fn copy(args: CopyArgs) -> Result<(), Failure> {
    let CopyArgs { from, to, only_store, leave_out, replace, new_cluster } = args;
    // sqlx would report the query of each large table as slow.
    logging::start("warn,sqlx::query=error", None)?;
    let mut options = CopyOptions::default();
    options.only_store = only_store;
    options.leave_out = leave_out;
    options.replace = replace;
    options.new_cluster = new_cluster;
    let copied = SqlStore::copy(&from, &to, options).await.map_err(|why| match why {
        CopyError::OwnObjects(_) => Failure::new(
            why.to_string(),
            "name each one that you do not need with --leave-out; or move them all yourself, and confirm with --only-store",
        ),
        CopyError::OwnRows(_) => Failure::new(
            why.to_string(),
            "if only migrations have inserted them, name each table with --replace",
        ),
        why => Failure::unexpected(why),
    })?;
    let mut out = io::stdout().lock();
    for (table, rows) in &copied.rows {
        writeln!(out, "{table:<15} {}", count(*rows, "row"))?;
    }
    writeln!(out, "The store is copied and verified. Start your program only with the new URL.")?;
    if !copied.left_out.is_empty() {
        let lead = if only_store { "Before that, move" } else { "The copy has left out" };
        writeln!(out, "{lead} your own {}.", copied.left_out.join(", "))?;
    }
    if copied.has_shared_log {
        writeln!(
            out,
            "The copy has the shared log of a development cluster, which refuses any other cluster.\n\
             For a new cluster, copy into an empty database with --new-cluster."
        )?;
    }
    Ok(())
}
