//! The network's view of the bytes of nodes: it finds the lane of a connection, and plants bugs.

use umbel_actors::codec::{self, Limits};
use umbel_protocol::Hello;

use super::connection::Payload;
use super::{Network, Side};
use crate::mutant::Mutant;
use crate::network_fault::Lane;

/// Returns the lane that a dialler's first write asks for.
pub(super) fn lane_of(bytes: &[u8]) -> Option<Lane> {
    let body = bytes.strip_prefix(b"umbl")?.get(size_of::<u32>()..)?;
    match codec::decode::<Hello>(body, Limits::default()).ok()?.lane {
        umbel_protocol::Lane::Control => Some(Lane::Control),
        umbel_protocol::Lane::Data => Some(Lane::Data),
        umbel_protocol::Lane::Bulk => Some(Lane::Bulk),
        umbel_protocol::Lane::Rider => None,
    }
}

impl Network {
    /// Sends the first `count` bytes of a write to the other end, as the planted bug allows.
    pub(super) fn send(&mut self, number: u64, side: Side, bytes: &[u8], count: usize) {
        let Some(connection) = self.connections.get_mut(&number) else { return };
        let payload = Payload::Bytes(bytes[..count].to_vec());
        let mutant = self.mutant.filter(|_| count == bytes.len() && is_of_actors(bytes));
        let drawn = mutant.map(|_| connection.end(side).chance().below(8));
        match (mutant, drawn) {
            (Some(Mutant::Repeats), Some(0)) => {
                self.post(number, side.other(), payload.clone());
                self.post(number, side.other(), payload);
            }
            (Some(Mutant::Overtakes), Some(0..4)) => {
                let before = self.kept_back.insert((number, side), payload);
                before.into_iter().for_each(|one| self.post(number, side.other(), one));
            }
            _ => {
                self.post(number, side.other(), payload);
                let after = self.kept_back.remove(&(number, side));
                after.into_iter().for_each(|one| self.post(number, side.other(), one));
            }
        }
    }
}

/// Returns whether the bytes are whole frames with messages of actors. What a mutant changes must
/// still be frames.
fn is_of_actors(bytes: &[u8]) -> bool {
    let mark = b"/talker";
    bytes.windows(mark.len()).any(|window| window == mark)
}
