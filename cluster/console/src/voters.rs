//! `umbel voters`: the voters of a running cluster, and the recovery from the disk of a stopped one.

use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{Args, Subcommand};
use umbel_actors::System;
use umbel_actors::storage::{DirStorage, StorageError};
use umbel_cluster::observe::text::{clean, count, list, quoted};
use umbel_cluster::run_directories;
use umbel_ownership::Survivor;

use crate::failure::Failure;
use crate::screens::{VoterChange, VoterList};

/// The file that each voter has in its directory.
const JOURNAL: &str = "ownership.journal";

#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct VotersArgs {
    #[command(subcommand)]
    command: Option<VotersCommand>,
    #[command(flatten)]
    list: VoterList,
}

#[derive(Debug, Subcommand)]
enum VotersCommand {
    #[command(flatten)]
    Change(VoterChange),
    /// Make a stopped voter the only one, after a majority of the disks is lost for good
    Recover(RecoverArgs),
}

#[derive(Args, Debug)]
struct RecoverArgs {
    /// The directory of the surviving voter
    dir: PathBuf,
    /// Make all later epochs greater than this [default: the time, in microseconds since 1970]
    #[arg(long, value_name = "EPOCH")]
    epochs_above: Option<u64>,
    /// Confirm with the name of the directory's node, instead of typing it
    #[arg(long, value_name = "NAME")]
    yes: Option<String>,
}

pub(crate) async fn run(args: VotersArgs) -> Result<(), Failure> {
    match args.command {
        None => Ok(args.list.run(run_directories()).await?),
        Some(VotersCommand::Change(change)) => Ok(change.run(run_directories()).await?),
        Some(VotersCommand::Recover(args)) => recover(args).await,
    }
}

async fn recover(RecoverArgs { dir, epochs_above, yes }: RecoverArgs) -> Result<(), Failure> {
    // The directory stays locked from here on, so its node cannot start during the question.
    let survivor =
        Survivor::open(Arc::new(open(&dir).await?)).await.map_err(Failure::unexpected)?;
    let (node, voters) = (clean(survivor.node()), survivor.voters());
    writeln!(
        io::stdout(),
        "This is the disk of {node} in the cluster {}. Its voters were {}.\n\
         It knows the epochs up to {}, and {}.",
        clean(survivor.cluster()),
        clean(&list(&voters.iter().map(String::as_str).collect::<Vec<_>>())),
        survivor.last_epoch(),
        count(survivor.spawned() as u64, "spawned actor"),
    )?;
    let typed = if yes.is_some() { yes } else { ask(&node)? };
    if typed.as_deref() != Some(survivor.node()) {
        let advice = format!("stop all other voters, and confirm with --yes {}", quoted(&node));
        return Err(Failure::new("nothing was changed", advice));
    }
    let (survivor, system) =
        (survivor.epochs_above(epochs_above.unwrap_or(0)), System::builder("recovery").start());
    let floor = survivor.recover(&system).await.map_err(Failure::unexpected)?;
    Ok(writeln!(
        io::stdout(),
        "{node} is now the only voter, and all later epochs are above {floor}.\n\
         Start {node} first. Then start the other nodes with empty directories.",
    )?)
}

/// Locks the directory of a stopped voter. Nothing is created in any other directory.
async fn open(dir: &Path) -> Result<DirStorage, Failure> {
    let path = dir.join(JOURNAL);
    let journal = std::fs::metadata(&path).map_err(|why| {
        let advice = "name the directory that the voter has as its storage";
        Failure::new(format!("cannot read {}: {why}", path.display()), advice)
    })?;
    if !is_own(&journal) {
        let advice = "run this command as the node's user, or the node could not read the new file";
        return Err(Failure::new(format!("{} belongs to another user", path.display()), advice));
    }
    DirStorage::open(dir).await.map_err(|why| match why {
        StorageError::InUse { path } => {
            Failure::new(format!("{path} is in use, so nothing was changed"), "stop its node first")
        }
        why => Failure::unexpected(why),
    })
}

#[cfg(unix)]
fn is_own(file: &std::fs::Metadata) -> bool {
    std::os::unix::fs::MetadataExt::uid(file) == rustix::process::geteuid().as_raw()
}

#[cfg(not(unix))]
fn is_own(_: &std::fs::Metadata) -> bool {
    true
}

/// Asks for the name of the node. Returns `None` without a terminal.
fn ask(node: &str) -> io::Result<Option<String>> {
    if !io::stdin().is_terminal() {
        return Ok(None);
    }
    let warning = "All other voters must be stopped. The changes that only they had are lost.";
    write!(io::stderr(), "{warning}\nTo make {node} the only voter, type its name: ")?;
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    Ok(Some(line.trim().to_owned()))
}
