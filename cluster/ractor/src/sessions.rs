//! The sessions of `NodeServer`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use ractor::ActorRef;
use ractor_cluster::node::NodeServerSessionInformation;
use ractor_cluster::{NodeEventSubscription, NodeServerMessage};
use tokio::sync::watch;
use umbel_cluster::protocol::{ClusterName, LinkId, NodeId};

use crate::error::LaneError;
use crate::revocable::{RevocableStream, Revoker};

/// Maximum time for `NodeServer` to process its earlier messages.
const SETTLED_WITHIN: Duration = Duration::from_secs(10);

/// The sessions of `NodeServer`, at most one for each node name.
///
/// ractor_cluster lets several sessions of one name compete, and the dead session of a killed peer
/// may win. A new connection is therefore passed to `NodeServer` only after it has removed the
/// previous session of that name.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    table: Mutex<Table>,
    /// Incremented at each change of `table`.
    changed: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct Table {
    server: Option<(ActorRef<NodeServerMessage>, ClusterName)>,
    /// The sessions by the label that `NodeServer` uses as the peer's address.
    sessions: BTreeMap<String, Session>,
    reserved: u64,
}

#[derive(Debug)]
struct Session {
    peer: NodeId,
    stage: Stage,
    revoker: Option<Revoker>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    /// A slot is reserved.
    Reserved,
    /// The connection was sent to `NodeServer`.
    HandedOver,
    /// `NodeServer` has a session.
    Opened,
    /// Both ends have announced their actors and groups to each other.
    Ready,
}

/// The result of an attempt to reserve a slot.
enum Reservation {
    Reserved(SessionSlot),
    /// Another session of that name still exists.
    Occupied,
    /// A connection of that name was sent to `NodeServer`, but may never have become a session.
    Unsettled(String),
}

impl Sessions {
    /// Sets the server.
    pub(crate) fn serve(&self, server: ActorRef<NodeServerMessage>, cluster: ClusterName) {
        self.change(|table| table.server = Some((server, cluster)));
    }

    /// Removes the server, and ends all its sessions.
    pub(crate) fn server_stopped(&self) {
        let sessions = self.change(|table| {
            table.server = None;
            std::mem::take(&mut table.sessions)
        });
        sessions.values().filter_map(|session| session.revoker.as_ref()).for_each(Revoker::revoke);
    }

    /// Ends all sessions and refuses new ones. Returns when the server has removed them.
    pub(crate) async fn end_all(&self) {
        let revokers: Vec<_> = self.change(|table| {
            table.server = None;
            table.sessions.values().filter_map(|session| session.revoker.clone()).collect()
        });
        revokers.iter().for_each(Revoker::revoke);
        let mut changes = self.changed.subscribe();
        while !self.table.lock().sessions.is_empty() {
            // This cannot fail: `self` holds the sender.
            let _ = changes.changed().await;
        }
    }

    pub(crate) fn server(&self) -> Option<ActorRef<NodeServerMessage>> {
        self.table.lock().server.as_ref().map(|(server, _)| server.clone())
    }

    /// Returns a receiver that is notified of each change.
    pub(crate) fn changed(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    /// Returns the peers whose sessions are ready, sorted by name.
    pub(crate) fn ready(&self) -> Vec<NodeId> {
        let table = self.table.lock();
        let ready = table.sessions.values().filter(|session| session.stage == Stage::Ready);
        let mut ready: Vec<_> = ready.map(|session| session.peer.clone()).collect();
        ready.sort();
        ready
    }

    /// Reserves a slot for a session with `peer`. Waits while there is another session with a node
    /// of this name.
    ///
    /// # Errors
    /// Returns [`LaneError::NotRunning`] if there is no server.
    pub(crate) async fn reserve(
        self: &Arc<Self>,
        peer: &NodeId,
        link: LinkId,
    ) -> Result<SessionSlot, LaneError> {
        let mut changes = self.changed.subscribe();
        loop {
            match self.try_reserve(peer, link)? {
                Reservation::Reserved(slot) => return Ok(slot),
                Reservation::Unsettled(label) => self.settle(&label).await,
                Reservation::Occupied => {
                    let _ = changes.changed().await;
                }
            }
        }
    }

    fn try_reserve(
        self: &Arc<Self>,
        peer: &NodeId,
        link: LinkId,
    ) -> Result<Reservation, LaneError> {
        let mut table = self.table.lock();
        let Some((_, cluster)) = &table.server else { return Err(LaneError::NotRunning) };
        let cluster = cluster.clone();
        let held = table.sessions.iter().find(|(_, session)| session.peer.name == peer.name);
        if let Some((label, session)) = held {
            return Ok(match session.stage {
                Stage::HandedOver => Reservation::Unsettled(label.clone()),
                _ => Reservation::Occupied,
            });
        }
        table.reserved += 1;
        let label = format!("{peer} by link {link}, ride {}", table.reserved);
        let session = Session { peer: peer.clone(), stage: Stage::Reserved, revoker: None };
        table.sessions.insert(label.clone(), session);
        Ok(Reservation::Reserved(SessionSlot { label, cluster, sessions: self.clone() }))
    }

    /// Waits until `NodeServer` has processed a connection that was sent to it. Frees the slot if
    /// the connection did not become a session.
    async fn settle(&self, label: &str) {
        let Some(server) = self.server() else { return };
        // The mailbox is in order, so the answer arrives after the connection was processed and its
        // event was sent.
        let _ = server.call(NodeServerMessage::GetSessions, Some(SETTLED_WITHIN)).await;
        self.change(|table| {
            let stage = table.sessions.get(label).map(|session| session.stage);
            if stage == Some(Stage::HandedOver) {
                table.sessions.remove(label);
            }
        });
    }

    fn change<T>(&self, change: impl FnOnce(&mut Table) -> T) -> T {
        let changed = change(&mut self.table.lock());
        self.changed.send_modify(|changes| *changes += 1);
        changed
    }

    pub(crate) fn events(self: Arc<Self>) -> impl NodeEventSubscription {
        Events(self)
    }
}

/// A reserved slot for a session. Dropping it ends the session.
pub(crate) struct SessionSlot {
    label: String,
    cluster: ClusterName,
    sessions: Arc<Sessions>,
}

impl SessionSlot {
    pub(crate) fn label(&self) -> &str {
        &self.label
    }

