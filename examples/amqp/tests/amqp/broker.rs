//! Debian's RabbitMQ, with all its files in one folder.

use std::net::{TcpListener, TcpStream};
use std::path::Path;

use amqp::{QUEUE, REJECTED};
use lapin::options::{
    BasicGetOptions, BasicPublishOptions, ConfirmSelectOptions, QueueDeclareOptions,
};
use lapin::types::FieldTable;
use lapin::{BasicProperties, Channel, Confirmation};
use umbel_testkit::until;

use crate::GUARD;
use crate::process::Process;

/// The script behind Debian's wrapper, which would switch to the system's user and folders.
const SERVER: &str = "/usr/lib/rabbitmq/bin/rabbitmq-server";

pub(crate) struct Broker {
    pub(crate) url: String,
    pub(crate) server: Process,
    channel: Channel,
    _epmd: Process,
}

impl Broker {
    pub(crate) async fn start(folder: &Path) -> Self {
        // By default RabbitMQ and epmd listen on all interfaces, and Erlang's port can run any code.
        let interfaces = std::fs::read_to_string("/proc/net/dev").unwrap();
        assert!(
            interfaces.lines().skip(2).all(|line| line.trim_start().starts_with("lo:")),
            "this test needs a network with only loopback; run `.ci/release amqp`"
        );
        let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let [amqp, erlang, epmd] = listeners.map(|it| it.local_addr().unwrap().port().to_string());

        // Erlang would start an epmd that outlives it.
        let words = ["epmd", "-address", "127.0.0.1", "-port", &epmd];
        let _epmd = Process::start(&folder.join("epmd"), &words, &[]);
        let address = format!("127.0.0.1:{epmd}");
        until(GUARD, "epmd listens", async || TcpStream::connect(&address).is_ok()).await;

        let folder = folder.join("rabbitmq");
        let path = |name: &str| folder.join(name).display().to_string();
        let words = [SERVER, "-noinput", "-kernel", "inet_dist_use_interface", "{127,0,0,1}"];
        let variables = [
            ("ERL_EPMD_PORT", &*epmd),
            ("LANG", "C.UTF-8"),
            // The script then replaces itself by the server, so that signals reach that.
            ("RABBITMQ_ALLOW_INPUT", "1"),
            ("RABBITMQ_NODENAME", "rabbit@localhost"),
            ("RABBITMQ_NODE_IP_ADDRESS", "127.0.0.1"),
            ("RABBITMQ_NODE_PORT", &amqp),
            ("RABBITMQ_DIST_PORT", &erlang),
            // By default, a message that a full queue has refused is moved again after three minutes.
            (
                "RABBITMQ_SERVER_START_ARGS",
                "-rabbit dead_letter_worker_publisher_confirm_timeout 5000",
            ),
            ("RABBITMQ_LOGS", "-"),
            ("RABBITMQ_LOG_BASE", &path("log")),
            ("RABBITMQ_MNESIA_BASE", &path("data")),
            ("RABBITMQ_CONF_ENV_FILE", &path("rabbitmq-env.conf")),
            ("RABBITMQ_CONFIG_FILE", &path("rabbitmq.conf")),
            ("RABBITMQ_CONFIG_FILES", &path("conf.d")),
            ("RABBITMQ_ADVANCED_CONFIG_FILE", &path("advanced.config")),
            ("RABBITMQ_ENABLED_PLUGINS_FILE", &path("enabled_plugins")),
        ];
        let server = Process::start(&folder, &words, &variables);
        let url = format!("amqp://127.0.0.1:{amqp}");
        Self { channel: connect(&url).await, url, server, _epmd }
    }

    pub(crate) async fn start_again(&mut self) {
        self.server.start_again();
        self.channel = connect(&self.url).await;
    }

    /// Adds a message to the queue, and waits for its confirm.
    pub(crate) async fn publish(&self, id: Option<&str>, body: &str) {
        let channel = &self.channel;
        let mut properties = BasicProperties::default();
        if let Some(id) = id {
            properties = properties.with_message_id(id.into());
        }
        let options = BasicPublishOptions::default();
        let sent =
            channel.basic_publish("".into(), QUEUE.into(), options, body.as_bytes(), properties);
        assert_eq!(sent.await.unwrap().await.unwrap(), Confirmation::Ack(None));
    }

    /// Returns the number of messages that wait in a queue.
    pub(crate) async fn waiting(&self, queue: &str) -> u32 {
        let channel = &self.channel;
        let passive = QueueDeclareOptions { passive: true, ..QueueDeclareOptions::default() };
        let queue = channel.queue_declare(queue.into(), passive, FieldTable::default()).await;
        queue.unwrap().message_count()
    }

    /// Waits for the next rejected message, and removes it.
    pub(crate) async fn take_rejected(&self) -> String {
        let channel = &self.channel;
        let mut message = None;
        until(GUARD, "a message is rejected", async || {
            let options = BasicGetOptions { no_ack: true };
            message = channel.basic_get(REJECTED.into(), options).await.unwrap();
            message.is_some()
        })
        .await;
        String::from_utf8(message.unwrap().delivery.data).unwrap()
    }
}

/// Waits until the broker accepts a connection.
async fn connect(url: &str) -> Channel {
    let mut channel = None;
    until(GUARD, "the broker is ready", async || {
        channel = amqp::connect(url).await.ok();
        channel.is_some()
    })
    .await;
    let channel = channel.unwrap();
    channel.confirm_select(ConfirmSelectOptions::default()).await.unwrap();
    channel
}
