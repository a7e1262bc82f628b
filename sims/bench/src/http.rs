//! The README's counter as a whole application over HTTP, beside axum with SQL and beside Restate.
//!
//! Only one contender runs at a time, because an idle server also takes processor time. In each
//! round it gets a new database, and a site: a network namespace with its servers and their load.

mod app;
mod client;
mod plain;
mod restate;
mod server;
mod site;
mod workload;

use std::os::unix::fs::MetadataExt;
use std::process::Command;

use anyhow::{Context, Result, bail};
use tempfile::TempDir;

pub(crate) use self::app::Status;
use self::workload::WORKLOADS;
use crate::comparison::Comparison;
use crate::options::Options;
use crate::process::{CHILD, Process};
use crate::programs::{output, postgres};
use crate::table::Figure;

const UMBEL: &str = "Umbel";
const PLAIN: &str = "axum with SQL";
const RESTATE: &str = "Restate";

const START: &str = "time to the first answer";
const MEMORY: &str = "resident memory";

/// The figures of one contender in one round, each with the name of its row.
type Column = Vec<(&'static str, Figure)>;

pub(crate) async fn run(options: &Options) -> Result<Vec<Comparison<'_>>> {
    let rows = WORKLOADS.iter().map(|it| it.name).chain([START, MEMORY]);
    let rows: Vec<_> = rows.filter(|it| options.selects(it)).collect();
    if rows.is_empty() {
        return Ok(Vec::new());
    }
    versions().await?;
    let mut comparisons = Vec::new();
    for (is_postgres, tables, contenders) in [
        (
            false,
            [("http-sqlite", "HTTP, on SQLite"), ("process-sqlite", "on SQLite")],
            &[UMBEL, PLAIN, RESTATE][..],
        ),
        (
            true,
            [("http-postgres", "HTTP, on PostgreSQL"), ("process-postgres", "on PostgreSQL")],
            &[UMBEL, PLAIN][..],
        ),
    ] {
        let title = tables[0].1;
        let mut columns = vec![Vec::new(); contenders.len()];
        for index in options.turns(contenders.len()) {
            let contender = contenders[index];
            eprintln!("{title}: {contender}");
            let column = measure(options, contender, is_postgres).await;
            columns[index].push(column.with_context(|| format!("cannot measure {contender}"))?);
        }
        let mut tables =
            tables.map(|(name, title)| Comparison::new(name, title, contenders, options));
        for row in &rows {
            let figures = |rounds: &Vec<Column>| {
                rounds.iter().flatten().filter(|it| it.0 == *row).map(|it| it.1).collect()
            };
            let table = &mut tables[usize::from([START, MEMORY].contains(row))];
            table.add(row, columns.iter().map(figures).collect());
        }
        comparisons.extend(tables);
    }
    Ok(comparisons)
}

/// Starts a contender, and runs the selected workloads.
async fn measure(options: &Options, contender: &str, is_postgres: bool) -> Result<Column> {
    let folder = TempDir::new()?;
    // The socket of the server is a file, so the site can reach it.
    let server = is_postgres.then(postgres).transpose()?;
    let url =
        server.as_ref().map_or("sqlite:counter.db".into(), |it| it.url("postgres").to_string());
    // Otherwise the first commits would also sync the files of earlier turns.
    output(Command::new("sync").arg("--file-system").arg(folder.path()))?;
    let keys = options.size("100", "1000");
    let mut site = start_isolated(&folder, &["http", "site", contender, &url, keys])?;
    let mut column = vec![(START, Figure::Seconds(site.answer().await?))];
    for (index, workload) in WORKLOADS.iter().enumerate() {
        if options.selects(workload.name) {
            let rate = site.order(&format!("load {index} {}", options.size(1, 2))).await;
            let rate = rate.with_context(|| format!("cannot measure `{}`", workload.name))?;
            column.push((workload.name, Figure::PerSecond(rate)));
        }
    }
    column.push((MEMORY, Figure::Bytes(site.order("memory").await?)));
    site.order::<()>("end").await?;
    Ok(column)
}

/// Returns the versions of wrk and Restate, or an error that says what is missing.
pub(crate) async fn versions() -> Result<[String; 2]> {
    let wrk = workload::wrk_version()?;
    let folder = TempDir::new()?;
    let mut child = start_isolated(&folder, &["http", "restate-version"])?;
    let restate = child.answer().await.context(
        "cannot run Restate in a network namespace; that needs iproute2, and root or user namespaces",
    )?;
    Ok([wrk, restate])
}

/// Starts this program as a child, in new namespaces. Its network has only loopback, and the
/// kernel ends all its processes with it.
fn start_isolated(folder: &TempDir, arguments: &[&str]) -> Result<Process> {
    let mut command = Command::new("unshare");
    if std::fs::metadata("/proc/self")?.uid() != 0 {
        command.arg("--map-root-user");
    }
    command.args(["--net", "--pid", "--mount-proc", "--kill-child"]);
    command.arg(std::env::current_exe()?).arg(CHILD).args(arguments);
    command.current_dir(folder).env(restate::VARIABLE, restate::path()?);
    Process::spawn(format!("unshare {}", arguments.join(" ")), &mut command)
}

/// Starts loopback, which is down in a new namespace.
fn start_loopback() -> Result<()> {
    output(Command::new("ip").args(["link", "set", "lo", "up"])).map(drop)
}

pub(crate) fn child(arguments: &[&str]) -> Result<()> {
    match *arguments {
        ["site", contender, url, keys] => site::child(contender, url, keys.parse()?),
        ["app"] => app::child(),
        ["plain", url] => plain::child(url),
        ["restate-service"] => restate::service(),
        ["restate-version"] => restate::report_version(),
        _ => bail!("there is no child `http {}`", arguments.join(" ")),
    }
}
