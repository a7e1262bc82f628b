//! Nodes that declare one name with different types.

use futures_util::future::join_all;
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_ownership::{EntityOptions, Kind, OwnershipError};

use crate::actors::{Order, SCOUT, Scout};
use crate::cluster::{Cluster, Member};

/// Defines `User`, which is both an entity and an actor.
macro_rules! release {
    ($module:ident, $key:ty, $($variant:tt)*) => {
        mod $module {
            use super::*;

            #[derive(umbel_actors::Message, serde::Serialize, serde::Deserialize)]
            #[message(remote)]
            pub(super) enum Call {
                Ping(umbel_actors::Reply<()>),
                $($variant)*
            }

            #[derive(Default)]
            pub(super) struct User;

            impl umbel_ownership::Entity for User {
                type Key = $key;
                type Message = Call;

                fn handle(&mut self, _: Call, _: &mut umbel_ownership::EntityContext<'_, Self>) {}
            }

            impl Actor for User {
                type Message = Call;

                async fn handle(&mut self, _: Call, _: &mut Context<Self>) -> ActorResult {
                    Ok(())
                }
            }
        }
    };
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
struct UserId(u64);

release!(first, u64,);
release!(signed, i64,);
release!(unmarked, u64, Reset);
release!(
    compatible,
    UserId,
    #[message(since = "2")]
    Reset
);

async fn users<E: umbel_ownership::Entity>(member: &Member) -> Result<(), OwnershipError> {
    member.owned.entities_with::<E>("users", EntityOptions::new().shards(2)).await.map(drop)
}

#[track_caller]
fn assert_refused<T>(declared: Result<T, OwnershipError>, parts: &[&str]) {
    let why = declared.err().expect("the declaration is refused").to_string();
    assert!(why.contains("with other types") && parts.iter().all(|it| why.contains(it)), "{why}");
}

#[tokio::test(start_paused = true)]
async fn entities_with_another_key_or_message_are_refused_and_compatible_ones_are_not() {
    let (_cluster, [a, b, c]) = Cluster::of_three().await;
    users::<first::User>(&a).await.unwrap();
    assert_refused(users::<signed::User>(&b).await, &["node a", "\"users\"", "u64", "i64"]);
    assert_refused(users::<unmarked::User>(&b).await, &["Call"]);
    assert_refused(c.owned.find_entities::<signed::User>("users").await, &["i64"]);
    users::<compatible::User>(&b).await.unwrap();
    assert!(c.owned.find_entities::<first::User>("users").await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn a_singleton_or_a_kind_with_other_types_is_refused() {
    let (_cluster, [a, b, _c]) = Cluster::of_three().await;
    a.owned.singleton("one", || first::User).await.unwrap();
    assert_refused(b.owned.singleton("one", || unmarked::User).await, &["\"one\""]);
    b.owned.singleton("one", || compatible::User).await.unwrap();
    a.owned.offer(&SCOUT, Scout).await.unwrap();
    let other = Kind::<u8, Order>::new("scout");
    assert_refused(b.owned.offer(&other, |_| Scout(false)).await, &["bool", "u8"]);
}

#[tokio::test(start_paused = true)]
async fn of_concurrent_declarations_with_different_types_at_most_one_succeeds() {
    let (_cluster, [_a, b, c]) = Cluster::of_three().await;
    let (one, other) = tokio::join!(users::<first::User>(&b), users::<signed::User>(&c));
    assert_refused(one.and(other), &[]);
}

#[tokio::test(start_paused = true)]
async fn a_name_takes_other_types_when_the_nodes_with_the_old_ones_have_ended() {
    let (cluster, [a, _b, _c]) = Cluster::of_three().await;
    let [d, e] = cluster.members(["d", "e"]).await;
    assert_eq!(join_all([&d, &e].map(users::<first::User>)).await, [Ok(()), Ok(())]);
    d.leave().await;
    // The session of this node stays until its lease has ended.
    e.crash().await;
    users::<signed::User>(&a).await.unwrap();
}
