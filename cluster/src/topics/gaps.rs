//! Detection of publications that were lost with a link, or skipped by their publisher.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use crate::lane::Place;

/// Counts the publications to one topic that never arrived from other nodes, by the gaps in their
/// numbers.
#[derive(Debug, Default)]
pub(super) struct Gaps {
    /// The last received position of each publishing node.
    latest: BTreeMap<Arc<str>, Latest>,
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
}

/// Maximum number of publishing nodes that are remembered. When it is reached, all are forgotten,
/// and counting starts again with their next publications.
const PUBLISHERS_MAX: usize = 1024;

impl Gaps {
    /// Records a publication. Returns the number of publications before it that are missing.
    pub(super) fn received(&mut self, from: &Arc<str>, place: Place) -> u64 {
        let count = self.gap_before(from, place);
        self.missed = self.missed.saturating_add(count);
        count
    }

    /// Returns the gap before a publication, and remembers its position.
    ///
    /// A link that is up loses nothing, so only the publisher's report of skipped publications counts
    /// there. The numbers may also have a gap because two tasks published at the same time. Between
    /// two links the numbers count, and their gap includes the skipped publications.
    fn gap_before(&mut self, from: &Arc<str>, place: Place) -> u64 {
        let first = Latest { place, link: from.clone(), missing: 0..0 };
        let Some(latest) = self.latest.get_mut(from) else {
            if self.latest.len() == PUBLISHERS_MAX {
                self.latest.clear();
            }
            self.latest.insert(from.clone(), first);
            return place.skipped;
        };
        let before = latest.place;
        if before.series != place.series {
            *latest = first;
            return place.skipped;
        }
        if place.number <= before.number {
            if !latest.missing.contains(&place.number) {
                return place.skipped;
            }
            self.missed = self.missed.saturating_sub(1);
            return 0;
        }
        latest.place = place;
        if Arc::ptr_eq(&latest.link, from) {
            return place.skipped;
        }
        *latest = Latest { missing: before.number + 1..place.number, ..first };
        place.number - before.number - 1
    }

    /// Returns the total number of missing publications.
    pub(super) fn missed(&self) -> u64 {
        self.missed
    }

    /// Forgets all publishers. Called when this node subscribes again: publications that it did not
    /// subscribe to are not missing.
    pub(super) fn reset(&mut self) {
        self.latest.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(series: u32, number: u64) -> Place {
        Place { series, number, skipped: 0 }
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
                gaps.received(from, Place { series: 1, number, skipped })
            });
        assert_eq!((missing, gaps.missed()), ([2, 0, 3, 11, 1], 17));
    }

    #[test]
    fn a_new_series_or_a_reset_leaves_no_gap() {
        let mut gaps = Gaps::default();
        for (series, number) in [(1, 5), (2, 50), (1, 9)] {
            gaps.received(&"a".into(), place(series, number));
        }
        gaps.reset();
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
