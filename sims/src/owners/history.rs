//! The invariants of ownership. They judge events in the order of the world's clock.

use std::collections::BTreeMap;

pub(super) const INVARIANTS: [&str; 8] = [
    "one-holder",
    "epochs-grow",
    "fenced",
    "names-linearizable",
    "order-kept",
    "returns",
    "nothing-lost",
    "moves-end",
];

/// A process: its machine, and its number there.
pub(super) type Process = (usize, u32);

/// Everything that the owned actors and their callers have observed.
#[derive(Default)]
pub(super) struct History {
    /// The newest epoch under which each name or entity has acted.
    acted: BTreeMap<String, (u64, Process)>,
    known: BTreeMap<String, Known>,
    /// The newest epoch of each name whose message has reached the client.
    applied: BTreeMap<String, u64>,
    /// The newest number that each entity has received from each sender.
    received: BTreeMap<(u64, Process), u64>,
    /// Number of messages to entities that were accepted.
    pub(super) sent: u64,
    violations: BTreeMap<&'static str, String>,
}

/// The facts about a name that completed operations have shown. Epochs order the states of a name,
/// so a history is linearizable if no operation returns an older state than was known at its start.
#[derive(Clone, Copy, Default)]
pub(super) struct Known {
    granted: u64,
    released: u64,
}

impl History {
    pub(super) fn holds(&self, invariant: &str) -> Result<(), String> {
        self.violations.get(invariant).cloned().map_or(Ok(()), Err)
    }

    pub(super) fn report(&mut self, invariant: &'static str, what: String) {
        self.violations.entry(invariant).or_insert(what);
    }

    pub(super) fn acts(&mut self, name: &str, epoch: u64, process: Process) {
        match self.acted.insert(name.to_owned(), (epoch, process)) {
            Some((newest, _)) if epoch < newest => {
                self.report(
                    "one-holder",
                    format!("{name} acts under epoch {epoch}, after {newest}"),
                );
            }
            Some((newest, other)) if epoch == newest && other != process => {
                self.report(
                    "epochs-grow",
                    format!("{other:?} and {process:?} hold epoch {epoch} of {name}"),
                );
            }
            _ => self.found(name, self.known(name), Some(epoch)),
        }
    }

    pub(super) fn known(&self, name: &str) -> Known {
        self.known.get(name).copied().unwrap_or_default()
    }

    /// Records the epoch that an operation has found, or that the name was free. `before` was known
    /// at its start.
    pub(super) fn found(&mut self, name: &str, before: Known, epoch: Option<u64>) {
        let known = self.known.entry(name.to_owned()).or_default();
        match epoch {
            None => known.released = known.released.max(before.granted),
            Some(epoch) if epoch < before.granted || epoch <= before.released => {
                self.report(
                    "names-linearizable",
                    format!("{name} has epoch {epoch} after its end"),
                );
            }
            Some(epoch) => known.granted = known.granted.max(epoch),
        }
    }

    pub(super) fn applies(&mut self, name: String, epoch: u64) {
        if let Some(newest) = self.applied.insert(name.clone(), epoch).filter(|it| *it > epoch) {
            self.report(
                "fenced",
                format!("a message of epoch {epoch} of {name} follows one of {newest}"),
            );
        }
    }

    pub(super) fn receives(&mut self, key: u64, sender: Process, number: u64) {
        if let Some(newest) = self.received.insert((key, sender), number).filter(|it| *it >= number)
        {
            self.report(
                "order-kept",
                format!("entity {key} gets {number} of {sender:?} after {newest}"),
            );
        }
    }
}
