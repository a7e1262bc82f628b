//! The ring against the list of all events.

use umbel_actors::__private::rendezvous::mixed;

use super::*;

/// An actor that has each second number of its shard.
#[derive(Default)]
struct Model {
    all: Vec<Entry>,
    hints: Vec<NewEvents>,
    /// The number of the events that have expired.
    expired: usize,
}

impl Model {
    fn commit(&mut self, count: usize, bytes: usize) {
        let (previous, first) = (self.all.last().map(|it| it.id), 2 * self.all.len() as u64 + 2);
        let json = Arc::<str>::from("1".repeat(bytes));
        let events =
            Vec::from_iter((first..).step_by(2).take(count).map(|it| (it, 0, json.clone())));
        for (number, at, json) in events.iter().cloned() {
            self.all
                .push(Entry::new("Room", EventRow { shard: 0, number, key: "a".into(), at, json }));
        }
        self.hints.push(NewEvents { key: "a".into(), previous, first, events });
    }

    /// Does what a tail does after a doubt.
    fn refresh(&self, ring: &mut Ring) -> Mark {
        let (head, floor) = (2 * self.all.len() as u64, 2 * self.expired as u64);
        if ring.end().through < floor {
            ring.clear();
        }
        let mark = ring.end();
        let after = &self.all[self.expired.max(mark.number() as usize / 2)..];
        let entries = after[after.len().saturating_sub(EVENTS_MAX)..].to_vec();
        ring.read(Page { has_more: entries.len() == EVENTS_MAX, entries, mark, head, floor })
    }

    fn check(&self, ring: &Ring, count: usize) {
        assert!(ring.entries.len() <= EVENTS_MAX);
        assert!(ring.bytes <= BYTES_MAX || ring.entries.len() == 1);
        assert_eq!(ring.bytes, ring.entries.iter().map(|it| it.row.json.len()).sum::<usize>());
        if let Next::Event(first) = ring.next(Mark::empty(0)) {
            assert_eq!(first.id, self.all[0].id);
        }
        for (index, entry) in self.all.iter().enumerate() {
            let mark = Mark { is_expired: index < self.expired, ..Mark::after(entry.id) };
            if let Next::Event(next) = ring.next(mark) {
                assert_eq!(next.id, self.all[index + 1].id);
            }
            if let Some((before, first)) = ring.back(mark, count) {
                assert!(matches!(ring.next(before), Next::Event(next) if next.id == first.id));
                let wanted = (index + 1).saturating_sub(count);
                assert!(
                    (wanted..=wanted.max(self.expired))
                        .contains(&(first.id.number as usize / 2 - 1))
                );
            }
            let restored = Mark::after(EventId { checksum: 2, ..entry.id });
            assert!(matches!(ring.next(restored), Next::Unknown));
        }
    }
}

#[test]
fn a_ring_yields_only_successors_although_hints_are_lost_repeated_and_reordered() {
    for mut seed in 0..umbel_testkit::size(25_u64, 100) {
        let mut below = |bound: usize| {
            seed = mixed(seed.wrapping_add(0x9e37_79b9_7f4a_7c15));
            seed as usize % bound
        };
        let (mut model, mut ring) = (Model::default(), Ring::default());
        for _ in 0..60 {
            match below(12) {
                0 => model.commit(1 + below(150), 1),
                1 => model.commit(1, below(BYTES_MAX * 5 / 4)),
                2 | 3 => model.commit(1, 1),
                4 => model.expired = model.expired.max(below(model.all.len() + 1)),
                5 | 6 => {
                    let end = model.refresh(&mut ring);
                    assert_eq!(end.last, model.all[model.expired..].last().map(|it| it.id));
                    assert!(matches!(ring.next(end), Next::Wait(_)));
                }
                _ => {
                    if let Some(hint) = model.hints.iter().nth_back(below(3))
                        && ring.hinted("Room", hint, true)
                    {
                        assert!(ring.end().number() >= hint.events.last().unwrap().0);
                    }
                }
            }
            model.check(&ring, 1 + below(10));
        }
    }
}
