//! The arguments of an actor that a node spawns without offering its kind.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use umbel_ownership::{Kind, OwnershipError, Placed};

use crate::actors::{Order, Scout};
use crate::cluster::{Cluster, Member};

#[derive(Clone, PartialEq, Serialize, Deserialize)]
enum Task {
    Rest,
    Run(Value),
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
struct Log {
    level: u8,
    text: String,
}

/// Returns a text that is too long for both forms, so that a node with the kind must choose one.
fn long() -> String {
    "x".repeat(3000)
}

/// Spawns an actor that starts only if it gets these very arguments.
async fn spawn<A>([_, b, c]: &[Member; 3], name: &'static str, arguments: A)
where
    A: Clone + PartialEq + Serialize + DeserializeOwned + Send + Sync + 'static,
{
    let kind = Kind::<A, Order>::new(name);
    let expected = arguments.clone();
    b.owned.offer(&kind, move |it| Scout(it != expected)).await.unwrap();
    let scout = c.owned.spawn(&kind, arguments, Placed::named(name)).await.unwrap();
    assert_eq!(scout.ask(Order::Where).await.expect(name).0, "b");
}

#[tokio::test(start_paused = true)]
async fn arguments_that_need_names_arrive() {
    let (_cluster, members) = Cluster::of_three().await;
    spawn(&members, "plain", Task::Rest).await;
    spawn(&members, "value", Task::Run(json!({ "laps": 3 }))).await;
    spawn(&members, "too long for both forms", json!(long())).await;
    // At this length, the bytes by position are those of another value.
    spawn(&members, "tagged", Log { level: 1, text: "x".repeat(72) }).await;
}

#[tokio::test(start_paused = true)]
async fn a_spawn_succeeds_although_no_node_with_the_kind_answers() {
    let (_cluster, [a, b, c]) = Cluster::of_three().await;
    let kind = Kind::<String, Order>::new("long");
    b.owned.offer(&kind, |_| Scout(false)).await.unwrap();
    b.crash().await;
    let scout = c.owned.spawn(&kind, long(), Placed::named("scout")).await.unwrap();
    a.owned.offer(&kind, |it| Scout(it != long())).await.unwrap();
    assert_eq!(scout.ask(Order::Where).await.unwrap().0, "a");
}

#[tokio::test(start_paused = true)]
async fn arguments_that_are_too_long_only_with_their_names_are_refused() {
    let (_cluster, [_a, b, c]) = Cluster::of_three().await;
    let kind = Kind::<Value, Order>::new("long");
    b.owned.offer(&kind, |_| Scout(false)).await.unwrap();
    let spawned = c.owned.spawn(&kind, json!("x".repeat(4000)), Placed::named("long")).await;
    assert!(spawned.unwrap_err().to_string().contains("4096"));
}

#[tokio::test(start_paused = true)]
async fn a_spawn_that_races_with_the_first_offer_gets_its_names() {
    for (offering, spawning) in [(0, 1), (1, 0), (1, 2), (2, 1), (2, 0), (0, 2)] {
        let (_cluster, members) = Cluster::of_three().await;
        let kind = Kind::<Value, Order>::new("early");
        let spawn = async {
            loop {
                let (owned, placed) = (&members[spawning].owned, Placed::named("early"));
                match owned.spawn(&kind, json!(long()), placed).await {
                    Err(OwnershipError::NotOffered(_)) => {
                        tokio::time::sleep(std::time::Duration::from_millis(1)).await
                    }
                    spawned => break spawned.unwrap(),
                }
            }
        };
        let (scout, offered) =
            tokio::join!(spawn, members[offering].owned.offer(&kind, |_| Scout(false)));
        offered.unwrap();
        scout.ask(Order::Where).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_checked_kind_refuses_arguments_that_would_arrive_changed_on_any_node() {
    #[derive(PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Seat {
        Any { row: u8 },
        Fixed { row: u8, number: u8 },
    }
    const USHER: Kind<Seat, Order> = Kind::checked("usher");
    let (_cluster, [_a, b, c]) = Cluster::of_three().await;
    b.owned.offer(&USHER, |it| Scout(it != Seat::Any { row: 1 })).await.unwrap();
    for (member, name) in [(&b, "here"), (&c, "there")] {
        let fixed = Seat::Fixed { row: 1, number: 2 };
        let why = member.owned.spawn(&USHER, fixed, Placed::named(name)).await.unwrap_err();
        assert!(why.to_string().contains("lose its field `number`"), "{why}");
        let usher = member.owned.spawn(&USHER, Seat::Any { row: 1 }, Placed::named(name)).await;
        usher.unwrap().ask(Order::Where).await.unwrap();
    }
}
