//! Singletons, unique names and spawned actors.

use futures_util::future::join_all;
use tokio::time::Instant;
use umbel_actors::{ActorProcessingErr, ActorRef, AskError, Myself, Restart};
use umbel_ownership::{Kind, OwnershipError, Placed};

use crate::actors::{Order, SCOUT, Scout};
use crate::cluster::{Cluster, SECOND, until};

#[tokio::test(start_paused = true)]
async fn when_the_leader_dies_its_singleton_returns_in_time_and_all_others_keep_running() {
    let (_cluster, [a, b, c]) = Cluster::of_three().await;
    assert_eq!(b.owned.leader().unwrap(), "a");
    let first =
        a.owned.singleton("one", Scout::default).await.unwrap().ask(Order::Where).await.unwrap();
    let one = b.owned.singleton("one", Scout::default).await.unwrap();
    assert_eq!(one.ask(Order::Where).await.unwrap(), first);
    let other = c.owned.claim("other", Scout(false)).await.unwrap();
    let since = Instant::now();
    a.crash().await;
    let (node, epoch) = one.ask_within(9 * SECOND, Order::Where).await.unwrap();
    // An election takes up to 2.5 s, and then the lease of 5.5 s has to end.
    assert!(
        node == "b" && epoch > first.1 && since.elapsed().as_secs_f64() < 8.0,
        "{:?}",
        since.elapsed()
    );
    other.ask(Order::Where).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn of_concurrent_claims_one_wins_and_the_others_learn_the_holder() {
    let (_cluster, members) = Cluster::of_three().await;
    let claims = join_all(members.iter().map(|it| it.owned.claim("lock", Scout(false)))).await;
    let winner = claims.iter().flatten().next().unwrap();
    let (node, epoch) = winner.ask(Order::Where).await.unwrap();
    let taken = OwnershipError::Taken { name: "lock".into(), holder: Some(node) };
    assert_eq!(claims.iter().filter(|claim| claim.as_ref().err() == Some(&taken)).count(), 2);
    let owned = &members[2].owned;
    assert_eq!(owned.holder("lock").await.unwrap().unwrap().epoch, epoch);
    assert_eq!(owned.singleton("lock", Scout::default).await.unwrap_err(), taken);
    winner.tell(Order::Stop).await.unwrap();
    until(async || owned.claim("lock", Scout(false)).await.is_ok()).await;
    assert_eq!((owned.stop("lock").await, owned.stop("lock").await), (Ok(true), Ok(false)));
}

#[tokio::test(start_paused = true)]
async fn a_claim_whose_actor_does_not_start_reports_it_and_frees_the_name() {
    let a = Cluster::new().dev("a", &[]).await;
    let why = a.owned.claim("lock", Scout(true)).await.unwrap_err();
    assert!(matches!(&why, OwnershipError::NotStarted(why) if why.contains("no map")), "{why}");
    until(async || a.owned.holder("lock").await == Ok(None)).await;
}

#[tokio::test(start_paused = true)]
async fn a_failing_actor_restarts_on_its_node_and_then_on_another() {
    let (_cluster, [a, b, c]) = Cluster::of_three().await;
    a.owned.offer(&SCOUT, Scout).await.unwrap();
    b.owned.offer(&SCOUT, Scout).await.unwrap();
    let scout =
        c.owned.spawn(&SCOUT, false, Placed::named("x").restart(Restart::Transient)).await.unwrap();
    let first = scout.ask(Order::Where).await.unwrap();
    for failures in 1..=4 {
        scout.tell(Order::Fail).await.unwrap();
        until(async || scout.ask(Order::Where).await.is_ok()).await;
        assert_eq!(scout.ask(Order::Where).await.unwrap().0 == first.0, failures < 4);
    }
    scout.tell(Order::Stop).await.unwrap();
    until(async || scout.is_gone()).await;
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_no_node_offers_has_no_owner_until_one_does() {
    let (_cluster, [a, b, c]) = Cluster::of_three().await;
    let spawn = || a.owned.spawn(&SCOUT, false, Placed::named("x"));
    assert_eq!(spawn().await.unwrap_err(), OwnershipError::NotOffered("x".into()));
    b.owned.offer(&SCOUT, Scout).await.unwrap();
    let scout = spawn().await.unwrap();
    b.leave().await;
    assert_eq!(scout.ask(Order::Where).await, Err(AskError::NoOwner));
    c.owned.offer(&SCOUT, Scout).await.unwrap();
    until(async || scout.ask(Order::Where).await.is_ok_and(|(node, _)| node == "c")).await;
}

#[tokio::test(start_paused = true)]
async fn an_address_in_a_message_reaches_the_owned_actor() {
    let (_cluster, [a, b, c]) = Cluster::of_three().await;
    let target = a.owned.singleton("target", Scout::default).await.unwrap();
    b.node.register("relay", &b.node.system().start(Scout(false)).await.unwrap()).await.unwrap();
    let relay = c.node.resolve::<Order>("relay").await.unwrap();
    assert_eq!(c.owned.find("target").await, Ok(Some(target.clone())));
    assert_eq!(relay.ask(|reply| Order::Forward(target, reply)).await.unwrap().0, "a");
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_hangs_delays_a_leave_of_thirty_seconds_for_ten() {
    let (_cluster, [a, b, _c]) = Cluster::of_three().await;
    b.owned.singleton("one", Scout::default).await.unwrap().ask(Order::Where).await.unwrap();
    let one = a.owned.singleton("one", Scout::default).await.unwrap();
    one.ask_within(SECOND, Order::Hang).await.unwrap_err();
    let since = Instant::now();
    b.leave().await;
    assert_eq!(
        (one.ask(Order::Where).await.unwrap().0.as_str(), since.elapsed().as_secs()),
        ("a", 10)
    );
}

#[tokio::test(start_paused = true)]
async fn an_actor_with_the_trait_of_ractor_can_be_owned() {
    struct Plain;
    impl umbel_actors::Actor for Plain {
        type Msg = Order;
        type State = ();
        type Arguments = ();

        async fn pre_start(
            &self,
            myself: ActorRef<Order>,
            (): (),
        ) -> Result<(), ActorProcessingErr> {
            myself.epoch().map(drop).ok_or("no epoch".into())
        }
    }
    let a = Cluster::new().dev("a", &[]).await;
    a.owned.claim("plain", (Plain, ())).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn names_and_arguments_beyond_their_limits_are_refused() {
    let a = Cluster::new().dev("a", &[]).await;
    let (kind, named) = (Kind::<String, Order>::new("k"), Placed::named);
    for (arguments, placed, expected) in [
        (1, named(String::new()), "name"),
        (1, named("x".repeat(201)), "name"),
        (4097, named("x".into()), "arguments"),
        (1, named("x".into()).intensity(101, SECOND), "intensity"),
    ] {
        let why = a.owned.spawn(&kind, "x".repeat(arguments), placed).await.unwrap_err();
        assert!(matches!(why, OwnershipError::Invalid { what, .. } if what == expected), "{why}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_that_finishes_during_its_move_does_not_run_again() {
    let (_cluster, [a, b, _c]) = Cluster::of_three().await;
    b.owned.offer(&SCOUT, Scout).await.unwrap();
    let job =
        a.owned.spawn(&SCOUT, false, Placed::named("x").restart(Restart::Transient)).await.unwrap();
    let end = job.watch();
    job.tell(Order::Work(SECOND)).await.unwrap();
    job.tell(Order::Stop).await.unwrap();
    a.owned.offer(&SCOUT, Scout).await.unwrap();
    b.leave().await;
    assert!(end.await.is_normal() && job.is_gone());
}

#[tokio::test(start_paused = true)]
async fn a_new_actor_is_not_taken_for_gone_by_a_node_that_knew_its_predecessor() {
    let (_cluster, [a, b, _c]) = Cluster::of_three().await;
    a.owned.offer(&SCOUT, Scout).await.unwrap();
    let relay = b.owned.singleton("relay", Scout::default).await.unwrap();
    relay.ask(Order::Where).await.unwrap();
    let relay = a.owned.singleton("relay", Scout::default).await.unwrap();
    for _ in 0..3 {
        let placed = Placed::named("x").restart(Restart::Transient);
        let job = a.owned.spawn(&SCOUT, false, placed).await.unwrap();
        assert_eq!(relay.ask(|reply| Order::Forward(job.clone(), reply)).await.unwrap().0, "a");
        job.tell(Order::Stop).await.unwrap();
        until(async || job.is_gone()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_tell_that_waits_for_a_move_is_delivered_before_its_node_has_left() {
    let (_cluster, [a, b, _c]) = Cluster::of_three().await;
    let from_b = b.owned.singleton("one", Scout::default).await.unwrap();
    from_b.tell(Order::Work(2 * SECOND)).await.unwrap();
    let from_a = a.owned.singleton("one", Scout::default).await.unwrap();
    tokio::join!(b.leave(), async {
        tokio::time::sleep(SECOND).await;
        from_b.tell(Order::Work(3 * SECOND)).await.unwrap();
    });
    let since = Instant::now();
    assert_eq!(from_a.ask(Order::Where).await.unwrap().0, "a");
    assert!(since.elapsed() > SECOND, "the next holder has not done the work");
}

#[tokio::test(start_paused = true)]
async fn of_the_names_with_umbels_prefix_only_its_own_are_refused() {
    let a = Cluster::new().dev("a", &[]).await;
    let one = a.owned.singleton("$umbel/voters", Scout::default).await.unwrap();
    assert_eq!(one.ask(Order::Where).await.unwrap().0, "a");
    for name in ["balancing-paused", "clerk/1", "note/x", "type/1/x", "voter/floor"] {
        let refused = a.owned.singleton(&format!("$umbel/{name}"), Scout::default).await;
        assert!(refused.unwrap_err().to_string().contains("is reserved"), "{name}");
    }
}
