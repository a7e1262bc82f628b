//! Thirty kinds of counters.

use std::pin::Pin;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use umbel::durable::{Actors, Durable, Durables, Failure, Turn};

/// The stored state of each counter before its first write. It has 50 bytes.
pub(super) const STATE: &str = r#"{"count":0,"note":{"Stored":"not used until now"}}"#;

#[derive(Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct Counter<const KIND: usize>(State);

#[derive(Default, Serialize, Deserialize)]
struct State {
    count: u64,
    note: Note,
}

#[derive(Default, Serialize, Deserialize)]
enum Note {
    #[default]
    Missing,
    Stored(String),
}

impl<const KIND: usize> Durable for Counter<KIND> {
    const KIND: &str = KINDS[KIND];
    const PURE: bool = true;
    type Message = u64;
    type Answer = u64;

    async fn handle(&mut self, step: u64, _: &mut Turn<Self>) -> Result<u64, Failure> {
        if let Note::Missing = self.0.note {
            return Err("the stored state was not found".into());
        }
        self.0.count += step;
        Ok(self.0.count)
    }

    fn only_reads(step: &u64) -> bool {
        *step == 0
    }
}

/// The counters of any kind.
pub(super) trait Counters: Send + Sync {
    fn add<'a>(&'a self, key: &'a str, id: Option<&'a str>, step: u64) -> Call<'a>;
}

type Call<'a> = Pin<Box<dyn Future<Output = Result<u64>> + Send + 'a>>;

impl<const KIND: usize> Counters for Actors<Counter<KIND>> {
    fn add<'a>(&'a self, key: &'a str, id: Option<&'a str>, step: u64) -> Call<'a> {
        Box::pin(async move {
            Ok(match id {
                Some(id) => self.ask_once(key, id, step).await?,
                None => self.ask(key, step).await?,
            })
        })
    }
}

macro_rules! kinds {
    ($($number:literal)*) => {
        pub(super) const KINDS: &[&str] = &[$(concat!("kind", $number)),*];

        /// Runs the first kinds, one after the other, as an application does.
        pub(super) async fn run(durables: &Durables, kinds: usize) -> Result<Vec<Box<dyn Counters>>> {
            let mut all = Vec::<Box<dyn Counters>>::new();
            $(if all.len() < kinds {
                all.push(Box::new(durables.run::<Counter<$number>>().await?));
            })*
            Ok(all)
        }
    };
}

kinds!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29);

pub(super) fn key(number: u64) -> String {
    format!("{number:08}")
}
