//! The meeting of two groups of voters, of which only one goes on. `docs/internals/second-quorum.md` has the argument.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use umbel_cluster::protocol::NodeName;

use crate::grants::Grants;
use crate::holding::shared::{Defeat, Shared};
use crate::leader::voter::Voter;
use crate::table::packet::Status;
use crate::voters::{RESTART_ADVICE, SECOND_QUORUM_ADVICE, SecondQuorum, second_quorum};

/// Interval at which a node looks for the leader of another group.
const INTERVAL: Duration = Duration::from_millis(500);

/// The precedence of a group: the one that was recovered last, or else the one that was formed first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    floor: u64,
    group: Reverse<u64>,
}

impl Rank {
    fn of(table: &Grants) -> Option<Self> {
        Some(Self { floor: table.settings().floor, group: Reverse(table.group()?) })
    }

    /// Returns the leader of a group of voters that outranks this one, and the id of that group.
    fn superior(self, present: &BTreeMap<NodeName, Status>) -> Option<(NodeName, u64)> {
        let announced = |group| {
            let recoveries = present.values().filter_map(|it| it.recovery);
            let floor = recoveries.filter(|it| it.group == group).map(|it| it.number).max();
            Self { floor: floor.unwrap_or(0), group: Reverse(group) }
        };
        let own = self.max(announced(self.group.0));
        present.iter().find_map(|(node, status)| {
            let group = status.leads?.group;
            (status.has_log && announced(group) > own).then(|| (node.clone(), group))
        })
    }
}

/// Returns when this node must give up its group. Reports any other second group.
pub(crate) async fn outranked(shared: &Shared) {
    let (mut led_at, mut reported) = (Instant::now(), None);
    loop {
        sleep(INTERVAL).await;
        if shared.links.leader.borrow().is_some() {
            led_at = Instant::now();
        }
        if !shared.first_voters.is_empty()
            && let Some(defeat) = defeat(shared)
        {
            shared.defeat.get_or_init(|| defeat);
            return;
        }
        let Some(SecondQuorum { leader, is_own_younger }) = second_quorum(shared) else { continue };
        if shared.is_dev() {
            // A development node also joins a group that has outlived its own.
            if is_own_younger || leader == shared.links.me || led_at.elapsed() > shared.lease {
                return;
            }
        } else if reported.replace(leader.clone()).as_ref() != Some(&leader) {
            tracing::error!(
                target: "umbel", %leader, is_own_younger, next = SECOND_QUORUM_ADVICE,
                "a second quorum exists, so owned actors can run twice"
            );
        }
    }
}

/// Compares the groups of this node's disk and of its copy of the table, which can differ, with all that it hears.
fn defeat(shared: &Shared) -> Option<Defeat> {
    let voter = shared.links.receivers.read().voter.upgrade();
    let on_disk = voter.and_then(|it| it.read(|table| Rank::of(&table.grants)));
    let followed = Rank::of(&shared.state.lock().table);
    let present = shared.links.present();
    on_disk.into_iter().chain(followed).find_map(|own| {
        let (leader, group) = own.superior(&present)?;
        Some(Defeat {
            leader,
            is_own_younger: group < own.group.0,
            is_on_disk: on_disk == Some(own),
        })
    })
}

/// Ends this node's part in an outranked group. Its actors and its voter have stopped.
pub(crate) async fn yield_to(shared: &Shared, defeat: &Defeat, voter: Option<&Voter>) {
    tracing::error!(
        target: "umbel", leader = %defeat.leader, last_epoch = shared.index(), next = RESTART_ADVICE,
        "this node has yielded to another quorum, and runs no owned actors"
    );
    if let Some(voter) = voter.filter(|_| defeat.is_on_disk) {
        voter.set_file_aside().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::packet::LeaderEpoch;

    /// Returns whether a node yields. Each pair is the id of a group, and its floor.
    fn yields((own, floor): (u64, u64), (group, number): (u64, u64), has_log: bool) -> bool {
        let leads = Some(LeaderEpoch { group, number });
        let status =
            Status { leads, has_log, recovery: leads.filter(|_| number > 0), ..Status::default() };
        let present = [("a".parse().unwrap(), status)].into();
        Rank { floor, group: Reverse(own) }.superior(&present).is_some()
    }

    #[test]
    fn of_two_groups_exactly_one_yields_and_none_to_itself_or_to_a_shared_log() {
        let ascending = [(3, 0), (2, 0), (1, 8), (4, 9)];
        for (own_rank, own) in ascending.into_iter().enumerate() {
            for (other_rank, other) in ascending.into_iter().enumerate() {
                assert_eq!(yields(own, other, true), own_rank < other_rank);
                assert!(!yields(own, other, false));
            }
            assert!(!yields(own, (own.0, 10), true));
        }
    }
}
