//! The invariant `raft`: the promises of the consensus algorithm.

use std::collections::{BTreeMap, BTreeSet};

use umbel_ownership::__private::quorum::Progress;
use umbel_ownership::grants::Command;

/// A distance between two indices that no run reaches by commands.
const LEAP: u64 = 1 << 32;

/// Everything that the voters and the copies of the table have shown.
#[derive(Default)]
pub(crate) struct Raft {
    /// The leader of each term.
    leaders: BTreeMap<u64, u64>,
    /// The terms of committed entries, by their indices.
    committed: BTreeMap<u64, u64>,
    /// The highest index that each voter has applied.
    applied: BTreeMap<u64, Option<u64>>,
    commands: BTreeMap<u64, Command>,
}

impl Raft {
    /// Returns the index of the newest command.
    pub(crate) fn index(&self) -> u64 {
        self.commands.last_key_value().map_or(0, |(index, _)| *index)
    }

    /// Returns the number of sessions whose end has begun.
    /// The return of a log that went back counts as one. It ends all sessions, and shows only as a leap.
    pub(super) fn ended_sessions(&self) -> usize {
        let end = |it: &Command| match it {
            Command::Drain { session }
            | Command::Close { session }
            | Command::Expire { session, .. } => Some(*session),
            _ => None,
        };
        let steps = self.commands.keys().zip(self.commands.keys().skip(1));
        let leaps = steps.filter(|&(index, next)| next - index > LEAP).count();
        self.commands.values().filter_map(end).collect::<BTreeSet<_>>().len() + leaps
    }

    /// Checks that all nodes apply the same command at one index.
    pub(crate) fn applies(&mut self, index: u64, command: &Command) -> Result<(), String> {
        match self.commands.entry(index).or_insert_with(|| command.clone()) {
            first if first == command => Ok(()),
            first => Err(format!("command {index} is both {first:?} and {command:?}")),
        }
    }

    pub(crate) fn voter(
        &mut self,
        Progress { voter, leads, last, applied }: Progress,
    ) -> Result<(), String> {
        let highest = self.applied.entry(voter).or_default();
        if last < *highest {
            return Err(format!(
                "voter {voter:x} has applied entry {highest:?}, but its log ends at {last:?}"
            ));
        }
        if let Some((index, term)) = applied {
            *highest = Some(index).max(*highest);
            if *self.committed.entry(index).or_insert(term) != term {
                return Err(format!("entry {index} is committed in two terms"));
            }
        }
        let Some(term) = leads else { return Ok(()) };
        if *self.leaders.entry(term).or_insert(voter) != voter {
            return Err(format!("term {term} has two leaders"));
        }
        // An entry of an earlier term may also have been committed by a later leader.
        let is_newest = self.leaders.keys().all(|other| *other <= term);
        match self.committed.last_key_value() {
            Some((index, of)) if is_newest && *of < term && last < Some(*index) => {
                Err(format!("the leader of term {term} lacks the committed entry {index}"))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_broken_promise_is_found() {
        let first = Progress { voter: 1, leads: Some(1), last: Some(5), applied: Some((5, 1)) };
        for (voter, leads, last, applied, holds) in [
            (2, Some(2), 6, Some((5, 1)), true),
            (2, Some(1), 6, None, false),
            (2, Some(2), 4, None, false),
            (2, None, 6, Some((5, 2)), false),
            (1, None, 4, None, false),
        ] {
            let mut raft = Raft::default();
            assert_eq!(raft.voter(first), Ok(()));
            assert_eq!(
                raft.voter(Progress { voter, leads, last: Some(last), applied }).is_ok(),
                holds
            );
        }
        let mut raft = Raft::default();
        let holds = [1, 1, 2].map(|group| raft.applies(1, &Command::Lead { group }).is_ok());
        assert_eq!(holds, [true, true, false]);
    }
}
