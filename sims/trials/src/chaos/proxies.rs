//! The proxies between the nodes, and the faults of their paths.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;
use umbel_sims::Fault;

use super::bounds::{CONNECTIONS_MAX, TICK};
use super::carrier::Carrier;
use super::way::Way;

/// A proxy for each node to each other one, on loopback. They run in the process of the run, so the
/// fate of connections is decided here, whatever happens to the nodes.
pub(super) struct Proxies {
    nodes: usize,
    ways: BTreeMap<(usize, usize), watch::Sender<Way>>,
    routes: BTreeMap<(usize, usize), String>,
    listening: Vec<watch::Sender<Option<SocketAddr>>>,
    connections: Arc<AtomicU64>,
    serving: JoinSet<()>,
}

/// The proxy from one node to another.
struct Proxy {
    listener: TcpListener,
    there: watch::Receiver<Way>,
    back: watch::Receiver<Way>,
    target: watch::Receiver<Option<SocketAddr>>,
    connections: Arc<AtomicU64>,
}

impl Proxies {
    /// Opens all proxies, at ports that the system chooses.
    ///
    /// # Errors
    /// Returns an error if the system has no free port.
    pub(super) async fn open(nodes: usize) -> io::Result<Self> {
        let listening: Vec<_> = (0..nodes).map(|_| watch::channel(None).0).collect();
        let mut ways = BTreeMap::new();
        for way in pairs(nodes) {
            ways.insert(way, watch::channel(Way::default()).0);
        }
        let (mut routes, mut serving) = (BTreeMap::new(), JoinSet::new());
        let connections = Arc::new(AtomicU64::new(0));
        for (from, to) in pairs(nodes) {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            routes.insert((from, to), listener.local_addr()?.to_string());
            let proxy = Proxy {
                listener,
                there: ways[&(from, to)].subscribe(),
                back: ways[&(to, from)].subscribe(),
                target: listening[to].subscribe(),
                connections: connections.clone(),
            };
            serving.spawn(proxy.serve());
        }
        Ok(Self { nodes, ways, routes, listening, connections, serving })
    }

    /// Returns the address that a node advertises: that of one of its proxies. Each other node
    /// replaces it by its own.
    pub(super) fn advertised(&self, node: usize) -> &str {
        &self.routes[&((node + 1) % self.nodes, node)]
    }

    /// Returns the proxies from `node`, by the address that the other node advertises.
    pub(super) fn routes(&self, node: usize) -> BTreeMap<String, String> {
        let others = (0..self.nodes).filter(|other| *other != node);
        others
            .map(|other| (self.advertised(other).to_owned(), self.routes[&(node, other)].clone()))
            .collect()
    }

    /// Records where a node listens from now on, if it does.
    pub(super) fn listens(&self, node: usize, at: Option<SocketAddr>) {
        self.listening[node].send_replace(at);
    }

    /// Returns the number of connections so far.
    pub(super) fn connections(&self) -> u64 {
        self.connections.load(Ordering::Relaxed)
    }

    /// Panics if one of the tasks has, which is a bug here.
    pub(super) fn check(&mut self) {
        while let Some(ended) = self.serving.try_join_next() {
            unpanic(ended);
        }
    }

    // --- Faults -----------------------------------------------------------------------------------

    /// Applies a network fault to the paths. Returns `false` for other faults.
    pub(super) fn spoil(&self, fault: &Fault) -> bool {
        let now = Instant::now();
        let until = |ms: &u64| now + Duration::from_millis(*ms);
        match fault {
            Fault::Cut { from, to, ms } => self.change(*from, *to, |way| way.cut(until(ms))),
            Fault::Partition { side, ms } => {
                for (from, to) in pairs(self.nodes) {
                    if side.contains(&from) != side.contains(&to) {
                        self.change(from, to, |way| way.cut(until(ms)));
                    }
                }
            }
            Fault::Stall { from, to, ms } => {
                let latest = self.connections();
                self.change(*from, *to, |way| way.stall(latest, until(ms)));
            }
            Fault::Reset { a, b } => {
                let latest = self.connections();
                self.change(*a, *b, |way| way.reset(latest));
                self.change(*b, *a, |way| way.reset(latest));
            }
            Fault::Blackhole { a, b } => self.swallow(*a, *b),
            Fault::HalfOpen { from, to, ms } => {
                self.change(*from, *to, |way| way.half_open(until(ms)));
            }
            Fault::Delay { from, to, extra_ms, ms } => {
                let extra = Duration::from_millis(*extra_ms);
                self.change(*from, *to, |way| way.delay(extra, until(ms)));
            }
            Fault::SlowLink { from, to, bytes_per_second, ms } => {
                self.change(*from, *to, |way| way.slow(*bytes_per_second, until(ms)));
            }
            _ => return false,
        }
        true
    }

    fn change(&self, from: usize, to: usize, change: impl FnOnce(&mut Way)) {
        if let Some(way) = self.ways.get(&(from, to)) {
            way.send_modify(change);
        }
    }

    fn swallow(&self, a: usize, b: usize) {
        let latest = self.connections();
        self.change(a, b, |way| way.swallow(latest));
        self.change(b, a, |way| way.swallow(latest));
    }

    /// Simulates the power loss of a node that is about to end. Its peers get no error, and new
    /// connections to it wait.
    pub(super) fn lose_power(&self, node: usize, time: Duration) {
        for other in (0..self.nodes).filter(|other| *other != node) {
            self.swallow(node, other);
            self.change(other, node, |way| way.half_open(Instant::now() + time));
        }
    }

    /// Repairs all paths.
    pub(super) fn mend(&self) {
        for way in self.ways.values() {
            way.send_modify(Way::mend);
        }
    }
}

impl Proxy {
    async fn serve(self) {
        let mut carried = JoinSet::new();
        let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        loop {
            let dialler = tokio::select! {
                biased;
                Some(ended) = carried.join_next() => {
                    unpanic(ended);
                    continue;
                }
                dialler = self.listener.accept() => dialler,
            };
            // An error means that the dialler has already hung up, or that this machine has no more
            // sockets. In that case the dialler waits as well.
            let Ok((dialler, _)) = dialler else {
                tokio::time::sleep(TICK).await;
                continue;
            };
            let Ok(place) = places.clone().try_acquire_owned() else { continue };
            let carrier = Carrier {
                number: self.connections.fetch_add(1, Ordering::Relaxed) + 1,
                there: self.there.clone(),
                back: self.back.clone(),
                target: self.target.clone(),
            };
            carried.spawn(async move {
                carrier.carry(dialler).await;
                drop(place);
            });
        }
    }
}

/// Resumes the panic of a task, if it ended with one.
fn unpanic(ended: Result<(), tokio::task::JoinError>) {
    if let Err(why) = ended
        && why.is_panic()
    {
        std::panic::resume_unwind(why.into_panic());
    }
}

fn pairs(nodes: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..nodes)
        .flat_map(move |from| (0..nodes).filter(move |to| *to != from).map(move |to| (from, to)))
}

#[cfg(test)]
mod tests;
