//! A call through a handle allocates no more than the message of an enum by hand.

#![allow(unsafe_code, reason = "only a global allocator can count allocations")]

use std::alloc::{GlobalAlloc, Layout, System as Malloc};
use std::cell::Cell;

use umbel::live::{Feed, stream};
use umbel::ownership::{EntityOptions, Ownership};
use umbel::{Actor, ActorResult, Context, Message, Reply, System};

use crate::nodes::{SECOND, nodes};

thread_local! {
    static ALLOCATIONS: Cell<u64> = const { Cell::new(0) };
}

struct Counting;

#[global_allocator]
static COUNTING: Counting = Counting;

// SAFETY: each call goes to the system's allocator unchanged, and the counter allocates nothing.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.set(ALLOCATIONS.get() + 1);
        // SAFETY: the caller has the same duties towards both allocators.
        unsafe { Malloc.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: as above.
        unsafe { Malloc.dealloc(pointer, layout) }
    }
}

struct Counter(u64);

#[umbel::actor]
impl Counter {
    pub async fn add(&mut self, step: u64) -> u64 {
        self.0 += step;
        self.0
    }
}

#[derive(Message)]
struct Add(u64, Option<Reply<u64>>);

struct ByHand(u64);

impl Actor for ByHand {
    type Message = Add;

    async fn handle(&mut self, Add(step, reply): Add, _: &mut Context<Self>) -> ActorResult {
        self.0 += step;
        reply.into_iter().for_each(|reply| reply.send(self.0));
        Ok(())
    }
}

/// Returns the allocations of one round, after the buffers have grown.
async fn allocations(round: impl AsyncFn()) -> u64 {
    let mut fewest = u64::MAX;
    for _ in 0..100 {
        let before = ALLOCATIONS.get();
        round().await;
        fewest = fewest.min(ALLOCATIONS.get() - before);
    }
    fewest
}

#[tokio::test(start_paused = true)]
async fn a_local_call_has_the_size_and_the_allocations_of_a_message_by_hand() {
    let system = System::new("test");
    let counter = CounterRef::start(&system, Counter(0)).await.unwrap();
    let by_hand = system.start(ByHand(0)).await.unwrap();
    let by_methods = allocations(async || {
        counter.add(1).tell().await.unwrap();
        counter.add(1).await.unwrap();
    });
    let by_methods = by_methods.await;
    let by_hand = allocations(async || {
        by_hand.tell(Add(1, None)).await.unwrap();
        by_hand.ask(|reply| Add(1, Some(reply))).await.unwrap();
    });
    assert_eq!((by_methods, size_of::<CounterMessage>()), (by_hand.await, size_of::<Add>()));
}

#[derive(Default)]
struct Room;

#[umbel::actor(entity(key = u8))]
impl Room {
    pub fn ping(&self) {}

    pub fn lines(&self) -> Feed<u8> {
        Feed::new(stream::pending())
    }
}

#[tokio::test(start_paused = true)]
async fn an_open_feed_adds_no_allocation_to_the_calls_of_an_entity() {
    let [node] = nodes().await;
    let owned = Ownership::start(&node).await.unwrap();
    let rooms = owned.entities_with::<Room>("rooms", EntityOptions::new()).await.unwrap();
    let room = RoomRef::entity(&rooms, 1);
    let ping = async || room.ping().within(60 * SECOND).await.unwrap();
    let without_feed = allocations(ping).await;
    let _feed = room.lines().await.unwrap();
    assert_eq!(allocations(ping).await, without_feed);
}
