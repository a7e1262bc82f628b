//! A shutdown stops actors of one type one by one, as long as its deadline allows that.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Barrier;
use tokio::time::sleep;
use umbel_actors::{Address, System};

use crate::scripted::{Do, Log, SECOND, Scripted, code};

#[tokio::test(start_paused = true)]
async fn each_stage_of_a_pipeline_reaches_the_next_older_one_when_it_stops() {
    let uneven = [vec![10; 28], vec![4_000; 2]].concat();
    for millis in [vec![0; 3], vec![4_000; 3], vec![700; 30], uneven, vec![0; 300]] {
        let (system, log, mut last) = (System::new("test"), Log::default(), None::<Address<Do>>);
        for time in millis.iter().copied().map(Duration::from_millis) {
            let log = log.clone();
            let stage = Scripted::default().on_stopped(code!(|_| {
                if !time.is_zero() {
                    sleep(time).await;
                }
                if let Some(next) = last {
                    next.ask(Do::Ping).await?;
                }
                log.write("passed on")
            }));
            last = Some(system.start(stage).await.unwrap());
        }
        let report = system.shutdown(30 * SECOND).await;
        assert_eq!([log.count("passed on"), report.stopped], [millis.len(); 2], "{report}");
    }
}

#[tokio::test(start_paused = true)]
async fn actors_that_are_too_slow_to_stop_one_by_one_stop_together() {
    for (count, seconds, deadline) in [(63, 4, 5), (10, 1, 2), (63, 4, 30), (1_000, 4, 5)] {
        let system = System::new("test");
        for _ in 0..count {
            let session = Scripted::default().on_stopped(code!(|_| sleep(seconds * SECOND).await));
            system.start(session).await.unwrap();
        }
        let report = system.shutdown(deadline * SECOND).await;
        assert_eq!((report.stopped, report.is_clean()), (count, true), "{report}");
    }
}

#[tokio::test(start_paused = true)]
async fn actors_of_one_type_that_wait_for_each_other_when_they_stop_are_not_killed() {
    let (system, barrier) = (System::new("test"), Arc::new(Barrier::new(3)));
    for barrier in vec![barrier; 3] {
        system
            .start(Scripted::default().on_stopped(code!(|_| barrier.wait().await)))
            .await
            .unwrap();
    }
    assert_eq!(system.shutdown(Duration::MAX).await.to_string(), "3 stopped");
}
