//! The packets of SWIM, in the wire format of `foca`.

use foca::{Codec, Header, Message, PostcardCodec};

use super::foca_types::{MemberIdentity, Report};
use crate::protocol::{Member, NodeId, Profile};

/// Maximum size of a packet, in bytes. It has room for several hundred members. Since packets are
/// sent over a stream, the network does not limit their size.
pub(super) const PACKET_BYTES_MAX: usize = 32 * 1024;

/// A message, and the reports about members that travel with it.
pub(super) struct Packet {
    pub(super) header: Header<MemberIdentity>,
    pub(super) reports: Vec<Report>,
}

/// The error for a packet that a correct member does not send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BadPacket;

impl Packet {
    /// Creates a packet that needs no answer. Like every packet, it carries the sender's profile.
    pub(super) fn gossip(from: &MemberIdentity, to: &NodeId, reports: Vec<Report>) -> Self {
        let dst = MemberIdentity(Member { node: to.clone(), profile: Profile::default() });
        // foca does not reveal its own count of refutations. Zero never overrides a later count.
        let header =
            Header { src: from.clone(), src_incarnation: 0, dst, message: Message::Gossip };
        Self { header, reports }
    }

    pub(super) fn decode(mut bytes: &[u8]) -> Result<Self, BadPacket> {
        if bytes.len() > PACKET_BYTES_MAX {
            return Err(BadPacket);
        }
        let header = PostcardCodec.decode_header(&mut bytes).map_err(|_| BadPacket)?;
        let mut reports = Vec::new();
        if let Some((count, rest)) = bytes.split_first_chunk::<2>() {
            bytes = rest;
            for _ in 0..u16::from_be_bytes(*count) {
                reports.push(PostcardCodec.decode_member(&mut bytes).map_err(|_| BadPacket)?);
            }
        }
        if bytes.is_empty() { Ok(Self { header, reports }) } else { Err(BadPacket) }
    }

    /// Encodes the packet, without the reports that do not fit into [`PACKET_BYTES_MAX`].
    pub(super) fn encode(&self) -> Vec<u8> {
        const GROWS: &str = "a vector has room for any encoding";
        let mut bytes = Vec::new();
        PostcardCodec.encode_header(&self.header, &mut bytes).expect(GROWS);
        let (mut reports, mut count) = (Vec::new(), 0_u16);
        for report in &self.reports {
            let before = reports.len();
            PostcardCodec.encode_member(report, &mut reports).expect(GROWS);
            if bytes.len() + size_of::<u16>() + reports.len() > PACKET_BYTES_MAX {
                reports.truncate(before);
                break;
            }
            count += 1;
        }
        // Some messages must end after their header.
        if count > 0 {
            bytes.extend(count.to_be_bytes());
            bytes.extend(reports);
        }
        bytes
    }
}
