//! A kind that the database alone protects, and one with effects outside it.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel_durable::{Durable, Failure, Turn};
use umbel_sims::__private::Place;
use umbel_sims::{Host, Snapshot};

/// The holders that an actor may have in a row: the first, the next, each once more after a late claim, and one for balance.
const HOLDERS_MAX: usize = 5;

/// The nodes that have committed turns of this actor, one after the other.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Tally(Vec<String>);

/// An actor that acts on the outside world twenty times in each turn.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Job;

/// The outside world.
#[derive(Default)]
pub(super) struct Effects {
    /// The machine and the time of the last effect of each job.
    last: BTreeMap<String, (usize, Duration)>,
    overlap: Option<String>,
    /// The error of a call that should have succeeded.
    pub(super) failure: Option<String>,
    /// The longest time between two effects of one job.
    pub(super) longest_gap: Duration,
    /// The longest wait for the answer of a tally.
    pub(super) longest_call: Duration,
    /// The process of each caller whose waits count, until it has its last answer.
    pub(super) callers: Vec<Place>,
}

impl Durable for Tally {
    const KIND: &str = "tally";
    const PURE: bool = true;
    type Message = ();
    type Answer = ();

    async fn handle(&mut self, (): (), turn: &mut Turn<Self>) -> Result<(), Failure> {
        self.0.push(turn.system().name().into());
        self.0.dedup();
        Ok(())
    }
}

impl Durable for Job {
    const KIND: &str = "job";
    type Message = ();
    type Answer = ();

    async fn handle(&mut self, (): (), turn: &mut Turn<Self>) -> Result<(), Failure> {
        let host = turn.resource::<Host>()?;
        let effects = host.oracle::<Effects>();
        for step in 0..20 {
            let follows_another = effects.lock().add(turn.key(), &host);
            if follows_another && step > 0 {
                effects.lock().overlap =
                    Some(format!("job {} runs on {} and elsewhere", turn.key(), host.name()));
            }
            sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    }
}

impl Effects {
    /// Records an effect. Returns whether the previous one came from another machine.
    fn add(&mut self, key: &str, host: &Host) -> bool {
        let Some((machine, at)) = self.last.insert(key.into(), (host.number(), host.now())) else {
            return false;
        };
        self.longest_gap = self.longest_gap.max(host.now() - at);
        machine != host.number()
    }

    pub(super) fn are_apart(&self) -> Result<(), String> {
        self.overlap.clone().map_or(Ok(()), Err)
    }
}

/// Checks that no two nodes take a shard from each other again and again.
pub(super) fn no_fight(snapshot: &Snapshot<'_>) -> Result<(), String> {
    match snapshot.durable::<Tally>().states.iter().find(|(_, it)| it.0.len() > HOLDERS_MAX) {
        Some((key, Tally(holders))) => Err(format!("tally {key} has had the holders {holders:?}")),
        None => Ok(()),
    }
}
