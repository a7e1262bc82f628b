//! Detection of publications that were lost with a link, or skipped by their publisher.

use std::sync::Arc;

use crate::lane::Place;

/// Counts the publications to one topic that never arrived from other nodes.
#[derive(Debug, Default)]
pub(crate) struct Gaps {
    /// The token of this node's subscription.
    subscription: Option<u32>,
    /// The last received position of each publishing node, ordered by name.
    latest: Vec<Latest>,
    /// The number of positions that were received.
    clock: u64,
    missed: u64,
}

#[derive(Debug)]
struct Latest {
    place: Place,
    publisher: Arc<str>,
    /// The number of publications in the series of the tally that have arrived, or count as missed.
    accounted: u64,
    heard_at: u64,
}

/// Maximum number of publishing nodes that are remembered. A further one replaces the longest silent one.
const PUBLISHERS_MAX: usize = 1024;

impl Gaps {
    /// Records a publication or a notice. Returns the number of publications before it that are missing.
    pub(super) fn received(&mut self, from: &Arc<str>, place: Place) -> u64 {
        if Some(place.tally.subscription) != self.subscription {
            return 0;
        }
        let count = self.publisher(from, place).gap_before(place);
        self.missed = self.missed.saturating_add(count);
        count
    }

    /// Returns the last position of a publisher, which is `place` for a new one.
    fn publisher(&mut self, from: &Arc<str>, place: Place) -> &mut Latest {
        self.clock += 1;
        let found = self.latest.binary_search_by(|it| it.publisher.cmp(from));
        let position = found.unwrap_or_else(|_| {
            if self.latest.len() == PUBLISHERS_MAX {
                let oldest = self.latest.iter().map(|it| it.heard_at).min();
                self.latest.retain(|it| Some(it.heard_at) != oldest);
            }
            let position = self.latest.partition_point(|it| it.publisher < *from);
            self.latest.reserve_exact(1);
            self.latest.insert(
                position,
                Latest { place, publisher: from.clone(), accounted: 0, heard_at: 0 },
            );
            position
        });
        self.latest[position].heard_at = self.clock;
        &mut self.latest[position]
    }

    /// Counts a publication that has arrived, but cannot be decoded.
    pub(super) fn count_unreadable(&mut self) {
        self.missed = self.missed.saturating_add(1);
    }

    /// Returns the total number of missing publications.
    pub(super) fn missed(&self) -> u64 {
        self.missed
    }

    /// Forgets all publishers if this node has subscribed anew: publications that it did not
    /// subscribe to are not missing.
    pub(super) fn subscribed(&mut self, token: u32) {
        if self.subscription.replace(token) != Some(token) {
            self.latest.clear();
        }
    }
}

impl Latest {
    /// Returns the gap by the publisher's count: all that it had addressed to this node before the
    /// current link has arrived by now, or never will.
    fn gap_before(&mut self, place: Place) -> u64 {
        let tally = place.tally;
        let mut by_number = 0;
        if tally.series != self.place.tally.series {
            // The publisher has forgotten this node, but its numbers may go on.
            self.accounted = 0;
            if self.place.series == place.series {
                by_number = place.number.saturating_sub(self.place.number).saturating_sub(1);
            }
        } else if tally.base < self.place.tally.base {
            // A late publication of an earlier link counts as missed already.
            return 0;
        }
        let gap = tally.base.saturating_sub(self.accounted).saturating_add(place.skipped);
        self.accounted =
            self.accounted.saturating_add(gap).saturating_add((!place.is_notice()).into());
        self.place = if place.is_notice() {
            Place { number: self.place.number.saturating_add(gap), tally, ..self.place }
        } else {
            place
        };
        gap.max(by_number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lane::Tally;

    fn subscribed() -> Gaps {
        let mut gaps = Gaps::default();
        gaps.subscribed(1);
        gaps
    }

    /// Returns the place of a publication over a link that came up after `base` publications.
    fn place(base: u64, number: u64) -> Place {
        let tally = Tally { subscription: 1, series: 1, base, is_hurried: false };
        Place { series: 1, number, skipped: 0, tally }
    }

    #[test]
    fn a_gap_between_two_links_counts_once_for_each_publisher() {
        let mut gaps = subscribed();
        let missing =
            [("a", 0, 1), ("a", 0, 2), ("b", 0, 1), ("a", 5, 6), ("a", 5, 7), ("b", 0, 2)]
                .map(|(from, base, number)| gaps.received(&from.into(), place(base, number)));
        assert_eq!((missing, gaps.missed()), ([0, 0, 0, 3, 0, 0], 3));
    }

    #[test]
    fn skipped_publications_count_once_within_a_link_and_between_links() {
        let mut gaps = subscribed();
        let missing = [(0, 3, 2), (0, 8, 0), (0, 7, 3), (14, 20, 5), (14, 22, 1)].map(
            |(base, number, skipped)| {
                gaps.received(&"a".into(), Place { skipped, ..place(base, number) })
            },
        );
        assert_eq!((missing, gaps.missed()), ([2, 0, 3, 11, 1], 17));
    }

    #[test]
    fn a_new_series_or_a_new_subscription_leaves_no_gap() {
        let mut gaps = subscribed();
        for (series, number) in [(1, 5), (2, 50), (1, 9)] {
            gaps.received(&"a".into(), Place { series, ..place(0, number) });
        }
        gaps.subscribed(2);
        gaps.received(&"a".into(), place(98, 99));
        assert_eq!(gaps.missed(), 0);
    }

    #[test]
    fn when_a_publisher_counts_anew_its_numbers_show_the_gap() {
        let mut gaps = subscribed();
        gaps.received(&"a".into(), place(0, 1));
        let mut next = place(0, 5);
        next.tally.series = 2;
        assert_eq!(gaps.received(&"a".into(), next), 3);
    }

    #[test]
    fn a_publication_that_arrives_out_of_order_is_not_missing() {
        let mut gaps = subscribed();
        let missing = [(0, 1), (0, 3), (0, 2), (4, 6), (4, 5)]
            .map(|(base, number)| gaps.received(&"a".into(), place(base, number)));
        assert_eq!(missing, [0, 0, 0, 1, 0]);
    }

    #[test]
    fn the_number_of_remembered_publishers_is_limited() {
        let mut gaps = subscribed();
        for publisher in 0..3 * PUBLISHERS_MAX {
            gaps.received(&publisher.to_string().into(), place(0, u64::MAX));
        }
        assert_eq!(gaps.latest.len(), PUBLISHERS_MAX);
    }
}
