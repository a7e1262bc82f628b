//! The command line.

use std::time::Duration;

use anyhow::{Context, Result};

pub(crate) const USAGE: &str = "\
usage: umbel-bench [PART...] [--only TEXT] [--rounds N] [--quick]

Without a part, --only or --quick, it runs all parts but `scale`, and rewrites the tables of
README.md and docs/reference/benchmarks.md. The part `scale` alone rewrites those of
docs/operations/sizing.md. Any other run only prints its tables.

parts:
  http        a whole application over HTTP, beside axum with SQL and Restate
  local       actors in one process, beside kameo, actix, ractor, tokio and Erlang
  cluster     three processes, beside Erlang and ractor_cluster
  durable     durable actors beside plain SQL, on SQLite and PostgreSQL
  failover    the pause of a durable actor after a kill
  scale       durable actors with a distant database, many actors and many nodes

options:
  --only TEXT   measures only the rows whose name contains TEXT
  --rounds N    sets the number of rounds; the default is 3
  --quick       makes one small round, which only checks the workloads";

/// The parts whose figures are on the page of benchmarks.
const PAGE: [&str; 5] = ["http", "local", "cluster", "durable", "failover"];

/// The parts and the size of a run.
pub(crate) struct Options {
    pub(crate) parts: Vec<&'static str>,
    pub(crate) rounds: usize,
    pub(crate) is_quick: bool,
    /// Whether the run measures a whole page, and so writes it.
    pub(crate) is_whole: bool,
    only: String,
}

impl Options {
    pub(crate) fn parse(arguments: &[&str]) -> Result<Self> {
        let mut parts = Vec::new();
        let mut rounds = None;
        let mut is_quick = false;
        let mut only = "";
        let mut arguments = arguments.iter().copied();
        while let Some(argument) = arguments.next() {
            match argument {
                "--quick" => is_quick = true,
                "--only" => only = arguments.next().context("--only needs a text")?,
                "--rounds" => {
                    let number = arguments.next().and_then(|it| it.parse().ok());
                    let number = number.filter(|it| *it > 0);
                    rounds = Some(number.context("--rounds needs a number above 0")?);
                }
                _ => {
                    let part = PAGE.into_iter().chain(["scale"]).find(|it| *it == argument);
                    parts.push(part.with_context(|| format!("{argument} is unknown\n\n{USAGE}"))?);
                }
            }
        }
        Ok(Self {
            is_whole: matches!(parts[..], [] | ["scale"]) && only.is_empty() && !is_quick,
            parts: if parts.is_empty() { PAGE.into() } else { parts },
            rounds: rounds.unwrap_or(if is_quick { 1 } else { 3 }),
            is_quick,
            only: only.into(),
        })
    }

    /// Returns whether the run measures the row with this name.
    pub(crate) fn selects(&self, row: &str) -> bool {
        row.contains(&self.only)
    }

    /// Returns the index of the contender for each turn. Each round begins with another contender.
    pub(crate) fn turns(&self, contenders: usize) -> impl Iterator<Item = usize> {
        let round = move |first| (first..first + contenders).map(move |it| it % contenders);
        (0..self.rounds).flat_map(round)
    }

    /// Returns the size of a workload in this run.
    pub(crate) fn size<T>(&self, quick: T, full: T) -> T {
        if self.is_quick { quick } else { full }
    }

    /// Returns the duration of one round of a load.
    pub(crate) fn duration(&self) -> Duration {
        Duration::from_millis(self.size(50, 500))
    }
}
