//! Spans of messages. Each test has a process of its own, because `tracing` caches for the whole
//! process whether a span is enabled, and another test could have disabled it first.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::mpsc;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};
use tracing_subscriber::Registry;
use tracing_subscriber::registry::LookupSpan;
use umbel_actors::simple::{self, ActorResult, Context};
use umbel_actors::{Actor, ActorProcessingErr, ActorRef, Address, Message, Myself, System};

#[derive(Message)]
struct Nothing;

struct Worker;

impl Actor for Worker {
    type Msg = Nothing;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Nothing>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(())
    }
}

impl simple::Actor for Worker {
    type Message = Nothing;

    async fn handle(&mut self, _: Nothing, _: &mut Context<Self>) -> ActorResult {
        Ok(())
    }
}

/// A subscriber that counts the spans of messages, and enables no other spans.
struct Spans {
    entered: Arc<AtomicU64>,
    next: AtomicU64,
}

impl Subscriber for Spans {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target() == "umbel::message"
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        assert_eq!(span.metadata().name(), "handle");
        let fields: Vec<_> = span.metadata().fields().iter().map(|field| field.name()).collect();
        assert_eq!(fields, ["actor", "message"]);
        self.entered.fetch_add(1, Ordering::Relaxed);
        Id::from_u64(self.next.fetch_add(1, Ordering::Relaxed) + 1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn event(&self, _: &Event<'_>) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

#[test]
fn each_message_has_one_span_if_spans_are_enabled() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    let entered = Arc::new(AtomicU64::new(0));
    let spans = Spans { entered: entered.clone(), next: AtomicU64::new(0) };
    tracing::subscriber::with_default(spans, || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let system = System::new("test");
            for worker in [system.spawn(Worker, ()).await, system.start(Worker).await] {
                let worker = worker.unwrap();
                for _ in 0..10 {
                    worker.tell(Nothing).await.unwrap();
                }
                while worker.depth() != Some(0) {
                    tokio::task::yield_now().await;
                }
                assert_eq!(entered.swap(0, Ordering::Relaxed), 10);
            }
        });
    });
}

#[derive(Message)]
struct Ball(u32, Address<Ball>);

/// An actor of either trait that sends a ball back in a span of its own. At the last one, it reports
/// the names of the spans around it.
struct Player(mpsc::UnboundedSender<Vec<&'static str>>);

impl Player {
    fn play(&self, Ball(left, other): Ball, myself: Address<Ball>) -> ActorResult {
        let span = tracing::info_span!("play").entered();
        if left > 0 {
            return Ok(other.try_tell(Ball(left - 1, myself))?);
        }
        let names = span.with_subscriber(|(id, dispatch)| {
            let span = dispatch.downcast_ref::<Registry>().unwrap().span(id).unwrap();
            span.scope().map(|span| span.name()).filter(|name| *name != "Actor").collect()
        });
        Ok(self.0.send(names.unwrap())?)
    }
}

impl Actor for Player {
    type Msg = Ball;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Ball>, (): ()) -> ActorResult {
        Ok(())
    }

    async fn handle(&self, myself: ActorRef<Ball>, ball: Ball, (): &mut ()) -> ActorResult {
        self.play(ball, myself.address())
    }
}

impl simple::Actor for Player {
    type Message = Ball;

    async fn handle(&mut self, ball: Ball, context: &mut Context<Self>) -> ActorResult {
        self.play(ball, context.address().clone())
    }
}

#[tokio::test]
async fn the_spans_of_a_conversation_do_not_nest() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    let _subscriber = tracing::subscriber::set_default(Registry::default());
    let (system, (last, mut spans)) = (System::new("test"), mpsc::unbounded_channel());
    let player = || Player(last.clone());
    let simple = [system.start(player()).await, system.start(player()).await];
    let of_ractor = [system.spawn(player(), ()).await, system.spawn(player(), ()).await];
    for [one, other] in [simple, of_ractor] {
        one.unwrap().tell(Ball(20, other.unwrap())).await.unwrap();
        assert_eq!(spans.recv().await.unwrap(), ["play", "handle"]);
    }
}
