//! The check that all nodes with one type of entities have the same database.
//!
//! Before a node offers the type in a session, it writes a random *mark* to its database, and asks the other
//! nodes to look for it in theirs. A stored identity would not do: a copy of a database has it too, and a
//! restore can remove it.

mod verdict;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, poll_fn};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use umbel_actors::Backoff;
use umbel_grants::{Command, CommandV2, Key, Kind, Refusal, SessionId};
use umbel_protocol::NodeName;

use self::verdict::Verdict;
use crate::clean_up::on_drop;
use crate::error::{NotOffered, OwnershipError};
use crate::holding::shared::Shared;
use crate::log::shared::LogError;
use crate::table::packet::{Lookup, Packet, Path, Report, Stage};
use crate::table::replicated::AnyCommand;

/// The argument that [`OwnershipError::Invalid`] names if the check has failed.
pub const DATABASE: &str = "database";

/// Time after which a call of the database counts as failed.
const CALL_TIMEOUT: Duration = Duration::from_secs(4);

/// Time after which the answer to a lookup counts as lost.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// The pauses after attempts that have proved nothing.
const PAUSES: Backoff = Backoff::exponential(Duration::from_millis(20), Duration::from_millis(500));

/// Maximum number of lookups in progress. As many again wait, and the senders of further ones try again.
const LOOKUPS_MAX: usize = 1024;

/// The place for marks in a database.
pub trait Marks: Send + Sync + 'static {
    /// Stores a mark. It may replace any other one.
    fn write(&self, mark: i64) -> BoxFuture<'_, Result<(), LogError>>;

    /// Returns whether the database has a mark.
    fn has(&self, mark: i64) -> BoxFuture<'_, Result<bool, LogError>>;

    /// Returns whether any node has held a shard of the type in this database.
    fn is_used(&self) -> BoxFuture<'_, Result<bool, LogError>>;

    /// Returns whether the database alone makes a former holder harmless, so that the shards need no lease.
    fn is_revocable(&self) -> bool;

    /// Returns the address of the database's handle. Marks with the same address need no comparison.
    fn address(&self) -> usize;
}

/// The database of a type of entities, and this node's progress with its check.
pub(crate) struct Database {
    pub(crate) marks: Box<dyn Marks>,
    own: Mutex<Report>,
    /// The reason why the last check has refused this node.
    pub(crate) refusal: Mutex<Option<String>>,
    /// Held during a check, because a node reports only one stage.
    checking: tokio::sync::Mutex<()>,
}

/// Sets the database of the entities that this node declares next under a name.
pub(crate) fn require(shared: &Shared, name: &str, marks: Box<dyn Marks>) {
    let runners = &mut shared.state.lock().runners;
    // A second declaration keeps the first runner.
    let is_declared = |kind: &Kind| matches!(kind, Kind::Entities(it, _) if it.as_str() == name);
    if !runners.offered.keys().any(is_declared) {
        let (own, refusal, checking) = Default::default();
        runners
            .databases
            .insert(name.to_owned(), Arc::new(Database { marks, own, refusal, checking }));
    }
}

impl Shared {
    pub(crate) fn database(&self, kind: &Kind) -> Option<Arc<Database>> {
        let Kind::Entities(name, _) = kind else { return None };
        self.state.lock().runners.databases.get(name.as_str()).cloned()
    }
}

impl Database {
    /// Forgets the check of a session that has ended.
    pub(crate) fn reset(&self) {
        self.own.lock().stage = Stage::Idle;
    }

    /// Returns whether a read succeeds.
    pub(crate) async fn answers(&self) -> bool {
        matches!(in_time(self.marks.has(0)).await, Ok(Some(_)))
    }

    /// Returns when it is proved whether the other nodes share this database, or when the session has ended.
    pub(crate) async fn check(
        &self,
        shared: &Shared,
        session: SessionId,
        kind: &Kind,
    ) -> Result<(), NotOffered> {
        let _checking = self.checking.lock().await;
        let attempts = async {
            if self.refusal.lock().is_some() {
                self.until_shared(shared, kind).await?;
            }
            self.until_used(shared, kind).await;
            let mut failures = 0_u32;
            while self.own.lock().stage != Stage::Admitted
                && !self.attempt(shared, session, kind).await?
            {
                failures = failures.saturating_add(1);
                sleep(PAUSES.ceiling(failures)).await;
            }
            *self.refusal.lock() = None;
            Ok(())
        };
        tokio::select! {
            biased;
            () = shared.until(|it| (it.session() != Some(session)).then_some(())) => Err(Refusal::Outdated.into()),
            checked = attempts => checked,
        }
    }

