//! The deadlines of asks to owned actors.

use std::convert::identity;

use futures_util::future::join_all;
use umbel_actors::{ASK_DEADLINE, AskError, Restart};
use umbel_ownership::{EntityOptions, Placed};

use crate::actors::{List, Note, Order, SCOUT, Scout};
use crate::cluster::{Cluster, Member, SECOND, VOTERS};

#[derive(Default)]
struct Van;

#[umbel::actor(entity(key = u64))]
impl Van {
    pub fn honk(&self) {}
}

struct Bell;

#[umbel::actor(remote)]
impl Bell {
    pub fn ring(&self) {}
}

#[tokio::test(start_paused = true)]
async fn after_the_death_of_the_leader_each_plain_ask_waits_for_the_next_holder() {
    for lease in [11 * SECOND / 2, 20 * SECOND, 60 * SECOND] {
        let cluster = Cluster::new();
        let members = join_all(VOTERS.map(async |name| {
            let node = cluster.node(name, &VOTERS).await;
            Member { owned: cluster.builder(&node).await.lease(lease).start().await.unwrap(), node }
        }))
        .await;
        let (a, b) = (&members[0], &members[1]);
        let declare = async |Member { owned, .. }: &Member| {
            let one = owned.singleton("one", Scout::default).await.unwrap();
            let bell = BellRef::from(owned.singleton("bell", || Bell).await.unwrap());
            let lists = owned.entities_with("lists", EntityOptions::<List>::new().shards(1)).await;
            let vans = owned.entities_with("vans", EntityOptions::<Van>::new().shards(1)).await;
            owned.offer(&SCOUT, Scout).await.unwrap();
            (one, bell, lists.unwrap(), VanRef::entity(&vans.unwrap(), 1))
        };
        declare(a).await.3.honk().await.unwrap();
        let placed = Placed::named("spawned").restart(Restart::Permanent);
        let spawned = b.owned.spawn(&SCOUT, false, placed).await.unwrap();
        a.owned.claim("lock", Scout(false)).await.unwrap();
        let lock = b.owned.find::<Order>("lock").await.unwrap().unwrap();
        let (one, bell, lists, van) = declare(b).await;
        let any = b.owned.find_any_entities::<_, u64>("vans").await.unwrap().unwrap();
        let (by_name, recipient) = (VanRef::entity(&any, 1), one.recipient(identity));
        assert_eq!(b.owned.leader().unwrap(), "a");
        a.crash().await;
        let outcomes = tokio::join!(
            async { one.ask(Order::Where).await.map(drop) },
            async { recipient.ask(Order::Where).await.map(drop) },
            async { spawned.ask(Order::Where).await.map(drop) },
            async { lists.ask(1, Note::Read).await.map(drop) },
            async { tokio::join!(bell.ring(), van.honk(), by_name.honk()) },
            async { lock.ask(Order::Where).await.unwrap_err() },
            async { one.ask_within(ASK_DEADLINE, Order::Where).await.unwrap_err() },
        );
        let calls = (Ok(()), Ok(()), Ok(()));
        let (ended, as_given) = (AskError::Closed, AskError::NoRoom(ASK_DEADLINE));
        assert_eq!(outcomes, (Ok(()), Ok(()), Ok(()), Ok(()), calls, ended, as_given), "{lease:?}");
        join_all(members.iter().map(Member::crash)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_plain_ask_to_a_reachable_holder_keeps_the_usual_deadline() {
    let (_cluster, [a, b, _c]) = Cluster::of_three().await;
    let near = a.owned.singleton("one", Scout::default).await.unwrap();
    let far = b.owned.find::<Order>("one").await.unwrap().unwrap();
    far.ask(Order::Where).await.unwrap();
    for one in [near, far] {
        assert_eq!(one.ask(Order::Hang).await, Err(AskError::TimedOut(ASK_DEADLINE)));
    }
}
