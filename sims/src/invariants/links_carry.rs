use std::collections::BTreeMap;
use std::time::Duration;

use super::{Findings, Invariant};
use crate::episode::Episode;
use crate::network::Obstacles;
use crate::network_fault::Lane;
use crate::snapshot::Snapshot;
use crate::standing::Standing;

pub(crate) const NAME: &str = "links-carry";

/// A link that is up carries asks: if a lane passes no data in one direction, a node closes its
/// connection within `silence_max` and two pings.
///
/// The time starts again after a node was paused, the path was slow, or the control lane was blocked
/// as well. Each of these keeps a node from noticing the lane.
#[derive(Default)]
pub(super) struct LinksCarry {
    /// The last time at which the path between two machines was slow, the lower machine first.
    slow: BTreeMap<(usize, usize), Duration>,
    /// The same for a blocked control lane.
    quiet: BTreeMap<(usize, usize), Duration>,
}

impl Invariant for LinksCarry {
    fn stands(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings<'_>) {
        let Some(shared) = snapshot.shared else { return };
        let ping = snapshot.oracle::<Episode>().lock().ping_interval();
        // A verdict takes three pings, however short `silence_max` is.
        let within = snapshot.silence_max().max(3 * ping) + 2 * ping;
        let obstacles = shared.network().obstacles();
        if let Some(what) = self.judge(snapshot.now, snapshot.nodes, &obstacles, within) {
            findings.report(NAME, what);
        }
    }
}

impl LinksCarry {
    fn judge(
        &mut self,
        now: Duration,
        nodes: &[Standing],
        Obstacles { blocked, slow, .. }: &Obstacles,
        within: Duration,
    ) -> Option<String> {
        let pair = |(a, b): (usize, usize)| (a.min(b), a.max(b));
        self.slow.extend(slow.iter().map(|way| (pair(*way), now)));
        let control = blocked.iter().filter(|it| it.lane == Lane::Control);
        self.quiet.extend(control.map(|it| (pair(it.way), now)));
        let awake = |machine| nodes.iter().find(|it| it.machine == machine && !it.is_paused);
        blocked.iter().find_map(|it| {
            let (from, to) = (awake(it.way.0)?, awake(it.way.1)?);
            let quiet = self.quiet.get(&pair(it.way)).filter(|_| it.lane != Lane::Control);
            let excused = [quiet, self.slow.get(&pair(it.way))].into_iter().flatten().copied();
            let since = excused.chain([it.since, from.awake_since, to.awake_since]).max()?;
            let is_up = from.linked.contains(&to.node) && to.linked.contains(&from.node);
            (is_up && now > since + within).then(|| {
                let (from, to, time) = (&from.node.name, &to.node.name, now - it.since);
                let lane = format!("{:?}", it.lane).to_lowercase();
                format!(
                    "the {lane} lane from {from} to {to} has passed nothing for {time:?}, and \
                     their link is still up"
                )
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::episode::tests::linked;
    use crate::network::Blocked;

    /// Returns the first second in which a data lane that is blocked from the start is reported.
    fn found_at(nodes: &[Standing], until_second_3: impl Fn(&mut Obstacles)) -> Option<u64> {
        let mut invariant = LinksCarry::default();
        (0..20).find(|second| {
            let mut obstacles =
                Obstacles { blocked: vec![blocked(Lane::Data)], ..Default::default() };
            if *second <= 3 {
                until_second_3(&mut obstacles);
            }
            let (now, within) = (Duration::from_secs(*second), Duration::from_secs(7));
            invariant.judge(now, nodes, &obstacles, within).is_some()
        })
    }

    fn blocked(lane: Lane) -> Blocked {
        Blocked { way: (1, 0), lane, since: Duration::ZERO }
    }

    #[test]
    fn a_blocked_lane_is_found_only_while_its_link_is_up() {
        let mut nodes = linked(2);
        assert_eq!(found_at(&nodes, |_| {}), Some(8));
        nodes[0].linked.clear();
        assert_eq!(found_at(&nodes, |_| {}), None);
    }

    #[test]
    fn the_time_starts_again_after_a_slow_path_a_blocked_control_lane_or_a_pause() {
        let mut nodes = linked(2);
        assert_eq!(found_at(&nodes, |it| it.slow.push((0, 1))), Some(11));
        assert_eq!(found_at(&nodes, |it| it.blocked.push(blocked(Lane::Control))), Some(11));
        nodes[1].awake_since = Duration::from_secs(5);
        assert_eq!(found_at(&nodes, |_| {}), Some(13));
        nodes[1].is_paused = true;
        assert_eq!(found_at(&nodes, |_| {}), None);
    }
}
