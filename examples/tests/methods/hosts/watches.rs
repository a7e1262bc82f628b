//! The contract of `watch`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use umbel::live::{Feed, FeedError};

use super::manual::{BOTH, assert_row};
use super::site::{Caller, HOSTS, Host, Site};
use super::subject::{Form, Handle, Tagged, on};
use crate::nodes::SECOND;

/// The number of the watches in a crowd, and the time that each evaluation takes on the paused clock.
const CROWD: u32 = 100;
const WORK: Duration = Duration::from_millis(100);

/// Readers of one method, each with an argument of its own.
struct Crowd {
    _readers: JoinSet<()>,
    answers: Arc<AtomicU32>,
}

impl Crowd {
    /// Starts the readers, and waits until each has its first value.
    async fn start(site: &Site) -> Self {
        let (mut readers, answers) = (JoinSet::new(), Arc::new(AtomicU32::new(0)));
        for more in 0..CROWD {
            let (mut sums, answers) = (sums(site, more), answers.clone());
            readers.spawn(async move {
                while let Ok(Some(_)) = sums.recv().await {
                    answers.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        let crowd = Self { _readers: readers, answers };
        crowd.until_answers(CROWD).await;
        crowd
    }

    fn answers(&self) -> u32 {
        self.answers.load(Ordering::Relaxed)
    }

    async fn until_answers(&self, count: u32) {
        let reached = async {
            while self.answers() < count {
                sleep(WORK).await;
            }
        };
        timeout(120 * SECOND, reached).await.unwrap();
    }

    /// Asserts that only a few evaluations of the crowd run ahead of a call.
    async fn passed_by<T>(&self, call: impl Future<Output = T>) -> T {
        let before = self.answers();
        let answer = call.await;
        let ahead = self.answers() - before;
        assert!(ahead <= 4, "{ahead} evaluations ran ahead");
        answer
    }
}

fn sums(site: &Site, more: u32) -> Feed<u32> {
    on!(site.subject, it => it.plus(more, WORK).watch())
}

/// Runs a check on all hosts that have a state, with a watch of the count that has yielded 0.
fn on_states(callers: &[Caller], check: impl AsyncFn(&Site, Feed<u32>)) {
    for host in HOSTS.into_iter().filter(|host| *host != Host::Service) {
        for &caller in callers {
            Site::run(host, caller, async |site| {
                let mut counts = on!(site.subject, it => it.count().watch());
                assert_eq!(next(&mut counts).await, Some(Ok(0)));
                check(site, counts).await;
            });
        }
    }
}

/// Returns the next item, or `None` if none comes.
async fn next<T>(feed: &mut Feed<T>) -> Option<Result<T, FeedError>> {
    timeout(20 * SECOND, feed.recv()).await.ok().map(|it| it.map(Option::unwrap))
}

async fn add(site: &Site) {
    on!(site.subject, it => it.add(Duration::ZERO).await.unwrap());
}

#[test]
fn a_watch_yields_the_answer_or_is_refused() {
    assert_row("`watch`", BOTH, async |site| {
        let form = Form::Tagged(Tagged::Dot { x: 1 });
        match next(&mut on!(site.subject, it => it.echo(form.clone()).watch())).await {
            Some(Ok(echo)) if echo == form => "works",
            Some(Err(FeedError::Failed(why))) if why.contains("no single state") => "is refused",
            other => panic!("{other:?}"),
        }
    });
}

#[test]
fn a_watch_yields_each_change_and_repeats_no_value() {
    on_states(BOTH, async |site, mut counts| {
        for count in 1..4 {
            on!(site.subject, it => it.add(SECOND).tell().await.unwrap());
            assert_eq!(next(&mut counts).await, Some(Ok(count)));
        }
        on!(site.subject, it => it.step(99, String::new()).await.unwrap());
        assert_eq!(next(&mut counts).await, None);
    });
}

#[test]
fn a_slow_reader_gets_only_the_newest_value() {
    on_states(BOTH, async |site, mut counts| {
        for _ in 0..5 {
            add(site).await;
            sleep(SECOND).await;
        }
        assert_eq!(next(&mut counts).await, Some(Ok(5)));
    });
}

#[test]
fn a_watch_goes_on_after_a_panic_of_another_method() {
    on_states(BOTH, async |site, mut counts| {
        add(site).await;
        assert_eq!(next(&mut counts).await, Some(Ok(1)));
        on!(site.subject, it => it.divide(0).await.unwrap_err());
        let is_new = matches!(site.subject, Handle::Volatile(_));
        assert_eq!(next(&mut counts).await, is_new.then_some(Ok(0)));
        add(site).await;
        assert_eq!(next(&mut counts).await, Some(Ok(site.count().await)));
    });
}

#[test]
fn a_panic_of_a_watched_method_ends_only_its_watch() {
    on_states(BOTH, async |site, mut counts| {
        add(site).await;
        for _ in 0..20 {
            let end = next(&mut on!(site.subject, it => it.divide(0).watch())).await;
            assert!(
                matches!(&end, Some(Err(FeedError::Failed(why))) if why.contains("zero")),
                "{end:?}"
            );
        }
        assert_eq!(next(&mut counts).await, Some(Ok(1)));
    });
}

#[test]
fn a_watch_ends_with_an_error_when_its_node_leaves_and_is_no_loss() {
    on_states(&[Caller::OtherNode], async |site, mut counts| {
        assert_eq!(counts.recv().now_or_never(), None);
        let report = site.caller.node().leave(30 * SECOND).await;
        assert!(report.is_clean(), "{report:?}");
        assert!(matches!(next(&mut counts).await, Some(Err(FeedError::Interrupted(_)))));
    });
}

#[test]
fn distinct_watches_hold_up_no_call_no_other_method_and_no_first_value() {
    on_states(BOTH, async |site, mut counts| {
        let crowd = Crowd::start(site).await;
        let mut last = sums(site, CROWD);
        assert_eq!(next(&mut last).await, Some(Ok(CROWD)));
        add(site).await;
        crowd.until_answers(CROWD + 10).await;
        // This watch now waits behind the crowd, until it gets a new reader.
        assert_eq!(last.recv().now_or_never(), None);

        assert_eq!(crowd.passed_by(site.count()).await, 1);
        assert_eq!(crowd.passed_by(next(&mut counts)).await, Some(Ok(1)));
        for more in [CROWD, CROWD + 1] {
            assert_eq!(crowd.passed_by(next(&mut sums(site, more))).await, Some(Ok(more + 1)));
        }
        assert!(crowd.answers() < 2 * CROWD);
        crowd.until_answers(2 * CROWD).await;
    });
}

#[test]
fn a_watch_goes_on_when_those_ahead_of_it_are_dropped_while_the_actor_is_busy() {
    on_states(BOTH, async |site, _| {
        on!(site.subject, it => it.add(3 * SECOND).tell().await.unwrap());
        sleep(SECOND).await;
        let mut feeds: Vec<_> = (0..CROWD).map(|more| sums(site, more)).collect();
        for feed in &mut feeds {
            assert_eq!(feed.recv().now_or_never(), None);
        }
        sleep(SECOND).await;
        let mut last = feeds.pop().unwrap();
        drop(feeds);
        assert_eq!(next(&mut last).await, Some(Ok(CROWD)));
    });
}
