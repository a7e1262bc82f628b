//! Values that their own version cannot read back.

use std::collections::{BTreeMap, HashMap, HashSet};

use serde::{Deserialize, Deserializer, Serialize};
use umbel::durable::{Durable, Failure, Letter, Turn};

use super::{assert_fails, turn};
use crate::bench::{Bench, until};

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum Bad {
    Short {
        x: u8,
    },
    Long {
        x: u8,
        y: u8,
    },
    Optional {
        a: u8,
        #[serde(default = "one")]
        b: u8,
    },
    Plain {
        a: u8,
    },
    Float(f64),
    Integer(u64),
    Seats {
        rows: BTreeMap<u8, u8>,
    },
}

fn one() -> u8 {
    1
}

/// Returns values, each with the words of its error.
fn bad() -> [(Bad, &'static str); 4] {
    [
        (Bad::Long { x: 1, y: 2 }, "would lose its field"),
        (Bad::Plain { a: 1 }, "would gain the field"),
        (Bad::Integer(u64::MAX), "would be rounded"),
        (Bad::Seats { rows: [(1, 2)].into() }, "would be unreadable"),
    ]
}

#[derive(Default, Serialize, Deserialize)]
struct Shop {
    value: Option<Bad>,
    answers: u8,
}

#[umbel::actor(durable)]
impl Shop {
    pub fn take(&mut self, value: Bad) {
        self.value = Some(value);
    }

    pub fn keep(&mut self, index: usize) {
        self.value = Some(bad()[index].0.clone());
    }

    pub fn pass(&self, index: usize, turn: &mut Turn<Self>) {
        turn.send(turn.me().take(bad()[index].0.clone()));
    }

    pub fn give(&mut self, index: usize) -> Bad {
        self.answers += 1;
        bad()[index].0.clone()
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Manual;

impl Durable for Manual {
    const KIND: &str = "manual";
    type Message = (usize, Option<Bad>);
    type Answer = Bad;

    async fn handle(&mut self, message: Self::Message, _: &mut Turn<Self>) -> Result<Bad, Failure> {
        Ok(bad()[message.0].0.clone())
    }
}

#[tokio::test(start_paused = true)]
async fn a_state_a_message_or_an_answer_that_cannot_be_read_back_is_refused() {
    let bench = Bench::new();
    let (_system, durables) = bench.start().await;
    let shop = durables.run::<Shop>().await.unwrap().get("a");
    let manual = durables.run::<Manual>().await.unwrap();
    for (index, (value, words)) in bad().into_iter().enumerate() {
        assert_fails(shop.take(value.clone()).tell().await, words);
        assert_fails(shop.keep(index).await, words);
        assert_fails(shop.pass(index).await, words);
        assert_fails(shop.give(index).await, words);
        assert_fails(manual.ask("a", (index, None)).await, words);
        let message = (0, Some(value));
        assert_fails(Letter::to::<Manual>("a", &message).into_posted(1, 1), words);
        assert_fails(manual.tell("a", message).await, words);
    }
    assert_eq!((bench.state("Shop", "a"), bench.mail("Shop").len()), (None, 0));
}

#[tokio::test(start_paused = true)]
async fn the_answer_to_a_told_call_need_not_be_readable() {
    let bench = Bench::new();
    let (_system, durables) = bench.start().await;
    durables.run::<Shop>().await.unwrap().get("a").give(3).tell().await.unwrap();
    until(|| bench.state("Shop", "a").is_some()).await;
}

#[tokio::test(start_paused = true)]
async fn a_type_may_reorder_normalize_prune_and_skip_its_values() {
    #[derive(Default, Serialize, Deserialize)]
    #[serde(default)]
    struct Lossy {
        sets: HashMap<u8, HashSet<u8>>,
        floats: (f32, f64, Option<Bad>),
        #[serde(deserialize_with = "tidy")]
        names: BTreeMap<String, String>,
        #[serde(skip_deserializing)]
        cache: (String, BTreeMap<u8, u8>),
        #[serde(flatten)]
        extra: Option<Extra>,
    }
    #[derive(Serialize, Deserialize)]
    struct Extra {
        note: Option<String>,
    }
    fn tidy<'a, D: Deserializer<'a>>(from: D) -> Result<BTreeMap<String, String>, D::Error> {
        let names = BTreeMap::<String, String>::deserialize(from)?.into_iter();
        let kept = names.filter(|it| !it.1.is_empty());
        let kept = kept.map(|(key, name)| (key.to_lowercase(), name[..1].into()));
        Ok(kept.chain(["x", "y"].map(|it| (it.into(), it.into()))).collect())
    }
    let fill = |it: &mut Lossy| {
        it.sets = (0..9).map(|it| (it, (0..it).collect())).collect();
        it.floats = (0.1, it.floats.1 + 1e300, Some(Bad::Integer(5)));
        let names = [("A", "Ada"), ("b", "Bob"), ("c", "")];
        it.names = names.map(|(key, name)| (key.into(), name.into())).into();
        it.extra = None;
        it.cache = ("warm".into(), [(1, 2)].into());
    };
    let state = turn("{}", fill).await.unwrap();
    turn(&state, fill).await.unwrap();
    assert!(!turn::<Lossy>(&state, |_| ()).await.unwrap().contains("Bob"));
}
