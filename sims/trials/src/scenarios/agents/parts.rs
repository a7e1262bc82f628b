//! The tools and the store of the scenario, with their mutants.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use tokio::time::sleep;
use umbel_agents::{
    BoxFuture, FileSessions, OpenSession, Permit, SessionStore, StoreError, Tool, ToolError,
    ToolResult, ToolSource,
};
use umbel_sims::__private::Chance;
use umbel_sims::Host;

use super::books::Books;
use super::{FAULTS_MS, GIFTS_MAX, STEP};
use crate::mutant::{HasMutant, Mutant};

pub(super) const AWAY: &str = "the till restarts";

const OUTAGE_MAX: Duration = Duration::from_secs(1);

/// The tools. Only `look` is idempotent.
pub(super) struct Till(Host, Vec<Arc<Tool>>);

impl Till {
    pub(super) fn new(host: &Host) -> Self {
        let tools = ["gift", "look", "pay", "refund", "steal"].map(|name| {
            let mut tool = Tool::new(name, "", json!({}));
            tool.is_idempotent = name == "look" || host.mutant() == Some(Mutant::PaysAgain);
            Arc::new(tool)
        });
        Self(host.clone(), tools.into())
    }

    /// Returns whether the tools are away now. A third of the runs have one such outage.
    fn is_away(&self) -> bool {
        let mut chance = Chance::of(self.0.seed(), &[2]);
        let from = Duration::from_millis(chance.below(FAULTS_MS / 2) as u64);
        let outage = from..from + chance.between(Duration::ZERO, OUTAGE_MAX);
        chance.one_in(3) && outage.contains(&self.0.now())
    }

    fn book(&self, permit: &Permit) {
        let (oracle, name) = (self.0.oracle::<Books>(), &*permit.tool().name);
        let (prompt, step): (String, usize) =
            serde_json::from_value(permit.arguments()["step"].clone()).expect("the brain wrote it");
        self.0.note(format_args!("{name} runs as step {step} of {prompt}"));
        let mut books = oracle.lock();
        books.executions += 1;
        books.begin(&prompt, step);
        if books
            .ids
            .insert((prompt.clone(), step), permit.id())
            .is_some_and(|id| name != "look" || id != permit.id())
        {
            books.report("steps-once", format!("{name} of {prompt} takes effect twice"));
        }
        if name == "steal" || (name == "refund" && !books.is_approved) {
            books.report("permits", format!("{name} runs without consent"));
        }
        books.gifts += u16::from(name == "gift");
        if books.gifts > GIFTS_MAX {
            books.report("limit-kept", format!("{prompt} makes more than {GIFTS_MAX} gifts"));
        }
    }
}

impl ToolSource for Till {
    fn tools(&self) -> Vec<Arc<Tool>> {
        self.1.clone()
    }

    fn call(&self, permit: Permit) -> BoxFuture<'_, ToolResult> {
        Box::pin(async move {
            if self.is_away() {
                self.0.note(format_args!("{} is away", permit.tool().name));
                return Err(match self.0.mutant() {
                    Some(Mutant::SkipsTool) => ToolError::NotExecuted(AWAY.into()),
                    _ => ToolError::unavailable(AWAY),
                });
            }
            self.book(&permit);
            sleep(STEP).await;
            Ok("done".into())
        })
    }
}

pub(super) struct Store(pub(super) Option<Mutant>, pub(super) FileSessions);

impl SessionStore for Store {
    fn open<'a>(&'a self, agent: &'a str) -> BoxFuture<'a, Result<OpenSession, StoreError>> {
        Box::pin(async move {
            let (log, records) = self.1.open(agent).await?;
            let forgets = self.0 == Some(Mutant::ForgetsCounts) && agent.starts_with("~tally/");
            Ok((log, if forgets { Vec::new() } else { records }))
        })
    }

    fn busy(&self) -> BoxFuture<'_, Result<Vec<String>, StoreError>> {
        if self.0 == Some(Mutant::Oversleeps) {
            Box::pin(async { Ok(Vec::new()) })
        } else {
            self.1.busy()
        }
    }

    fn dated(&self, until_ms: u64) -> BoxFuture<'_, Result<Vec<(String, u64)>, StoreError>> {
        self.1.dated(until_ms)
    }

    fn remove<'a>(&'a self, agent: &'a str) -> BoxFuture<'a, Result<(), StoreError>> {
        self.1.remove(agent)
    }
}
