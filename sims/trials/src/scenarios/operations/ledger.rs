//! The invariants of the scenario `operations`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::time::Duration;

use umbel_ownership::__private::quorum::Progress;
use umbel_ownership::grants::{Command, Grants};
use umbel_sims::__private::TrialHost;
use umbel_sims::Host;

use crate::scenarios::ownership::{KEEPS_STATES, Process, Raft};

pub(super) const INVARIANTS: [&str; 10] = [
    "entity-once",
    "order-kept",
    "hooks-run",
    "one-group",
    "raft",
    "losses-reported",
    "nothing-lost",
    "keys-apart",
    "timers-move",
    "leaves-soon",
];

/// The invariant that is checked at the end, so that it hides no loss that follows from it.
pub(super) const LEAD_PASSES: &str = "lead-passes";

/// Maximum time for a leave. A node that waits in vain for something needs 15 s or more.
const LEAVES_WITHIN: Duration = Duration::from_secs(13);

/// A message: its sender, and the sender's number for it.
pub(super) type Id = (Process, u64);

/// Everything that the processes of a run have done.
#[derive(Default)]
pub(super) struct Ledger {
    lives: BTreeMap<u64, Life>,
    /// The newest number that each entity has received from each sender.
    received: BTreeMap<(u64, Process), u64>,
    /// The accepted messages, with their keys.
    accepted: BTreeMap<Id, u64>,
    /// The messages that were sent to an entity on the sender's own node, with its epoch.
    local: BTreeMap<Id, u64>,
    /// The messages whose turns have begun, and whether they have ended.
    handled: BTreeMap<Id, bool>,
    dead_letters: BTreeMap<Process, u64>,
    /// The entities whose timers have fired since the client last looked.
    pub(super) ticked: BTreeSet<u64>,
    /// The processes that have neither been killed nor lost their power.
    pub(super) survivors: BTreeSet<Process>,
    /// The epochs whose shards have begun a planned move.
    moved: BTreeSet<u64>,
    /// The time at which the voters last learned of a leave.
    drained_at: Duration,
    group: Option<u64>,
    /// The newest term, and its leader.
    leader: Option<(u64, Process)>,
    raft: Raft,
    violations: BTreeMap<&'static str, String>,
}

/// An entity, as its steps have shown it.
#[derive(Clone, Copy)]
struct Life {
    epoch: u64,
    process: Process,
    /// The number of turns that have ended since its start.
    total: u64,
    is_busy: bool,
}

/// The access of one process to the ledger.
pub(super) struct Entry<'a> {
    host: &'a Host,
    process: Process,
    pub(super) ledger: &'a mut Ledger,
}

impl Ledger {
    pub(super) fn of<T>(host: &Host, write: impl FnOnce(&mut Entry<'_>) -> T) -> T {
        let (process, ledger) = ((host.number(), host.life()), host.oracle::<Self>());
        write(&mut Entry { host, process, ledger: &mut ledger.lock() })
    }

    pub(super) fn holds(&self, invariant: &str) -> Result<(), String> {
        self.violations.get(invariant).cloned().map_or(Ok(()), Err)
    }

    /// Returns an accepted message whose turn has not ended, with its key.
    pub(super) fn outstanding(&self) -> Option<(&Id, &u64)> {
        self.accepted.iter().find(|(id, _)| self.handled.get(id) != Some(&true))
    }
}

impl Entry<'_> {
    /// Reports a violation that no fault excuses.
    pub(super) fn report(&mut self, invariant: &'static str, what: impl Display) {
        self.host.note(&what);
        self.ledger.violations.entry(invariant).or_insert_with(|| what.to_string());
    }

    /// Reports a violation, if everything so far was planned.
    pub(super) fn harmed(&mut self, invariant: &'static str, what: impl Display) {
        if !self.host.is_disturbed() {
            self.report(invariant, what);
        }
    }

    /// Records that an entity starts without a state.
    pub(super) fn starts(&mut self, key: u64, epoch: u64) {
        if self.ledger.lives.contains_key(&key) {
            // Only the story of an outage checks this.
            self.report(KEEPS_STATES, format!("entity {key} starts anew"));
        }
        match self.ledger.lives.get(&key) {
            Some(Life { is_busy: true, process, .. }) => {
                self.harmed(
                    "entity-once",
                    format!("entity {key} starts during its turn on {process:?}"),
                );
            }
            Some(_) => self.harmed("nothing-lost", format!("entity {key} has lost its state")),
            None => {}
        }
        self.steps(key, epoch, None, false);
    }

