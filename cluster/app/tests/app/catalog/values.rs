//! A kind whose state can have any type, and the versions of such types.

use futures_util::future::BoxFuture;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use umbel::App;
use umbel::app::AppBuilder;
use umbel::durable::{Durable, Failure, Turn};

/// The bounds of a state.
pub(super) trait Data: Default + Serialize + DeserializeOwned + Send + 'static {}

impl<T: Default + Serialize + DeserializeOwned + Send + 'static> Data for T {}

/// One version of the kind.
#[derive(Clone, Copy)]
pub(super) struct Version {
    pub(super) add_to: fn(AppBuilder) -> AppBuilder,
    /// Stores a state if there is one, and returns the actor's state.
    pub(super) call: fn(&App, Option<Value>) -> BoxFuture<'_, Value>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(transparent)]
struct Kept<T, const FORMAT: u32>(T);

impl Version {
    pub(super) fn of<T: Data, const FORMAT: u32>() -> Self {
        Self {
            add_to: AppBuilder::durable::<Kept<T, FORMAT>>,
            call: |app, state| {
                Box::pin(
                    async move { app.actors::<Kept<T, FORMAT>>().ask("ada", state).await.unwrap() },
                )
            },
        }
    }
}

impl<T: Data, const FORMAT: u32> Durable for Kept<T, FORMAT> {
    const KIND: &str = "Account";
    const FORMAT: u32 = FORMAT;
    type Message = Option<Value>;
    type Answer = Value;

    async fn handle(&mut self, state: Option<Value>, _: &mut Turn<Self>) -> Result<Value, Failure> {
        if let Some(state) = state {
            self.0 = serde_json::from_value(state)?;
        }
        Ok(serde_json::to_value(&self.0)?)
    }

    /// Format 2 has a list of the former value.
    fn upgrade(_: u32, state: &mut Value) -> Result<(), Failure> {
        *state = Value::Array(vec![state.take()]);
        Ok(())
    }

    fn only_reads(state: &Option<Value>) -> bool {
        state.is_none()
    }
}

macro_rules! types {
    ($($item:item)*) => {$(
        #[derive(Default, Serialize, Deserialize)]
        $item
    )*};
}

types! {
    pub(super) struct Cents(u64);

    pub(super) struct Debt { debt: i64, #[serde(default)] note: String }
    pub(super) struct Reordered { #[serde(default)] note: String, debt: i64 }
    pub(super) struct Owed { #[serde(default)] owed: i64, #[serde(default)] note: String }
    pub(super) struct KeptName { #[serde(rename = "debt")] owed: i64, #[serde(default)] note: String }
    pub(super) struct Aliased { #[serde(alias = "debt")] owed: i64, #[serde(default)] note: String }
    pub(super) struct OnlyDebt { debt: i64 }
    pub(super) struct WithOption { debt: i64, #[serde(default)] note: String, limit: Option<u8> }
    pub(super) struct WithLimit { debt: i64, #[serde(default)] note: String, limit: u8 }

    pub(super) struct Priced { price: Value }
    pub(super) struct WithQuantity { price: Value, quantity: u8 }
    pub(super) struct Flat<T> { #[serde(flatten)] fields: T }

    pub(super) enum Status { #[default] Open, Paid }
    pub(super) enum Settled { #[default] Open, Settled }
    pub(super) enum WithRefund { #[default] Open, Refunded(u8), Paid }
    pub(super) enum OnlyOpen { #[default] Open }
    pub(super) enum PaidAt { #[default] Open, Paid { at: Option<u64> } }

    pub(super) struct Tree<T> { value: T, children: Vec<Tree<T>> }
}
