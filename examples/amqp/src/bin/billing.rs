//! `UMBEL_RUNTIME_MODULES__BILLING__BROKER=amqp://127.0.0.1 cargo run --bin billing`
//!
//! Charges each sale from the broker to its customer's account, once.

use std::fmt::Display;
use std::time::Duration;

use amqp::{QUEUE, Settings, Sold};
use futures_util::{StreamExt, TryStreamExt};
use lapin::message::Delivery;
use lapin::options::{BasicAckOptions, BasicConsumeOptions, BasicQosOptions, BasicRejectOptions};
use lapin::types::FieldTable;
use serde::{Deserialize, Serialize};
use umbel::app::AppError;
use umbel::durable::{DurableError, Options};
use umbel::methods::Error;
use umbel::modules::{Failure, ModuleContext, Registration, Secret};
use umbel::{App, tokio};

/// Maximum number of messages that are in progress. Their turns share commits.
const PREFETCH: u16 = 64;

/// The time for which a repetition is recognized. It must exceed the longest outage of the shop, the broker or billing.
const KEEP_ANSWERS: Duration = Duration::from_secs(30 * 24 * 3600);

#[derive(Default, Serialize, Deserialize)]
struct Account {
    cents: u64,
}

#[umbel::actor(durable)]
impl Account {
    pub fn charge(&mut self, cents: u32) {
        self.cents += u64::from(cents);
    }
}

#[tokio::main]
async fn main() -> Result<(), AppError> {
    let options = Options::new().keep_answers(KEEP_ANSWERS).keep_ids(Duration::ZERO);
    App::builder("billing").durable_with::<Account>(options).register(register).run().await
}

fn register(module: &mut Registration) -> Result<(), Failure> {
    let Settings { broker } = module.config()?;
    module.task("broker", move |it| receive(broker.clone(), it));
    Ok(())
}

/// Applies messages until the shutdown. After a failure, the broker delivers all unacknowledged ones again.
async fn receive(broker: Secret, context: ModuleContext) -> Result<(), Failure> {
    let app = App::of(&context)?;
    let channel = amqp::connect(broker.expose()).await?;
    channel.basic_qos(PREFETCH, BasicQosOptions::default()).await?;
    let options = BasicConsumeOptions::default();
    let messages =
        channel.basic_consume(QUEUE.into(), "".into(), options, FieldTable::default()).await?;

    let messages = messages.take_until(context.retiring()).map_err(Failure::from);
    messages.try_for_each_concurrent(None, |message| apply(&app, message)).await?;
    if context.is_retiring() { Ok(()) } else { Err(Failure::new("the broker has stopped sending")) }
}

/// Commits the charge together with the message's id, and then acknowledges the message.
async fn apply(app: &App, message: Delivery) -> Result<(), Failure> {
    let Some(id) = message.properties.message_id() else {
        return reject(&message, "it has no id").await;
    };
    let Sold { customer, cents } = match serde_json::from_slice(&message.data) {
        Ok(sold) => sold,
        Err(why) => return reject(&message, why).await,
    };
    match app.get::<Account>(customer).charge(cents).once(id).await {
        Ok(()) => {
            message.ack(BasicAckOptions::default()).await?;
            Ok(())
        }
        // These errors are the fault of the message, so each further attempt would fail too.
        Err(Error::Durable(why @ (DurableError::Invalid(_) | DurableError::IdReused))) => {
            reject(&message, why).await
        }
        Err(why) => Err(why.into()),
    }
}

/// Lets the broker move a message to the queue of rejected ones.
async fn reject(message: &Delivery, why: impl Display) -> Result<(), Failure> {
    let id = message.properties.message_id().as_ref().map(|id| id.as_str());
    tracing::error!(id, %why, "a message is rejected; see the queue {}", amqp::REJECTED);
    message.reject(BasicRejectOptions { requeue: false }).await?;
    Ok(())
}
