//! The network guard: the application connects on behalf of a sandbox, which has no route itself.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::{Policy, Target};
use crate::link::{Incoming, Item, Request, STREAMS_MAX, Stream};

const CONNECT_WITHIN: Duration = Duration::from_secs(10);
const ADDRESSES_MAX: usize = 100;

pub(crate) struct Guard {
    pub(crate) policy: Policy,
    pub(crate) refused: Mutex<BTreeMap<String, u64>>,
    /// Called for the first refusal of each address.
    on_refusal: Box<dyn Fn(&str) + Send + Sync>,
    connections: Arc<Semaphore>,
    /// Each lookup occupies one of the application's threads.
    lookups: Semaphore,
    last_closed: Mutex<Instant>,
}

impl Guard {
    pub(crate) fn new(policy: Policy, on_refusal: impl Fn(&str) + Send + Sync + 'static) -> Self {
        Self {
            policy,
            refused: Mutex::default(),
            on_refusal: Box::new(on_refusal),
            connections: Arc::new(Semaphore::new(STREAMS_MAX)),
            lookups: Semaphore::new(2),
            last_closed: Mutex::new(Instant::now()),
        }
    }

    /// Returns the end of the last connection, or `None` while one is open.
    pub(crate) fn idle_since(&self) -> Option<Instant> {
        (self.connections.available_permits() == STREAMS_MAX).then(|| *self.last_closed.lock())
    }

    pub(crate) async fn serve(self: Arc<Self>, mut incoming: Incoming) {
        let mut tasks = JoinSet::new();
        while let Some((request, stream)) = incoming.recv().await {
            while tasks.try_join_next().is_some() {}
            if let Request::Connect(target) = request
                && let Some(target) = Target::parse(&target)
                && let Ok(permit) = self.connections.clone().try_acquire_owned()
            {
                let guard = self.clone();
                tasks.spawn(async move {
                    guard.relay(&target, stream).await;
                    drop(permit);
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
                stream.relay(socket).await;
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
        if !self.policy.permits_name(target) {
            return Ok(None);
        }
        let permit = self.lookups.acquire().await;
        let addresses = lookup_host((target.host.as_str(), target.port)).await?;
        drop(permit);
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
