//! Messages from a link to an actor that is restarting.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use umbel_actors::codec::{self, Limits};
use umbel_actors::simple::ActorResult;
use umbel_actors::wire::{Charge, Credit, Deliver, Unanswered};
use umbel_actors::{
    Actor, ActorRef, Address, Backoff, ChildOptions, DeadLetterReason, Exit, Message, Strategy,
    Supervisor, SupervisorRef, System,
};
use umbel_testkit::either::Either;

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
enum Note {
    Write(u32, Vec<u8>),
    Fail,
    /// Casts `Drain` to itself.
    CastDrain,
    /// Drains the mailbox, and takes some time for it.
    Drain,
    Panic(Panics),
}

/// A value that panics when it is decoded.
struct Panics;

impl Serialize for Panics {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_u8(0)
    }
}

impl<'de> Deserialize<'de> for Panics {
    fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
        panic!("as requested")
    }
}

struct Writer(Arc<Mutex<Vec<u32>>>);

impl Actor for Writer {
    type Msg = Note;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Note>, (): ()) -> ActorResult {
        Ok(())
    }

    async fn handle(&self, myself: ActorRef<Note>, note: Note, (): &mut ()) -> ActorResult {
        match note {
            Note::Write(number, _) => self.0.lock().push(number),
            Note::Fail => return Err("as requested".into()),
            Note::CastDrain => myself.cast(Note::Drain)?,
            Note::Drain => {
                myself.drain()?;
                self.0.lock().push(DRAINS);
                tokio::time::sleep(A_WHILE).await;
            }
            Note::Panic(Panics) => unreachable!("it cannot be decoded"),
        }
        Ok(())
    }
}

/// The credit that was released.
#[derive(Default)]
struct Account(AtomicU32);

