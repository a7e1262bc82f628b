//! Entities and singletons that a running node replaces and withdraws.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};
use umbel_actors::{Message, Reply};
use umbel_ownership::__private::{Declaration, find_singleton};
use umbel_ownership::{Entities, Entity, EntityContext, EntityOptions, Ownership};

use crate::cluster::{Cluster, SECOND, until};

#[derive(Default, Serialize, Deserialize)]
struct Cart {
    calls: u32,
    fee: u32,
}

/// Answers with the number of calls and the fee, after some seconds.
#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
struct Call(u32, Reply<(u32, u32)>);

impl Entity for Cart {
    type Key = u8;
    type Message = Call;

    fn handle(&mut self, Call(seconds, reply): Call, context: &mut EntityContext<'_, Self>) {
        self.calls += 1;
        context.wait(sleep(seconds * SECOND), |cart, (), _| {
            reply.send((cart.calls, cart.fee));
        });
    }
}

struct Clerk(u32);

#[umbel::actor(remote)]
impl Clerk {
    pub fn fee(&self) -> u32 {
        self.0
    }
}

fn options(fee: impl Into<Arc<u32>>) -> EntityOptions<Cart> {
    let fee = fee.into();
    EntityOptions::<Cart>::new().shards(4).prepare(move |cart| cart.fee = *fee)
}

async fn load(owned: &Ownership, options: EntityOptions<Cart>) -> Declaration {
    let declaration = Declaration::entities("carts", options).unwrap();
    declaration.offer(owned).await.unwrap();
    declaration.apply(owned);
    declaration
}

async fn unload(owned: &Ownership, declaration: Declaration) -> Vec<String> {
    declaration.withdraw(owned, Instant::now() + 10 * SECOND).await
}

async fn carts(owned: &Ownership) -> Entities<Cart> {
    owned.find_entities("carts").await.unwrap().unwrap()
}

async fn call(carts: &Entities<Cart>, key: u8, seconds: u32) -> (u32, u32) {
    carts.ask_within(60 * SECOND, key, |reply| Call(seconds, reply)).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn new_options_reach_idle_and_busy_entities_and_the_old_ones_are_dropped() {
    let (_cluster, [a, ..]) = &Cluster::of_three().await;
    let fee = Arc::new(1);
    let old = load(&a.owned, options(fee.clone())).await;
    let carts = carts(&a.owned).await;
    assert_eq!(call(&carts, 0, 0).await, (1, 1));
    let reload = async {
        sleep(SECOND).await;
        load(&a.owned, options(2).passivate_after(10 * SECOND)).await;
        timeout(SECOND, old.unused(&a.owned)).await.unwrap_err();
        timeout(5 * SECOND, old.unused(&a.owned)).await.unwrap();
    };
    let answers =
        tokio::join!(biased; call(&carts, 1, 3), call(&carts, 1, 0), call(&carts, 2, 3), reload);
    assert_eq!(answers, ((1, 1), (2, 2), (1, 1), ()));
    assert_eq!([call(&carts, 0, 0).await, call(&carts, 2, 0).await], [(2, 2); 2]);
    drop(old);
    assert_eq!(Arc::strong_count(&fee), 1);
    sleep(20 * SECOND).await;
    assert_eq!(call(&carts, 0, 0).await, (1, 2));
}

#[tokio::test(start_paused = true)]
async fn an_option_that_cannot_change_is_refused_and_the_entities_go_on() {
    let (_cluster, [a, ..]) = &Cluster::of_three().await;
    load(&a.owned, options(1)).await;
    for (options, word) in [(options(2).workers(2), "workers"), (options(2).shards(8), "shards")] {
        let new = Declaration::entities("carts", options).unwrap();
        assert!(new.offer(&a.owned).await.unwrap_err().to_string().contains(word));
        assert_eq!(unload(&a.owned, new).await, [""; 0]);
    }
    assert_eq!(call(&carts(&a.owned).await, 0, 0).await, (1, 1));
}

#[tokio::test(start_paused = true)]
async fn without_another_node_withdrawn_actors_stop_until_the_next_offer() {
    let (_cluster, [a, ..]) = &Cluster::of_three().await;
    for round in 1..=4 {
        let fee = Arc::new(round);
        let entities = load(&a.owned, options(fee.clone()).workers(round as u16)).await;
        let singleton = Declaration::singleton("clerk", move || Clerk(round)).unwrap();
        singleton.offer(&a.owned).await.unwrap();
        let clerk = ClerkRef::of(find_singleton(&a.owned, "clerk").await.unwrap().unwrap());
        let carts = carts(&a.owned).await;
        assert_eq!((call(&carts, 0, 0).await, clerk.fee().await.unwrap()), ((1, round), round));

        assert_eq!(unload(&a.owned, entities).await, [""; 0]);
        assert_eq!(unload(&a.owned, singleton).await, [""; 0]);
        assert!(carts.ask(0, |reply| Call(0, reply)).await.unwrap_err().was_not_handled());
        assert!(clerk.fee().await.unwrap_err().was_not_handled());
        until(async || Arc::strong_count(&fee) == 1).await;
    }
    assert!(a.node.leave(30 * SECOND).await.is_clean());
}

#[tokio::test(start_paused = true)]
async fn a_withdrawal_outlasts_its_deadline_and_shards_return_after_an_offer() {
    let (_cluster, [a, b, _]) = &Cluster::of_three().await;
    let first = load(&a.owned, options(1).move_states()).await;
    let carts = carts(&a.owned).await;
    load(&b.owned, options(2).move_states()).await;
    let (answer, losses) = tokio::join!(biased; call(&carts, 0, 20), unload(&a.owned, first));
    assert!(answer == (1, 1) && losses[0].contains("in time"), "{answer:?} {losses:?}");
    let held = || carts.holders().iter().flatten().filter(|it| it.node == a.node.id()).count();
    sleep(70 * SECOND).await;
    assert_eq!((held(), call(&carts, 0, 0).await), (0, (2, 2)));
    load(&a.owned, options(3).move_states()).await;
    until(async || held() == 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_withdrawal_reports_the_states_that_the_next_holder_cannot_read() {
    let (_cluster, [a, b, _]) = &Cluster::of_three().await;
    let first = load(&b.owned, options(1).shards(1).move_states()).await;
    call(&carts(&b.owned).await, 0, 0).await;
    load(&a.owned, options(2).shards(1)).await;
    assert_eq!(unload(&b.owned, first).await, ["carts (1 entities were lost on another node)"]);
}
