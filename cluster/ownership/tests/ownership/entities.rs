//! Entities. The tests in this file use the synchronous form.

mod fairness;
mod life;
mod moves;
mod overlaps;
mod queues;
mod remembered;
mod states;
mod wallet;

use tokio::time::{sleep, timeout};
use umbel_ownership::entities::AsyncEntity;
use umbel_ownership::{Entities, Entity, EntityContext, EntityOptions, OwnershipError};

use crate::actors::{List, Note, add};
use crate::cluster::{Cluster, SECOND, until};

async fn alone<E: AsyncEntity>(options: EntityOptions<E>) -> Entities<E> {
    Cluster::new()
        .dev("a", &[])
        .await
        .owned
        .entities_with("lists", options.shards(1))
        .await
        .unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_waiting_entity_keeps_its_order_and_delays_no_other() {
    let lists = alone::<List>(EntityOptions::new()).await;
    for note in [Note::AddAfter(SECOND, 1), add(2), Note::AddAfter(SECOND, 3), add(4)] {
        lists.tell(0, note).await.unwrap();
    }
    assert_eq!(lists.ask_within(SECOND / 2, 1, Note::Read).await, Ok(vec![]));
    assert_eq!(lists.ask(0, Note::Read).await, Ok(vec![1, 2, 3, 4]));
}

#[tokio::test(start_paused = true)]
async fn too_many_messages_behind_a_wait_make_the_sender_wait() {
    let lists = alone::<List>(EntityOptions::new()).await;
    lists.tell(0, Note::AddAfter(3 * SECOND, 0)).await.unwrap();
    let mut sent = 1;
    while timeout(SECOND, lists.tell(0, add(sent))).await.is_ok() {
        sent += 1;
        assert!(sent <= 4096 + 1024);
    }
    assert_eq!(lists.ask(0, Note::Read).await, Ok((0..sent).collect()));
}

#[tokio::test(start_paused = true)]
async fn an_entity_handles_its_first_message_after_its_start_and_refuses_it_if_that_fails() {
    #[derive(Default)]
    struct Loaded(u64);
    impl Entity for Loaded {
        type Key = u64;
        type Message = Note;

        fn started(&mut self, context: &mut EntityContext<'_, Self>) {
            let key = *context.key();
            context.wait(async move { 12 / key }, |loaded, value, _| loaded.0 = value);
        }

        fn handle(&mut self, note: Note, _: &mut EntityContext<'_, Self>) {
            let Note::Read(reply) = note else { return };
            reply.send(vec![self.0]);
        }
    }
    let loaded = alone::<Loaded>(EntityOptions::new()).await;
    assert!(loaded.ask(0, Note::Read).await.unwrap_err().was_not_handled());
    assert_eq!(loaded.ask(4, Note::Read).await, Ok(vec![3]));
}

#[tokio::test(start_paused = true)]
async fn only_an_idle_entity_is_passivated() {
    let lists = alone::<List>(EntityOptions::new().passivate_after(8 * SECOND)).await;
    lists.tell(0, add(1)).await.unwrap();
    lists.tell(1, add(1)).await.unwrap();
    for _ in 0..2 {
        sleep(7 * SECOND).await;
        assert_eq!(lists.ask(0, Note::Read).await, Ok(vec![1]));
    }
    assert_eq!(lists.ask(1, Note::Read).await, Ok(vec![]));
}

#[tokio::test(start_paused = true)]
async fn above_the_maximum_the_least_recently_used_entity_is_passivated() {
    let options = EntityOptions::new().entities_max(3).passivate_after(std::time::Duration::MAX);
    let lists = alone::<List>(options).await;
    for key in [0, 1, 2, 0, 3] {
        lists.tell(key, add(1)).await.unwrap();
    }
    for (key, length) in [(0, 2), (2, 1), (3, 1), (1, 0)] {
        assert_eq!(lists.ask(key, Note::Read).await.unwrap().len(), length);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_joins_gets_its_share_with_the_states() {
    let (_cluster, [a, b, _c]) = Cluster::of_three().await;
    let options = |shards| EntityOptions::<List>::new().shards(shards).move_states();
    let lists = a.owned.entities_with("lists", options(16)).await.unwrap();
    for key in 0..100 {
        lists.tell(key, add(key)).await.unwrap();
    }
    let why = b.owned.entities_with("lists", options(8)).await.unwrap_err();
    assert_eq!(why, OwnershipError::Shards { name: "lists".into(), existing: 16, wanted: 8 });
    b.owned.entities_with("lists", options(16)).await.unwrap();
    until(async || {
        lists.holders().iter().flatten().filter(|it| it.node == b.node.id()).count() == 8
    })
    .await;
    for key in 0..100 {
        assert_eq!(lists.ask(key, Note::Read).await, Ok(vec![key]));
    }
}

#[tokio::test(start_paused = true)]
async fn tells_do_not_wait_for_a_slow_move_and_keep_their_order() {
    let (_cluster, [a, b, _c]) = Cluster::of_three().await;
    let options = || EntityOptions::<List>::new().shards(1).move_states();
    let on_b = b.owned.entities_with("lists", options()).await.unwrap();
    on_b.tell(0, Note::AddAfter(3 * SECOND, 0)).await.unwrap();
    let on_a = a.owned.entities_with("lists", options()).await.unwrap();
    let send = async {
        sleep(SECOND).await;
        for number in 1..1000 {
            timeout(SECOND, on_b.tell(0, add(number))).await.unwrap().unwrap();
        }
        on_b.try_tell(0, add(1000)).unwrap();
    };
    tokio::join!(b.leave(), send);
    assert_eq!(on_a.ask(0, Note::Read).await, Ok((0..=1000).collect()));
}
