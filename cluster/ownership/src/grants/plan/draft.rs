//! The choice of a node for each row, in one step of the plan.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use umbel_cluster::protocol::NodeName;

use crate::grants::command::Command;
use crate::grants::fitness::Verdicts;
use crate::grants::row::{Grant, Key, Kind, Purpose, Restart, Row, SessionId};
use crate::grants::table::Grants;

/// Maximum number of concurrent moves for rebalancing, in the cluster and at one node.
const MOVES_MAX: (usize, usize) = (32, 8);
/// Maximum number of concurrent moves from a node that leaves. It has a deadline to meet, and each
/// batch waits for the disks of the voters twice.
const EVACUATIONS_MAX: usize = 128;
/// Maximum number of rows that one step assigns.
const ASSIGNMENTS_MAX: usize = 512;
/// The multiple of an even share up to which a node is preferred for its version. In a rollback the
/// newest nodes are the next to stop, and the last of them would otherwise hold everything.
const SHARES_MAX: usize = 2;

/// The table as it will be when all moves and the commands so far are complete.
pub(super) struct Draft<'a> {
    nodes: BTreeMap<SessionId, Node<'a>>,
    verdicts: &'a Verdicts,
    /// The number of moves in progress.
    moves: usize,
    pub(super) commands: Vec<Command>,
}

/// The node of a session.
struct Node<'a> {
    name: &'a NodeName,
    version: Vec<u64>,
    is_late: bool,
    /// The number of its rows that are not shards.
    names: usize,
    /// The number of moves in progress from or to it.
    moves: usize,
}

/// Rows that are spread evenly among themselves: those of one kind, role and restart type.
pub(super) struct Pool<'a> {
    pub(super) kind: &'a Kind,
    /// Never empty.
    rows: Vec<(&'a Key, &'a Row)>,
    /// The number of rows of each session that can get more.
    loads: BTreeMap<SessionId, usize>,
    /// The sessions that have withdrawn their offer of the kind, or that give way to others.
    pub(super) withdrawn: BTreeSet<SessionId>,
    /// True if a session that could get rows is not responsive.
    lacks_candidate: bool,
}

impl<'a> Draft<'a> {
    /// Returns the draft and its pools. Names come first, because one of them is a whole service.
    pub(super) fn new(
        table: &'a Grants,
        responsive: &BTreeSet<SessionId>,
        late: &BTreeSet<SessionId>,
        verdicts: &'a Verdicts,
    ) -> (Self, Vec<Pool<'a>>) {
        let nodes = table.sessions().iter().map(|(id, it)| {
            let name = &it.enrolment.node.name;
            let is_late = late.contains(id);
            (*id, Node { name, version: it.version(), is_late, names: 0, moves: 0 })
        });
        let mut draft = Self { nodes: nodes.collect(), verdicts, moves: 0, commands: Vec::new() };
        table.moves().for_each(|(_, it)| draft.count_move(it.session, it.destination()));
        let mut pools = BTreeMap::new();
        let withdrawing = table.withdrawing();
        for (key, row) in table.rows().iter().filter(|(key, _)| !key.is_reserved()) {
            let holder = row.grant.map(|grant| grant.destination());
            if let Some(node) = holder.and_then(|id| draft.nodes.get_mut(&id)) {
                node.names += usize::from(key.shard.is_none());
            }
            let Purpose::Placed { kind, .. } = &row.purpose else { continue };
            let is_permanent = row.policy.restart == Restart::Permanent;
            let pool = pools.entry((kind, &row.policy.role, is_permanent)).or_insert_with(|| {
                let mut withdrawn: BTreeSet<_> = withdrawing
                    .iter()
                    .copied()
                    .filter(|id| table.has_withdrawn(*id, kind))
                    .collect();
                let sessions = table.sessions().iter().filter(|(id, _)| !withdrawn.contains(id));
                let takers = sessions.filter(|(_, it)| it.accepts(row)).map(|(id, _)| *id);
                let (mut unfit, mut takers): (Vec<_>, Vec<_>) =
                    takers.partition(|id| verdicts.excludes(*id, row));
                if takers.is_empty() {
                    takers.append(&mut unfit);
                }
                withdrawn.extend(unfit);
                let candidates = takers.iter().filter(|id| responsive.contains(id));
                let loads: BTreeMap<_, _> = candidates.map(|id| (*id, 0)).collect();
                let lacks_candidate = loads.len() < takers.len();
                Pool { kind, rows: Vec::new(), loads, withdrawn, lacks_candidate }
            });
            pool.rows.push((key, row));
            if let Some(load) = holder.and_then(|id| pool.loads.get_mut(&id)) {
                *load += 1;
            }
        }
        (draft, pools.into_values().collect())
    }

    /// Assigns the rows that have no holder, and moves those of sessions that are `leaving` or have withdrawn.
    pub(super) fn place(
        &mut self,
        pool: &mut Pool<'a>,
        leaving: &BTreeSet<SessionId>,
        is_delayed: impl Fn(&Key) -> bool,
    ) {
        for (key, row) in pool.rows.clone() {
            let may_assign = self.commands.len() < ASSIGNMENTS_MAX && !is_delayed(key);
            let is_due = row.grant.map_or(may_assign, |grant| {
                (leaving.contains(&grant.session) || pool.withdrawn.contains(&grant.session))
                    && can_move(row, grant)
                    && self.nodes[&grant.session].moves < EVACUATIONS_MAX
            });
            if is_due && let Some(to) = self.best(pool, key, row) {
                self.give(pool, key, row.grant, to);
            }
        }
    }

