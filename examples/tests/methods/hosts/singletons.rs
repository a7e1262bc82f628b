//! Messages to a singleton.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use umbel::methods::Error;
use umbel::ownership::Ownership;
use umbel::{ActorResult, AskError, Context, Message, Reply};

use super::site::{Caller, Host, Site};
use super::subject::{Handle, Volatile, VolatileRef, on};
use crate::nodes::{SECOND, nodes, owners};

#[tokio::test(start_paused = true)]
async fn a_tell_with_a_deadline_is_kept_during_a_move_that_takes_longer() {
    let nodes = nodes::<2>().await;
    let [stays, leaves] = owners(&nodes).await;
    let first = VolatileRef::of(leaves.singleton("subject", Volatile::default).await.unwrap());
    first.count().await.unwrap();
    let subject = VolatileRef::of(stays.singleton("subject", Volatile::default).await.unwrap());
    subject.pause(3 * SECOND).tell().await.unwrap();
    let tell = async {
        sleep(SECOND).await;
        for number in 0..10 {
            subject.step(number, String::new()).within(Duration::ZERO).tell().await.unwrap();
        }
    };
    let (report, ()) = tokio::join!(nodes[1].leave(30 * SECOND), tell);
    assert!(report.is_clean());
    assert_eq!(subject.count().await, Ok(10));
}

#[test]
fn a_tell_with_a_deadline_fails_at_once_if_the_holder_is_unreachable() {
    Site::run(Host::Singleton, Caller::OtherNode, async |site| {
        site.system.shutdown(SECOND).await;
        sleep(SECOND).await;
        let since = Instant::now();
        let told = on!(site.subject, it => it.count().within(3 * SECOND).tell().await);
        assert!(matches!(told, Err(Error::Ask(AskError::Unreachable(_)))), "{told:?}");
        assert_eq!(since.elapsed(), Duration::ZERO);
    });
}

struct Peer;

#[umbel::actor(remote)]
impl Peer {
    /// Tells a call after a delay. Returns whether it was sent.
    pub async fn greet(&self, to: PeerRef, delay: Duration, within: Option<Duration>) -> bool {
        sleep(delay).await;
        match within {
            Some(within) => to.hello().within(within).tell().await.is_ok(),
            None => to.hello().tell().await.is_ok(),
        }
    }

    pub fn hello(&self) {}
}

#[tokio::test(start_paused = true)]
async fn in_a_cycle_with_a_singleton_only_the_tell_with_a_deadline_fails() {
    let [node] = nodes().await;
    let owned = Ownership::start(&node).await.unwrap();
    let singleton = PeerRef::of(owned.singleton("peer", || Peer).await.unwrap());
    let actor = PeerRef::start(node.system(), Peer).await.unwrap();
    singleton.hello().await.unwrap();
    let fill = async {
        sleep(SECOND / 2).await;
        while actor.hello().try_tell().is_ok() {}
        while singleton.hello().try_tell().is_ok() {}
    };
    let (limited, unlimited, ()) = tokio::join!(
        actor.greet(singleton.clone(), SECOND, Some(2 * SECOND)),
        singleton.greet(actor.clone(), 2 * SECOND, None),
        fill,
    );
    assert_eq!((limited, unlimited), (Ok(false), Ok(true)));
}

#[derive(Message, Serialize, Deserialize)]
struct Unmarked(Option<Reply<u8>>);

impl umbel::actors::RemoteMessage for Unmarked {}

struct Tally(u8);

impl umbel::Actor for Tally {
    type Message = Unmarked;

    async fn handle(&mut self, message: Unmarked, _: &mut Context<Self>) -> ActorResult {
        match message.0 {
            Some(reply) => reply.send(self.0),
            None => self.0 += 1,
        }
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_that_is_declared_remote_by_hand_reaches_a_singleton_of_its_own_node() {
    let [holder, other] = owners(&nodes().await).await;
    let tally = holder.singleton("tally", || Tally(0)).await.unwrap();
    tally.tell(Unmarked(None)).await.unwrap();
    tally.try_tell(Unmarked(None)).unwrap();
    assert_eq!(tally.ask(|reply| Unmarked(Some(reply))).await, Ok(2));
    let remote = other.find::<Unmarked>("tally").await.unwrap().unwrap();
    let why = remote.tell(Unmarked(None)).await.unwrap_err();
    assert!(why.to_string().contains("#[message(remote)]"), "{why}");
}
