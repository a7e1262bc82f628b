use std::sync::Arc;

use tokio::sync::mpsc;

use super::*;
use crate::grants::SessionId;
use crate::table::links::Call;
use crate::table::packet::LeaderEpoch;

const COMMAND: Command = Command::Close { session: SessionId(1) };

/// Returns the links of a node, and the requests that reach its leader.
fn with_silent_leader() -> (Arc<Links>, mpsc::Receiver<Call>) {
    let links = Links::new("a".parse().unwrap(), 0);
    let (sender, calls) = mpsc::channel(4096);
    links.receivers.write().leader = Some((1, sender));
    let epoch = LeaderEpoch { group: 1, number: 1 };
    links.leader.send_replace(Some((Path::direct(links.me.clone()), epoch)));
    (links, calls)
}

#[tokio::test(start_paused = true)]
async fn a_slow_leader_whose_path_keeps_changing_gets_few_repetitions() {
    let (links, calls) = with_silent_leader();
    let asking = links.clone();
    tokio::spawn(async move { asking.decide(COMMAND).await });
    for _ in 0..10 {
        sleep(2 * ROUND).await;
        links.leader.send_modify(|_| ());
    }
    assert_eq!(calls.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_renewal_passes_a_burst_of_proposals() {
    let (links, calls) = with_silent_leader();
    let until = Instant::now() + ANSWER_TIMEOUT;
    for _ in 0..1000 {
        let links = links.clone();
        tokio::spawn(async move {
            tokio::join!(links.report(COMMAND), links.decide_once(COMMAND, until))
        });
    }
    sleep(ROUND).await;
    tokio::spawn(async move { links.ask(Request::Renew(SessionId(1))).await });
    sleep(ROUND).await;
    assert_eq!(calls.len(), 2 * UNANSWERED_MAX + 1);
}
