//! `umbel-trail`: verifies a trail without its application.

use std::error::Error;
use std::io::{Read, Write, stdout};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use clap::{Args, Parser};
use umbel_actors::storage::DirStorage;
use umbel_agents::trail::{FolderAnchor, Query, Reader, Report};

/// Verifies an audit trail of Umbel, and reports on it.
#[derive(Parser)]
#[command(version)]
enum Command {
    /// Checks the chain, the signatures and the anchors
    Verify(Source),
    /// Verifies, and prints a report in Markdown
    Report {
        /// hipaa, gdpr, sox, or a TOML file of queries
        report: String,
        #[command(flatten)]
        source: Source,
    },
}

#[derive(Args)]
struct Source {
    /// The folder that contains `trail`; a copy, if the application is running
    folder: PathBuf,
    /// A safe copy of `trail/key.pub`
    #[arg(long)]
    key: PathBuf,
    /// A further folder that contains `anchors`
    #[arg(long)]
    anchor: Vec<PathBuf>,
    /// Prints JSON
    #[arg(long)]
    json: bool,
}

fn read(file: &Path) -> Result<String, String> {
    let mut text = String::new();
    let read = std::fs::File::open(file).and_then(|it| it.take(1 << 20).read_to_string(&mut text));
    read.map(|_| text).map_err(|why| format!("{}: {why}", file.display()))
}

async fn open(folder: &Path, with: &str) -> Result<Arc<DirStorage>, Box<dyn Error>> {
    if !folder.join(with).is_dir() {
        return Err(format!("{} has no folder `{with}`", folder.display()).into());
    }
    Ok(Arc::new(DirStorage::open(folder).await?))
}

async fn run(command: Command) -> Result<(), Box<dyn Error>> {
    let (Command::Verify(source) | Command::Report { source, .. }) = &command;
    let storage = open(&source.folder, "trail").await?;
    let mut reader =
        Reader::new(storage.clone(), &read(&source.key)?).anchor(FolderAnchor(storage));
    for folder in &source.anchor {
        reader = reader.anchor(FolderAnchor(open(folder, "anchors").await?));
    }
    let (json, text) = match &command {
        Command::Verify(_) => {
            reader.verify().await.map(|it| (serde_json::to_string(&it), it.to_string()))?
        }
        Command::Report { report, .. } => {
            let report = match Report::named(report) {
                Some(report) => report,
                None => Report::from_toml(&read(report.as_ref())?)?,
            };
            let found = report.run(&reader, &Query::default()).await?;
            (serde_json::to_string(&found), found.to_string())
        }
    };
    Ok(writeln!(stdout(), "{}", if source.json { json? } else { text })?)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let Err(why) = run(Command::parse()).await else { return ExitCode::SUCCESS };
    eprintln!("error: {why}");
    ExitCode::FAILURE
}