    /// Moves rows from the nodes with the greatest load, where that lowers it.
    pub(super) fn rebalance(&mut self, pool: &mut Pool<'a>, is_open: impl Fn(&NodeName) -> bool) {
        let loads = pool.loads.values();
        if loads.clone().min().zip(loads.max()).is_none_or(|(least, most)| least + 1 >= *most) {
            return;
        }
        let is_target = |id: &SessionId| !self.nodes[id].is_late && is_open(self.nodes[id].name);
        let targets = pool.loads.keys().copied().filter(is_target).collect();
        for (key, row) in pool.rows.clone() {
            if let Some(to) = self.relief(pool, key, row, &targets) {
                self.give(pool, key, row.grant, to);
            }
        }
    }

    /// Returns the session for a row: one that its holder reaches, then not where it has just failed, then not a late one,
    /// then the newest version unless it has too many, then the lowest load.
    fn best(&self, pool: &Pool<'a>, key: &Key, row: &Row) -> Option<SessionId> {
        let load_max = pool.load_max(1);
        let ranks = pool.loads.iter().map(|(id, load)| {
            let Node { name, version, is_late, names, .. } = &self.nodes[id];
            let has_failed = row.failed_on.as_ref() == Some(name);
            let names = if key.shard.is_none() { *names } else { 0 };
            let is_cut = row.grant.is_some_and(|it| !self.verdicts.are_linked(it.session, *id));
            (is_cut, has_failed, *is_late, *load >= load_max, Reverse(version), *load, names, *id)
        });
        // A move without a link loses the states, so it waits while another session may return.
        ranks.min().filter(|(is_cut, ..)| !(*is_cut && pool.lacks_candidate)).map(|(.., id)| id)
    }

    /// Returns the session to which a row moves for balance, if it does.
    fn relief(
        &self,
        pool: &Pool<'a>,
        key: &Key,
        row: &Row,
        targets: &BTreeSet<SessionId>,
    ) -> Option<SessionId> {
        let has_room = |id| self.moves < MOVES_MAX.0 && self.nodes[&id].moves < MOVES_MAX.1;
        let grant = row.grant.filter(|grant| can_move(row, *grant) && has_room(grant.session))?;
        let (holder, load) = (&self.nodes[&grant.session], *pool.loads.get(&grant.session)?);
        // A move restarts an actor. So it moves only to a node that has joined since its start, and
        // not whenever other actors end.
        let first = SessionId(if key.shard.is_none() { grant.epoch } else { 0 });
        let is_linked = |id: &&SessionId| self.verdicts.are_linked(grant.session, **id);
        let mut targets = targets.range(first..).filter(is_linked).peekable();
        targets.peek()?;
        // In an upgrade, older nodes are the next to stop.
        let has_too_many = load > pool.load_max(0);
        let counts = |id: &SessionId| has_too_many || self.nodes[id].version >= holder.version;
        let (least, to) = targets.filter(|id| counts(id)).map(|id| (pool.loads[id], *id)).min()?;
        let is_fullest = pool.loads.iter().all(|(id, other)| *other <= load || !counts(id));
        (is_fullest && least + 1 < load && has_room(to)).then_some(to)
    }

    /// Assigns a row, or begins its move if it has a grant.
    fn give(&mut self, pool: &mut Pool<'a>, key: &Key, grant: Option<Grant>, to: SessionId) {
        let names = usize::from(key.shard.is_none());
        pool.loads.entry(to).and_modify(|load| *load += 1);
        self.nodes.entry(to).and_modify(|node| node.names += names);
        let Some(Grant { session, epoch, .. }) = grant else {
            return self.commands.push(Command::Assign { key: key.clone(), session: to });
        };
        pool.loads.entry(session).and_modify(|load| *load -= 1);
        self.nodes.entry(session).and_modify(|node| node.names -= names);
        self.count_move(session, to);
        self.commands.push(Command::Move { key: key.clone(), epoch, to });
    }

    fn count_move(&mut self, from: SessionId, to: SessionId) {
        self.moves += 1;
        for end in BTreeSet::from([from, to]) {
            self.nodes.entry(end).and_modify(|node| node.moves += 1);
        }
    }
}

impl Pool<'_> {
    /// Returns whether the rows move when their loads are uneven. A job that ends by itself does not.
    pub(super) fn is_balanced_by_moves(&self) -> bool {
        !matches!(self.kind, Kind::Singleton(_))
            && self.rows[0].1.policy.restart == Restart::Permanent
    }

    /// Returns the index at which the first row was created.
    pub(super) fn created(&self) -> u64 {
        self.rows[0].1.created
    }

    pub(super) fn is_unplaced(&self) -> bool {
        self.rows.iter().all(|(_, row)| row.grant.is_none())
    }

    /// Returns whether a row lacks a holder, and there are candidates, which all fulfil a condition.
    pub(super) fn is_vacant_among(&self, condition: impl Fn(SessionId) -> bool) -> bool {
        !self.loads.is_empty()
            && self.loads.keys().copied().all(condition)
            && self.rows.iter().any(|(_, row)| row.grant.is_none())
    }

    pub(super) fn has_candidate(&self, session: SessionId) -> bool {
        self.loads.contains_key(&session)
    }

    /// Returns the nodes on which rows have failed that do not run again yet.
    pub(super) fn failures(&self) -> impl Iterator<Item = &NodeName> {
        self.rows.iter().filter_map(|(_, row)| row.failed_on.as_ref())
    }

    /// Returns the greatest load that a version justifies, after `more` rows have been added.
    fn load_max(&self, more: usize) -> usize {
        let rows = self.loads.values().sum::<usize>() + more;
        (SHARES_MAX * rows).div_ceil(self.loads.len().max(1))
    }
}

fn can_move(row: &Row, grant: Grant) -> bool {
    row.outlives_its_node() && grant.actor.is_some() && grant.moving.is_none()
}
