//! Feeds whose senders are dropped with a failing turn. No actor here names a feed, so only its host knows of it.

use std::cell::Cell;
use std::future::pending;
use std::sync::Mutex;

use futures_util::FutureExt;
use tokio::sync::{mpsc, oneshot};
use umbel::live::{Feed, stream};
use umbel::ownership::{EntityOptions, Ownership};
use umbel::{ActorResult, Context, Message, Reply, System};

use super::Slow;
use super::site::{MINUTE, Network, SECOND, read};

thread_local! {
    /// Whether the feed of the last dropped export has looked complete.
    static IS_COMPLETE: Cell<Option<bool>> = const { Cell::new(None) };
    /// The feed that an actor has handed out, other than in an answer.
    static HANDED_OUT: Cell<Option<Rows>> = const { Cell::new(None) };
}

type Rows = Feed<u8>;

fn rows(mut items: mpsc::Receiver<u8>) -> Rows {
    Feed::new(stream::poll_fn(move |cx| items.poll_recv(cx)))
}

/// A sender that reads its feed on another thread as soon as it is dropped.
struct Export {
    sender: Option<mpsc::Sender<u8>>,
    rows: Rows,
}

impl Export {
    fn new() -> Self {
        let (sender, items) = mpsc::channel(1);
        Self { sender: Some(sender), rows: rows(items) }
    }
}

impl Drop for Export {
    fn drop(&mut self) {
        self.sender.take();
        let rows = &mut self.rows;
        let read = move || rows.recv().now_or_never();
        let end = std::thread::scope(|scope| scope.spawn(read).join().unwrap());
        IS_COMPLETE.set(Some(end == Some(Ok(None))));
    }
}

#[derive(Message)]
struct Fail(Reply<()>);

struct ByHand;

impl umbel::Actor for ByHand {
    type Message = Fail;

    async fn handle(&mut self, Fail(_reply): Fail, _: &mut Context<Self>) -> ActorResult {
        let _export = Export::new();
        Err("on purpose".into())
    }
}

#[tokio::test(start_paused = true)]
async fn a_feed_is_not_complete_after_an_error_of_a_handler() {
    let actor = System::new("export").start(ByHand).await.unwrap();
    actor.ask(Fail).await.unwrap_err();
    assert_eq!(IS_COMPLETE.take(), Some(false));
}

#[derive(Default)]
struct Exporter;

#[umbel::actor(entity(key = u8))]
impl Exporter {
    pub async fn crash(&mut self, waits: bool) {
        let _export = Export::new();
        if waits {
            tokio::task::yield_now().await;
        }
        panic!("on purpose");
    }

    pub async fn hang(&mut self) {
        let _export = Export::new();
        pending().await
    }
}

#[tokio::test(start_paused = true)]
async fn a_feed_is_not_complete_after_a_panic_in_any_poll_of_an_actor() {
    let system = System::new("export");
    for waits in [false, true] {
        let exporter = ExporterRef::start(&system, Exporter).await.unwrap();
        exporter.crash(waits).await.unwrap_err();
        assert_eq!(IS_COMPLETE.take(), Some(false));
    }
}

#[tokio::test(start_paused = true)]
async fn a_feed_is_not_complete_after_a_panic_or_a_cancelled_turn_of_an_entity() {
    let node = Network::memory().node("holder", None).await;
    let owned = Ownership::start(&node).await.unwrap();
    let options = EntityOptions::new().turn_within(SECOND);
    let exporters = owned.entities_with::<Exporter>("exporters", options).await.unwrap();
    let exporter = ExporterRef::entity(&exporters, 1);
    for waits in [false, true] {
        exporter.crash(waits).within(MINUTE).await.unwrap_err();
        assert_eq!(IS_COMPLETE.take(), Some(false));
    }
    exporter.hang().within(MINUTE).await.unwrap_err();
    assert_eq!(IS_COMPLETE.take(), Some(false));
}

#[test]
fn a_feed_is_not_complete_when_the_runtime_drops_its_turn() {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let _system = runtime.enable_all().start_paused(true).build().unwrap().block_on(async {
        let system = System::new("export");
        let exporter = ExporterRef::start(&system, Exporter).await.unwrap();
        exporter.hang().within(SECOND).await.unwrap_err();
        system
    });
    assert_eq!(IS_COMPLETE.take(), Some(false));
}

struct Piper;

