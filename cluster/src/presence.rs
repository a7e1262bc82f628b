//! Carries the packets of presence on the control lanes.
//!
//! The control thread only queues them. One task on the application's runtime does all work on rooms.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};
use umbel_actors::__private::presence::{Hub, Packet};
use umbel_actors::__private::rendezvous;
use umbel_actors::live::Presence;

use crate::extension::ExtensionName;
use crate::lane::{ControlMessage, ControlSender};
use crate::node::Node;
use crate::protocol::{NodeId, Reason};

pub(crate) const EXTENSION: &str = Packet::EXTENSION;

/// A peer sends one packet with news and one confirmation, and then waits for this node.
const UNREAD_MAX: usize = 2;

/// The rooms of a node, and its links as presence sees them.
pub(crate) struct Rooms {
    hub: Arc<Hub>,
    links: Mutex<Links>,
    /// Changes of links wake the task only after this node or a peer has used presence.
    is_used: AtomicBool,
}

#[derive(Default)]
struct Links {
    last: u64,
    numbers: BTreeMap<NodeId, u64>,
    up: BTreeMap<u64, Link>,
}

struct Link {
    control: ControlSender,
    unread: Vec<Packet>,
}

/// Ends all feeds when the node's task ends.
struct Running(Arc<Rooms>);

impl Node {
    /// Returns the room with this name, which all nodes of the cluster share.
    ///
    /// The node lists its own members and those of the nodes that are linked with it.
    /// [`System::presence`](umbel_actors::System::presence) returns another room, which belongs to one system.
    #[must_use]
    pub fn presence<V>(&self, room: impl AsRef<str>) -> Presence<V> {
        Presence::new(self.context().rooms.hub.clone(), room.as_ref())
    }
}

impl Rooms {
    pub(crate) fn new(me: &NodeId) -> Arc<Self> {
        let hub = Arc::new(Hub::of_node(rendezvous::place(me.to_string().as_bytes())));
        Arc::new(Self { hub, links: Mutex::default(), is_used: AtomicBool::new(false) })
    }

    /// Records the new link with a peer, or the end of its link.
    pub(crate) fn set_link(&self, peer: &NodeId, control: Option<ControlSender>) {
        let Links { last, numbers, up } = &mut *self.links.lock();
        if let Some(number) = numbers.remove(peer) {
            up.remove(&number);
        }
        if let Some(control) = control {
            *last += 1;
            numbers.insert(peer.clone(), *last);
            up.insert(*last, Link { control, unread: Vec::new() });
        }
        if self.is_used.load(Ordering::SeqCst) {
            self.hub.due.notify_one();
        }
    }

    /// Queues a peer's packet. After an error, the link must end.
    pub(crate) fn heard(&self, from: &NodeId, packet: &[u8]) -> Result<(), Reason> {
        let packet = Packet::decode(packet)
            .ok_or_else(|| Reason::cut("a packet of presence is malformed"))?;
        let Links { numbers, up, .. } = &mut *self.links.lock();
        let Some(link) = numbers.get(from).and_then(|it| up.get_mut(it)) else { return Ok(()) };
        if link.unread.len() >= UNREAD_MAX {
            return Err(Reason::cut("too many packets of presence are unconfirmed"));
        }
        link.unread.push(packet);
        self.hub.due.notify_one();
        Ok(())
    }

    /// Returns the work of the node's task, which never ends. Dropping it ends all feeds, even before its first poll.
    pub(crate) fn run(self: Arc<Self>) -> impl Future<Output = ()> {
        let running = Running(self);
        async move { running.exchange().await }
    }

    fn take_unread(&self) -> BTreeMap<u64, Vec<Packet>> {
        self.links
            .lock()
            .up
            .iter_mut()
            .map(|(number, link)| (*number, take(&mut link.unread)))
            .collect()
    }

    /// Queues a packet even on a full lane, because at most two of them are ever there.
    fn send(&self, link: u64, packet: &Packet) {
        let control = self.links.lock().up.get(&link).map(|it| it.control.clone());
        let name = ExtensionName::new(EXTENSION).expect("the name is short");
        ControlSender::send_to_all(&control, &ControlMessage::Packet(name, packet.encode()));
    }
}

impl Running {
    async fn exchange(&self) {
        let rooms = &self.0;
        let Rooms { hub, is_used, .. } = &**rooms;
        hub.due.notified().await;
        is_used.store(true, Ordering::SeqCst);
        let began = Instant::now();
        loop {
            match hub.exchange(began.elapsed(), &|| rooms.take_unread(), &|link, packet| {
                rooms.send(link, &packet)
            }) {
                Some(deadline) => _ = timeout_at(began + deadline, hub.due.notified()).await,
                None => hub.due.notified().await,
            }
            tokio::task::yield_now().await;
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.hub.stop();
    }
}
