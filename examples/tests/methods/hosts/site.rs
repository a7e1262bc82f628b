//! A subject on one of the hosts, and a caller on the same node or on another one.

use tokio::time::{Instant, sleep};
use umbel::cluster::ClusterDirectory;
use umbel::durable::{Durables, MemoryStore};
use umbel::ownership::{EntityOptions, Ownership};
use umbel::services::{ServiceManager, serve};
use umbel::{Node, System};
use umbel::{Strategy, Supervisor};

use super::subject::{Handle, Stored, Volatile, VolatileRef, on};
use crate::nodes::{SECOND, nodes, owners};

/// The hosts, in the order of the manual's columns.
pub(super) const HOSTS: [Host; 6] =
    [Host::Actor, Host::Name, Host::Singleton, Host::Entity, Host::Durable, Host::Service];

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Host {
    Actor,
    /// An actor behind a handle that follows its name.
    Name,
    Singleton,
    Entity,
    Durable,
    /// An actor behind a service.
    Service,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Caller {
    SameNode,
    OtherNode,
}

pub(super) struct Site {
    pub(super) subject: Handle,
    /// The system of the subject.
    pub(super) system: System,
    /// The ownership of the caller's node.
    pub(super) caller: Ownership,
    pub(super) holder: Ownership,
}

impl Site {
    /// Runs a check on a new site, with a runtime of its own whose clock is paused.
    pub(super) fn run<T>(host: Host, caller: Caller, check: impl AsyncFnOnce(&Self) -> T) -> T {
        println!("{host:?}, {caller:?}");
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().start_paused(true).build().unwrap();
        runtime.block_on(async { check(&Self::start(host, caller).await).await })
    }

    async fn start(host: Host, caller: Caller) -> Self {
        let [holder, other] = owners(&nodes().await).await;
        let is_remote = caller == Caller::OtherNode;
        let caller = if is_remote { other } else { holder.clone() };
        let (there, here) = (holder.node(), caller.node());
        let subject = match host {
            Host::Actor => {
                supervised(there).await.register(there, "subject").await.unwrap();
                Handle::Volatile(VolatileRef::resolve(here, "subject").await.unwrap())
            }
            Host::Name => {
                supervised(there).await.register(there, "subject").await.unwrap();
                Handle::Volatile(VolatileRef::follow(here, "subject"))
            }
            Host::Singleton => {
                holder.singleton("subject", Volatile::default).await.unwrap();
                Handle::Volatile(VolatileRef::of(caller.find("subject").await.unwrap().unwrap()))
            }
            Host::Entity => {
                let options = EntityOptions::new().shards(1);
                holder.entities_with::<Volatile>("subject", options).await.unwrap();
                let entities = caller.find_entities::<Volatile>("subject").await.unwrap().unwrap();
                Handle::Volatile(VolatileRef::entity(&entities, 1))
            }
            Host::Durable => {
                let store = MemoryStore::new();
                let mut durables = Durables::start(&holder, store.clone()).await.unwrap();
                durables.run::<Stored>().await.unwrap();
                if is_remote {
                    durables = Durables::start(&caller, store).await.unwrap();
                }
                Handle::Stored(durables.actors::<Stored>().get("subject"))
            }
            Host::Service => {
                let (actor, mut manager) = (supervised(there).await, services(there));
                manager.start(serve("subject", move |_| actor.clone())).await.unwrap();
                if is_remote {
                    manager = services(here);
                }
                Handle::Volatile(VolatileRef::service(&manager, "subject"))
            }
        };
        let site = Self { subject, system: there.system().clone(), caller, holder };
        assert_eq!(site.count().await, 0);
        site
    }

    pub(super) async fn count(&self) -> u32 {
        on!(self.subject, it => it.count().within(3600 * SECOND).await.unwrap())
    }

    /// Returns the count when it has not changed for 20 s.
    pub(super) async fn final_count(&self) -> u32 {
        let (mut count, mut since) = (self.count().await, Instant::now());
        while since.elapsed() < 20 * SECOND {
            sleep(10 * SECOND).await;
            let next = self.count().await;
            if next != count {
                (count, since) = (next, Instant::now());
            }
        }
        count
    }
}

async fn supervised(node: &Node) -> VolatileRef {
    let child = node.system().supervised("subject", Volatile::default);
    let subject = VolatileRef::of(child.handle().clone());
    let tree = Supervisor::new("tree", Strategy::OneForOne).child(child);
    node.system().supervise(tree).await.unwrap();
    subject
}

fn services(node: &Node) -> ServiceManager {
    ServiceManager::builder(node.system()).directory(ClusterDirectory::new(node)).build()
}
