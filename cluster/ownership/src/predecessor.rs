//! The proof that the previous process on a storage has ended, by which its session is closed before its lease expires.
//!
//! `docs/internals/failover.md` has the argument.

use std::future::pending;
use std::sync::Arc;

use umbel_actors::storage::{OpenMode, Storage, StorageError, StorageFile};
use umbel_cluster::protocol::NodeName;

use crate::grants::{Command, Grants, Kind, Refusal, Session, SessionId};
use crate::holding::shared::{Shared, State};
use crate::probe::Safeguard;

const FILE: &str = "ownership.session";

/// More than the length of any line.
const LINE_BYTES_MAX: usize = 1024;

/// A storage whose lock has an identity. It must be kept for as long as this node acts under a session.
pub(crate) struct Lock {
    storage: Arc<dyn Storage>,
    identity: String,
}

/// Closes the session of the previous holder of the lock, and records those of this node, for ever.
pub(crate) async fn run(shared: &Shared, lock: Option<&Lock>) {
    let Some(lock) = lock else { return pending().await };
    let found = lock.read().await;
    let _ = tokio::join!(lock.close_predecessor(shared, &found), lock.record(shared));
}

impl Lock {
    pub(crate) fn of(storage: &Arc<dyn Storage>) -> Option<Self> {
        Some(Self { identity: storage.take_lock_identity()?, storage: storage.clone() })
    }

    async fn open(&self) -> Result<Arc<dyn StorageFile>, StorageError> {
        self.storage
            .open(&FILE.parse().expect("the name of the file is valid"), OpenMode::Create)
            .await
    }

    /// Returns the content of the file. After any failure it is empty, so the session ends with its lease.
    pub(crate) async fn read(&self) -> Vec<u8> {
        let found = async { self.open().await?.read(0, LINE_BYTES_MAX).await };
        found.await.unwrap_or_default()
    }

    /// Returns whether the only session under this node's name is the one that was `found` in the file.
    pub(crate) fn has_only_predecessor(&self, me: &NodeName, table: &Grants, found: &[u8]) -> bool {
        let namesakes = table.sessions().iter().filter(|(_, it)| it.enrolment.node.name == *me);
        namesakes.filter_map(|(id, _)| self.line(table, *id)).eq([found])
    }

    /// Returns the content of the file for an open session under this lock. It is only ever compared.
    fn line(&self, table: &Grants, session: SessionId) -> Option<Vec<u8>> {
        let node = &table.sessions().get(&session)?.enrolment.node;
        Some(
            format!("1 {} {} {} {}\n", self.identity, session.0, node.name, node.incarnation.0)
                .into(),
        )
    }

    async fn record(&self, shared: &Shared) {
        let mut line = Vec::new();
        loop {
            let next = |it: &State| self.line(&it.table, it.session()?).filter(|it| *it != line);
            line = shared.until(next).await;
            let written = async {
                let file = self.open().await?;
                file.truncate(0).await?;
                file.write(0, line.clone()).await
            };
            if let Err(why) = written.await {
                tracing::warn!(target: "umbel", %why, "cannot record the session: a restart after a crash will wait for its lease");
            }
        }
    }

    async fn close_predecessor(&self, shared: &Shared, found: &[u8]) -> Result<(), Refusal> {
        if found.is_empty() {
            return Ok(());
        }
        shared.refresh().await?;
        let Some(session) = self.predecessor(shared, found) else { return Ok(()) };
        shared.links.update(|status| status.predecessor = Some(session));
        shared.until(|state| (!may_have_loans(shared, &state.table, session)).then_some(())).await;
        shared.links.decide(Command::Close { session }).await?;
        tracing::info!(target: "umbel", "the previous process of this node has ended: its actors start again at once");
        Ok(())
    }

    fn predecessor(&self, shared: &Shared, found: &[u8]) -> Option<SessionId> {
        let (me, state) = (shared.node.id(), shared.state.lock());
        let is_earlier =
            |it: &Session| it.enrolment.node.name == me.name && it.enrolment.node != me;
        let is_proved = |id| {
            self.line(&state.table, id).is_some_and(|it| it == found)
                || shared.omits(Safeguard::Lock)
        };
        let mut sessions = state.table.sessions().iter();
        sessions.find(|(id, it)| is_earlier(it) && is_proved(**id)).map(|(id, _)| *id)
    }
}

/// Returns whether another node may still run an entity under a loan of a session.
fn may_have_loans(shared: &Shared, table: &Grants, lender: SessionId) -> bool {
    let me = shared.node.id();
    let may_borrow = |(id, session): (&SessionId, &Session)| {
        let node = &session.enrolment.node;
        let has_no_loan = shared.links.read(|roster| {
            let status = roster.status(&node.name);
            status.is_some_and(|it| {
                it.predecessor == Some(*id) || (roster.has(node) && it.loans == 0)
            })
        });
        *node != me
            && !has_no_loan
            && session.kinds.iter().any(|it| matches!(it, Kind::Entities(..)))
    };
    let mut grants = table.rows().values().filter_map(|row| row.grant);
    let has_received = grants.any(|it| {
        (it.session == lender && it.follows.is_some())
            || it.moving.is_some_and(|it| it.to == lender)
    });
    has_received && table.sessions().iter().any(may_borrow)
}
