//! The invariants of ownership that must hold at every moment.

use std::collections::{BTreeMap, BTreeSet};

use super::application::{LOCK, RESTARTS};
use super::raft::Raft;
use super::{Event, Process};

pub(super) const INVARIANTS: [&str; 14] = [
    "one-holder",
    "epochs-grow",
    "fenced",
    "names-linearizable",
    "entity-once",
    "order-kept",
    "returns",
    "nothing-lost",
    "moves-end",
    "remembered",
    "policy",
    "understood",
    "raft",
    "bounds",
];

/// The judge of the events of all processes. It must get them in the order in which they happened.
#[derive(Default)]
pub(crate) struct History {
    /// The newest epoch under which each name or entity has acted.
    acted: BTreeMap<String, (u64, Process)>,
    /// With real processes, the tenures that have acted once after their end.
    excused: Option<BTreeSet<(String, u64)>>,
    lock: Known,
    /// The facts at the start of the operation that each process has in progress.
    invoked: BTreeMap<Process, Known>,
    /// The newest epoch of each name whose message has reached each process.
    effects: BTreeMap<(Process, String), u64>,
    /// The newest number that each entity has received from each sender.
    received: BTreeMap<(u64, Process), u64>,
    /// The epoch and the state of each entity.
    totals: BTreeMap<u64, (u64, u64)>,
    /// The epochs under which actors have failed to start.
    pub(super) failures: BTreeMap<String, BTreeSet<u64>>,
    pub(super) raft: Raft,
    /// Number of open sessions.
    pub(super) sessions: usize,
    /// Number of messages to entities that were accepted.
    pub(super) sent: u64,
    /// The first loss of an entity's state.
    pub(super) lost: Option<String>,
    pub(crate) violations: BTreeMap<&'static str, String>,
}

/// The facts about a name that completed operations have shown. Epochs order the states of a name,
/// so a history is linearizable if no operation returns an older state than was known at its start.
#[derive(Clone, Copy, Default)]
struct Known {
    granted: u64,
    released: u64,
}

impl Known {
    fn has_ended(self, epoch: u64) -> bool {
        epoch < self.granted || epoch <= self.released
    }
}

impl History {
    /// Creates the judge of real processes. One can be paused in the middle of a handler, so each
    /// tenure may finish one message after its end.
    #[cfg(unix)]
    pub(crate) fn of_processes() -> Self {
        Self { excused: Some(BTreeSet::new()), ..Self::default() }
    }

    pub(super) fn holds(&self, invariant: &str) -> Result<(), String> {
        self.violations.get(invariant).cloned().map_or(Ok(()), Err)
    }

    pub(super) fn report(&mut self, invariant: &'static str, what: String) {
        self.violations.entry(invariant).or_insert(what);
    }

    pub(crate) fn hear(&mut self, process: Process, event: Event) {
        match event {
            Event::Acts { name, epoch } if name == LOCK && self.lock.has_ended(epoch) => {
                let is_replaced = epoch < self.lock.granted;
                self.acts_late(
                    if is_replaced { "one-holder" } else { "names-linearizable" },
                    name,
                    epoch,
                );
            }
            Event::Acts { name, epoch } => {
                if name == LOCK {
                    self.lock.granted = epoch;
                }
                self.acts("one-holder", name, epoch, process);
            }
            Event::Counts { key, epoch, total, sender, number } => {
                if self.acts("entity-once", format!("entity {key}"), epoch, process) {
                    self.counts(key, epoch, total);
                    self.receives(key, sender, number);
                }
            }
            Event::Sent => self.sent += 1,
            Event::Effect { name, epoch } => {
                if self.effects.insert((process, name.clone()), epoch) > Some(epoch) {
                    self.report(
                        "fenced",
                        format!("a message of epoch {epoch} of {name} follows a later one"),
                    );
                }
            }
            Event::Invoked => drop(self.invoked.insert(process, self.lock)),
            Event::Returned(epoch) => self.returned(process, epoch),
            Event::Fails { name, epoch } => self.fails(&name, epoch),
            Event::Applied { index, command: None, .. } => {
                self.report("understood", format!("{process:?} cannot read command {index}"));
            }
            Event::Applied { index, command: Some(command), sessions } => {
                if index > self.raft.index() {
                    self.sessions = sessions;
                }
                self.raft.applies(index, &command).unwrap_or_else(|why| self.report("raft", why));
            }
            Event::Voter(progress) => {
                self.raft.voter(progress).unwrap_or_else(|why| self.report("raft", why))
            }
            Event::Note(_) => {}
        }
    }

    /// Records an act. Returns whether its epoch is the newest.
    fn acts(
        &mut self,
        invariant: &'static str,
        name: String,
        epoch: u64,
        process: Process,
    ) -> bool {
        let (newest, holder) = self.acted.get(&name).copied().unwrap_or((epoch, process));
        if epoch < newest {
            self.acts_late(invariant, name, epoch);
        } else if epoch == newest && holder != process {
            self.report(
                "epochs-grow",
                format!("{holder:?} and {process:?} hold epoch {epoch} of {name}"),
            );
        } else {
            self.acted.insert(name, (epoch, process));
        }
        epoch >= newest
    }

    fn acts_late(&mut self, invariant: &'static str, name: String, epoch: u64) {
        let what = format!("{name} acts under epoch {epoch} after its end");
        if !self.excused.as_mut().is_some_and(|excused| excused.insert((name, epoch))) {
            self.report(invariant, what);
        }
    }

    fn returned(&mut self, process: Process, epoch: Option<u64>) {
        let before = self.invoked.remove(&process).unwrap_or_default();
        match epoch {
            None => self.lock.released = self.lock.released.max(before.granted),
            Some(epoch) if before.has_ended(epoch) => {
                self.report(
                    "names-linearizable",
                    format!("{LOCK} has epoch {epoch} after its end"),
                );
            }
            Some(epoch) => self.lock.granted = self.lock.granted.max(epoch),
        }
    }

    fn counts(&mut self, key: u64, epoch: u64, total: u64) {
        let (before, expected) = self.totals.insert(key, (epoch, total + 1)).unwrap_or_default();
        if total < expected {
            self.lost.get_or_insert_with(|| format!("entity {key} has lost its state"));
        }
        // A new holder has the whole state, or none.
        if total != expected && (epoch == before || total != 0) {
            self.report(
                "entity-once",
                format!("entity {key} has counted {total} of {expected} messages"),
            );
        }
    }

    fn receives(&mut self, key: u64, sender: Process, number: u64) {
        if let Some(newest) = self.received.insert((key, sender), number).filter(|it| *it >= number)
        {
            self.report(
                "order-kept",
                format!("entity {key} gets {number} of {sender:?} after {newest}"),
            );
        }
    }

    fn fails(&mut self, name: &str, epoch: u64) {
        let epochs = self.failures.entry(name.to_owned()).or_default();
        epochs.insert(epoch);
        // A tenure that ends with its node does not count.
        let restarts = (epochs.len() - 1).saturating_sub(self.raft.ended_sessions());
        if restarts > RESTARTS as usize {
            self.report("policy", format!("{name} is restarted {restarts} times"));
        }
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn a_real_process_may_finish_one_message_after_its_tenure_but_not_two() {
        let mut history = History::of_processes();
        let holds = [1, 2, 1, 2, 1].map(|epoch| {
            history.hear((0, epoch as u32), Event::Acts { name: "x".to_owned(), epoch });
            history.holds("one-holder").is_ok()
        });
        assert_eq!(holds, [true, true, true, true, false]);
    }
}
