//! The network guard: the application connects on behalf of a sandbox, which has no route itself.

use std::collections::BTreeMap;
use std::io;
use std::net::ToSocketAddrs;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::{Policy, Target};
use crate::sandboxes::bandwidth::{Bucket, Pace};
use crate::sandboxes::link::{Incoming, Item, Request, STREAMS_MAX, Stream};

const CONNECT_WITHIN: Duration = Duration::from_secs(10);
const ADDRESSES_MAX: usize = 100;

pub(crate) struct Guard {
    pub(crate) policy: Policy,
    /// The limit of bandwidth, which the connections into the sandbox share as well.
    pub(crate) bucket: Option<Arc<Bucket>>,
    pub(crate) refused: Mutex<BTreeMap<String, u64>>,
    /// Called for the first refusal of each address.
    on_refusal: Box<dyn Fn(&str) + Send + Sync>,
    connections: Semaphore,
    /// Each lookup occupies one of the application's threads.
    lookups: Arc<Semaphore>,
    last_closed: Mutex<Instant>,
}

impl Guard {
    pub(crate) fn new(policy: Policy, on_refusal: impl Fn(&str) + Send + Sync + 'static) -> Self {
        Self {
            bucket: policy.mb_per_s.map(Bucket::new),
            policy,
            refused: Mutex::default(),
            on_refusal: Box::new(on_refusal),
            connections: Semaphore::new(STREAMS_MAX),
            lookups: Arc::new(Semaphore::new(2)),
            last_closed: Mutex::new(Instant::now()),
        }
    }

    /// Returns the end of the last connection, or `None` while one is open.
    pub(crate) fn idle_since(&self) -> Option<Instant> {
        (self.connections.available_permits() == STREAMS_MAX).then(|| *self.last_closed.lock())
    }

    pub(crate) fn set_idle_since(&self, since: Instant) {
        *self.last_closed.lock() = since;
    }

    pub(crate) async fn serve(self: Arc<Self>, mut incoming: Incoming) {
        let mut tasks = JoinSet::new();
        while let Some((request, stream)) = incoming.recv().await {
            while tasks.try_join_next().is_some() {}
            // The init process keeps to the limit, but may see the end of a connection earlier.
            if let Request::Connect(target) = request
                && let Some(target) = Target::parse(&target)
                && tasks.len() < 2 * STREAMS_MAX
            {
                let guard = self.clone();
                tasks.spawn(async move {
                    let _permit = guard.connections.acquire().await;
                    guard.relay(&target, stream).await;
                });
            }
        }
    }

    async fn relay(&self, target: &Target, stream: Stream) {
        match timeout(CONNECT_WITHIN, self.connect(target))
            .await
            .unwrap_or_else(|late| Err(late.into()))
        {
            Ok(Some(socket)) => {
                let _ = socket.set_nodelay(true);
                stream.send(Item::Done);
                stream.relay_at(&Pace::new(self.bucket.as_ref()), socket).await;
                *self.last_closed.lock() = Instant::now();
            }
            Ok(None) => {
                self.count_refusal(target.to_string());
                stream.send(Item::Refused);
            }
            Err(why) => stream.send(Item::Failed(why.to_string())),
        }
    }

    /// Connects to a target, or returns `None` if the policy refuses it.
    async fn connect(&self, target: &Target) -> io::Result<Option<TcpStream>> {
        let target = self.policy.without_alias(target);
        if !self.policy.permits_name(target) {
            return Ok(None);
        }
        let (permit, name) =
            (self.lookups.clone().acquire_owned().await, (target.host.clone(), target.port));
        let lookup = tokio::task::spawn_blocking(move || {
            // A lookup cannot be cancelled, so it keeps its permit beyond the caller's timeout.
            let _permit = permit;
            name.to_socket_addrs()
        });
        let addresses = lookup.await??;
        // The connection uses the checked addresses, because a second lookup could return others.
        let addresses: Vec<_> =
            addresses.filter(|address| self.policy.permits(target, address.ip())).collect();
        if addresses.is_empty() {
            return Ok(None);
        }
        TcpStream::connect(&*addresses).await.map(Some)
    }

    fn count_refusal(&self, address: String) {
        let mut refused = self.refused.lock();
        let has_room = refused.len() < ADDRESSES_MAX || refused.contains_key(&address);
        let address = if has_room { address } else { "other".into() };
        let count = *refused.entry(address.clone()).and_modify(|count| *count += 1).or_insert(1);
        drop(refused);
        if count == 1 {
            (self.on_refusal)(&address);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::sandboxes::Template;

    #[test]
    fn an_abandoned_lookup_still_counts_against_the_limit() {
        let runtime =
            tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).build().unwrap();
        let (_entered, (_release, held)) = (runtime.enter(), std::sync::mpsc::channel::<()>());
        runtime.spawn_blocking(move || held.recv());
        let template = Template::from_toml("network = 'open'").unwrap();
        let guard = Guard::new(Policy::of(&template).unwrap(), |_| {});
        assert!(guard.connect(&Target::parse("localhost:1").unwrap()).now_or_never().is_none());
        assert_eq!(guard.lookups.available_permits(), 1);
    }
}