    pub(crate) fn cluster(&self) -> &ClusterName {
        &self.cluster
    }

    /// Sends the connection to `NodeServer`. Returns when it has started a session.
    ///
    /// # Errors
    /// Returns [`LaneError::NotRunning`] if there is no server, or [`LaneError::Ended`] if the
    /// server did not start a session.
    pub(crate) async fn hand_over(
        &self,
        stream: RevocableStream,
        revoker: Revoker,
        is_server: bool,
    ) -> Result<(), LaneError> {
        let stream = Box::new(stream);
        // Send the message under the lock: a task that sees `HandedOver` can then rely on the
        // message being in the server's mailbox.
        self.sessions.change(|table| {
            let Some((server, _)) = &table.server else { return Err(LaneError::NotRunning) };
            let session = table.sessions.get_mut(&self.label).ok_or(LaneError::NotRunning)?;
            let opened = NodeServerMessage::ConnectionOpenedExternal { stream, is_server };
            server.cast(opened).map_err(|_| LaneError::NotRunning)?;
            session.stage = Stage::HandedOver;
            session.revoker = Some(revoker);
            Ok(())
        })?;
        self.sessions.settle(&self.label).await;
        self.stage().map(|_| ()).ok_or(LaneError::Ended)
    }

    /// Waits until both ends are ready. Returns `false` if the session ended instead.
    pub(crate) async fn is_ready(&self) -> bool {
        self.until(|stage| stage.is_none_or(|stage| stage == Stage::Ready)).await.is_some()
    }

    /// Waits until the server has removed the session.
    pub(crate) async fn ended(&self) {
        self.until(|stage| stage.is_none()).await;
    }

    async fn until(&self, holds: impl Fn(Option<Stage>) -> bool) -> Option<Stage> {
        let mut changes = self.sessions.changed.subscribe();
        loop {
            let stage = self.stage();
            if holds(stage) {
                return stage;
            }
            // This cannot fail: `self` holds the sender.
            let _ = changes.changed().await;
        }
    }

    fn stage(&self) -> Option<Stage> {
        self.sessions.table.lock().sessions.get(&self.label).map(|session| session.stage)
    }
}

impl Drop for SessionSlot {
    fn drop(&mut self) {
        let revoker = self.sessions.change(|table| {
            let session = table.sessions.get(&self.label)?;
            if session.stage == Stage::Reserved {
                table.sessions.remove(&self.label);
                return None;
            }
            // Keep the entry until the server reports that it has removed the session.
            session.revoker.clone()
        });
        if let Some(revoker) = revoker {
            revoker.revoke();
        }
    }
}

/// Receives the session events of `NodeServer`.
struct Events(Arc<Sessions>);

impl Events {
    fn reached(&self, session: &NodeServerSessionInformation, stage: Stage) {
        self.0.change(|table| {
            if let Some(known) = table.sessions.get_mut(&session.peer_addr) {
                known.stage = known.stage.max(stage);
            }
        });
    }
}

impl NodeEventSubscription for Events {
    fn node_session_opened(&self, session: NodeServerSessionInformation) {
        self.reached(&session, Stage::Opened);
    }

    fn node_session_authenticated(&self, _: NodeServerSessionInformation) {}

    fn node_session_ready(&self, session: NodeServerSessionInformation) {
        self.reached(&session, Stage::Ready);
    }

    fn node_session_disconnected(&self, session: NodeServerSessionInformation) {
        self.0.change(|table| table.sessions.remove(&session.peer_addr));
    }
}

#[cfg(test)]
mod tests;
