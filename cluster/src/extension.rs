//! The interface for protocols of other crates that exchange packets over the links.

use std::fmt;
use std::sync::Arc;

use thiserror::Error;
use tokio::runtime::Handle;
use umbel_derive::DebugAsDisplay;

use crate::context::NodeContext;
use crate::protocol::{NodeId, NodeName, Text, TextError};

/// Maximum size of a packet, in bytes.
pub(crate) const PACKET_BYTES_MAX: usize = 32 << 10;

/// The name of an extension, as it travels.
pub(crate) type ExtensionName = Text<63>;

/// A protocol of another crate that exchanges packets with the linked nodes.
///
/// Packets travel on the control lane, so busy actors never delay them. They share this lane with
/// heartbeats and membership: use it to coordinate nodes, and actors or a [`Rider`](crate::Rider)
/// to transfer data. Packets from one node to another arrive in order, each at most once, for as
/// long as the link stays up.
///
/// The node calls these methods one at a time, and handles no other control message meanwhile. So
/// they must not block: pass the event to a task. A panic is logged and harms only the extension.
/// The calls come from the node's control thread, but `tokio::spawn` in them uses the runtime that started the node.
///
/// ```
/// use std::sync::Arc;
///
/// use umbel::cluster::{Extension, NodeId};
/// use umbel::tokio::sync::mpsc;
/// use umbel::Node;
///
/// enum Event {
///     Up(NodeId),
///     Down(NodeId),
///     Heard(NodeId, Vec<u8>),
/// }
///
/// struct Votes(mpsc::UnboundedSender<Event>);
///
/// impl Extension for Votes {
///     fn name(&self) -> &str {
///         "votes"
///     }
///
///     fn peer_up(&self, peer: &NodeId) {
///         let _ = self.0.send(Event::Up(peer.clone()));
///     }
///
///     fn peer_down(&self, peer: &NodeId) {
///         let _ = self.0.send(Event::Down(peer.clone()));
///     }
///
///     fn heard(&self, from: &NodeId, packet: Vec<u8>) {
///         let _ = self.0.send(Event::Heard(from.clone(), packet));
///     }
/// }
///
/// # async fn run(node: Node) -> Result<(), Box<dyn std::error::Error>> {
/// let (sender, mut events) = mpsc::unbounded_channel();
/// let votes = node.extend(Arc::new(Votes(sender))).await?;
/// while let Some(event) = events.recv().await {
///     match event {
///         Event::Up(peer) => votes.send(&peer, b"hello".to_vec())?,
///         Event::Heard(from, packet) => println!("{from} sent {packet:?}"),
///         Event::Down(peer) => println!("{peer} is down"),
///     }
/// }
/// # Ok(())
/// # }
/// ```
pub trait Extension: Send + Sync + 'static {
    /// Returns the name that identifies this protocol on all nodes, of at most 63 bytes.
    fn name(&self) -> &str;

    /// Reports a link that has come up. Peers that were linked before [`Node::extend`] are
    /// reported too.
    ///
    /// [`Node::extend`]: crate::Node::extend
    fn peer_up(&self, peer: &NodeId);

    /// Reports the end of such a link, for example because the peer has left or failed. A later
    /// link to the same peer is reported again.
    fn peer_down(&self, peer: &NodeId);

    /// Receives a packet of a peer that is up.
    fn heard(&self, from: &NodeId, packet: Vec<u8>);

    /// Reports that nothing listens at the address of a peer.
    #[doc(hidden)]
    fn dial_refused(&self, _peer: &NodeName) {}
}

/// The sending side of an [`Extension`].
///
/// The node removes the extension when the last clone of its handle is dropped. So do not store the
/// handle in the extension itself.
#[derive(Clone)]
pub struct ExtensionHandle(Arc<Registration>);

/// An extension that is in use.
pub(crate) struct Registration {
    pub(crate) name: ExtensionName,
    pub(crate) extension: Arc<dyn Extension>,
    context: Arc<NodeContext>,
}

/// An error of [`Node::extend`](crate::Node::extend). The extension was not added.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ExtendError {
    /// The name is invalid.
    #[error("invalid name of an extension: {0}")]
    Name(#[from] TextError),
    /// The node has another extension of this name.
    #[error("the node already has an extension named {0}: drop its handles first")]
    NameTaken(String),
    /// The node is stopping.
    #[error("the node is stopping")]
    Stopping,
}

/// An error of [`ExtensionHandle::send`]. The packet was not sent.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum PacketError {
    /// The packet is too large.
    #[error("the packet has {0} bytes, at most {PACKET_BYTES_MAX} are allowed")]
    TooLarge(usize),
    /// No link to the peer is up.
    #[error("the node is not linked with the peer")]
    NotLinked,
    /// More than 1 MiB waits to be written to the peer's control lane.
    #[error("too much is queued for the peer: send the packet again later")]
    Full,
}

impl Registration {
    /// Returns the runtime of the tasks that the extension spawns. Only Umbel's own use the control thread.
    pub(crate) fn runtime(&self) -> &Handle {
        let runtimes = &self.context.runtimes;
        if self.name.as_str().starts_with("umbel.") {
            &runtimes.control
        } else {
            &runtimes.application
        }
    }
}

impl ExtensionHandle {
    /// Maximum size of a packet, in bytes.
    pub const PACKET_BYTES_MAX: usize = PACKET_BYTES_MAX;

    pub(crate) fn new(
        extension: Arc<dyn Extension>,
        context: Arc<NodeContext>,
    ) -> Result<Self, TextError> {
        let name = ExtensionName::new(extension.name())?;
        Ok(Self(Arc::new(Registration { name, extension, context })))
    }

    pub(crate) fn registration(&self) -> &Arc<Registration> {
        &self.0
    }

    /// Queues a packet for the extension of the same name on `peer`. Never blocks.
    ///
    /// The peer drops the packet if it has no such extension.
    ///
    /// # Errors
    /// Returns a [`PacketError`] if the packet was not queued.
    pub fn send(&self, peer: &NodeId, packet: Vec<u8>) -> Result<(), PacketError> {
        if packet.len() > PACKET_BYTES_MAX {
            return Err(PacketError::TooLarge(packet.len()));
        }
        let Registration { name, context, .. } = &*self.0;
        context.send_packet(peer, name.clone(), packet)
    }
}

impl fmt::Debug for ExtensionHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ExtensionHandle").field(&self.0.name).finish()
    }
}
