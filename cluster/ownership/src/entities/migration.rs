//! The decisions in the move of a shard's entities. This machine is pure: a
//! [departure](super::departure) carries its steps out.

use std::mem::take;

use super::key::AnyKey;
use super::snapshot::{Codec, Record, Snapshot};

/// The move of the entities of one shard. It takes all entities first, and then returns its steps.
pub(super) struct Migration {
    codec: Codec,
    records: Vec<Vec<u8>>,
    /// Number of records that have a snapshot.
    ahead: usize,
    has_late: bool,
    phase: Phase,
}

/// The way in which an entity moves that has finished its last turn.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Way {
    /// The entity has nothing to take along.
    Nothing,
    Ahead,
    /// The snapshot needs a link to be encoded, so the entity follows its shard.
    Late,
}

/// An action of the previous holder.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Send the records, which move so many entities.
    SendRecords { records: Vec<Vec<u8>>, entities: usize },
    /// Take a loan. With it, the late entities follow in the background.
    Borrow,
    /// End the late entities here, before the shard is released.
    Abandon,
    /// Release the shard.
    Release { has_records: bool },
}

/// The step that is in progress.
#[derive(Clone, Copy)]
enum Phase {
    Records,
    Loan,
    Last { has_records: bool },
}

impl Migration {
    pub(super) fn new(codec: Codec) -> Self {
        Self { codec, records: Vec::new(), ahead: 0, has_late: false, phase: Phase::Records }
    }

    /// Adds a start or a stop that the store of keys lacks.
    pub(super) fn add_unsaved(&mut self, key: &dyn AnyKey, runs: bool) {
        self.records.extend(self.codec.encode(Record::Unsaved(key, runs)));
    }

    /// Adds an entity that is in a turn, or that has a queue.
    pub(super) fn add_late(&mut self, key: &dyn AnyKey) {
        self.records.extend(self.codec.encode(Record::Late(key)));
        self.has_late = true;
    }

    /// Adds an entity that has finished its last turn.
    pub(super) fn add(&mut self, key: &dyn AnyKey, snapshot: &Snapshot) -> Way {
        if snapshot.is_empty() {
            Way::Nothing
        } else if let Some(record) = self.codec.encode(Record::Entity(key, snapshot)) {
            self.records.push(record);
            self.ahead += 1;
            Way::Ahead
        } else {
            self.add_late(key);
            Way::Late
        }
    }

    pub(super) fn first_step(&mut self) -> Step {
        Step::SendRecords { records: take(&mut self.records), entities: self.ahead }
    }

    /// Returns the step that follows the success or the failure of the last one.
    pub(super) fn next_step(&mut self, has_succeeded: bool) -> Step {
        let release = |has_records| (Phase::Last { has_records }, Step::Release { has_records });
        let abandon = |has_records| (Phase::Last { has_records }, Step::Abandon);
        let (phase, step) = match self.phase {
            Phase::Records if !self.has_late => release(has_succeeded),
            Phase::Records if has_succeeded => (Phase::Loan, Step::Borrow),
            // Without the records, the next holder would start a late entity a second time.
            Phase::Records => abandon(false),
            Phase::Loan if has_succeeded => release(true),
            Phase::Loan => abandon(true),
            Phase::Last { has_records } => release(has_records),
        };
        self.phase = phase;
        step
    }
}

#[cfg(test)]
mod tests;
