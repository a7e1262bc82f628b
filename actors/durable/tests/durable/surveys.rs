//! The cost of the periodic survey.

use umbel::durable::Store;

use crate::bench::{Bench, until};

#[tokio::test(start_paused = true)]
async fn a_survey_lists_the_pauses_only_of_the_kinds_that_have_some() {
    let bench = Bench::new();
    bench.pause("b", "ada").await.unwrap();
    let (system, durables) = bench.start().await;
    for kind in ["a", "b", "c"] {
        durables.hint(kind, 0);
    }
    let view = system.views().into_iter().find_map(|(_, view)| view.durable()).unwrap();
    until(|| view.read().kinds.iter().any(|it| it.paused.len() == 1)).await;
    assert_eq!(bench.faults.lock().pause_listings, 1);
}
