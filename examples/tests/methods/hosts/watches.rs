//! The contract of `watch`.

use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::{sleep, timeout};
use umbel::live::{Feed, FeedError};

use super::manual::{BOTH, assert_row};
use super::site::{Caller, HOSTS, Host, Site};
use super::subject::{Form, Handle, Tagged, on};
use crate::nodes::SECOND;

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
