//! The loads that wrk makes, and the check that their counts add up.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use self::Call::{Read, Write, WriteOnce};
use super::client::{self, ADDRESS};
use crate::load::Load;
use crate::programs::output;

const SCRIPT: &str = "load.lua";

pub(super) struct Workload {
    pub(super) name: &'static str,
    call: Call,
    keys: Keys,
    connections: u64,
}

#[derive(Clone, Copy, PartialEq)]
enum Call {
    Write,
    /// A write that also stores its answer under an id.
    WriteOnce,
    Read,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Keys {
    /// The counters that were created before the first load.
    Existing,
    /// A further counter for each request.
    New,
    One,
}

/// The load on one key is the last, because the requests that it abandons may still wait in a queue.
pub(super) const WORKLOADS: [Workload; 8] = [
    Workload::new("write, 1 connection", Write, Keys::Existing, 1),
    Workload::new("write, 64 connections", Write, Keys::Existing, 64),
    Workload::new("write with an id, 1 connection", WriteOnce, Keys::Existing, 1),
    Workload::new("write with an id, 64 connections", WriteOnce, Keys::Existing, 64),
    Workload::new("read, 1 connection", Read, Keys::Existing, 1),
    Workload::new("read, 64 connections", Read, Keys::Existing, 64),
    Workload::new("write to new keys, 64 connections", Write, Keys::New, 64),
    Workload::new("write with an id to one key, 64 connections", WriteOnce, Keys::One, 64),
];

impl Workload {
    const fn new(name: &'static str, call: Call, keys: Keys, connections: u64) -> Self {
        Self { name, call, keys, connections }
    }
}

/// The counters of the running contender, and the writes that they must have.
pub(super) struct Counters {
    existing: u64,
    writes: BTreeMap<Keys, Writes>,
    loads: u64,
}

#[derive(Default)]
struct Writes {
    answered: u64,
    /// wrk ends with at most one request in progress on each connection, which may count or not.
    abandoned: u64,
}

/// The last line of wrk's output, which the script prints.
#[derive(Deserialize)]
struct Report {
    answers: u64,
    failures: u64,
    elapsed_s: f64,
}

impl Counters {
    /// Writes once to this number of counters, which also opens the contender's connections.
    pub(super) async fn create(existing: u64) -> Result<Self> {
        std::fs::write(SCRIPT, include_str!("../../wrk/load.lua"))?;
        let sum = call_each(Keys::Existing, existing, "add").await?;
        ensure!(sum == existing, "{existing} new counters have the sum {sum}");
        let writes = Writes { answered: existing, abandoned: 0 };
        Ok(Self { existing, writes: [(Keys::Existing, writes)].into(), loads: 0 })
    }

    /// Runs a workload, and checks the sum of its counters. Returns its answers in a second.
    pub(super) async fn run(&mut self, workload: &Workload, seconds: u64) -> Result<f64> {
        let &Workload { call, keys, connections, .. } = workload;
        let key_count = match keys {
            Keys::Existing => self.existing,
            Keys::New => u32::MAX.into(),
            Keys::One => 1,
        };
        self.loads += 1;
        let mut wrk = Command::new("wrk");
        wrk.args(["--threads", "1", "--timeout", "60", "--script", SCRIPT]);
        wrk.args(["--connections", &connections.to_string(), "--duration", &seconds.to_string()]);
        wrk.arg(format!("http://{ADDRESS}"));
        wrk.args(["--", if call == Read { "read" } else { "add" }]);
        wrk.args([format!("{keys:?}"), key_count.to_string()]);
        wrk.args((call == WriteOnce).then(|| self.loads.to_string()));
        let text = output(&mut wrk)?;
        let report = text.lines().last().and_then(|it| serde_json::from_str::<Report>(it).ok());
        let report = report.filter(|it| it.answers > 0 && it.failures == 0);
        let report = report.with_context(|| format!("the load has failed: {text}"))?;

        let writes = self.writes.entry(keys).or_default();
        if call != Read {
            writes.answered += report.answers;
            writes.abandoned += connections;
        }
        // wrk makes one request before the load, which it does not send.
        let used = key_count.min(writes.answered + writes.abandoned + 1);
        writes.check(call_each(keys, used, "read").await?)?;
        Ok(report.answers as f64 / report.elapsed_s)
    }
}

impl Writes {
    fn check(&self, sum: u64) -> Result<()> {
        let allowed = self.answered..=self.answered + self.abandoned;
        ensure!(allowed.contains(&sum), "the counters have the sum {sum} after {allowed:?} writes");
        Ok(())
    }
}

/// Calls a method of the first counters, and returns the sum of the answers.
async fn call_each(keys: Keys, count: u64, method: &'static str) -> Result<u64> {
    let sum = Arc::new(AtomicU64::new(0));
    let calls = Load::new(&sum, move |sum, number| async move {
        let count = client::call(&format!("{keys:?}-{number}"), method, None).await?;
        sum.fetch_add(count, Ordering::Relaxed);
        Ok(())
    });
    calls.run_each(64, count).await?;
    Ok(sum.load(Ordering::Relaxed))
}

/// Returns the name of the installed release, or an error that says what to install.
pub(super) fn wrk_version() -> Result<String> {
    // wrk fails after it has printed its version.
    let printed = Command::new("wrk").arg("--version").output();
    let text = String::from_utf8(printed.context("wrk is missing; install it")?.stdout)?;
    let number = text.split([' ', '/', '-']).find(|it| it.starts_with(char::is_numeric));
    Ok(format!("wrk {}", number.unwrap_or("of an unknown version")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sum_with_a_lost_or_a_repeated_write_fails_the_check() {
        let writes = Writes { answered: 100, abandoned: 1 };
        assert_eq!(
            [99, 100, 101, 102].map(|it| writes.check(it).is_ok()),
            [false, true, true, false]
        );
    }
}
