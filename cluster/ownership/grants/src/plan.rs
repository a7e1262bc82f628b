//! The placement of names and shards.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use umbel_protocol::NodeName;

use crate::command::Command;
use crate::grants::Grants;
use crate::row::{Grant, Key, Name, Row};
use crate::session::{Session, SessionId};

/// Time without a change of the nodes after which shards are rebalanced.
const CALM: Duration = Duration::from_secs(10);
/// Time for which no shard is rebalanced to a node on which one has failed.
const QUARANTINE: Duration = Duration::from_secs(600);
/// Maximum number of concurrent moves for rebalancing, in the cluster and at one node.
const MOVES_MAX: (usize, usize) = (8, 2);
/// Maximum number of concurrent moves from a node that leaves. It has a deadline to meet.
const EVACUATIONS_MAX: usize = 32;
/// Maximum number of rows that one step assigns.
const ASSIGNMENTS_MAX: usize = 512;

/// The leader's choice of a holder for each name and shard.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    responsive: BTreeSet<SessionId>,
    changed_at: Duration,
    failed_at: BTreeMap<NodeName, Duration>,
}

impl Plan {
    /// Returns the next assignments and moves. Call it again when they are decided. Only
    /// `responsive` sessions get new grants.
    pub fn step(
        &mut self,
        now: Duration,
        table: &Grants,
        responsive: &BTreeSet<SessionId>,
    ) -> Vec<Command> {
        if self.responsive != *responsive {
            (self.responsive, self.changed_at) = (responsive.clone(), now);
        }
        let mut draft = Draft::new(table, responsive);
        let rows = || table.rows().iter();
        // Names come first, because one of them is a whole service.
        let names = rows().filter(|(key, _)| key.shard.is_none());
        let shards = || rows().filter(|(key, _)| key.shard.is_some());
        for (key, row) in names.chain(shards()) {
            match row.grant {
                None => draft.assign(key, row),
                Some(grant) => draft.evacuate(key, row, grant),
            };
        }
        let is_calm = now.saturating_sub(self.changed_at) >= CALM
            && table.sessions().iter().all(|(id, it)| responsive.contains(id) && !it.is_leaving);
        self.failed_at.retain(|_, at| now.saturating_sub(*at) < QUARANTINE);
        self.failed_at.extend(shards().filter_map(|(_, row)| Some((row.failed_on.clone()?, now))));
        if is_calm && !table.is_balancing_paused() {
            draft
                .candidates
                .retain(|_, it| !self.failed_at.contains_key(&it.session.enrolment.node.name));
            for (key, row) in shards() {
                draft.rebalance(key, row);
            }
        }
        draft.commands
    }
}

/// A session that can get grants.
struct Candidate<'a> {
    session: &'a Session,
    version: Vec<u64>,
}

/// The table as it will be when all moves and the commands so far are complete.
struct Draft<'a> {
    table: &'a Grants,
    candidates: BTreeMap<SessionId, Candidate<'a>>,
    loads: BTreeMap<(Option<&'a Name>, SessionId), usize>,
    /// The source and the target of each move in progress.
    moves: Vec<[SessionId; 2]>,
    commands: Vec<Command>,
}

/// Returns the set within which a row is balanced: its type of entities, or all names.
fn pool(key: &Key) -> Option<&Name> {
    key.shard.map(|_| &key.name)
}

impl<'a> Draft<'a> {
    fn new(table: &'a Grants, responsive: &BTreeSet<SessionId>) -> Self {
        let sessions = table.sessions().iter().filter(|(id, _)| responsive.contains(id));
        let candidates = sessions
            .map(|(id, session)| (*id, Candidate { session, version: session.version() }))
            .collect();
        let (mut loads, mut moves) = (BTreeMap::new(), Vec::new());
        for (key, row) in table.rows() {
            let Some(grant) = row.grant else { continue };
            let holder = grant.moving.map_or(grant.session, |moving| moving.to);
            *loads.entry((pool(key), holder)).or_default() += 1;
            // A move lasts until the new holder has opened the row.
            if grant.moving.is_some() || (grant.follows.is_some() && grant.actor.is_none()) {
                moves.push([grant.session, holder]);
            }
        }
        Self { table, candidates, loads, moves, commands: Vec::new() }
    }

    fn assign(&mut self, key: &'a Key, row: &Row) -> Option<()> {
        (self.commands.len() < ASSIGNMENTS_MAX).then_some(())?;
        let session = self.best(key, row)?;
        *self.loads.entry((pool(key), session)).or_default() += 1;
        self.commands.push(Command::Assign { key: key.clone(), session });
        Some(())
    }

    fn evacuate(&mut self, key: &'a Key, row: &Row, grant: Grant) -> Option<()> {
        let is_due = can_move(row, grant)
            && self.table.sessions().get(&grant.session)?.is_leaving
            && self.moves_at(grant.session) < EVACUATIONS_MAX;
        let to = is_due.then(|| self.best(key, row))??;
        self.begin_move(key, grant, to);
        Some(())
    }

    /// Moves a shard from a node with the greatest load, if that lowers it.
    fn rebalance(&mut self, key: &'a Key, row: &Row) -> Option<()> {
        let has_room = |id| self.moves.len() < MOVES_MAX.0 && self.moves_at(id) < MOVES_MAX.1;
        let grant = row.grant.filter(|grant| can_move(row, *grant) && has_room(grant.session))?;
        let (holder, load) = (self.candidates.get(&grant.session)?, self.load(key, grant.session));
        // Older nodes are the next to stop.
        let targets = self.accepting(row).filter(|(_, it)| it.version >= holder.version);
        let loads = targets.map(|(id, _)| (self.load(key, id), id));
        let ((least, to), (most, _)) = loads.clone().min().zip(loads.max())?;
        (load == most && least + 1 < load && has_room(to)).then(|| self.begin_move(key, grant, to))
    }

    /// Returns the session for a row: not where it has just failed, then the newest version, then
    /// the lowest load.
    fn best(&self, key: &'a Key, row: &Row) -> Option<SessionId> {
        let ranks = self.accepting(row).map(|(id, it)| {
            let has_failed = row.failed_on.as_ref() == Some(&it.session.enrolment.node.name);
            (has_failed, Reverse(&it.version), self.load(key, id), id)
        });
        ranks.min().map(|(.., id)| id)
    }

    fn accepting(&self, row: &Row) -> impl Iterator<Item = (SessionId, &Candidate<'a>)> + Clone {
        self.candidates.iter().filter(|(_, it)| it.session.accepts(row)).map(|(id, it)| (*id, it))
    }

    fn begin_move(&mut self, key: &'a Key, grant: Grant, to: SessionId) {
        self.loads.entry((pool(key), grant.session)).and_modify(|load| *load -= 1);
        *self.loads.entry((pool(key), to)).or_default() += 1;
        self.moves.push([grant.session, to]);
        self.commands.push(Command::Move { key: key.clone(), epoch: grant.epoch, to });
    }

    fn load(&self, key: &'a Key, session: SessionId) -> usize {
        self.loads.get(&(pool(key), session)).copied().unwrap_or(0)
    }

    fn moves_at(&self, session: SessionId) -> usize {
        self.moves.iter().filter(|ends| ends.contains(&session)).count()
    }
}

fn can_move(row: &Row, grant: Grant) -> bool {
    row.outlives_its_node() && grant.actor.is_some() && grant.moving.is_none()
}