    /// Waits until an admitted node has this database. A refused node must not compete before that: it would be
    /// alone during a restart of the others, and its database would replace theirs.
    async fn until_shared(&self, shared: &Shared, kind: &Kind) -> Result<(), OwnershipError> {
        let confirms = |it: Report| it.decides() && it.has_mark == Some(true);
        loop {
            if let Some(mark) = self.write_mark(shared).await?
                && consult(shared, kind, mark).await.iter().any(|(_, it)| it.is_some_and(confirms))
            {
                return Ok(());
            }
            sleep(shared.lease).await;
        }
    }

    /// Waits for up to a lease while the database lacks a kind that has run under an earlier leader. After a restart of
    /// all nodes, one that has the data is therefore admitted first. An outage begins the wait anew.
    async fn until_used(&self, shared: &Shared, kind: &Kind) {
        let is_old = {
            let table = &shared.state.lock().table;
            let first = Key { name: kind.name().clone(), shard: Some(0) };
            table.rows().get(&first).is_some_and(|row| row.created < table.reign())
        };
        if !is_old || self.own.lock().has_run {
            return;
        }
        let mut since = Instant::now();
        loop {
            match in_time(self.marks.is_used()).await {
                Ok(None) => since = Instant::now(),
                Ok(Some(false)) if since.elapsed() < shared.lease => {}
                Ok(Some(_)) | Err(_) => return,
            }
            sleep(PAUSES.ceiling(u32::MAX)).await;
        }
    }

    /// Tries one mark. Returns `false` if that has proved nothing.
    async fn attempt(
        &self,
        shared: &Shared,
        session: SessionId,
        kind: &Kind,
    ) -> Result<bool, NotOffered> {
        let Some(mark) = self.write_mark(shared).await? else { return Ok(false) };
        self.own.lock().stage = Stage::Checking;
        let attempt = on_drop(|| {
            let mut own = self.own.lock();
            if own.stage == Stage::Checking {
                own.stage = Stage::Idle;
            }
        });
        // The log orders these commands. Of two nodes that check at once, the later one therefore asks the other.
        let command = match shared.format() {
            1 => AnyCommand::V1(Command::check_databases(session)),
            _ => AnyCommand::V2(CommandV2::CheckDatabases(session)),
        };
        shared.catch_up(shared.links.decide(command).await?).await;
        let reports = consult(shared, kind, mark).await;
        let verdict = Verdict::of(&shared.links.me, *self.own.lock(), &reports);
        match verdict {
            Verdict::Same => {
                let mut own = self.own.lock();
                // The end of the session may have reset the stage.
                if own.stage == Stage::Checking {
                    (own.stage, own.has_run) = (Stage::Admitted, true);
                }
                Ok(own.stage == Stage::Admitted)
            }
            // Another mark or a restore may have removed the mark from this database, too.
            Verdict::Differs(node) if in_time(self.marks.has(mark)).await? == Some(true) => {
                let why = format!(
                    "node {node} has them in another database; give all nodes the same one"
                );
                *self.refusal.lock() = Some(why.clone());
                self.own.lock().has_run = false;
                Err(OwnershipError::invalid(DATABASE, why).into())
            }
            Verdict::Behind => {
                // The other node needs an attempt during which this one is idle.
                drop(attempt);
                sleep(PAUSES.ceiling(u32::MAX)).await;
                Ok(false)
            }
            Verdict::Differs(_) | Verdict::Open => Ok(false),
        }
    }

    /// Writes a new mark and returns it, or `None` during an outage.
    async fn write_mark(&self, shared: &Shared) -> Result<Option<i64>, OwnershipError> {
        let system = shared.node.system();
        // The time keeps a system with a fixed seed from repeating its marks.
        let mark = (system.random() ^ system.clock().now().as_nanos() as u64).cast_signed();
        Ok(in_time(self.marks.write(mark)).await?.map(|()| mark))
    }

    async fn report(&self, mark: i64) -> Report {
        let own = *self.own.lock();
        if own == Report::default() {
            return own;
        }
        Report { has_mark: in_time(self.marks.has(mark)).await.ok().flatten(), ..own }
    }
}

