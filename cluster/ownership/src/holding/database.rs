//! The check that all nodes with one type of entities have the same database.
//!
//! Before a node offers the type in a session, it writes a random *mark* to its database, and asks the other
//! nodes to look for it in theirs. A stored identity would not do: a copy of a database has it too, and a
//! restore can remove it.

mod lookups;
mod verdict;
mod wait;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};
use umbel_actors::Backoff;

use self::lookups::consult;
pub(crate) use self::lookups::serve;
use self::verdict::Verdict;
use self::wait::Wait;
use crate::clean_up::on_drop;
use crate::error::{NotOffered, OwnershipError};
use crate::grants::{Command, Key, Kind, Refusal, SessionId};
use crate::holding::shared::Shared;
use crate::log::shared::LogError;
use crate::table::packet::{Report, Stage};

/// The argument that [`OwnershipError::Invalid`] names if the check has failed.
pub const DATABASE: &str = "database";

/// Time after which a call of the database counts as failed.
const CALL_TIMEOUT: Duration = Duration::from_secs(4);

/// The pauses after attempts that have proved nothing.
const PAUSES: Backoff = Backoff::exponential(Duration::from_millis(20), Duration::from_millis(500));

/// The place for marks in a database.
pub trait Marks: Send + Sync + 'static {
    /// Stores a mark. It may replace any other one.
    fn write(&self, mark: i64) -> BoxFuture<'_, Result<(), LogError>>;

    /// Returns whether the database has a mark.
    fn has(&self, mark: i64) -> BoxFuture<'_, Result<bool, LogError>>;

    /// Fails unless the database would take this node's writes. It changes no mark.
    fn check_writable(&self) -> BoxFuture<'_, Result<(), LogError>>;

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
    /// The nodes that hold up the check in this session. An offer repeats a check that has timed out.
    pub(crate) wait: Mutex<Wait>,
    /// True from a verdict that only other nodes can write to the database, until this one can.
    is_cut_off: AtomicBool,
    /// Held during a check, because a node reports only one stage.
    checking: tokio::sync::Mutex<()>,
}

/// Sets the database of the entities that this node declares next under a name.
pub(crate) fn require(shared: &Shared, name: &str, marks: Box<dyn Marks>) {
    let runners = &mut shared.state.lock().runners;
    // A second declaration keeps the first runner.
    let is_declared = |kind: &Kind| matches!(kind, Kind::Entities(it, _) if it.as_str() == name);
    if !runners.offered.keys().any(is_declared) {
        runners.databases.insert(name.to_owned(), Arc::new(Database::new(marks)));
    }
}

impl Shared {
    pub(crate) fn database(&self, kind: &Kind) -> Option<Arc<Database>> {
        let Kind::Entities(name, _) = kind else { return None };
        self.state.lock().runners.databases.get(name.as_str()).cloned()
    }
}

impl Database {
    pub(crate) fn new(marks: Box<dyn Marks>) -> Self {
        let (own, refusal, wait, is_cut_off, checking) = Default::default();
        Self { marks, own, refusal, wait, is_cut_off, checking }
    }

    /// Forgets the check of a session that has ended.
    pub(crate) fn reset(&self) {
        self.own.lock().stage = Stage::Idle;
        self.wait.lock().end();
    }

    /// Returns the reason why this node cannot write to the database, as an error.
    pub(crate) async fn check_writable(&self) -> Result<(), String> {
        match timeout(CALL_TIMEOUT, self.marks.check_writable()).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(LogError::Failed(why) | LogError::Malformed(why))) => Err(why),
            Ok(Err(LogError::Fenced)) => Err("the database has fenced the check".into()),
            Err(_) => Err(format!("the database has not answered within {CALL_TIMEOUT:?}")),
        }
    }

    pub(crate) fn set_cut_off(&self, is_cut_off: bool) {
        self.is_cut_off.store(is_cut_off, Ordering::Relaxed);
    }

    pub(crate) fn is_cut_off(&self) -> bool {
        self.is_cut_off.load(Ordering::Relaxed)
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
        let Some(mark) = self.write_mark(shared).await? else {
            self.wait.lock().end();
            return Ok(false);
        };
        self.set_cut_off(false);
        self.own.lock().stage = Stage::Checking;
        let attempt = on_drop(|| {
            let mut own = self.own.lock();
            if own.stage == Stage::Checking {
                own.stage = Stage::Idle;
            }
        });
        // The log orders these commands. Of two nodes that check at once, the later one therefore asks the other.
        shared.catch_up(shared.links.decide(Command::CheckDatabases { session }).await?).await;
        let reports = consult(shared, kind, mark).await;
        let verdict = Verdict::of(&shared.links.me, *self.own.lock(), &reports);
        let undecided = if verdict == Verdict::Open { &reports[..] } else { &[] };
        self.wait.lock().follow(kind, undecided, shared.lease);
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
        let has_mark = in_time(self.marks.has(mark)).await.ok().flatten();
        // A node that cannot write may be reading a standby, which the mark has not reached.
        let has_mark = has_mark.filter(|has_mark| *has_mark || !self.is_cut_off());
        // New nodes wait for this one during an outage. A fault of its own path is none, and may never end.
        let has_run = own.has_run && (has_mark.is_some() || !self.is_cut_off());
        Report { has_mark, has_run, ..own }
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
    let database = Database::new(marks);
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

/// Returns the result of a call of the database, or `None` during an outage.
async fn in_time<T>(call: BoxFuture<'_, Result<T, LogError>>) -> Result<Option<T>, OwnershipError> {
    match timeout(CALL_TIMEOUT, call).await {
        Ok(Ok(value)) => Ok(Some(value)),
        Ok(Err(LogError::Malformed(why))) => Err(OwnershipError::invalid(DATABASE, why)),
        Ok(Err(_)) | Err(_) => Ok(None),
    }
}
