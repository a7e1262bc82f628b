//! States that stay decoded between turns.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use umbel::System;
use umbel::durable::{Actors, Durable, Failure, Options, Turn};

use super::{Raw, Typed, raw, stored};
use crate::bench::Bench;
use crate::script::SECOND;

thread_local! {
    /// The decodings, the encodings and the values of [`Bulk`]. serde's signatures have no room for them.
    static DECODED: Cell<usize> = const { Cell::new(0) };
    static ENCODED: Cell<usize> = const { Cell::new(0) };
    static ALIVE: Cell<usize> = const { Cell::new(0) };
}

/// A part of a state with 1,100 bytes of text. Only decoded ones count as alive.
#[derive(Default)]
struct Bulk(bool);

impl Serialize for Bulk {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        ENCODED.set(ENCODED.get() + 1);
        to.serialize_str(&"x".repeat(1100))
    }
}

impl<'de> Deserialize<'de> for Bulk {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        String::deserialize(from)?;
        DECODED.set(DECODED.get() + 1);
        ALIVE.set(ALIVE.get() + 1);
        Ok(Self(true))
    }
}

impl Drop for Bulk {
    fn drop(&mut self) {
        ALIVE.set(ALIVE.get() - usize::from(self.0));
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Counter {
    count: u64,
    slots: Vec<Option<[u64; 32]>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    note: Option<String>,
    bomb: Option<Bomb>,
    bulk: Bulk,
}

#[derive(Serialize, Deserialize)]
struct Bomb(u8);

impl Drop for Bomb {
    fn drop(&mut self) {
        panic!("a drop panics");
    }
}

#[umbel::actor(durable)]
impl Counter {
    const SHARES_STATE: bool = true;

    pub fn add(&mut self, step: u64) -> u64 {
        self.count += step;
        self.count
    }

    pub fn count(&self) -> u64 {
        self.count
    }

    pub fn reserve(&mut self, slots: usize) {
        self.slots.resize(slots, None);
    }

    pub async fn spoil(&mut self, way: u8, turn: &mut Turn<Self>) -> Result<(), Failure> {
        self.count = 666;
        match way {
            0 => return Err("it fails".into()),
            1 => turn.refuse("it refuses"),
            2 => panic!("it panics"),
            3 => std::future::pending().await,
            4 => self.bomb = Some(Bomb(0)),
            _ => {}
        }
        Ok(())
    }

    pub fn close(&self, turn: &mut Turn<Self>) {
        turn.delete();
    }
}

async fn run<A: Durable>(bench: &Bench, options: Options) -> (System, Actors<A>) {
    let (system, durables) = bench.start().await;
    (system, durables.run_with(options).await.unwrap())
}

#[tokio::test(start_paused = true)]
async fn a_hot_state_is_decoded_once_for_a_write_and_not_for_a_read() {
    let (_system, counters) = run::<Counter>(&Bench::new(), Options::new()).await;
    let counter = counters.get("a");
    counter.add(1).await.unwrap();
    DECODED.set(0);
    ENCODED.set(0);
    for count in 2..12 {
        assert_eq!(counter.add(1).await.unwrap(), count);
    }
    assert_eq!((DECODED.take(), ENCODED.take()), (10, 20));
    for _ in 0..10 {
        assert_eq!(counter.count().await.unwrap(), 11);
    }
    assert_eq!(DECODED.take(), 0);
    counter.add(1).await.unwrap();
    assert_eq!(DECODED.take(), 2, "a write must not use the value of a read");
}

#[tokio::test(start_paused = true)]
async fn a_turn_that_is_undone_or_deletes_its_state_leaves_no_value() {
    let bench = Bench::new();
    bench.faults.lock().poison = Some("666");
    let (_system, counters) = run::<Counter>(&bench, Options::new()).await;
    let counter = counters.get("a");
    for way in 0..6 {
        let count = counter.add(1).await.unwrap();
        let _ = counter.spoil(way).await;
        assert_eq!(counter.add(1).await.unwrap(), count + 1, "{way}");
        let _ = counter.spoil(way).await;
        assert_eq!(counter.count().await.unwrap(), count + 1, "{way}");
    }
    counter.close().await.unwrap();
    assert_eq!(counter.count().await.unwrap(), 0);
}

#[tokio::test(start_paused = true)]
async fn decoded_states_are_bounded_by_their_memory_and_the_oldest_leave_first() {
    let options = Options::new().cache_bytes_max(200_000);
    let (_system, counters) = run::<Counter>(&Bench::new(), options).await;
    let before = ALIVE.get();
    // Each has 1.6 KB of text, and 26 KB of slots.
    for key in ["a", "b", "c", "a", "d"] {
        counters.get(key).reserve(100).await.unwrap();
        counters.get(key).count().await.unwrap();
    }
    counters.get("too large").reserve(400).await.unwrap();
    assert_eq!(ALIVE.get() - before, 3);
    for (key, decodings) in [("a", 0), ("c", 0), ("d", 0), ("b", 1)] {
        DECODED.set(0);
        counters.get(key).count().await.unwrap();
        assert_eq!(DECODED.get(), decodings, "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn decoded_states_get_the_room_that_texts_leave_which_is_at_least_an_eighth() {
    let options = Options::new().cache_bytes_max(26_000);
    let (_system, counters) = run::<Counter>(&Bench::new(), options).await;
    let before = ALIVE.get();
    // The cache has room for 20 texts, and keeps up to 16.
    for (keys, alive) in [(0..8, 4), (8..16, 2), (16..20, 4)] {
        for key in keys {
            counters.get(key.to_string()).add(1).await.unwrap();
        }
        assert_eq!(ALIVE.get() - before, alive);
    }
}

#[tokio::test(start_paused = true)]
async fn a_decoded_state_expires_after_a_second_even_if_it_is_read() {
    let (_system, counters) = run::<Counter>(&Bench::new(), Options::new()).await;
    let before = ALIVE.get();
    for key in ["idle", "a"] {
        counters.get(key).add(1).await.unwrap();
    }
    DECODED.set(0);
    for decodings in [0, 0, 1, 0] {
        tokio::time::sleep(SECOND * 2 / 5).await;
        counters.get("a").count().await.unwrap();
        assert_eq!(DECODED.take(), decodings);
    }
    assert_eq!(ALIVE.get() - before, 1);
    tokio::time::sleep(SECOND * 2).await;
    assert_eq!(ALIVE.get(), before, "an idle kind must drop its values");
}

/// Declares a test of a state in whose `$part` a read can count.
macro_rules! changed_by_a_read {
    ($test:ident, $actor:ident, $(#[$serde:meta])? $part:ty, $raise:expr) => {
        #[derive(Default, Serialize, Deserialize)]
        struct $actor {
            bulk: Bulk,
            writes: u64,
            $(#[$serde])?
            part: $part,
        }

        #[umbel::actor(durable)]
        impl $actor {
            pub fn read(&self, step: u64) -> u64 {
                let raise: fn(&$part, u64) -> u64 = $raise;
                raise(&self.part, step)
            }

            pub fn write(&mut self) -> u64 {
                self.writes += 1;
                self.read(0)
            }
        }

        #[tokio::test(start_paused = true)]
        async fn $test() {
            let (_system, actors) = run::<$actor>(&Bench::new(), Options::new()).await;
            let actor = actors.get("a");
            actor.write().await.unwrap();
            DECODED.set(0);
            actor.read(0).await.unwrap();
            actor.read(0).await.unwrap();
            assert_eq!(DECODED.get(), 2);
            for _ in 0..2 {
                assert_eq!(actor.read(1).await.unwrap(), 0);
                assert_eq!(actor.read(1).await.unwrap(), 0);
                assert_eq!(actor.write().await.unwrap(), 0);
            }
        }
    };
}

#[derive(Default, Serialize, Deserialize)]
struct Hits(AtomicU64);

#[derive(Default, Serialize, Deserialize)]
struct Line {
    title: String,
    #[serde(skip)]
    hits: Cell<u64>,
}

changed_by_a_read!(a_change_in_a_mutex_ends_with_its_read, Locked, Arc<Mutex<u64>>, |it, step| {
    std::mem::replace(&mut *it.lock().unwrap(), step)
});
changed_by_a_read!(a_change_in_a_newtype_ends_with_its_read, Wrapped, Hits, |it, step| {
    it.0.fetch_add(step, Relaxed)
});
changed_by_a_read!(a_change_in_a_skipped_field_ends_with_its_read, Skipped, #[serde(skip)] Cell<u64>, Cell::replace);
changed_by_a_read!(
    a_change_in_a_skipped_field_of_an_item_ends_with_its_read,
    Nested,
    [Box<Line>; 1],
    |it, step| { it[0].hits.replace(step) }
);
changed_by_a_read!(
    a_change_in_a_flattened_struct_ends_with_its_read,
    Flat,
    #[serde(flatten)]
    Line,
    |it, step| { it.hits.replace(step) }
);

#[derive(Default, Serialize, Deserialize)]
struct Padded(u32, u8, #[serde(skip)] AtomicBool);

changed_by_a_read!(
    a_change_in_a_field_that_fits_the_padding_ends_with_its_read,
    Tight,
    Padded,
    |it, step| { it.2.swap(step > 0, Relaxed).into() }
);

#[tokio::test(start_paused = true)]
async fn a_declared_kind_shares_any_state_between_reads_but_not_with_a_write() {
    #[derive(Default, Serialize, Deserialize)]
    struct Shared(u64, Phase);

    impl Durable for Shared {
        const KIND: &str = "shared";
        const SHARES_STATE: bool = true;
        type Message = bool;
        type Answer = u64;

        async fn handle(&mut self, reads: bool, _: &mut Turn<Self>) -> Result<u64, Failure> {
            self.0 += u64::from(!reads);
            let Phase::Open { hits } = &self.1;
            Ok(hits.replace(hits.get() + 1))
        }

        fn only_reads(reads: &bool) -> bool {
            *reads
        }
    }
    let (_system, actors) = run::<Shared>(&Bench::new(), Options::new()).await;
    for (reads, hits) in [(false, 0), (true, 0), (true, 1), (true, 2), (false, 0), (true, 0)] {
        assert_eq!(actors.ask("a", reads).await, Ok(hits));
    }
}

#[derive(Serialize, Deserialize)]
enum Phase {
    Open {
        #[serde(skip)]
        hits: Cell<u64>,
    },
}

impl Default for Phase {
    fn default() -> Self {
        Self::Open { hits: Cell::new(0) }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type")]
enum Entry {
    Line(Line),
}

impl Default for Entry {
    fn default() -> Self {
        Self::Line(Line::default())
    }
}

changed_by_a_read!(
    a_change_in_a_variant_ends_with_its_read,
    Phased,
    Phase,
    |Phase::Open { hits }, step| hits.replace(step)
);
changed_by_a_read!(
    a_change_in_a_tagged_enum_ends_with_its_read,
    Tagged,
    Entry,
    |Entry::Line(it), step| it.hits.replace(step)
);

#[tokio::test(start_paused = true)]
async fn a_change_by_a_hand_written_read_ends_with_its_turn() {
    #[derive(Default, Serialize, Deserialize)]
    struct Manual(u64, Bulk, #[serde(skip)] bool);

    impl Durable for Manual {
        const KIND: &str = "manual";
        type Message = bool;
        type Answer = bool;

        async fn handle(&mut self, reads: bool, _: &mut Turn<Self>) -> Result<bool, Failure> {
            self.0 += u64::from(!reads);
            Ok(std::mem::replace(&mut self.2, true))
        }

        fn only_reads(reads: &bool) -> bool {
            *reads
        }
    }
    let (_system, actors) = run::<Manual>(&Bench::new(), Options::new()).await;
    for reads in [false, false, true, true, false] {
        assert_eq!(actors.ask("a", reads).await, Ok(false));
    }
}

#[tokio::test(start_paused = true)]
async fn unknown_fields_outlast_several_writes_of_a_hot_state() {
    #[derive(Default, Serialize, Deserialize)]
    struct Order {
        count: u8,
        paid: Option<Payment>,
    }
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "by")]
    enum Payment {
        Card { cents: u8 },
    }
    for rest in [r#""new":7,"paid":null"#, r#""paid":{"by":"Card","cents":1,"new":7}"#] {
        let bench = stored(&format!(r#"{{"count":0,{rest}}}"#)).await;
        let (_system, durables) = bench.start().await;
        let add: fn(&mut Order) = |it| it.count += 1;
        durables.run_with::<Typed<Order>>(Options::new().resource(add)).await.unwrap();
        for _ in 0..3 {
            durables.actors::<Raw<true>>().ask("a", raw("null")).await.unwrap();
        }
        assert_eq!(bench.state("value", "a"), Some(format!(r#"{{"count":3,{rest}}} "#)));
    }
}