#[umbel::actor]
impl Piper {
    pub fn pipe(&self, slow: Slow, panics: bool, context: &Context<Self>) {
        let work = async move {
            tokio::task::block_in_place(|| drop(slow));
            assert!(!panics, "on purpose");
            pending().await
        };
        context.pipe_in_background(work, |message| message);
    }

    pub fn rows(&self, items: mpsc::Receiver<u8>) -> Rows {
        rows(items)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_feed_of_an_actor_waits_for_a_poll_that_began_before_it() {
    let system = System::new("pipers");
    for (panics, end) in [(false, "complete"), (true, "interrupted")] {
        let piper = PiperRef::start(&system, Piper).await.unwrap();
        let (sender, items) = mpsc::channel(1);
        let (closed, is_closed) = oneshot::channel();
        let (blocker, resume) = std::sync::mpsc::channel();
        let slow = Slow { sender: Some(sender), closed: Some(closed), resume };
        piper.pipe(slow, panics).within(MINUTE).await.unwrap();
        is_closed.await.unwrap_err();
        let mut feed = piper.rows(items).within(MINUTE).await.unwrap();
        assert_eq!(feed.recv().now_or_never(), None);
        drop(blocker);
        assert_eq!(read(feed).await.1, end);
    }
}

#[derive(Default)]
struct Report {
    senders: Mutex<Vec<mpsc::Sender<u8>>>,
}

#[umbel::actor(entity(key = u8))]
impl Report {
    pub async fn hand_out(&self, keeps_sender: bool, panics: bool) -> u8 {
        let (sender, items) = mpsc::channel(1);
        sender.try_send(7).unwrap();
        HANDED_OUT.set(Some(rows(items)));
        if keeps_sender {
            self.senders.lock().unwrap().push(sender.clone());
        }
        tokio::task::yield_now().await;
        assert!(!panics, "on purpose");
        0
    }

    pub fn read_own(&self) -> bool {
        completes_at_once()
    }
}

#[tokio::test(start_paused = true)]
async fn a_panic_of_a_watched_method_interrupts_only_the_feeds_that_it_has_created() {
    let node = Network::memory().node("holder", None).await;
    let owned = Ownership::start(&node).await.unwrap();
    let reports = owned.entities_with::<Report>("reports", EntityOptions::new()).await.unwrap();
    let actor = ReportRef::start(node.system(), Report::default()).await.unwrap();
    for report in [actor, ReportRef::entity(&reports, 1)] {
        report.hand_out(false, false).watch().recv().await.unwrap();
        let earlier = HANDED_OUT.take().unwrap();
        for keeps_sender in [false, true] {
            report.hand_out(keeps_sender, true).watch().recv().await.unwrap_err();
            assert_eq!(read(HANDED_OUT.take().unwrap()).await, (vec![7], "interrupted"));
        }
        assert_eq!(read(earlier).await, (vec![7], "complete"));
    }
}

/// Returns whether a new feed completes within the running poll, as a reader that blocks its thread needs.
fn completes_at_once() -> bool {
    let items = mpsc::channel(1).1;
    rows(items).recv().now_or_never() == Some(Ok(None))
}

#[derive(Message)]
enum ReadOwn {
    InHandler(Reply<bool>),
    InPipedWork(Reply<bool>),
}

struct OwnReader;

impl umbel::Actor for OwnReader {
    type Message = ReadOwn;

    async fn handle(&mut self, message: ReadOwn, context: &mut Context<Self>) -> ActorResult {
        match message {
            ReadOwn::InHandler(reply) => {
                reply.send(completes_at_once());
            }
            ReadOwn::InPipedWork(reply) => {
                let work = async move {
                    reply.send(completes_at_once());
                    pending::<ReadOwn>().await
                };
                context.pipe_in_background(work, |message| message);
            }
        }
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_feed_does_not_wait_for_the_poll_that_reads_it() {
    let node = Network::memory().node("holder", None).await;
    let owned = Ownership::start(&node).await.unwrap();
    let reports = owned.entities_with::<Report>("reports", EntityOptions::new()).await.unwrap();
    let entity = ReportRef::entity(&reports, 1);
    let actor = node.system().start(OwnReader).await.unwrap();
    // The poll that creates the first feed is recorded in another way than later ones.
    for _ in 0..2 {
        assert!(actor.ask(ReadOwn::InHandler).await.unwrap());
        assert!(actor.ask(ReadOwn::InPipedWork).await.unwrap());
        assert!(entity.read_own().within(MINUTE).await.unwrap());
    }
}
