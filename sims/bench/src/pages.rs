//! The pages that show the figures. A table stands between `<!-- bench: NAME -->` and `<!-- /bench -->`.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use umbel::database::{Database, sqlx};

use crate::options::Options;
use crate::programs::{output, postgres_path};
use crate::table::{Figure, Table};
use crate::{erlang, http};

const README: &str = "README.md";
const BENCHMARKS: &str = "docs/reference/benchmarks.md";
const SIZING: &str = "docs/operations/sizing.md";

/// The comparisons that the README sums up.
pub(crate) const SUMMARIZED: [&str; 6] =
    ["http-sqlite", "http-postgres", "local", "cluster", "sqlite-writes", "postgres-writes"];

/// The pages of the clone around the current directory.
pub(crate) struct Pages {
    root: PathBuf,
    is_sizing: bool,
    conditions: Table,
}

impl Pages {
    /// Records the conditions of the run. So a missing program is reported before any measurement.
    pub(crate) async fn prepare(options: &Options) -> Result<Self> {
        ensure!(!cfg!(debug_assertions), "a debug build writes no page; use `make bench`");
        let root =
            PathBuf::from(output(Command::new("git").args(["rev-parse", "--show-toplevel"]))?);
        ensure!(root.join(BENCHMARKS).exists(), "{} is no clone of Umbel", root.display());
        let git =
            |arguments: &[&str]| output(Command::new("git").args(arguments).current_dir(&root));
        let mut commit = git(&["log", "-1", "--format=`%h` of %cs"])?;
        if !git(&["status", "--porcelain", "--", ":!*.md"])?.is_empty() {
            commit += ", with uncommitted changes";
        }
        let mut conditions = Table::new("conditions", &["condition", "value"]);
        conditions.add(&[&"commit", &commit]);
        conditions.add(&[&"machine", &machine()?]);
        let is_sizing = options.parts == ["scale"];
        let mut versions = versions()?;
        if !is_sizing {
            conditions.add(&[&"rounds", &options.rounds]);
            versions.extend(versions_of_peers().await?);
        }
        conditions.add(&[&"versions", &versions.join(", ")]);
        Ok(Self { root, is_sizing, conditions })
    }

    /// Writes the pages, or none if a marker is missing.
    pub(crate) fn write(self, mut tables: Vec<Table>, summary: Table) -> Result<()> {
        tables.push(self.conditions);
        let pages = if self.is_sizing {
            vec![(SIZING, tables)]
        } else {
            vec![(BENCHMARKS, tables), (README, vec![summary])]
        };
        let mut texts = Vec::new();
        for (page, tables) in pages {
            let mut text = fs::read_to_string(self.root.join(page))?;
            for table in &tables {
                let missing = || format!("{page} lacks a marker of the table `{}`", table.name);
                text = replace(&text, table).with_context(missing)?;
            }
            texts.push((page, text));
        }
        for (page, text) in texts {
            fs::write(self.root.join(page), text)?;
            eprintln!("wrote {page}");
        }
        Ok(())
    }
}

/// Returns the README's table, without its rows.
pub(crate) fn summary() -> Table {
    Table::new("summary", &["workloads", "peer", "mean", "worst", "worst workload"])
}

fn replace(text: &str, table: &Table) -> Option<String> {
    let marker = format!("<!-- bench: {} -->\n", table.name);
    let (before, rest) = text.split_once(&marker)?;
    let after = &rest[rest.find("<!--")?..];
    after.starts_with("<!-- /bench -->").then(|| format!("{before}{marker}{table}{after}"))
}

fn machine() -> Result<String> {
    let facts = fs::read_to_string("/proc/cpuinfo")? + &fs::read_to_string("/proc/meminfo")?;
    let fact = |name| facts.lines().find_map(|it| Some(it.strip_prefix(name)?.split_once(':')?.1));
    let cores = std::thread::available_parallelism()?;
    let kind = if facts.contains(" hypervisor") { "virtual cores" } else { "cores" };
    let model = fact("model name").unwrap_or(std::env::consts::ARCH).trim();
    let memory = fact("MemTotal").context("the size of the memory is unknown")?;
    let memory = Figure::Bytes(memory.trim_end_matches("kB").trim().parse::<f64>()? * 1024.0);
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease")?;
    let kernel = kernel.split(['-', '\n']).next().unwrap_or_default();
    Ok(format!("{cores} {kind} of {model}, {memory}, Linux {kernel}"))
}

fn versions() -> Result<Vec<String>> {
    let mut versions = Vec::new();
    for (name, program) in [("Rust", "rustc".into()), ("PostgreSQL", postgres_path()?)] {
        let text = output(Command::new(program).arg("--version"))?;
        let number = text.split(' ').find(|it| it.starts_with(char::is_numeric));
        versions.push(format!("{name} {}", number.unwrap_or(&text)));
    }
    Ok(versions)
}

async fn versions_of_peers() -> Result<Vec<String>> {
    let database = Database::open("sqlite::memory:").await?;
    let sqlite = sqlx::query_scalar("SELECT 'SQLite ' || sqlite_version()");
    let mut versions = vec![sqlite.fetch_one(database.pool()).await?, erlang::version()?];
    versions.extend(http::versions().await?);
    for name in
        ["restate-sdk", "axum", "tokio", "kameo", "actix", "ractor", "ractor_cluster", "sqlx"]
    {
        let entry = format!("name = \"{name}\"\nversion = \"");
        let (_, rest) = include_str!("../Cargo.lock").split_once(&entry).expect("it is locked");
        versions.push(format!("{name} {}", rest.split('"').next().unwrap_or_default()));
    }
    Ok(versions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_replaces_only_the_text_between_its_own_markers() {
        let table = Table::new("a", &["new"]);
        let page =
            |a: &str| format!("x\n<!-- bench: a -->\n{a}y\n<!-- bench: b -->\n<!-- /bench -->");
        let replaced = replace(&page("old\n<!-- /bench -->"), &table);
        assert_eq!(replaced, Some(page("| new |\n|---|\n<!-- /bench -->")));
        assert_eq!(replace(&page("old\n"), &table), None);
    }
}