/// Returns whether the nodes that run a kind have the database of these marks, or `None` if none can prove that.
///
/// This node reports nothing of it, so the checks of other nodes do not wait for it.
pub(crate) async fn compare(shared: &Shared, kind: &Kind, marks: Box<dyn Marks>) -> Option<bool> {
    if let Some(declared) = shared.database(kind).filter(|it| it.marks.address() == marks.address())
    {
        if declared.refusal.lock().is_some() {
            return Some(false);
        }
        if declared.own.lock().has_run {
            return Some(true);
        }
    }
    // No mark is written while no node can look for it.
    hosts_have(shared, kind, 0).await?;
    let (own, refusal, checking) = Default::default();
    let database = Database { marks, own, refusal, checking };
    let mark = database.write_mark(shared).await.ok()??;
    if hosts_have(shared, kind, mark).await? {
        return Some(true);
    }
    // Another mark or a restore may have removed the mark from this database, too.
    in_time(database.marks.has(mark)).await.ok()??.then_some(false)
}

/// Returns whether a node that has run the kind has a mark. This node goes first, and then an admitted one.
async fn hosts_have(shared: &Shared, kind: &Kind, mark: i64) -> Option<bool> {
    if let Some(declared) = shared.database(kind).filter(|it| it.own.lock().has_run) {
        return declared.report(mark).await.has_mark;
    }
    let reports = consult(shared, kind, mark).await.into_iter().filter_map(|(_, it)| it);
    reports.filter(|it| it.has_run).max_by_key(|it| (it.decides(), it.has_mark))?.has_mark
}

/// Answers the lookups of other nodes, for ever.
pub(crate) async fn serve(shared: &Shared) {
    let (sender, mut lookups) = mpsc::channel(LOOKUPS_MAX);
    shared.links.receivers.write().lookups = Some(sender);
    let answer = |(from, Lookup { id, kind, mark }): (Path, Lookup)| async move {
        let report = match shared.database(&kind) {
            Some(database) => database.report(mark).await,
            None => Report::default(),
        };
        // The other node tries again.
        let _ = shared.links.send(&from, Packet::Report { id, report });
    };
    poll_fn(|context| lookups.poll_recv(context)).for_each_concurrent(LOOKUPS_MAX, answer).await;
}

/// Asks the other nodes for a mark. Returns their reports when one decides, or when all have arrived.
async fn consult(shared: &Shared, kind: &Kind, mark: i64) -> Vec<(NodeName, Option<Report>)> {
    let mut peers: BTreeSet<_> = shared.state.lock().table.database_checkers().cloned().collect();
    peers.extend(shared.links.present().into_keys().filter(|node| answers_lookups(shared, node)));
    peers.remove(&shared.links.me);
    let ask = |node| async move { (look_up(shared, &node, kind, mark).await, node) };
    let mut lookups: FuturesUnordered<_> = peers.into_iter().map(ask).collect();
    let mut reports = Vec::new();
    while let Some((report, node)) = lookups.next().await {
        reports.push((node, report));
        if report.is_some_and(Report::decides) {
            break;
        }
    }
    reports
}

/// Returns the report of a node, or `None` if it is lost. An absent node without a session counts as idle.
async fn look_up(shared: &Shared, node: &NodeName, kind: &Kind, mark: i64) -> Option<Report> {
    let links = &shared.links;
    let relay = links.leader.borrow().clone().map(|(path, _)| path.via.unwrap_or(path.node));
    let path = Path { node: node.clone(), via: relay.filter(|_| links.status(node).is_none()) };
    let send =
        |id| links.send(&path, Packet::Lookup(Lookup { id, kind: kind.clone(), mark })).is_ok();
    let expired =
        shared.until(|state| state.table.database_checkers().all(|it| it != node).then_some(()));
    tokio::select! {
        biased;
        report = timeout(LOOKUP_TIMEOUT, links.lookups.call(send)) => report.ok().flatten(),
        () = expired, if !answers_lookups(shared, node) => Some(Report::default()),
    }
}

/// Returns whether a node is present and can be asked without a session, which it lacks during an outage.
fn answers_lookups(shared: &Shared, node: &NodeName) -> bool {
    shared.links.status(node).is_some_and(|it| !it.leaves())
}

/// Returns the result of a call of the database, or `None` during an outage.
async fn in_time<T>(call: BoxFuture<'_, Result<T, LogError>>) -> Result<Option<T>, OwnershipError> {
    match timeout(CALL_TIMEOUT, call).await {
        Ok(Ok(value)) => Ok(Some(value)),
        Ok(Err(LogError::Malformed(why))) => Err(OwnershipError::invalid(DATABASE, why)),
        Ok(Err(_)) | Err(_) => Ok(None),
    }
}
