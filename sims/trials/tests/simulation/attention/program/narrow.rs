//! A path on which handshakes succeed only with small packets.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use futures_util::future::{BoxFuture, pending};
use umbel_cluster::protocol::Identity;
use umbel_cluster::{
    Connection, DialOptions, Listener, MemoryTransport, Node, Transport, TransportError,
};

use super::{Job, Pair, transport};
use crate::attention::{SECOND, named, only, watch};

/// A transport on which a number of dials with large packets hang.
struct Narrow(MemoryTransport, Arc<AtomicU32>);

type Dialling = BoxFuture<'static, Result<Connection, TransportError>>;

impl Transport for Narrow {
    fn identity(&self) -> &Identity {
        self.0.identity()
    }

    fn listen(&self, at: &str) -> BoxFuture<'static, Result<Box<dyn Listener>, TransportError>> {
        self.0.listen(at)
    }

    fn dial(&self, at: &str) -> Dialling {
        let hangs = self.1.try_update(Ordering::Relaxed, Ordering::Relaxed, |it| it.checked_sub(1));
        if hangs.is_ok() { Box::pin(pending()) } else { self.0.dial(at) }
    }

    fn dial_with(&self, at: &str, options: DialOptions) -> Dialling {
        let is_small = options.packet_bytes_max.is_some_and(|bytes| bytes <= 1280);
        if is_small { self.0.dial(at) } else { self.dial(at) }
    }
}

/// Starts the node `c`, which only dials.
async fn behind(pair: &Pair, hanging: &Arc<AtomicU32>) -> Node {
    let narrow = Narrow(transport(&pair.network, "dev", "c"), hanging.clone());
    let observe = umbel_cluster::Observe::new().without_socket();
    Node::builder().transport(narrow).join(["b:1"]).observe(observe).start().await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_path_that_drops_large_packets_carries_messages_and_is_named_until_its_repair() {
    let (pair, hanging) = (Pair::start().await, Arc::new(AtomicU32::new(u32::MAX)));
    let (worker, c) = (pair.worker().await, behind(&pair, &hanging).await);
    let seen = watch(&pair.a, 10).await;
    named(&seen, ["large_packets_dropped", "b..c"], 4000);
    assert_eq!(seen.iter().filter(|(at, _)| *at == 10_000).count(), 2, "{seen:?}");

    let large = Job::Take(60_000, "x".repeat(2 << 20));
    c.resolve("worker").await.unwrap().tell(large).await.unwrap();
    let seen = watch(&pair.a, 8).await;
    only(&seen, &["large_packets_dropped"]);
    worker.tell(Job::Fail).await.unwrap();
    named(&watch(&pair.a, 5).await, ["stuck", "worker"], 2000);

    worker.kill();
    hanging.store(0, Ordering::Relaxed);
    tokio::time::sleep(SECOND * 25).await;
    only(&watch(&pair.a, 2).await, &[]);
}

#[tokio::test(start_paused = true)]
async fn one_handshake_that_hangs_by_chance_is_no_finding() {
    let pair = Pair::start().await;
    let c = behind(&pair, &Arc::new(AtomicU32::new(1))).await;
    assert!(c.wait_for_members(1, SECOND * 2).await);
    only(&watch(&pair.a, 8).await, &[]);
}
