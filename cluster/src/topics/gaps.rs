//! Detection of publications that were lost with a link, or skipped by their publisher.

use std::ops::Range;
use std::sync::Arc;

use crate::lane::{Place, Tally};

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
    /// The publisher's name as received, which identifies the link: see [`Publication::from`].
    ///
    /// [`Publication::from`]: crate::lane::Publication::from
    link: Arc<str>,
    /// The numbers that were missing when the first publication arrived over this link.
    missing: Range<u64>,
    /// The number of publications in the series of the tally that have arrived, or count as missed.
    accounted: u64,
    heard_at: u64,
}

/// Maximum number of publishing nodes that are remembered. A further one replaces the longest silent one.
const PUBLISHERS_MAX: usize = 1024;

impl Gaps {
    /// Records a publication or a notice. Returns the number of publications before it that are missing.
    pub(super) fn received(&mut self, from: &Arc<str>, place: Place) -> u64 {
        if place.tally.is_some_and(|it| Some(it.subscription) != self.subscription) {
            return 0;
        }
        let latest = self.publisher(from, place);
        let count = match place.tally {
            Some(tally) => latest.gap_by_tally(place, tally),
            None if latest.place.series == place.series
                && latest.missing.contains(&place.number) =>
            {
                self.missed = self.missed.saturating_sub(1);
                0
            }
            None => latest.gap_by_number(from, place),
        };
        self.missed = self.missed.saturating_add(count);
        count
    }

    /// Returns the last position of a publisher, which is `place` for a new one.
    fn publisher(&mut self, from: &Arc<str>, place: Place) -> &mut Latest {
        self.clock += 1;
        let found = self.latest.binary_search_by(|it| it.link.cmp(from));
        let position = found.unwrap_or_else(|_| {
            if self.latest.len() == PUBLISHERS_MAX {
                let oldest = self.latest.iter().map(|it| it.heard_at).min();
                self.latest.retain(|it| Some(it.heard_at) != oldest);
            }
            let position = self.latest.partition_point(|it| it.link < *from);
            self.latest.reserve_exact(1);
            self.latest.insert(
                position,
                Latest { place, link: from.clone(), missing: 0..0, accounted: 0, heard_at: 0 },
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
    fn gap_by_tally(&mut self, place: Place, tally: Tally) -> u64 {
        let is_same_handle = self.place.series == place.series;
        let mut by_number = 0;
        match self.place.tally.filter(|before| before.series == tally.series) {
            // A late publication of an earlier link counts as missed already.
            Some(before) if tally.base < before.base => return 0,
            Some(_) => {}
            // The publisher has forgotten this node, but its numbers may go on.
            None => {
                self.accounted = 0;
                if is_same_handle {
                    by_number = place.number.saturating_sub(self.place.number).saturating_sub(1);
                }
            }
        }
        let gap = tally.base.saturating_sub(self.accounted).saturating_add(place.skipped);
        self.accounted =
            self.accounted.saturating_add(gap).saturating_add((!place.is_notice()).into());
        self.place = if place.is_notice() {
            Place {
                number: self.place.number.saturating_add(gap),
                tally: Some(tally),
                ..self.place
            }
        } else {
            place
        };
        gap.max(by_number)
    }

    /// Returns the gap before a publication of protocol version 3 or earlier.
    ///
    /// A link that is up loses nothing, so only the publisher's report of skipped publications counts
    /// there. The numbers may also have a gap because two tasks published at the same time. Between
    /// two links the numbers count, and their gap includes the skipped publications.
    fn gap_by_number(&mut self, from: &Arc<str>, place: Place) -> u64 {
        let before = self.place;
        if before.series != place.series {
            *self = Self { place, link: from.clone(), missing: 0..0, ..*self };
        } else if place.number > before.number {
            self.place = place;
            if !Arc::ptr_eq(&self.link, from) {
                self.link = from.clone();
                self.missing = before.number + 1..place.number;
                return place.number - before.number - 1;
            }
        }
        place.skipped
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(series: u32, number: u64) -> Place {
        Place { series, number, skipped: 0, tally: None }
    }

    #[test]
    fn a_gap_between_two_links_counts_once_for_each_publisher() {
        let mut gaps = Gaps::default();
        let [a, b, a_again]: [Arc<str>; 3] = ["a", "b", "a"].map(Into::into);
        let missing = [(&a, 5), (&a, 6), (&b, 1), (&a_again, 10), (&a_again, 11), (&b, 2)]
            .map(|(from, number)| gaps.received(from, place(1, number)));
        assert_eq!((missing, gaps.missed()), ([0, 0, 0, 3, 0, 0], 3));
    }

    #[test]
    fn skipped_publications_count_once_within_a_link_and_between_links() {
        let mut gaps = Gaps::default();
        let [link, next]: [Arc<str>; 2] = ["a", "a"].map(Into::into);
        let missing = [(&link, 3, 2), (&link, 8, 0), (&link, 7, 3), (&next, 20, 5), (&next, 22, 1)]
            .map(|(from, number, skipped)| {
                gaps.received(from, Place { series: 1, number, skipped, tally: None })
            });
        assert_eq!((missing, gaps.missed()), ([2, 0, 3, 11, 1], 17));
    }

    #[test]
    fn a_new_series_or_a_reset_leaves_no_gap() {
        let mut gaps = Gaps::default();
        for (series, number) in [(1, 5), (2, 50), (1, 9)] {
            gaps.received(&"a".into(), place(series, number));
        }
        gaps.subscribed(1);
        gaps.received(&"a".into(), place(1, 99));
        assert_eq!(gaps.missed(), 0);
    }

    #[test]
    fn a_publication_that_arrives_out_of_order_is_not_missing() {
        let mut gaps = Gaps::default();
        let link = "a".into();
        for number in [1, 3, 2, 7, 4] {
            assert_eq!(gaps.received(&link, place(1, number)), 0, "{number}");
        }
        // The first two publications over the next link may also arrive in the wrong order.
        let next = "a".into();
        assert_eq!(gaps.received(&next, place(1, 10)), 2);
        assert_eq!(gaps.received(&next, place(1, 9)), 0);
        assert_eq!(gaps.missed(), 1);
    }

    #[test]
    fn the_number_of_remembered_publishers_is_limited() {
        let mut gaps = Gaps::default();
        for publisher in 0..3 * PUBLISHERS_MAX {
            gaps.received(&publisher.to_string().into(), place(1, u64::MAX));
        }
        assert!(gaps.latest.len() <= PUBLISHERS_MAX);
    }
}
