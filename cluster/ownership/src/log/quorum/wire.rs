/// Maximum length of a packet between voters: 32 KiB.
pub const PACKET_BYTES_MAX: usize = 32 * 1024;

/// The connection of a voter to the others.
///
/// Packets may be lost, delayed, repeated and reordered. The receiving node passes them to
/// [`Quorum::heard`](super::Quorum::heard).
pub trait Wire: Send + Sync + 'static {
    /// Sends a packet of at most [`PACKET_BYTES_MAX`] bytes to a node, without waiting. Returns
    /// `false` if the node is not connected, or the packet was dropped for another reason.
    fn send(&self, node: &str, packet: Vec<u8>) -> bool;
}
