use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel_actors::Message;

use super::*;
use crate::entities::timers::Timer;

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
enum Alarm {
    Ring(u8),
    Local(#[serde(serialize_with = "refuse")] ()),
    Book(Seat),
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Seat {
    Any { row: u8 },
    Fixed { row: u8, number: u8 },
}

fn refuse<S: serde::Serializer>((): &(), _: S) -> Result<S::Ok, S::Error> {
    Err(serde::ser::Error::custom("this needs a link"))
}

fn migration() -> Migration {
    Migration::new(Codec::of::<u8, Alarm>())
}

fn with_timer(alarm: Alarm) -> Snapshot {
    let timer = Timer::once("t".into(), Duration::from_secs(3), Box::new(alarm));
    Snapshot { state: Some("s".into()), timers: vec![timer], has_stopped: false }
}

#[tokio::test(start_paused = true)]
async fn the_bytes_of_records_never_change() {
    let mut migration = migration();
    migration.add_unsaved(&7_u8, true);
    assert_eq!(migration.add(&8_u8, &with_timer(Alarm::Ring(5))), Way::Ahead);
    assert_eq!(migration.add(&9_u8, &with_timer(Alarm::Local(()))), Way::Late);
    assert_eq!(migration.add(&10_u8, &Snapshot::default()), Way::Nothing);
    let entity = vec![0, 8, 1, 1, b's', 1, 1, b't', 3, 0, 0, 1, 2, 0, 5, 0];
    let records = vec![vec![2, 7, 1], entity, vec![1, 9]];
    assert_eq!(migration.first_step(), Step::SendRecords { records, entities: 1 });
}

#[tokio::test(start_paused = true)]
async fn a_state_moves_without_the_message_of_a_timer_that_would_arrive_changed() {
    let mut migration = migration();
    let snapshot = with_timer(Alarm::Book(Seat::Fixed { row: 1, number: 2 }));
    assert_eq!(migration.add(&8_u8, &snapshot), Way::Ahead);
    let records = vec![vec![0, 8, 1, 1, b's', 1, 1, b't', 3, 0, 0, 0, 0]];
    assert_eq!(migration.first_step(), Step::SendRecords { records, entities: 1 });
}

#[test]
fn late_entities_outlast_their_shard_only_with_the_records_and_a_loan() {
    let after_records = |late: &[u8], results: &[bool]| {
        let mut migration = migration();
        late.iter().for_each(|key| migration.add_late(key));
        assert!(matches!(migration.first_step(), Step::SendRecords { .. }));
        results.iter().map(|result| migration.next_step(*result)).collect::<Vec<_>>()
    };
    let release = |has_records| Step::Release { has_records };
    assert_eq!(after_records(&[], &[true]), [release(true)]);
    assert_eq!(after_records(&[], &[false]), [release(false)]);
    assert_eq!(after_records(&[1], &[true, true]), [Step::Borrow, release(true)]);
    assert_eq!(
        after_records(&[1], &[true, false, true]),
        [Step::Borrow, Step::Abandon, release(true)]
    );
    assert_eq!(after_records(&[1], &[false, true]), [Step::Abandon, release(false)]);
}
