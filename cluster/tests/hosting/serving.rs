//! A host together with the program's own server.

use std::future::pending;
use std::time::Duration;

use umbel::cluster::{Authority, IssueOptions};
use umbel::hosting::Host;

use crate::{DEADLINE, node};

async fn host() -> Host {
    let authority = Authority::create("shop".parse().unwrap()).unwrap();
    let credentials = authority.issue(&"a".parse().unwrap(), &IssueOptions::new()).unwrap();
    Host::builder(node().credentials(credentials)).start().await.unwrap()
}

#[tokio::test]
async fn the_node_leaves_only_after_the_server_has_ended() {
    let host = host().await;
    let (node, stopping, mut has_answered) = (host.node().clone(), host.stopping(), false);
    let server = async {
        stopping.await;
        for _ in 0..100 {
            node.peers().await?;
        }
        has_answered = !node.system().is_stopping();
        Ok::<_, umbel::AskError>(())
    };
    let (_, report) = tokio::join!(host.serve(server), node.leave(DEADLINE));
    assert!(has_answered && report.is_clean(), "{report}");
}

#[tokio::test]
async fn a_server_that_does_not_end_is_in_the_report() {
    let host = host().await;
    let node = host.node().clone();
    let served = host.serve(pending::<Result<(), String>>());
    let (_, report) = tokio::join!(served, node.leave(Duration::from_millis(100)));
    assert!(report.to_string().contains("the program's server"), "{report}");
}

#[tokio::test]
async fn when_the_server_fails_the_node_leaves_and_the_report_has_the_error() {
    let report = host().await.serve(async { Err::<(), _>("no port") }).await.unwrap();
    assert_eq!(report.failed, ["the program's server (no port)"]);
}
