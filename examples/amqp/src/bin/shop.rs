//! `echo 17 ada 250 | UMBEL_RUNTIME_MODULES__SHOP__BROKER=amqp://127.0.0.1 cargo run --bin shop`
//!
//! Stores a sale for each line `NUMBER CUSTOMER CENTS` of its input, and sends its stored event to the broker.

use std::error::Error;
use std::time::Duration;

use amqp::{QUEUE, Settings, Sold};
use lapin::options::{BasicPublishOptions, ConfirmSelectOptions};
use lapin::{BasicProperties, Channel, Confirmation};
use umbel::app::{Delivery, Register};
use umbel::database::{Migration, sqlx};
use umbel::durable::Options;
use umbel::modules::{Failure, ModuleContext, Registration};
use umbel::tokio::{sync::watch, time::timeout};
use umbel::{App, tokio};

const TABLES: &[Migration] = &[Migration::new(
    1,
    "sales",
    "CREATE TABLE sale (number BIGINT PRIMARY KEY, customer TEXT NOT NULL, cents BIGINT NOT NULL)",
)];

/// The delivery mode of a message that the broker writes to its disk.
const PERSISTENT: u8 = 2;

/// The time for one attempt to send an event. A shutdown waits for it.
const SEND_WITHIN: Duration = Duration::from_secs(10);

/// The channel to the broker, while there is one.
type Current = watch::Sender<Option<Channel>>;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let app = App::builder("shop").migrations(TABLES).register(register).start().await?;
    // This blocks only the main thread, on which no task runs.
    for line in std::io::stdin().lines() {
        let line = line?;
        if let Err(why) = sell(&app, &line).await {
            tracing::error!(line, %why, "the sale may not be stored; enter it again");
        }
    }
    Ok(app.run().await?)
}

/// Commits a sale together with its event. A number that is stored already changes nothing.
async fn sell(app: &App, line: &str) -> Result<(), Box<dyn Error>> {
    let [number, customer, cents] = line.split_whitespace().collect::<Vec<_>>()[..] else {
        return Err("expected NUMBER CUSTOMER CENTS".into());
    };
    let sold = Sold { customer: customer.into(), cents: cents.parse()? };
    let insert = sqlx::query("INSERT INTO sale VALUES ($1, $2, $3) ON CONFLICT DO NOTHING")
        .bind(number.parse::<i64>()?)
        .bind(customer)
        .bind(i64::from(sold.cents));

    let mut transaction = app.database().begin().await?;
    if insert.execute(&mut *transaction).await?.rows_affected() == 1 {
        app.publish_in(&mut transaction, sold).await?;
    }
    Ok(transaction.commit().await?)
}

fn register(module: &mut Registration) -> Result<(), Failure> {
    let current = Current::new(None);
    let shared = current.clone();
    let Settings { broker } = module.config()?;
    module.task("broker", move |context| {
        let broker = broker.clone();
        let current = shared.clone();
        async move { stay_connected(broker.expose(), &current, &context).await }
    });

    // No outage of the broker turns an event into a dead letter.
    let options =
        Options::new().attempts(u32::MAX).pauses(Duration::from_secs(1), Duration::from_secs(60));
    module.on_stored_event_with(options, move |sold: Sold, delivery| {
        let current = current.clone();
        async move {
            let sent = timeout(SEND_WITHIN, send(&sold, &delivery, &current)).await;
            sent.map_err(|_| Failure::new("the broker has not confirmed the event in time"))?
        }
    });
    Ok(())
}

/// Provides a channel, and fails when that closes, so that the supervisor starts this task again.
async fn stay_connected(
    broker: &str,
    current: &Current,
    context: &ModuleContext,
) -> Result<(), Failure> {
    current.send_replace(None);
    let channel = amqp::connect(broker).await?;
    channel.confirm_select(ConfirmSelectOptions::default()).await?;
    current.send_replace(Some(channel.clone()));
    while timeout(Duration::from_secs(1), context.retiring()).await.is_err() {
        if !channel.status().connected() {
            return Err(Failure::new("the channel to the broker has closed"));
        }
    }
    Ok(())
}

/// Sends an event. Umbel repeats this until it returns `Ok`, which it does only after the broker's confirm.
async fn send(sold: &Sold, delivery: &Delivery, current: &Current) -> Result<(), Failure> {
    let is_open = |it: &Option<Channel>| it.as_ref().is_some_and(|it| it.status().connected());
    let channel = current.subscribe().wait_for(is_open).await?.clone().expect("it is open");

    // The id is the same in all attempts, so the receiver recognizes a repetition.
    let properties = BasicProperties::default()
        .with_message_id(delivery.id().into())
        .with_content_type("application/json".into())
        .with_delivery_mode(PERSISTENT);
    // Without `mandatory`, the broker confirms and drops a message whose queue is missing.
    let options = BasicPublishOptions { mandatory: true, ..BasicPublishOptions::default() };
    let json = serde_json::to_vec(sold)?;
    let confirm =
        channel.basic_publish("".into(), QUEUE.into(), options, &json, properties).await?;
    match confirm.await? {
        Confirmation::Ack(None) => Ok(()),
        _ => Err(Failure::new("the broker has refused the event; its queue is full or missing")),
    }
}
