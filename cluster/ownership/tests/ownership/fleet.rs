//! Nodes that start and end one by one, on disks with slow syncs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use futures_util::{FutureExt, TryFutureExt};
use tokio::time::sleep;
use umbel_actors::Address;
use umbel_actors::storage::{
    DirStorage, Entry, OpenMode, Storage, StorageError, StorageFile, StoragePath,
};
use umbel_ownership::{Ownership, OwnershipBuilder};

use crate::actors::{Order, Scout};
use crate::cluster::{Cluster, Member, SECOND, until};

const SYNC: Duration = Duration::from_millis(100);

/// Nodes whose names are single letters. A text stands for one node for each letter.
pub(crate) struct Fleet {
    pub(crate) cluster: Arc<Cluster>,
    first_voters: &'static str,
    /// Each node has claimed its own name. That actor ends for good with the node's lease.
    running: BTreeMap<char, (Member, Address<Order>)>,
}

impl Fleet {
    pub(crate) async fn of(first_voters: &'static str) -> Self {
        let cluster = Arc::new(Cluster::new());
        let mut fleet = Self { cluster, first_voters, running: BTreeMap::new() };
        fleet.start(first_voters).await;
        fleet
    }

    /// Returns the storage of a node that does not run.
    pub(crate) async fn storage(&self, name: char) -> Arc<dyn Storage> {
        let disk = self.cluster.disk(&name.to_string());
        std::fs::create_dir_all(&disk).unwrap();
        Arc::new(Slow(DirStorage::open(disk).await.unwrap()))
    }

    /// Starts a node that dials the nodes `seeds`, and returns it with the builder of its ownership.
    pub(crate) async fn node(
        &self,
        name: char,
        seeds: &str,
    ) -> (umbel_cluster::Node, OwnershipBuilder) {
        let seeds: Vec<_> = seeds.matches(char::is_alphabetic).collect();
        let node = self.cluster.node(&name.to_string(), &seeds).await;
        let builder = Ownership::builder(&node).voters(self.first_voters.chars());
        (node, builder.storage(self.storage(name).await))
    }

    pub(crate) async fn start(&mut self, names: &str) {
        let seeds = self.first_voters.chars().chain(self.running.keys().copied());
        self.start_with_seeds(names, &seeds.chain(names.chars()).collect::<String>()).await;
    }

    pub(crate) async fn start_with_seeds(&mut self, names: &str, seeds: &str) {
        let members = names.chars().map(async |name| {
            let (node, builder) = self.node(name, seeds).await;
            let owned = builder.start().await.unwrap();
            let claim = format!("{name}-{}", node.system().random());
            let claim = owned.claim(&claim, Scout(false)).await.unwrap();
            (name, (Member { node, owned }, claim))
        });
        let members = join_all(members).await;
        self.running.extend(members);
    }

    /// Lets nodes leave at the same moment. None of them may wait for its deadline.
    pub(crate) async fn leave(&mut self, names: &str) {
        let members: Vec<_> = names.chars().map(|it| self.running.remove(&it).unwrap()).collect();
        let leaves = join_all(members.iter().map(|(member, _)| member.leave()));
        tokio::time::timeout(14 * SECOND, leaves).await.expect("the hand-over ends by itself");
    }

    /// Moves running nodes into a fleet of their own, on the same network.
    pub(crate) fn split(&mut self, names: &str) -> Self {
        let running = names.chars().map(|it| self.running.remove_entry(&it).unwrap()).collect();
        Self { cluster: self.cluster.clone(), first_voters: self.first_voters, running }
    }

    pub(crate) async fn crash(&mut self, names: &str) {
        let members: Vec<_> = names.chars().map(|it| self.running.remove(&it).unwrap()).collect();
        join_all(members.iter().map(|(member, _)| member.crash())).await;
    }

    pub(crate) fn member(&self, name: char) -> &Member {
        &self.running[&name].0
    }

    pub(crate) fn on(&self, name: char) -> &Ownership {
        &self.member(name).owned
    }

    pub(crate) fn any(&self) -> &Ownership {
        &self.running.values().next().unwrap().0.owned
    }

    pub(crate) async fn leader(&self) -> char {
        until(async || self.any().leader().is_some()).await;
        self.any().leader().unwrap().parse().unwrap()
    }

    pub(crate) fn voters(&self) -> String {
        self.any().voters().concat()
    }

    pub(crate) async fn wait_for_voters(&self, names: &str) {
        until(async || self.running.values().all(|it| it.0.owned.voters().concat() == names)).await;
    }

    /// Checks, after the time of a lease, that no running node has ever lost its lease.
    pub(crate) async fn assert_leases_held(&self) {
        sleep(6 * SECOND).await;
        self.assert_claims_run().await;
    }

    pub(crate) async fn assert_claims_run(&self) {
        for (name, (_, claim)) in &self.running {
            assert!(claim.ask(Order::Where).await.is_ok(), "{name} has lost its lease");
        }
    }
}

type Pending<T> = BoxFuture<'static, Result<T, StorageError>>;

/// A storage or a file whose syncs only take time.
#[derive(Debug)]
struct Slow<T>(T);

fn sync() -> Pending<()> {
    async { sleep(SYNC).await }.map(Ok).boxed()
}

impl Storage for Slow<DirStorage> {
    fn open(&self, path: &StoragePath, mode: OpenMode) -> Pending<Arc<dyn StorageFile>> {
        self.0.open(path, mode).map_ok(|file| Arc::new(Slow(file)) as _).boxed()
    }

    fn create_directory(&self, path: &StoragePath) -> Pending<()> {
        self.0.create_directory(path)
    }

    fn list(&self, path: &StoragePath) -> Pending<Vec<Entry>> {
        self.0.list(path)
    }

    fn rename(&self, from: &StoragePath, to: &StoragePath) -> Pending<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, path: &StoragePath) -> Pending<()> {
        self.0.remove(path)
    }

    fn sync_directory(&self, _: &StoragePath) -> Pending<()> {
        sync()
    }
}

impl StorageFile for Slow<Arc<dyn StorageFile>> {
    fn read(&self, offset: u64, length: usize) -> Pending<Vec<u8>> {
        self.0.read(offset, length)
    }

    fn write(&self, offset: u64, bytes: Vec<u8>) -> Pending<()> {
        self.0.write(offset, bytes)
    }

    fn append(&self, bytes: Vec<u8>) -> Pending<u64> {
        self.0.append(bytes)
    }

    fn length(&self) -> Pending<u64> {
        self.0.length()
    }

    fn truncate(&self, length: u64) -> Pending<()> {
        self.0.truncate(length)
    }

    fn sync(&self) -> Pending<()> {
        sync()
    }
}
