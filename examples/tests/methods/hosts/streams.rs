//! Methods that return a stream.

mod failures;
mod names;
mod site;

use std::time::Duration;

use futures_util::FutureExt;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;
use umbel::live::{Feed, Stream, stream};
use umbel::methods::Error;
use umbel::{Context, System};

use self::site::{
    Host, LogRef, MESSAGE_BYTES_MAX, MINUTE, Network, SECOND, Site, everywhere, in_memory, read,
    registered,
};

async fn remote_actor() -> Site {
    Site::start(Host::Actor, Network::memory()).await
}

#[test]
fn a_feed_has_all_items_in_order_and_is_freed_with_its_reader() {
    everywhere(async |Site { log, .. }| {
        let lengths: Vec<_> =
            (1..3000).map(|it| if it % 999 == 0 { MESSAGE_BYTES_MAX - 100 } else { it }).collect();
        let (texts, end) = read(log.texts(lengths.clone()).await.unwrap()).await;
        assert_eq!(end, "complete");
        assert!(texts.iter().map(String::len).eq(lengths));

        let lines = log.lines().await.unwrap();
        log.write(3).await.unwrap();
        log.close().await.unwrap();
        assert_eq!(read(lines).await, (vec![0, 1, 2], "complete"));

        drop(log.lines().await.unwrap());
        log.endless(200_000).await.unwrap().recv().await.unwrap();
        assert_eq!(log.freed().await, Ok(2));
    });
}

#[test]
fn after_a_crash_a_feed_has_the_items_in_its_channel_and_then_an_error() {
    everywhere(async |Site { log, .. }| {
        let waiting = tokio::spawn(read(log.lines().await.unwrap()));
        let unread = log.lines().await.unwrap();
        log.write(500).await.unwrap();
        log.crash().await.unwrap_err();
        let expected = (Vec::from_iter(0..500), "interrupted");
        assert_eq!(waiting.await.unwrap(), expected);
        assert_eq!(read(unread).await, expected);
    });
}

#[test]
fn a_leave_interrupts_idle_feeds_and_is_clean() {
    everywhere(async |site| {
        let waiting = tokio::spawn(read(site.log.lines().await.unwrap()));
        let unread = site.log.lines().await.unwrap();
        let report = site.holder.leave(MINUTE).await;
        assert!(report.is_clean(), "{report:?}");
        assert_eq!(waiting.await.unwrap().1, "interrupted");
        assert_eq!(read(unread).await.1, "interrupted");
    });
}

#[tokio::test(start_paused = true)]
async fn a_stop_a_drain_and_a_kill_interrupt_local_and_remote_feeds() {
    for end in [LogRef::stop, LogRef::drain, LogRef::kill] {
        let site = remote_actor().await;
        let feeds = [site.log.lines().await.unwrap(), site.local.lines().await.unwrap()];
        let known = site.log.texts(vec![1, 2]).await.unwrap();
        let endless = site.local.endless(0).await.unwrap();
        assert!(end(&site.local));
        for feed in feeds {
            assert_eq!(read(feed).await.1, "interrupted");
        }
        assert_eq!(read(known).await.1, "complete");
        assert_eq!(read(endless).await.1, "interrupted");
    }
}

#[test]
fn a_panic_of_a_stream_fails_only_its_feed() {
    in_memory(async |Site { log, .. }| {
        let lines = log.lines().await.unwrap();
        assert_eq!(
            read(log.texts(vec![1, 0, 1]).await.unwrap()).await,
            (vec!["x".into()], "failed")
        );
        log.close().await.unwrap();
        assert_eq!(read(lines).await.1, "complete");
    });
}

#[tokio::test(start_paused = true)]
async fn an_item_that_is_too_large_fails_the_feed_after_those_before_it() {
    let site = remote_actor().await;
    let feed = site.log.texts(vec![1, 2 * MESSAGE_BYTES_MAX, 1]).await.unwrap();
    assert_eq!(read(feed).await, (vec!["x".into()], "failed"));
}

#[test]
fn the_stream_of_a_told_or_late_call_is_dropped() {
    in_memory(async |Site { log, .. }| {
        assert!(matches!(log.late(Duration::ZERO).await, Err(Error::Failed(_))));
        log.lines().tell().await.unwrap();
        log.late(2 * SECOND).within(SECOND).await.unwrap_err();
        assert_eq!(log.freed().within(2 * SECOND).await, Ok(2));
    });
}

#[test]
fn an_idle_feed_outlasts_all_deadlines_and_keeps_its_entity() {
    in_memory(async |Site { log, .. }| {
        let mut lines = log.lines().await.unwrap();
        assert!(lines.recv().now_or_never().is_none());
        sleep(150 * SECOND).await;
        log.write(1).await.unwrap();
        assert_eq!(lines.recv().await, Ok(Some(0)));
    });
}

