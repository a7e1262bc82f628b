use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;
use tokio::task::yield_now;
use umbel_actors::{Strategy, Supervisor};
use umbel_cluster::MemoryNetwork;
use umbel_cluster::protocol::Identity;
use umbel_testkit::agents::until;

use super::*;

const NAME: &str = "desk/sandboxes";

/// Number of requests before the shutdown begins, and again after that.
const REQUESTS: usize = 100;

async fn start(network: &MemoryNetwork, name: &str, seed: Option<&str>) -> Node {
    let identity = Identity::new("dev".parse().unwrap(), name.parse().unwrap());
    let node = Node::builder().transport(network.transport(identity)).listen(name);
    node.join(seed).start().await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn requests_that_come_while_the_actor_stops_are_refused_and_are_no_loss_of_the_shutdown() {
    let network = MemoryNetwork::new();
    let (leaving, peer) = (start(&network, "a", None).await, start(&network, "b", Some("a")).await);
    let tree = Supervisor::new("agents", Strategy::OneForOne);
    let tree = leaving.system().supervise(tree).await.unwrap();
    let serve: ServeNode = Arc::new(|request| async { Ok(request) }.boxed());
    offer(&leaving, &tree, NAME, Arc::new(Keyring::new(None)), serve).await.unwrap();
    until(async || !others(&peer, NAME).is_empty()).await;
    let (_, sandboxes) = others(&peer, NAME).remove(0);

    // One request arrives in each round of the scheduler, so some come between the drain and the end.
    let send_requests = async || {
        let mut asks = Vec::new();
        for _ in 0..REQUESTS {
            let (sandboxes, order) = (sandboxes.clone(), r#"{"Relay":1}"#.to_owned());
            asks.push(tokio::spawn(async move { sandboxes.ask(|it| Mail(order, it)).await }));
            yield_now().await;
        }
        asks
    };
    let mut letters = leaving.system().dead_letters();
    let early = send_requests().await;
    let shutdown = leaving.system().shutdown(Duration::from_secs(30));
    let (report, late) = tokio::join!(shutdown, send_requests());

    assert!(report.is_clean(), "{report}");
    let letters = Vec::from_iter(std::iter::from_fn(|| letters.try_recv()));
    // The dead letter shows that a request has come between the drain and the end.
    assert!(letters.iter().any(|it| &*it.to == "agents/~sandboxes"), "{letters:?}");
    let answers = join_all(early.into_iter().chain(late)).await;
    let answers = Vec::from_iter(answers.into_iter().map(Result::unwrap));
    assert_eq!(answers[0].as_deref().unwrap(), r#"{"Ok":1}"#);
    assert!(answers[2 * REQUESTS - 1].as_ref().is_err_and(|why| why.was_not_handled()));
}
