//! Values under serde's attributes, within one version and between two.

mod hot;
mod refusals;
mod rollbacks;
mod upgrades;

use serde::de::DeserializeOwned;
use serde::ser::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;
use umbel::durable::{Durable, DurableError, Failure, Options, Turn};

use crate::bench::Bench;
use crate::script::SECOND;

/// A version that stores any text as its state, and sends any text as a message. If it is not `BUFFERED`, its
/// rows are like those of commit 0ac809c.
#[derive(Clone, Default)]
struct Raw<const BUFFERED: bool>(Option<Box<RawValue>>);

impl<const BUFFERED: bool> Serialize for Raw<BUFFERED> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.0.as_ref().ok_or_else(|| S::Error::custom("it has no text"))?.serialize(to)
    }
}

impl<'de, const BUFFERED: bool> Deserialize<'de> for Raw<BUFFERED> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        match BUFFERED {
            true => serde_json::Value::deserialize(from).map(|_| Self(None)),
            false => Box::deserialize(from).map(Some).map(Self),
        }
    }
}

impl<const BUFFERED: bool> Durable for Raw<BUFFERED> {
    const KIND: &str = "value";
    type Message = Self;
    type Answer = ();

    async fn handle(&mut self, _: Self, turn: &mut Turn<Self>) -> Result<(), Failure> {
        self.clone_from(&*turn.resource::<Self>()?);
        Ok(())
    }
}

/// A version whose state is a `T`. Each turn applies the function that is its resource.
#[derive(Default, Serialize, Deserialize)]
struct Typed<T>(T);

impl<T: Default + Serialize + DeserializeOwned + Send + 'static> Durable for Typed<T> {
    const KIND: &str = "value";
    type Message = Option<T>;
    type Answer = ();

    async fn handle(&mut self, _: Option<T>, turn: &mut Turn<Self>) -> Result<(), Failure> {
        turn.resource::<fn(&mut T)>()?(&mut self.0);
        Ok(())
    }
}

fn raw<const BUFFERED: bool>(json: &str) -> Raw<BUFFERED> {
    Raw(Some(RawValue::from_string(json.into()).unwrap()))
}

/// Returns a store in which the actor `a` has this state.
async fn stored(json: &str) -> Bench {
    stored_by(raw::<true>(json)).await
}

async fn stored_by<const BUFFERED: bool>(state: Raw<BUFFERED>) -> Bench {
    let bench = Bench::new();
    let (system, durables) = bench.start().await;
    let actors = durables.run_with::<Raw<BUFFERED>>(Options::new().resource(state)).await.unwrap();
    actors.ask("a", raw("null")).await.unwrap();
    system.shutdown(10 * SECOND).await;
    bench
}

/// Sends a message to a `T` that has a stored state, and returns the state after the turn.
async fn ask<T: 'static>(
    state: &str,
    message: &str,
    change: fn(&mut T),
) -> Result<String, DurableError>
where
    Typed<T>: Durable,
{
    ask_on(&stored(state).await, raw::<true>(message), change).await
}

async fn ask_on<T: 'static, const BUFFERED: bool>(
    bench: &Bench,
    message: Raw<BUFFERED>,
    change: fn(&mut T),
) -> Result<String, DurableError>
where
    Typed<T>: Durable,
{
    let (before, (system, durables)) = (bench.state("value", "a"), bench.start().await);
    durables.run_with::<Typed<T>>(Options::new().resource(change)).await.unwrap();
    let result = durables.actors::<Raw<BUFFERED>>().ask("a", message).await;
    system.shutdown(10 * SECOND).await;
    let after = bench.state("value", "a");
    assert!(result.is_ok() || after == before);
    result.map(|()| after.unwrap().trim_end().to_owned())
}

async fn turn<T: 'static>(state: &str, change: fn(&mut T)) -> Result<String, DurableError>
where
    Typed<T>: Durable,
{
    ask(state, "null", change).await
}

#[track_caller]
fn assert_json(result: Result<String, DurableError>, expected: &str) {
    let value = |json| serde_json::from_str::<serde_json::Value>(json).unwrap();
    let json = result.unwrap();
    assert_eq!((value(&json), json.len()), (value(expected), expected.len()));
}

#[track_caller]
fn assert_fails(result: Result<impl std::fmt::Debug, impl std::fmt::Debug>, words: &str) {
    let why = format!("{:?}", result.unwrap_err());
    assert!(why.contains(words), "{why}");
}
