//! The types that `foca` requires of its user.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use foca::{Notification, Timer};
use rand_core::TryRng;
use serde::{Deserialize, Serialize};

use super::super::backoff::SplitMix64;
use super::super::member::Member;
use super::SwimOutput;
use crate::protocol::NodeName;

/// The state of one member, as it is stored by `foca` and sent in packets.
pub(super) type Report = foca::Member<MemberIdentity>;

/// A member as an identity for `foca`. Only its name and incarnation are compared; the profile is
/// sent with them.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct MemberIdentity(pub(super) Member);

impl PartialEq for MemberIdentity {
    fn eq(&self, other: &Self) -> bool {
        self.0.node == other.0.node
    }
}

impl Eq for MemberIdentity {}

impl foca::Identity for MemberIdentity {
    type Addr = NodeName;

    /// Returns `None`, because `Peers` begins new incarnations. It has to end all links first.
    fn renew(&self) -> Option<Self> {
        None
    }

    fn addr(&self) -> NodeName {
        self.0.node.name.clone()
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        self.0.node.incarnation > adversary.0.node.incarnation
    }
}

/// The actions that `foca` requests.
#[derive(Default)]
pub(super) struct Effects {
    pub(super) output: SwimOutput,
    /// The members whose state in `foca` may differ from that in the table.
    pub(super) changed: BTreeSet<NodeName>,
    pub(super) timers: Vec<(Duration, Timer<MemberIdentity>)>,
    pub(super) is_declared_down: bool,
}

impl foca::Runtime<MemberIdentity> for Effects {
    fn notify(&mut self, notification: Notification<'_, MemberIdentity>) {
        // All other changes are visible in the list of members.
        self.is_declared_down |= matches!(notification, Notification::Defunct);
    }

    fn send_to(&mut self, to: MemberIdentity, data: &[u8]) {
        self.output.packets.push((to.0.node, data.to_owned()));
    }

    fn submit_after(&mut self, event: Timer<MemberIdentity>, after: Duration) {
        match event {
            // A probe has failed. The table times the suspicion: when this timer expires, foca 2.0
            // notifies the suspect that it is down, even if it has refuted the suspicion.
            Timer::ChangeSuspectToDown { member_id, .. } => {
                self.changed.insert(member_id.0.node.name);
            }
            timer => self.timers.push((after, timer)),
        }
    }
}

/// A random number generator with the interface that `foca` requires.
pub(super) struct FocaRng(pub(super) SplitMix64);

impl TryRng for FocaRng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok((self.0.next() >> 32) as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(self.0.next())
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        for chunk in bytes.chunks_mut(8) {
            let drawn = self.0.next().to_le_bytes();
            chunk.copy_from_slice(&drawn[..chunk.len()]);
        }
        Ok(())
    }
}
