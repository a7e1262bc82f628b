//! A node with the lane releases all its resources when it stops.

use umbel_cluster::protocol::Identity;
use umbel_cluster::{MemoryNetwork, Node, StartError};
use umbel_ractor_cluster::{LaneError, RactorCluster};

use crate::program;
use crate::support::{LONG, Resources, Shop};

/// Starts a shop that trades with another process, and stops its node with `end`. Then checks that
/// no resources are left.
async fn check_for_leaks(end: impl AsyncFnOnce(&Shop)) {
    // The first node opens resources that the process keeps forever.
    let first = Shop::open().await;
    first.node.leave(LONG).await;
    let node = first.node.clone();
    drop(first);
    node.system().stopped().await;
    drop(node);
    let before = Resources::now();
    let shop = Shop::open().await;
    let process = shop.process();
    shop.until_ready(1).await;
    assert_eq!(program::trade(&program::remote()[0]).await.unwrap(), process.id());
    let during = Resources::now();
    assert!(during.tasks > before.tasks && during.actors > before.actors, "{during:?}");
    assert!(during.sockets > before.sockets && !during.groups.is_empty(), "{during:?}");
    end(&shop).await;
    assert!(shop.lane.node_server().is_none());
    drop((shop, process));
    before.restored().await;
}

#[tokio::test]
async fn a_node_that_leaves_leaks_no_task_actor_socket_or_group() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    check_for_leaks(async |shop| {
        let report = shop.node.leave(LONG).await;
        assert!(report.is_clean(), "{report:?}");
    })
    .await;
}

#[tokio::test]
async fn a_node_that_is_killed_leaks_no_task_actor_socket_or_group() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    check_for_leaks(async |shop| {
        let owner = shop.lane.node_server().unwrap().try_get_supervisor().unwrap();
        let root = owner.try_get_supervisor().unwrap();
        // The owner of the server, the coordinator and the registry's supervisor are killed, so none can clean up.
        assert_eq!(root.get_children().len(), 3);
        root.get_children().iter().for_each(ractor::ActorCell::kill);
        shop.node.system().shutdown(LONG).await;
    })
    .await;
}

#[tokio::test]
async fn a_peer_that_leaves_is_no_longer_ready_and_its_actors_leave_their_groups() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    let shop = Shop::open().await;
    let mut process = shop.process();
    shop.until_ready(1).await;
    let known = shop.lane.ready();
    let process = tokio::task::spawn_blocking(move || {
        process.leave();
        process
    });
    assert!(shop.lane.ready_changed(&known).await.is_empty());
    shop.until("its actors have left their groups", || program::remote().is_empty()).await;
    drop(process.await.unwrap());
    shop.node.leave(LONG).await;
}

#[tokio::test]
async fn a_second_node_in_the_process_gets_an_error_while_the_lane_is_taken() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    let shop = Shop::open().await;
    let network = MemoryNetwork::new();
    let second = || {
        let identity = Identity::new("shop".parse().unwrap(), "c".parse().unwrap());
        Node::builder().transport(network.transport(identity)).listen("c")
    };
    let refused = second().rider(RactorCluster::new()).start().await.unwrap_err();
    assert!(refused.to_string().contains("a process of its own"), "{refused}");
    let StartError::Rider(why) = refused else { panic!("{refused:?}") };
    assert!(matches!(why.downcast_ref(), Some(LaneError::Taken)), "{why:?}");
    // A second node without the lane can start.
    let without = second().start().await.unwrap();
    without.leave(LONG).await;
    shop.node.leave(LONG).await;
    let lane = RactorCluster::new();
    let with = second().rider(lane.clone()).start().await.unwrap();
    assert!(lane.node_server().is_some());
    with.leave(LONG).await;
}

#[tokio::test]
async fn after_the_server_is_stopped_it_restarts_and_the_peers_become_ready_again() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    let shop = Shop::open().await;
    let process = shop.process();
    shop.until_ready(1).await;
    let server = shop.lane.node_server().unwrap();
    server.stop(None);
    shop.until("another server", || {
        shop.lane.node_server().is_some_and(|other| other.get_id() != server.get_id())
    })
    .await;
    shop.until_ready(1).await;
    assert_eq!(program::trade(&program::remote()[0]).await.unwrap(), process.id());
    shop.node.leave(LONG).await;
}
