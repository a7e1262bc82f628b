//! Events and their cursors.

use std::collections::BTreeMap;

use tokio::time::sleep;
use umbel::durable::{Cursor, EventsError, Options};

use crate::bench::Bench;
use crate::script::Step::Record;
use crate::script::{KIND, SECOND, Stage};

#[tokio::test(start_paused = true)]
async fn a_stored_cursor_gives_each_event_once_and_in_the_order_of_its_actor() {
    let (stage, mut seen) = (Stage::new().await, BTreeMap::<_, Vec<u64>>::new());
    let mut stored = serde_json::to_string(&Cursor::default()).unwrap();
    for round in 0..3 {
        for key in ["a", "b"] {
            stage.play(key, (round * 100..round * 100 + 100).map(Record).collect::<Vec<_>>()).await;
        }
        loop {
            let page = stage.actors.events(&serde_json::from_str(&stored).unwrap()).await.unwrap();
            stored = serde_json::to_string(&page.next).unwrap();
            assert_eq!(page.missed, 0);
            if page.events.is_empty() {
                break;
            }
            for event in page.events {
                seen.entry(event.key.clone()).or_default().push(event.decode().unwrap());
            }
        }
    }
    assert_eq!(seen.into_values().collect::<Vec<_>>(), vec![(0..300).collect::<Vec<_>>(); 2]);
}

#[tokio::test(start_paused = true)]
async fn a_reader_learns_of_expired_events_and_of_a_restored_database() {
    let stage = Stage::<false>::on(&Bench::new(), Options::new().keep_events(10 * SECOND)).await;
    stage.play("a", [Record(1), Record(2)]).await;
    let backup = stage.bench.memory.tables().clone();
    sleep(20 * SECOND).await;
    stage.play("a", [Record(3)]).await;
    let page = stage.actors.events(&Cursor::default()).await.unwrap();
    assert_eq!((page.missed, page.events.len()), (2, 1));
    *stage.bench.memory.tables() = backup;
    assert_eq!(stage.actors.events(&page.next).await, Err(EventsError::Ahead));
}

#[tokio::test(start_paused = true)]
async fn the_shards_that_have_events_share_a_small_page() {
    let (stage, start) = (Stage::new().await, Cursor::default());
    for (key, events, expected) in
        [("a", 100, &[64][..]), ("b", 4, &[60, 4]), ("c", 100, &[30, 4, 30])]
    {
        stage.play(key, vec![Record(1); events]).await;
        let page = start.read_up_to(64, &stage.bench.memory, KIND).await.unwrap();
        let mut counts = BTreeMap::<_, usize>::new();
        page.events.iter().for_each(|it| *counts.entry(&it.key).or_default() += 1);
        assert_eq!(Vec::from_iter(counts.into_values()), expected);
        assert_eq!((page.missed, page.has_more), (0, true));
    }
}