impl Account {
    fn released(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Credit for Account {
    fn release(&self, bytes: u32) {
        self.0.fetch_add(bytes, Ordering::Relaxed);
    }
}

/// A writer that restarts one minute after a failure.
struct Bench {
    system: System,
    tree: SupervisorRef,
    address: Address<Note>,
    written: Arc<Mutex<Vec<u32>>>,
}

const AWAY: Duration = Duration::from_secs(60);
/// The number that is written at a drain.
const DRAINS: u32 = 1000;
const A_WHILE: Duration = Duration::from_secs(1);

impl Bench {
    /// Starts a writer that has just failed.
    async fn restarting() -> Self {
        Self::with_throughput(1).await
    }

    /// Starts a writer that has just failed and that handles messages in batches.
    async fn with_throughput(throughput: usize) -> Self {
        let system = crate::builder("test").start();
        let written = Arc::<Mutex<Vec<u32>>>::default();
        let made = written.clone();
        let throughput = NonZeroUsize::new(throughput);
        let options = ChildOptions { throughput, ..ChildOptions::default() };
        let child = system
            .child_either_with("writer", options, move || (Writer(made.clone()), ()))
            .backoff(Backoff::constant(AWAY));
        let address = child.handle().clone();
        let tree = Supervisor::new("tree", Strategy::OneForOne).child(child);
        let tree = system.supervise(tree).await.unwrap();
        let end = address.watch();
        address.tell(Note::Fail).await.unwrap();
        assert_eq!(end.await, Exit::Failed("as requested".into()));
        Self { system, tree, address, written }
    }

    /// Starts a writer that has failed and restarted.
    async fn restarted(throughput: usize) -> Self {
        let bench = Self::with_throughput(throughput).await;
        tokio::time::sleep(2 * AWAY).await;
        bench
    }

    /// Delivers a message as a link does.
    fn deliver(&self, number: u32, bytes: usize) -> Result<(), Unanswered> {
        let mut undelivered = self.deliver_batch(&[write(number, bytes)], &Arc::default());
        undelivered.pop().map_or(Ok(()), Err)
    }

    /// Delivers a batch as a link does. It charges its number of messages to `account`.
    fn deliver_batch(&self, batch: &[Vec<u8>], account: &Arc<Account>) -> Vec<Unanswered> {
        let slot: Arc<dyn Deliver> = self.address.deliver().expect("the actor is local");
        let batch: Vec<&[u8]> = batch.iter().map(Vec::as_slice).collect();
        let charge = Charge::new(account.clone(), batch.len() as u32);
        slot.deliver(&batch, Note::FINGERPRINT, Limits::default(), charge, None)
    }

    async fn is_idle(&self) {
        while self.address.depth() != Some(0) {
            tokio::task::yield_now().await;
        }
    }
}

fn encoded(note: &Note) -> Vec<u8> {
    let mut encoded = Vec::new();
    codec::encode(note, &mut encoded, 1 << 20).unwrap();
    encoded
}

fn write(number: u32, bytes: usize) -> Vec<u8> {
    encoded(&Note::Write(number, vec![0; bytes]))
}

#[tokio::test(start_paused = true)]
async fn messages_wait_for_the_restart_and_keep_their_order() {
    let bench = Bench::restarting().await;
    for number in 0..100 {
        bench.deliver(number, 10).unwrap();
    }
    assert!(bench.written.lock().is_empty());
    tokio::time::sleep(2 * AWAY).await;
    for number in 100..200 {
        bench.deliver(number, 10).unwrap();
    }
    bench.is_idle().await;
    assert_eq!(*bench.written.lock(), (0..200).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn messages_beyond_the_limit_are_refused() {
    let bench = Bench::restarting().await;
    let mut waiting = 0;
    while bench.deliver(waiting, 1000).is_ok() {
        waiting += 1;
        assert!(waiting < 1000, "the buffer has no limit");
    }
    // 1 MiB. Each message counts with 1,280 bytes in addition to its own.
    assert!((440..=1024 * 1024 / 2280).contains(&waiting), "{waiting}");
    assert_eq!(bench.deliver(waiting, 1000), Err(Unanswered::Restarting));
    tokio::time::sleep(2 * AWAY).await;
    assert_eq!(*bench.written.lock(), (0..waiting).collect::<Vec<_>>());
    // There is room again.
    bench.deliver(waiting, 1000).unwrap();
}

#[tokio::test(start_paused = true)]
async fn without_a_restart_the_messages_become_dead_letters() {
    let bench = Bench::restarting().await;
    let mut letters = bench.system.dead_letters();
    for number in 0..3 {
        bench.deliver(number, 10).unwrap();
    }
    bench.tree.stop().await;
    bench.address.watch().await;
    let letter = letters.recv().await.unwrap();
    assert_eq!(letter.count, 3);
    assert_eq!(letter.why, DeadLetterReason::Undeliverable(Unanswered::NoSuchActor));
    assert_eq!(bench.deliver(4, 10), Err(Unanswered::NoSuchActor));
}

#[tokio::test(start_paused = true)]
async fn undecodable_messages_do_not_hold_back_the_rest_of_their_batch() {
    let good = |number| write(number, 1);
    let panics = || encoded(&Note::Panic(Panics));
    for throughput in [1, 64] {
        for batch in [
            vec![good(0), vec![99], good(1), panics(), good(2), good(3)],
            vec![good(0), good(1), good(2), good(3), vec![99], panics()],
        ] {
            let bench = Bench::restarted(throughput).await;
            let account = Arc::<Account>::default();
            let undelivered = bench.deliver_batch(&batch, &account);
            assert_eq!(undelivered.len(), 2);
            for why in undelivered {
                assert!(matches!(why, Unanswered::Undecodable(_)), "{why}");
            }
            assert_eq!(
                account.released(),
                0,
                "the batch is charged until its last message is taken"
            );
            bench.is_idle().await;
            assert_eq!(*bench.written.lock(), [0, 1, 2, 3]);
            assert_eq!(account.released(), 6);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_without_decodable_messages_releases_its_credit() {
    let bench = Bench::with_throughput(64).await;
    let account = Arc::<Account>::default();
    assert_eq!(bench.deliver_batch(&[vec![99], vec![99]], &account).len(), 2);
    assert_eq!(account.released(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_batch_waits_for_the_restart_as_far_as_there_is_room() {
    for throughput in [1, 64] {
        let bench = Bench::with_throughput(throughput).await;
        let account = Arc::<Account>::default();
        let batch: Vec<_> = (0..40).map(|number| write(number, 1000)).collect();
        assert_eq!(bench.deliver_batch(&batch, &account), []);
        assert_eq!(account.released(), 0, "the batch is charged while it waits");
        let batch: Vec<_> = (40..500).map(|number| write(number, 1000)).collect();
        let beyond = Arc::<Account>::default();
        let undelivered = bench.deliver_batch(&batch, &beyond);
        assert_eq!(
            beyond.released(),
            460,
            "the last message has no room, which releases the credit"
        );
        let room = 500 - undelivered.len();
        assert!((440..=1024 * 1024 / 2280).contains(&room), "{room}");
        assert!(undelivered.iter().all(|why| *why == Unanswered::Restarting), "{undelivered:?}");
        tokio::time::sleep(2 * AWAY).await;
        bench.is_idle().await;
        assert_eq!(*bench.written.lock(), (0..room as u32).collect::<Vec<_>>());
        assert_eq!(account.released(), 40);
    }
}

#[tokio::test(start_paused = true)]
async fn messages_behind_a_failure_in_their_batch_are_lost_and_later_ones_wait() {
    for throughput in [1, 64] {
        let bench = Bench::restarted(throughput).await;
        // A message behind the failure is lost with the mailbox. Later messages wait for the
        // restart.
        let account = Arc::<Account>::default();
        let batch = [write(0, 1), encoded(&Note::Fail), write(1, 1)];
        assert_eq!(bench.deliver_batch(&batch, &account), []);
        let end = bench.address.watch();
        assert_eq!(end.await, Exit::Failed("as requested".into()));
        assert_eq!(bench.deliver_batch(&[write(2, 1), write(3, 1)], &account), []);
        tokio::time::sleep(2 * AWAY).await;
        bench.is_idle().await;
        assert_eq!(*bench.written.lock(), [0, 2, 3]);
        assert_eq!(account.released(), 5);
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_a_draining_actor_refuses_waits_for_the_restart() {
    for throughput in [1, 64] {
        let bench = Bench::restarted(throughput).await;
        // A cast is not part of a batch. So the first delivered message becomes the head, and
        // ractor refuses it.
        bench.address.tell(Note::CastDrain).await.unwrap();
        while *bench.written.lock() != [DRAINS] {
            tokio::task::yield_now().await;
        }
        let account = Arc::<Account>::default();
        assert_eq!(bench.deliver_batch(&[write(0, 1), write(1, 1), write(2, 1)], &account), []);
        assert!(bench.address.is_restarting(), "the mailbox has taken no message");
        tokio::time::sleep(A_WHILE + 2 * AWAY).await;
        assert_eq!(*bench.written.lock(), [DRAINS, 0, 1, 2]);
        assert_eq!(account.released(), 3);
    }
}

#[tokio::test(start_paused = true)]
async fn undecodable_messages_do_not_reduce_the_counted_size_of_the_rest() {
    let bench = Bench::with_throughput(64).await;
    let large = |number| [vec![vec![99]; 20], vec![write(number, 600_000)]].concat();
    assert_eq!(bench.deliver_batch(&large(0), &Arc::default()).len(), 20);
    let undelivered = bench.deliver_batch(&large(1), &Arc::default());
    assert_eq!(undelivered.last(), Some(&Unanswered::Restarting));
}
