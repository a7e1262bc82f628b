//! The measure of how far a node can trust its own verdicts.

use std::time::Duration;

/// Records when this node last heard no majority of the members.
///
/// A node that misses most of its peers is more likely to have a fault than all of them are. This
/// is the local health of Lifeguard (Dadgar, Phillips and Currey, 2018).
#[derive(Debug, Default)]
pub(super) struct LocalHealth {
    latest: Option<Doubt>,
}

/// A time in which this node heard no majority.
#[derive(Debug)]
struct Doubt {
    /// The smallest number of peers that this node heard.
    heard_min: usize,
    /// The end of that time, or `None` while it lasts.
    until: Option<Duration>,
}

impl LocalHealth {
    /// Records that this node hears `heard` of the other `members`. The node itself counts towards
    /// the majority.
    pub(super) fn observe(&mut self, now: Duration, heard: usize, members: usize) {
        let hears_majority = heard + 1 > members.saturating_sub(heard);
        match self.latest.as_mut().filter(|doubt| doubt.until.is_none()) {
            Some(doubt) if hears_majority => doubt.until = Some(now),
            Some(doubt) => doubt.heard_min = doubt.heard_min.min(heard),
            None if hears_majority => {}
            None => self.latest = Some(Doubt { heard_min: heard, until: None }),
        }
    }

    /// Records that this node was not running until now, so that it heard no peer at all.
    pub(super) fn paused(&mut self, now: Duration, heard: usize) {
        if self.latest.as_ref().is_none_or(|doubt| doubt.until.is_some()) {
            self.latest = Some(Doubt { heard_min: heard, until: Some(now) });
        }
    }

    /// Returns the smallest number of peers that this node heard, if it has lacked a majority at
    /// any time since `since`.
    pub(super) fn doubt_since(&self, since: Duration) -> Option<usize> {
        let doubt = self.latest.as_ref()?;
        doubt.until.is_none_or(|until| until >= since).then_some(doubt.heard_min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_half_of_the_nodes_is_no_majority() {
        for (heard, members, is_in_doubt) in
            [(0, 0, false), (0, 1, true), (1, 2, false), (1, 3, true), (1, 4, true), (2, 4, false)]
        {
            let mut health = LocalHealth::default();
            health.observe(Duration::ZERO, heard, members);
            let doubt = health.doubt_since(Duration::ZERO);
            assert_eq!(doubt.is_some(), is_in_doubt, "{heard} of {members}");
        }
    }

    #[test]
    fn a_doubt_is_remembered_after_the_peers_have_returned_one_by_one() {
        let mut health = LocalHealth::default();
        for (second, heard) in (0..).zip([1, 0, 1, 2, 3]) {
            health.observe(Duration::from_secs(second), heard, 4);
        }
        assert_eq!(health.doubt_since(Duration::from_secs(3)), Some(0));
        assert_eq!(health.doubt_since(Duration::from_secs(4)), None);
    }
}
