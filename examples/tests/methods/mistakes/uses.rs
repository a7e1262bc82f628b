//! Calls that an actor's options do not allow.

use std::time::Duration;

use umbel::ownership::EntityContext;
use umbel::services::{ServiceHost, ServiceManager};
use umbel::{Node, System};

struct Local(u8);
#[umbel::actor]
impl Local {
    pub fn get(&self) -> u8 { self.0 }
}

async fn without_options(node: Node, local: LocalRef, services: ServiceManager) -> umbel::ActorResult {
    LocalRef::resolve(&node, "local").await?.get().await?; //~ write `#[umbel::actor(remote)]`
    LocalRef::follow(&node, "local").get().await?; //~ write `#[umbel::actor(remote)]`
    local.register(&node, "local").await?; //~ write `#[umbel::actor(remote)]`
    node.resolve::<LocalMessage>("local").await?; //~ write `#[umbel::actor(remote)]`
    LocalRef::entity(&node, "key").get().await?; //~ write `#[umbel::actor(entity(key = String))]`
    LocalRef::service(&services, "local").get().await?; //~ write `#[umbel::actor(service)]`
    Ok(())
}

#[derive(Default)]
struct Cart;
#[umbel::actor(entity(key = String))]
impl Cart {
    pub fn flush(&mut self) {}
    pub fn add(&mut self, context: &mut EntityContext<'_, Self>) {
        context.me().flush().after(Duration::ZERO); //~ context.send_after
    }
}

struct Counter(u8);
#[umbel::actor(service)]
impl Counter {
    pub fn add(&mut self) {}
}

fn host() {
    ServiceHost::new("counter", || Counter(0)); //~ pass its handle to `services::serve`
}

trait Plain {
    fn get(&self) -> u8;
}
struct OfPlain;
#[umbel::actor]
impl Plain for OfPlain { //~ above the trait, too
    fn get(&self) -> u8 { 1 }
}

#[umbel::actor]
trait Account {
    fn get(&self) -> u8;
}
struct Checking;
impl Account for Checking {
    fn get(&self) -> u8 { 1 }
}

async fn start(system: System) {
    AccountRef::start(&system, Checking).await; //~ write `#[umbel::actor]` above
}

struct Job;
#[umbel::actor]
impl Job {
    pub fn start(&mut self) {}
}

async fn hidden(system: System) {
    JobRef::start(&system, Job).await; //~ `Ref::from(system.start(actor).await?)`
}
