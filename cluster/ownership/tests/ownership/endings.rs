//! The end of an owned actor, as its callers and its addresses see it.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{AskError, Message, Reply};
use umbel_ownership::Placed;

use crate::actors::{Order, SCOUT, Scout};
use crate::cluster::{Cluster, SECOND, until};

#[tokio::test(start_paused = true)]
async fn of_concurrent_stops_exactly_one_returns_true() {
    let (_cluster, [a, b, c]) = Cluster::of_three().await;
    let job = a.owned.claim("job", Scout(false)).await.unwrap();
    job.tell(Order::Work(SECOND)).await.unwrap();
    let (first, second) = tokio::join!(b.owned.stop("job"), c.owned.stop("job"));
    assert_ne!(first.unwrap(), second.unwrap());
}

#[tokio::test(start_paused = true)]
async fn the_address_of_an_ended_actor_does_not_reach_the_next_one_of_its_name() {
    let (_cluster, [a, b, c]) = Cluster::of_three().await;
    b.owned.offer(&SCOUT, Scout).await.unwrap();
    let relay = c.owned.claim("relay", Scout(false)).await.unwrap();
    let claimed = a.owned.claim("seat", Scout(false)).await.unwrap();
    assert_eq!(b.owned.find("seat").await, Ok(Some(claimed.clone())));
    a.owned.stop("seat").await.unwrap();
    let spawned = a.owned.spawn(&SCOUT, false, Placed::named("seat")).await.unwrap();
    a.owned.stop("seat").await.unwrap();
    let last = a.owned.claim("seat", Scout(false)).await.unwrap();
    for ended in [claimed, spawned] {
        assert_eq!(ended.ask(Order::Where).await, Err(AskError::Closed));
        assert!(ended.is_gone() && ended != last);
        relay.ask(|reply| Order::Forward(ended, reply)).await.unwrap_err();
    }
    assert_eq!(relay.ask(|reply| Order::Forward(last, reply)).await.unwrap().0, "a");
}

#[tokio::test(start_paused = true)]
async fn the_address_of_a_stopped_singleton_works_again_when_it_is_declared_again() {
    let a = Cluster::new().dev("a", &[]).await;
    let one = a.owned.singleton("one", Scout::default).await.unwrap();
    a.owned.stop("one").await.unwrap();
    assert!(one.is_gone());
    a.owned.singleton("one", Scout::default).await.unwrap();
    until(async || one.ask(Order::Where).await.is_ok()).await;
}

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
enum Beat {
    Tick,
    Hang(Duration),
    Count(Reply<u32>),
}

struct Clock(u32);

impl Actor for Clock {
    type Message = Beat;

    async fn started(&mut self, context: &mut Context<Self>) -> ActorResult {
        context.send_interval(SECOND, || Beat::Tick);
        Ok(())
    }

    async fn handle(&mut self, beat: Beat, _: &mut Context<Self>) -> ActorResult {
        match beat {
            Beat::Tick => self.0 += 1,
            Beat::Hang(time) => tokio::time::sleep(time).await,
            Beat::Count(reply) => reply.send(self.0),
        }
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn ticks_do_not_pile_up_behind_a_singleton_that_hangs() {
    let a = Cluster::new().dev("a", &[]).await;
    let clock = a.owned.singleton("clock", || Clock(0)).await.unwrap();
    clock.tell(Beat::Hang(20 * SECOND)).await.unwrap();
    clock.ask_within(30 * SECOND, Beat::Count).await.unwrap();
    assert!(clock.ask(Beat::Count).await.unwrap() <= 2);
}
