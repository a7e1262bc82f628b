//! A node whose application is hung, and one that is only overloaded.

use std::sync::{Arc, RwLock};
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use umbel::actors::storage::DirStorage;
use umbel::cluster::Observe;
use umbel::hosting::Host;
use umbel::ownership::{EntityOptions, Ownership};

use crate::volume::{authority, issue};
use crate::{DEADLINE, node, until, until_response};

const HUNG_AFTER: Duration = Duration::from_secs(3);

#[derive(Clone)]
struct Reader {
    node: char,
    lock: Arc<RwLock<()>>,
}

#[umbel::actor(remote)]
impl Reader {
    pub fn read(&self) -> char {
        let _locked = self.lock.read();
        self.node
    }
}

fn runtime() -> Runtime {
    Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap()
}

#[test]
fn a_hung_voter_names_the_method_gives_up_its_actors_and_recovers() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    let (authority, disk) = (authority(), tempfile::tempdir().unwrap());
    let (hanging, other) = (runtime(), runtime());
    let lock = Arc::new(RwLock::new(()));
    let (host, a, local) = hanging.block_on(async {
        let node = node().credentials(issue(&authority, "a")).hung_after(HUNG_AFTER);
        let node = node.observe(Observe::new().without_socket());
        let host = Host::builder(node).probes("127.0.0.1:0").start().await.unwrap();
        let disk = Arc::new(DirStorage::open(disk.path()).await.unwrap());
        let owned =
            Ownership::builder(host.node()).voters(["a"]).storage(disk).start().await.unwrap();
        let reader = Reader { node: 'a', lock: lock.clone() };
        let local = ReaderRef::start(host.node().system(), reader.clone()).await.unwrap();
        local.register(host.node(), "local").await.unwrap();
        let singleton =
            ReaderRef::of(owned.singleton("one", move || reader.clone()).await.unwrap());
        assert_eq!(singleton.read().within(DEADLINE).await, Ok('a'));
        (host, owned, local)
    });
    let probes = host.probes_address().unwrap();
    let (b, singleton) = other.block_on(async {
        let b = node()
            .credentials(issue(&authority, "b"))
            .join(a.node().address())
            .start()
            .await
            .unwrap();
        let owned = Ownership::builder(&b).voters(["a"]).start().await.unwrap();
        let singleton = owned.singleton("one", || Reader { node: 'b', lock: Arc::default() });
        (b, ReaderRef::of(singleton.await.unwrap()))
    });
    let is_offered = || !b.discover::<ReaderMessage>("local").is_empty();
    other.block_on(until("the actor is offered", async || is_offered()));

    let remote = other.block_on(b.resolve::<ReaderMessage>("local")).unwrap();
    let watch = other.spawn({
        let remote = remote.clone();
        async move { remote.watch().await }
    });
    let locked = lock.write().unwrap();
    local.read().try_tell().unwrap();
    let remote = ReaderRef::of(remote);
    let sender = other.spawn(async move { while remote.read().tell().await.is_ok() {} });
    other.block_on(async {
        until_response(probes, "/healthz", "is hung").await;
        let gauge = r#"umbel_runtime_hung{actor="hosting::hangs::Reader",method="read"} 1"#;
        until_response(probes, "/metrics", gauge).await;
        until_response(probes, "/metrics", r#"umbel_attention{rule="runtime_hung"} 1"#).await;
        until("the actor is hidden", async || !is_offered()).await;
        until("the singleton has moved", async || singleton.read().await == Ok('b')).await;
        assert!(!a.has_lease());
        until("no peer waits", async || sender.is_finished() && watch.is_finished()).await;
    });

    drop(locked);
    other.block_on(async {
        until_response(probes, "/healthz", "200 OK").await;
        until("the node has recovered", async || a.has_lease() && is_offered()).await;
    });
}

#[test]
fn a_hung_node_keeps_the_actors_that_no_other_node_can_take() {
    let (hanging, other, disk) = (runtime(), runtime(), tempfile::tempdir().unwrap());
    let lock = Arc::new(RwLock::new(()));
    let (owned, singleton) = hanging.block_on(async {
        let node = node()
            .credentials(issue(&authority(), "a"))
            .hung_after(HUNG_AFTER)
            .start()
            .await
            .unwrap();
        let disk = Arc::new(DirStorage::open(disk.path()).await.unwrap());
        let owned = Ownership::builder(&node).voters(["a"]).storage(disk).start().await.unwrap();
        let reader = Reader { node: 'a', lock: lock.clone() };
        let singleton =
            ReaderRef::of(owned.singleton("one", move || reader.clone()).await.unwrap());
        singleton.read().within(DEADLINE).await.unwrap();
        (owned, singleton)
    });
    let _locked = lock.write().unwrap();
    other.block_on(async {
        singleton.read().tell().await.unwrap();
        let lateness = owned.node().lateness();
        let is_long = || lateness.borrow().as_ref().is_some_and(|it| it.stalled > 3 * HUNG_AFTER);
        until("a lease has passed in the hang", async || is_long() && owned.has_lease()).await;
    });
}

