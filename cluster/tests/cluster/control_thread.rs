//! The division of the work between a node's control thread and the application's runtime.

use std::sync::{Arc, mpsc};
use std::thread::{self, ThreadId};
use std::time::Duration;

use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use umbel_cluster::{Extension, NodeId};
use umbel_testkit::cluster::Cluster;
use umbel_testkit::log::Warnings;

use crate::echo::{Echo, EchoRef};

const LONG: Duration = Duration::from_secs(60);

#[tokio::test]
async fn messages_do_not_pass_through_the_control_threads() {
    let cluster = Cluster::new();
    let a = cluster.node("a", None).await;
    let b = cluster.node("b", Some(&a)).await;
    let local = EchoRef::start(a.system(), Echo).await.unwrap();
    local.register(&a, "echo").await.unwrap();
    let echo = EchoRef::of(b.resolve_within(LONG, "echo").await.unwrap());
    assert_eq!(echo.say(1).within(LONG).await, Ok(1));
    let _blocked = [&a, &b].map(|node| {
        let (release, released) = mpsc::sync_channel(0);
        node.runtimes().control.spawn(async move { released.iter().count() });
        release.send(()).unwrap();
        release
    });
    assert_eq!(echo.say(2).within(LONG).await, Ok(2));
}

/// An extension that logs each link, and reports the thread of a task that it spawns.
struct Spawner(UnboundedSender<ThreadId>);

impl Extension for Spawner {
    fn name(&self) -> &str {
        "spawner"
    }

    fn peer_up(&self, _: &NodeId) {
        tokio::task::block_in_place(|| tracing::warn!("a peer is up"));
        let threads = self.0.clone();
        tokio::spawn(async move { threads.send(thread::current().id()) });
    }

    fn peer_down(&self, _: &NodeId) {}

    fn heard(&self, _: &NodeId, _: Vec<u8>) {}
}

#[tokio::test]
async fn an_extension_spawns_on_the_application_and_logs_to_its_subscriber() {
    let (warnings, cluster) = (Warnings::record(), Cluster::new());
    let a = cluster.node("a", None).await;
    let (sender, mut threads) = unbounded_channel();
    let _handle = a.extend(Arc::new(Spawner(sender))).await.unwrap();
    let _b = cluster.node("b", Some(&a)).await;
    let spawned_on = tokio::time::timeout(LONG, threads.recv()).await.unwrap();
    assert_eq!(spawned_on, Some(thread::current().id()));
    assert!(warnings.text().contains("a peer is up"));
}
