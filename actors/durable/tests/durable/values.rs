//! Values under serde's attributes, within one version and between two.

mod refusals;
mod rollbacks;
mod upgrades;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use umbel::durable::{Durable, DurableError, Failure, Options, Turn};

use crate::bench::Bench;
use crate::script::SECOND;

/// A version that stores any text as its state, and sends any text as a message.
#[derive(Default, Serialize, Deserialize)]
struct Raw(Box<RawValue>);

impl Durable for Raw {
    const KIND: &str = "value";
    type Message = Box<RawValue>;
    type Answer = ();

    async fn handle(&mut self, state: Box<RawValue>, _: &mut Turn<Self>) -> Result<(), Failure> {
        self.0 = state;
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

fn raw(json: &str) -> Box<RawValue> {
    RawValue::from_string(json.into()).unwrap()
}

/// Returns a store in which the actor `a` has this state.
async fn stored(json: &str) -> Bench {
    let bench = Bench::new();
    let (system, durables) = bench.start().await;
    durables.run::<Raw>().await.unwrap().ask("a", raw(json)).await.unwrap();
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
    let bench = stored(state).await;
    let (_system, durables) = bench.start().await;
    durables.run_with::<Typed<T>>(Options::new().resource(change)).await.unwrap();
    let result = durables.actors::<Raw>().ask("a", raw(message)).await;
    let after = bench.state("value", "a").unwrap();
    assert!(result.is_ok() || after == state);
    result.map(|()| after)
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
