use futures_util::FutureExt;
use ractor::Actor;
use ractor_cluster::NodeServer;
use tokio::io::DuplexStream;
use umbel_cluster::protocol::Incarnation;

use super::*;
use crate::closed_listener;
use crate::introduction::Introduction;

/// Starts a real `NodeServer` that reports its events to the returned sessions.
async fn serving() -> (Arc<Sessions>, ActorRef<NodeServerMessage>) {
    let sessions = Arc::new(Sessions::default());
    let server = NodeServer::new(
        0,
        "cookie".into(),
        "a".into(),
        "a.shop".into(),
        Some(closed_listener::refuse_all()),
        None,
    )
    .with_listen_addr(std::net::Ipv4Addr::LOCALHOST.into());
    let (server, _) = Actor::spawn(None, server, ()).await.unwrap();
    let subscription = Box::new(sessions.clone().events());
    let subscribe = NodeServerMessage::SubscribeToEvents { id: "test".into(), subscription };
    server.cast(subscribe).unwrap();
    sessions.serve(server.clone(), "shop".parse().unwrap());
    (sessions, server)
}

fn node_id(name: &str, incarnation: u64) -> NodeId {
    NodeId { name: name.parse().unwrap(), incarnation: Incarnation(incarnation) }
}

/// Hands over a connection whose other end sends nothing.
async fn hand_over(slot: &SessionSlot) -> DuplexStream {
    let (near, far) = tokio::io::duplex(1024);
    let introduction = Introduction::new("b@b.shop".into(), false);
    let (stream, revoker) =
        RevocableStream::new(Box::new(near), introduction, slot.label().to_owned());
    slot.hand_over(stream, revoker, true).await.unwrap();
    far
}

/// Returns the number of the server's sessions. Its listener is also a child.
fn session_count(server: &ActorRef<NodeServerMessage>) -> usize {
    server.get_children().len() - 1
}

#[tokio::test]
async fn a_session_waits_until_the_server_has_removed_the_previous_one_of_its_name() {
    let (sessions, server) = serving().await;
    let first = sessions.reserve(&node_id("b", 1), LinkId(1)).await.unwrap();
    let _far = hand_over(&first).await;
    assert_eq!(session_count(&server), 1);
    let next = node_id("b", 2);
    let mut next = std::pin::pin!(sessions.reserve(&next, LinkId(2)));
    assert!(next.as_mut().now_or_never().is_none());
    // A session of another name does not wait.
    let other = sessions.reserve(&node_id("c", 1), LinkId(3)).await.unwrap();
    drop(first);
    assert!(
        next.as_mut().now_or_never().is_none(),
        "the session has ended, but is not removed yet"
    );
    let next = next.await.unwrap();
    assert_eq!(session_count(&server), 0);
    let _far = hand_over(&next).await;
    assert_eq!(session_count(&server), 1);
    drop((next, other));
    sessions.end_all().await;
    server.stop_and_wait(None, None).await.unwrap();
}

#[tokio::test]
async fn an_unused_slot_is_free_again_at_once() {
    let (sessions, server) = serving().await;
    drop(sessions.reserve(&node_id("b", 1), LinkId(1)).await.unwrap());
    let slot = node_id("b", 1);
    let mut slot = std::pin::pin!(sessions.reserve(&slot, LinkId(2)));
    assert!(matches!(slot.as_mut().now_or_never(), Some(Ok(_))));
    server.stop_and_wait(None, None).await.unwrap();
}

#[tokio::test]
async fn a_session_ends_when_the_peer_closes_the_connection() {
    let (sessions, server) = serving().await;
    let slot = sessions.reserve(&node_id("b", 1), LinkId(1)).await.unwrap();
    let far = hand_over(&slot).await;
    drop(far);
    assert!(!slot.is_ready().await);
    slot.ended().await;
    server.stop_and_wait(None, None).await.unwrap();
}

#[tokio::test]
async fn after_the_server_stops_pending_and_new_reservations_fail() {
    let (sessions, server) = serving().await;
    let b = node_id("b", 1);
    let slot = sessions.reserve(&b, LinkId(1)).await.unwrap();
    let _far = hand_over(&slot).await;
    let mut waiting = std::pin::pin!(sessions.reserve(&b, LinkId(2)));
    assert!(waiting.as_mut().now_or_never().is_none());
    sessions.server_stopped();
    assert!(matches!(waiting.await, Err(LaneError::NotRunning)));
    slot.ended().await;
    assert!(matches!(sessions.reserve(&b, LinkId(3)).await, Err(LaneError::NotRunning)));
    server.stop_and_wait(None, None).await.unwrap();
}
