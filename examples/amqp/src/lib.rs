//! The contract between `shop` and `billing`: one event, and the queue that carries it.

use std::time::Duration;

use lapin::options::QueueDeclareOptions;
use lapin::types::{AMQPValue, FieldTable};
use lapin::{Channel, Connection, ConnectionProperties};
use serde::{Deserialize, Serialize};
use umbel::app::StoredEvent;
use umbel::modules::{Failure, Secret};
use umbel::tokio::time::timeout;

/// The queue of the sales. Each message has a [`Sold`] as JSON, and a `message_id`.
pub const QUEUE: &str = "sales";

/// The queue of the messages that `billing` has rejected.
pub const REJECTED: &str = "sales.rejected";

/// The number of messages at which a queue refuses further ones.
pub const QUEUE_MESSAGES_MAX: u32 = 1000;

const CONNECT_WITHIN: Duration = Duration::from_secs(30);

/// A sale of the shop.
#[derive(Serialize, Deserialize)]
pub struct Sold {
    pub customer: String,
    pub cents: u32,
}

impl StoredEvent for Sold {
    const TOPIC: &str = "sales.sold";
}

/// The section `modules.shop` or `modules.billing` of the configuration.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// The broker's URL, such as `amqp://USER:PASSWORD@HOST:5672`.
    pub broker: Secret,
}

/// Connects, and declares both queues. The connection closes when the last clone of the channel is dropped.
pub async fn connect(broker: &str) -> Result<Channel, Failure> {
    let connecting = async {
        let connection = Connection::connect(broker, ConnectionProperties::default()).await?;
        let channel = connection.create_channel().await?;

        let mut arguments = FieldTable::default();
        arguments.insert("x-queue-type".into(), text("quorum"));
        arguments.insert("x-max-length".into(), AMQPValue::LongLongInt(QUEUE_MESSAGES_MAX.into()));
        // By default, a full queue drops its oldest message.
        arguments.insert("x-overflow".into(), text("reject-publish"));
        let durable = QueueDeclareOptions::durable();
        channel.queue_declare(REJECTED.into(), durable, arguments.clone()).await?;

        arguments.insert("x-dead-letter-exchange".into(), text(""));
        arguments.insert("x-dead-letter-routing-key".into(), text(REJECTED));
        // The broker keeps a rejected message until the other queue has confirmed it.
        arguments.insert("x-dead-letter-strategy".into(), text("at-least-once"));
        channel.queue_declare(QUEUE.into(), durable, arguments).await?;
        Ok(channel)
    };
    timeout(CONNECT_WITHIN, connecting).await?
}

fn text(value: &str) -> AMQPValue {
    AMQPValue::LongString(value.into())
}