    /// Records that an entity with this total begins a turn.
    pub(super) fn begins(&mut self, key: u64, epoch: u64, total: u64, message: Option<Id>) {
        self.steps(key, epoch, Some(total), true);
        let Some(id @ (sender, number)) = message else { return };
        self.ledger.handled.insert(id, false);
        let newest = self.ledger.received.insert((key, sender), number);
        if let Some(newest) = newest.filter(|newest| *newest >= number) {
            self.report("order-kept", format!("entity {key} gets {id:?} after {newest}"));
        }
    }

    /// Records that an entity with this total ends a turn, and counts the turn.
    pub(super) fn ends(&mut self, key: u64, epoch: u64, total: u64, message: Option<Id>) {
        self.steps(key, epoch, Some(total), false);
        self.ledger.lives.entry(key).and_modify(|life| life.total += 1);
        self.ledger.handled.extend(message.map(|id| (id, true)));
    }

    /// Checks that an entity acts in its newest epoch, and with its newest state if it has one.
    fn steps(&mut self, key: u64, epoch: u64, total: Option<u64>, is_busy: bool) {
        let life = Life { epoch, process: self.process, total: total.unwrap_or(0), is_busy };
        let before = self.ledger.lives.insert(key, life).unwrap_or(life);
        if (epoch, life.process) != (before.epoch, before.process) {
            self.host.note(format_args!("entity {key} runs in epoch {epoch}"));
        }
        let what = if epoch < before.epoch {
            format!("acts in epoch {epoch} after epoch {}", before.epoch)
        } else if epoch == before.epoch && life.process != before.process {
            format!("runs on {:?} and {:?} in epoch {epoch}", before.process, life.process)
        } else if total.is_some_and(|total| total != before.total) {
            format!("has counted {} of {} turns", life.total, before.total)
        } else {
            return;
        };
        self.report("entity-once", format!("entity {key} {what}"));
    }

    /// Records that a tell has succeeded. The sender holds shards under the epochs `held`.
    pub(super) fn accepted(&mut self, key: u64, id: Id, held: &[u64]) {
        self.ledger.accepted.insert(id, key);
        let epoch = self.ledger.lives.get(&key).map(|life| life.epoch);
        self.ledger
            .local
            .extend(epoch.filter(|epoch| held.contains(epoch)).map(|epoch| (id, epoch)));
    }

    pub(super) fn dead_letters(&mut self, count: u64) {
        *self.ledger.dead_letters.entry(self.process).or_default() += count;
    }

    /// Checks the messages that never left their node, and whose turns never began. A link can lose
    /// others without a trace.
    pub(super) fn check_losses(&mut self) {
        let Ledger { local, handled, moved, survivors, dead_letters, .. } = &*self.ledger;
        let silent = survivors.iter().find_map(|process| {
            let sent = local.iter().filter(|((sender, _), _)| sender == process);
            let lost =
                sent.filter(|(id, epoch)| !handled.contains_key(id) && !moved.contains(epoch));
            let (lost, reported) = (lost.count() as u64, *dead_letters.get(process).unwrap_or(&0));
            (lost > reported)
                .then(|| format!("{process:?} has lost {lost} messages, and reported {reported}"))
        });
        silent.into_iter().for_each(|what| self.report("losses-reported", what));
    }

    /// Records that the node of this process has left.
    pub(super) fn left(&mut self) {
        let took = self.host.now() - self.ledger.drained_at;
        if took > LEAVES_WITHIN {
            self.harmed("leaves-soon", format!("{:?} has left after {took:?}", self.process));
        }
        if self.ledger.leader.is_some_and(|(_, leader)| leader == self.process) {
            self.harmed(LEAD_PASSES, format!("{:?} has left as the leader", self.process));
        }
    }

    pub(super) fn applied(&mut self, table: &Grants, command: &Command) {
        if table.index() > self.ledger.raft.index() {
            self.host.note(format_args!("{}: {command:?}", table.index()));
        }
        match command {
            Command::Move { epoch, .. } => _ = self.ledger.moved.insert(*epoch),
            Command::Drain { .. } => self.ledger.drained_at = self.host.now(),
            _ => {}
        }
        self.ledger.group = self.ledger.group.or(table.group());
        if table.group().is_some_and(|group| Some(group) != self.ledger.group) {
            self.report("one-group", format!("{:?} belongs to a second group", self.process));
        } else if let Err(why) = self.ledger.raft.applies(table.index(), command) {
            self.report("raft", why);
        }
    }

    pub(super) fn votes(&mut self, progress: Progress) {
        self.ledger.leader =
            self.ledger.leader.max(progress.leads.map(|term| (term, self.process)));
        self.ledger.raft.voter(progress).unwrap_or_else(|why| self.report("raft", why));
    }
}
