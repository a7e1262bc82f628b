//! A period of recovery, in which everything must become healthy in time, and stay so.

use std::collections::BTreeSet;
use std::time::Duration;

use super::bounds::STAYS;
use super::node::name;

/// A period of recovery. Everything is healthy if the nodes' states look so, and if each node was
/// answered by all actors when it was told to ask.
#[derive(Debug, Default)]
pub(super) struct Recovery {
    pub(super) since: Duration,
    within: Duration,
    nodes: usize,
    orders: u64,
    /// The nodes that were answered, of those that were told to ask.
    asked: Option<BTreeSet<usize>>,
    /// The reason why the last attempt failed.
    trouble: Option<String>,
    well_since: Option<Duration>,
}

/// The next step.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// All nodes must ask all actors, under this number.
    Ask(u64),
    /// Everything is healthy, and must stay so.
    Wait,
    /// Something is not healthy yet.
    NotYet(String),
    /// Everything has been healthy for a while. The value is the time that it took.
    Well(Duration),
    /// It has taken too long.
    TooLong(String),
}

impl Recovery {
    /// Starts a period of recovery among this many nodes. Everything must be healthy within the given
    /// time. Answers to orders up to the number `orders` belong to earlier periods.
    pub(super) fn new(nodes: usize, since: Duration, within: Duration, orders: u64) -> Self {
        Self { since, within, nodes, orders, ..Self::default() }
    }

    /// Returns the number of the last order.
    pub(super) fn orders(&self) -> u64 {
        self.orders
    }

    /// Records that a node was answered by all actors, or why not.
    pub(super) fn hear(&mut self, node: usize, order: u64, trouble: Option<String>) {
        let Some(answered) = self.asked.as_mut().filter(|_| order == self.orders) else { return };
        if trouble.is_none() {
            answered.insert(node);
        } else {
            (self.asked, self.trouble) = (None, trouble);
        }
    }

    /// Returns the next step, given what is wrong in the nodes' states.
    pub(super) fn step(&mut self, now: Duration, trouble: Option<String>) -> Step {
        let trouble = match (trouble, &self.asked) {
            (Some(trouble), _) => {
                (self.asked, self.well_since) = (None, None);
                trouble
            }
            (None, Some(answered)) if answered.len() == self.nodes => {
                let since = *self.well_since.get_or_insert(now);
                let stays = now >= since + STAYS;
                return if stays { Step::Well(since - self.since) } else { Step::Wait };
            }
            (None, Some(answered)) => {
                let waits = (0..self.nodes).find(|node| !answered.contains(node));
                format!("{} waits for answers", name(waits.unwrap_or_default()))
            }
            (None, None) if now < self.since + self.within => {
                self.orders += 1;
                self.asked = Some(BTreeSet::new());
                return Step::Ask(self.orders);
            }
            (None, None) => "not all were answered".to_owned(),
        };
        if now < self.since + self.within {
            return Step::NotYet(trouble);
        }
        let last = self.trouble.as_ref().map(|last| format!("; before that: {last}"));
        Step::TooLong(trouble + &last.unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn recovery() -> Recovery {
        Recovery::new(2, SECOND, 10 * SECOND, 7)
    }

    #[test]
    fn recovery_ends_when_all_nodes_look_healthy_and_were_answered_for_a_while() {
        let mut recovery = recovery();
        let down = || "a node is down".to_owned();
        assert_eq!(recovery.step(2 * SECOND, Some(down())), Step::NotYet(down()));
        assert_eq!(recovery.step(2 * SECOND, None), Step::Ask(8));
        recovery.hear(0, 8, None);
        recovery.hear(1, 7, None);
        let waits = Step::NotYet("n1 waits for answers".to_owned());
        assert_eq!(recovery.step(3 * SECOND, None), waits);
        recovery.hear(1, 8, None);
        assert_eq!(recovery.step(4 * SECOND, None), Step::Wait);
        assert_eq!(recovery.step(4 * SECOND + STAYS, None), Step::Well(3 * SECOND));
    }

    #[test]
    fn after_trouble_all_nodes_ask_again() {
        let mut recovery = recovery();
        assert_eq!(recovery.step(2 * SECOND, None), Step::Ask(8));
        recovery.hear(0, 8, Some("no answer".to_owned()));
        assert_eq!(recovery.step(2 * SECOND, None), Step::Ask(9));
        recovery.hear(0, 9, None);
        recovery.hear(1, 9, None);
        assert_eq!(recovery.step(3 * SECOND, None), Step::Wait);
        let disagree = || "they disagree".to_owned();
        assert_eq!(recovery.step(3 * SECOND, Some(disagree())), Step::NotYet(disagree()));
        assert_eq!(recovery.step(9 * SECOND, None), Step::Ask(10));
        assert_eq!(recovery.orders(), 10);
    }

    #[test]
    fn a_timeout_is_reported_with_the_earlier_trouble() {
        let mut recovery = recovery();
        assert_eq!(recovery.step(2 * SECOND, None), Step::Ask(8));
        recovery.hear(0, 8, Some("no answer".to_owned()));
        let told = Step::TooLong("they disagree; before that: no answer".to_owned());
        assert_eq!(recovery.step(11 * SECOND, Some("they disagree".to_owned())), told);
        let told = Step::TooLong("not all were answered; before that: no answer".to_owned());
        assert_eq!(recovery.step(11 * SECOND, None), told);
    }
}