#[test]
fn a_long_queue_of_plain_tasks_makes_a_node_late_and_not_hung() {
    let (loaded, other) = (runtime(), runtime());
    let node = node().credentials(issue(&authority(), "a")).hung_after(HUNG_AFTER);
    let mut lateness = loaded.block_on(node.start()).unwrap().lateness();
    for _ in 0..20_000 {
        loaded.spawn(async {
            loop {
                // Holds the thread as a computation does.
                std::thread::park_timeout(Duration::from_millis(2));
                tokio::task::yield_now().await;
            }
        });
    }
    let long =
        lateness.wait_for(|it| it.as_ref().is_some_and(|it| it.is_hung || it.lag > 2 * HUNG_AFTER));
    let late = other
        .block_on(async { tokio::time::timeout(DEADLINE, long).await })
        .unwrap()
        .unwrap()
        .clone()
        .unwrap();
    assert!(!late.is_hung && late.occupants.is_empty(), "{late:?}");
}

#[test]
fn why_names_the_actor_and_the_method_of_a_late_or_hung_runtime() {
    let (blocked, other, lock) = (runtime(), runtime(), Arc::new(RwLock::new(())));
    for (hung_after, state) in [
        (Duration::MAX, "The runtime of a is late"),
        (Duration::from_secs(1), "The application on a is hung"),
    ] {
        let node = node().credentials(issue(&authority(), "a")).hung_after(hung_after);
        let node = blocked.block_on(node.observe(Observe::new().without_socket()).start()).unwrap();
        let reader = Reader { node: 'a', lock: lock.clone() };
        let reader =
            blocked.block_on(async { ReaderRef::start(node.system(), reader).await }).unwrap();
        let _locked = lock.write().unwrap();
        reader.read().try_tell().unwrap();
        let title = format!("{state}: Reader holds a thread in `read`.");
        let observer = node.observer().unwrap();
        other.block_on(until(&title, async || {
            observer.ask(r#"{"v":1,"get":"why"}"#).await.contains(&title)
        }));
    }
}

#[derive(Default)]
struct Lot;

#[umbel::actor(entity(key = u64))]
impl Lot {
    /// Holds its thread until the file is removed.
    pub fn bid(&mut self, file: std::path::PathBuf) {
        while file.exists() {
            std::thread::park_timeout(Duration::from_millis(10));
        }
    }
}

#[test]
fn an_entity_that_blocks_one_of_two_threads_is_named_and_hangs_its_node_only_at_a_limit() {
    let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    for (limit, state) in
        [(None, "The runtime of a is late"), (Some(HUNG_AFTER), "The application on a is hung")]
    {
        let (disk, file) = (tempfile::tempdir().unwrap(), tempfile::NamedTempFile::new().unwrap());
        let mut node = node().credentials(issue(&authority(), "a")).hung_after(HUNG_AFTER);
        if let Some(limit) = limit {
            node = node.blocking_max(limit);
        }
        runtime.block_on(async {
            let node = node.observe(Observe::new().without_socket()).start().await.unwrap();
            let disk = Arc::new(DirStorage::open(disk.path()).await.unwrap());
            let owned =
                Ownership::builder(&node).voters(["a"]).storage(disk).start().await.unwrap();
            let lots =
                owned.entities_with("lots", EntityOptions::<Lot>::new().shards(2)).await.unwrap();
            LotRef::entity(&lots, 1_u64).bid(file.path().to_owned()).tell().await.unwrap();
            let title = format!("{state}: lots holds a thread in `bid`.");
            let observer = node.observer().unwrap();
            until(&title, async || {
                let why = observer.ask(r#"{"v":1,"get":"why"}"#).await;
                why.contains(&title) && why.contains("The call has held it for")
            })
            .await;
            drop(file);
            until("the node recovers", async || node.lateness().borrow().is_none()).await;
            node.system().shutdown(DEADLINE).await;
        });
    }
}
