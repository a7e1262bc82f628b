use proptest::prelude::*;

use super::*;

/// A name of which about 500 fill the window.
fn topic(number: usize) -> Topic {
    Topic::new(format!("{number:0250}")).unwrap()
}

/// A link whose peer applies announcements at once, and answers pings on demand.
#[derive(Default)]
struct Link {
    announcer: Announcer,
    stored: BTreeMap<Topic, Subscribed>,
    pings: VecDeque<u64>,
}

impl Link {
    fn flush(&mut self, own: &OwnTopics) {
        while let Some(announcement) = self.announcer.next_announcement(own) {
            for (topic, subscribed) in announcement.changes {
                match subscribed {
                    Some(subscribed) => drop(self.stored.insert(topic, subscribed)),
                    None => assert!(self.stored.remove(&topic).is_some()),
                }
            }
            self.pings.extend(self.announcer.next_ping());
        }
        self.pings.extend(self.announcer.next_ping());
        assert!(
            self.announcer.sent.bytes - self.announcer.confirmed.bytes
                < WINDOW_BYTES + 2 * PART_BYTES
        );
    }

    fn answer(&mut self, own: &OwnTopics, pings: usize) {
        for _ in 0..pings {
            let Some(token) = self.pings.pop_front() else { return };
            assert!(self.announcer.ponged(token));
            self.flush(own);
        }
    }
}

fn subscribed(count: usize) -> OwnTopics {
    let mut own = OwnTopics::new(7, usize::MAX);
    for number in 0..count {
        own.add(&topic(number), 1, Pace::Drops).unwrap();
    }
    own
}

#[test]
fn a_new_subscription_does_not_wait_for_those_that_are_older_than_the_link() {
    let mut own = subscribed(1000);
    let mut link = Link { announcer: Announcer::new(&own), ..Link::default() };
    link.flush(&own);
    own.add(&topic(1000), 1, Pace::Drops).unwrap();
    link.flush(&own);
    assert!(link.stored.contains_key(&topic(1000)) && !link.stored.contains_key(&topic(999)));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn after_any_changes_a_peer_has_all_current_subscriptions(
        steps in prop::collection::vec((0_usize..800, 0_usize..600, any::<bool>(), 0_usize..6), 0..10),
    ) {
        let mut own = subscribed(500);
        let mut held: BTreeSet<_> = (0..500).map(|number| (number, false)).collect();
        let mut link = Link { announcer: Announcer::new(&own), ..Link::default() };
        for (first, count, waits, pongs) in steps {
            let pace = if waits { Pace::Waits } else { Pace::Drops };
            for number in first..first + count {
                let topic = topic(number);
                let added = if held.remove(&(number, waits)) {
                    own.remove(&topic, pace)
                } else {
                    held.insert((number, waits));
                    own.add(&topic, 1, pace).ok()
                };
                if let Some(added) = added {
                    link.announcer.note_change(&topic, added);
                }
                link.flush(&own);
            }
            link.answer(&own, pongs);
        }
        link.announcer.await_version(own.version);
        link.flush(&own);
        link.answer(&own, usize::MAX);
        prop_assert!(link.announcer.confirmed.is_complete);
        prop_assert_eq!(link.announcer.confirmed.version, own.version);
        prop_assert_eq!(link.stored.len(), own.by_name.len());
        for (topic, stored) in &link.stored {
            prop_assert_eq!(*stored, own.describe(&own.by_name[topic]));
        }
    }
}