#[tokio::test(start_paused = true)]
async fn a_stream_runs_at_most_two_batches_ahead_of_its_reader() {
    for (bytes, ahead) in [(0, 2048), (10_000, 8), (200_000, 2)] {
        let site = remote_actor().await;
        let mut feed = site.log.endless(bytes).await.unwrap();
        sleep(SECOND).await;
        assert_eq!(site.log.made().await, Ok(0));
        feed.recv().await.unwrap();
        sleep(SECOND).await;
        assert_eq!(site.log.made().await, Ok(ahead));
    }
}

#[tokio::test(start_paused = true)]
async fn stalled_and_idle_feeds_hold_no_credit_or_ask_and_leave_no_task_or_dead_letter() {
    let site = remote_actor().await;
    let letters = [&site.holder, &site.other].map(|it| it.system().dead_letters());
    sleep(MINUTE).await;
    let tasks = Handle::current().metrics().num_alive_tasks();
    let mut feeds = Vec::new();
    for _ in 0..500 {
        let mut stalled = site.log.endless(40_000).await.unwrap();
        stalled.recv().await.unwrap();
        let mut idle = site.log.lines().await.unwrap();
        assert!(idle.recv().now_or_never().is_none());
        feeds.push((stalled, idle));
    }
    assert_eq!(read(site.log.texts(vec![9; 5000]).await.unwrap()).await.1, "complete");
    sleep(SECOND).await;
    assert!(site.other.open_asks().values().all(|it| it.ours + it.theirs == 0));
    drop(feeds);
    assert_eq!(site.log.freed().await, Ok(1000));
    sleep(SECOND).await;
    assert!(Handle::current().metrics().num_alive_tasks() < tasks + 10);
    for mut letters in letters {
        assert!(letters.recv().now_or_never().is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_link_interrupts_the_feed_and_frees_its_stream() {
    let site = remote_actor().await;
    let claimed = site.log.lines().await.unwrap();
    sleep(SECOND).await;
    let fresh = site.log.lines().await.unwrap();
    let Network::Memory(network) = &site.network else { unreachable!() };
    assert!(network.sever("holder") + network.sever("other") > 0);
    assert_eq!(site.local.freed().within(5 * SECOND).await, Ok(2));
    assert_eq!(read(claimed).await.1, "interrupted");
    assert_eq!(read(fresh).await.1, "interrupted");
}

#[tokio::test(start_paused = true)]
async fn a_feed_that_is_passed_on_or_forwarded_outlives_the_actor_between() {
    for is_third_node in [true, false] {
        let site = remote_actor().await;
        let third = site.network.node("third", Some(&site.other)).await;
        assert!(third.wait_for_peers(2, MINUTE).await);
        registered(if is_third_node { &third } else { &site.other }, "source").await;
        let source = LogRef::resolve(&site.other, "source").await.unwrap();
        let passed = site.log.pass_on(source.clone()).await.unwrap();
        let forwarded = site.log.forward(source.clone()).await.unwrap();
        site.local.kill();
        sleep(MINUTE).await;
        source.write(2).await.unwrap();
        source.close().await.unwrap();
        assert_eq!(read(passed).await, (vec![0, 1], "complete"));
        assert_eq!(read(forwarded).await, (vec![0, 1], "complete"));
    }
}

#[test]
fn a_feed_travels_as_an_argument_and_with_values_that_need_names() {
    in_memory(async |Site { log, .. }| {
        assert_eq!(log.sum(Feed::new(stream::iter(1..5))).await, Ok(10));
        let (feed, beside) = log.values(log.clone()).await.unwrap();
        let (items, end) = read(feed).await;
        assert_eq!((&items[0].0, beside, end), (&7.into(), 8.into(), "complete"));
        assert_eq!(items[0].1.made().await, Ok(0));
    });
}

#[test]
fn a_channel_keeps_its_entity_and_is_complete_only_if_its_sender_has_finished() {
    in_memory(async |Site { log, .. }| {
        let (unfinished, finished) = (log.channel().await.unwrap(), log.channel().await.unwrap());
        sleep(150 * SECOND).await;
        log.finish_last().await.unwrap();
        log.crash().await.unwrap_err();
        assert_eq!(read(unfinished).await, (vec![1], "interrupted"));
        assert_eq!(read(finished).await, (vec![1], "complete"));
    });
}

#[tokio::test(start_paused = true)]
async fn a_panic_of_a_plain_task_interrupts_its_channel() {
    let (sender, feed) = Feed::channel(0);
    tokio::spawn(async move {
        sender.send(1).await.unwrap();
        panic!("on purpose");
    });
    assert_eq!(read(feed).await, (vec![1], "interrupted"));
}

#[tokio::test(start_paused = true)]
async fn a_feed_beyond_the_limit_of_a_link_is_interrupted() {
    let site = remote_actor().await;
    let mut feeds = Vec::new();
    while feeds.len() < 32_768 {
        feeds.extend(site.log.empty_feeds(128).await.unwrap());
    }
    sleep(SECOND).await;
    assert_eq!(read(site.log.texts(vec![1]).await.unwrap()).await, (vec![], "interrupted"));
    assert_eq!(read(feeds.pop().unwrap()).await.1, "complete");
    assert_eq!(read(site.log.texts(vec![1]).await.unwrap()).await.1, "complete");
}

struct Job;

/// A sender whose `Drop` blocks after it has closed the channel.
struct Slow {
    sender: Option<mpsc::Sender<u8>>,
    closed: Option<oneshot::Sender<()>>,
    resume: std::sync::mpsc::Receiver<()>,
}

impl Drop for Slow {
    fn drop(&mut self) {
        self.sender.take();
        self.closed.take();
        let _ = self.resume.recv();
    }
}

#[umbel::actor]
impl Job {
    pub fn feed(&self, mut items: mpsc::Receiver<u8>) -> Feed<u8> {
        Feed::new(stream::poll_fn(move |cx| items.poll_recv(cx)))
    }

    #[local]
    fn fail(&self, slow: Slow, is_in_task: bool, context: &Context<Self>) {
        assert!(is_in_task, "on purpose");
        let work = async move {
            let _slow = slow;
            panic!("on purpose");
        };
        context.pipe_in_background(work, |message| message);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_feed_does_not_complete_while_a_panic_of_a_method_or_a_task_unwinds() {
    for is_in_task in [false, true] {
        let job = JobRef::start(&System::new("jobs"), Job).await.unwrap();
        let (sender, items) = mpsc::channel(1);
        let (closed, is_closed) = oneshot::channel();
        let (blocker, resume) = std::sync::mpsc::channel();
        let mut feed = job.feed(items).within(MINUTE).await.unwrap();
        job.fail(Slow { sender: Some(sender), closed: Some(closed), resume }, is_in_task)
            .tell()
            .await
            .unwrap();
        is_closed.await.unwrap_err();
        assert_eq!(feed.recv().now_or_never(), None);
        drop(blocker);
        assert_eq!(read(feed).await.1, "interrupted");
    }
}

#[umbel::actor(remote)]
trait Shelf {
    fn all(&self) -> impl Stream<Item = u8>;

    async fn find(&mut self, item: u8) -> Result<Option<impl Stream<Item = u8>>, String>;

    async fn none(&self) -> impl Stream<Item = u8> {
        stream::empty()
    }
}

struct Items<T>(Vec<T>);

#[umbel::actor]
impl<T: Clone + Into<u8> + Send + Sync + 'static> Shelf for Items<T> {
    fn all(&self) -> impl Stream<Item = u8> {
        stream::iter(self.0.clone().into_iter().map(T::into))
    }

    async fn find(&mut self, item: u8) -> Result<Option<impl Stream<Item = u8>>, String> {
        Ok(Some(stream::iter([item])))
    }
}

struct Copies<T>(T);

#[umbel::actor]
impl<T: Clone> Copies<T> {
    pub fn two(&self) -> impl Stream<Item = T> {
        stream::iter([self.0.clone(), self.0.clone()])
    }

    pub fn boxed(&self) -> stream::BoxStream<'static, u8> {
        Box::pin(stream::empty())
    }
}

#[tokio::test(start_paused = true)]
async fn interfaces_and_generic_actors_return_streams_without_further_bounds() {
    let system = System::new("shelves");
    let shelf = ShelfRef::start(&system, Items(vec![true])).await.unwrap();
    assert_eq!(read(shelf.all().await.unwrap()).await.0, [1]);
    assert_eq!(read(shelf.find(2).await.unwrap().unwrap()).await.0, [2]);
    assert_eq!(read(shelf.none().await.unwrap()).await.1, "complete");
    let copies = CopiesRef::start(&system, Copies('a')).await.unwrap();
    assert_eq!(read(copies.two().await.unwrap()).await.0, ['a', 'a']);
    let _named: stream::BoxStream<'static, u8> = copies.boxed().await.unwrap();
}

#[umbel::actor(remote, name = "Counter")]
trait Narrow {
    fn count(&self) -> impl Stream<Item = u8>;
}

#[umbel::actor(remote, name = "Counter")]
trait Signed {
    fn count(&self) -> Feed<i64>;
}

#[test]
fn assert_compatible_finds_a_change_of_the_items() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path();
    std::fs::write(path, include_str!("streams/counter.signatures")).unwrap();
    umbel::methods::assert_compatible::<NarrowRef>(path);
    assert!(
        std::panic::catch_unwind(|| umbel::methods::assert_compatible::<SignedRef>(path)).is_err()
    );
}
