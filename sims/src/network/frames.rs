//! The network's view of the bytes of nodes: it finds the lane of a connection, and plants bugs.

use umbel_actors::codec::{self, Limits};
use umbel_cluster::protocol::Hello;

use super::connection::Payload;
use super::{Network, Side};
use crate::bug::Bug;
use crate::network_fault::Lane;

/// The first bytes of each part of a greeting.
const MAGIC: &[u8] = b"umbl";

/// The first byte of a control message that has a tag.
const TAGGED: u8 = 0x7f;

/// A tag that no node knows, and that each one skips.
const UNKNOWN_TAG: u8 = 0x7e;

fn hello(bytes: &[u8]) -> Option<Hello> {
    let body = bytes.strip_prefix(MAGIC)?.get(size_of::<u32>()..)?;
    codec::decode(body, Limits::default()).ok()
}

/// Returns the lane that a dialler's first write asks for.
pub(super) fn lane_of(bytes: &[u8]) -> Option<Lane> {
    match hello(bytes)?.lane {
        umbel_cluster::protocol::Lane::Control => Some(Lane::Control),
        umbel_cluster::protocol::Lane::Data => Some(Lane::Data),
        umbel_cluster::protocol::Lane::Bulk => Some(Lane::Bulk),
        umbel_cluster::protocol::Lane::Rider => None,
    }
}

impl Network {
    /// Sends the first `count` bytes of a write to the other end, as the planted bug allows.
    pub(super) fn send(&mut self, number: u64, side: Side, bytes: &[u8], count: usize) {
        let Some(connection) = self.connections.get_mut(&number) else { return };
        let mut sent = bytes[..count].to_vec();
        if let (Some(bug), Some(Lane::Control)) = (self.bug, connection.lane) {
            sent = forged(bug, &sent).unwrap_or(sent);
        }
        let payload = Payload::Bytes(sent);
        let bug = self.bug.filter(|_| count == bytes.len() && is_of_actors(bytes));
        let drawn = bug.map(|_| connection.end(side).chance().below(8));
        match (bug, drawn) {
            (Some(Bug::Repeats), Some(0)) => {
                self.post(number, side.other(), payload.clone());
                self.post(number, side.other(), payload);
            }
            (Some(Bug::Overtakes), Some(0..4)) => {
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

/// Returns a write of the control lane as a bug changes it, or `None` if it stays the same.
fn forged(bug: Bug, bytes: &[u8]) -> Option<Vec<u8>> {
    match bug {
        Bug::NoProbes => Some(without(bytes, |message| message[0] == 3)),
        Bug::EndlessPublish => Some(changed(bytes, demand_waiting)),
        Bug::NoRelay => Some(without(bytes, is_relayed)),
        Bug::LoudMinority => {
            let mut hello = hello(bytes)?;
            hello.held.over.as_mut()?.side.linked = u32::MAX;
            let mut body = Vec::new();
            codec::encode(&hello, &mut body, usize::MAX).ok()?;
            Some([MAGIC, &(body.len() as u32).to_le_bytes(), &body].concat())
        }
        _ => None,
    }
}

/// Makes the receiver skip the selected control messages. `selects` gets each from its tag on.
fn without(bytes: &[u8], selects: impl Fn(&[u8]) -> bool) -> Vec<u8> {
    changed(bytes, |message| {
        if selects(message) {
            message[0] = UNKNOWN_TAG;
        }
    })
}

/// Applies `change` to each control message that has a tag, from that tag on.
fn changed(bytes: &[u8], change: impl Fn(&mut [u8])) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    let mut rest = &mut bytes[..];
    // The magic of a greeting reads as a length that exceeds the write.
    while let Some((length, body)) = rest.split_first_chunk_mut()
        && let Some((frame, next)) = body.split_at_mut_checked(u32::from_le_bytes(*length) as usize)
    {
        if matches!(&*frame, [TAGGED, _, ..]) {
            change(&mut frame[1..]);
        }
        rest = next;
    }
    bytes
}

/// Makes each announced subscription ask publishers to wait. They then wait for longer than a stalled link lasts.
fn demand_waiting(message: &mut [u8]) {
    type Announcement = (Vec<(String, Option<(u32, u32, bool)>)>, bool);
    let [7, body @ ..] = message else { return };
    let Ok(mut announcement) = codec::decode::<Announcement>(body, Limits::default()) else {
        return;
    };
    for (_, subscribed) in &mut announcement.0 {
        if let Some((_, _, waits)) = subscribed {
            *waits = true;
        }
    }
    let mut forged = Vec::new();
    if codec::encode(&announcement, &mut forged, usize::MAX).is_ok() {
        body.copy_from_slice(&forged);
    }
}

/// Returns whether a control message is a packet of the ownership to or from a relay.
fn is_relayed(message: &[u8]) -> bool {
    let [2, packet @ ..] = message else { return false };
    let packet = codec::decode::<(String, Vec<u8>)>(packet, Limits::default());
    packet.is_ok_and(|(name, bytes)| name == "umbel.ownership" && bytes.first() == Some(&0xff))
}

/// Returns whether the bytes are whole frames with messages of actors. What a bug changes must
/// still be frames.
fn is_of_actors(bytes: &[u8]) -> bool {
    let mark = b"/talker";
    bytes.windows(mark.len()).any(|window| window == mark)
}
