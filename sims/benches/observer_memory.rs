//! The memory of a node whose actors start and end for two simulated hours, on Linux:
//! `cargo bench -p umbel-sims --bench observer_memory [-- STARTS_A_SECOND]`.
//!
//! The clock is simulated, because the observer's history is full only after 65 minutes.

use std::time::Duration;

use umbel_actors::Message;
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_cluster::{MemoryNetwork, Node, Observe};
use umbel_protocol::Identity;

#[derive(Message, serde::Serialize, serde::Deserialize)]
#[message(remote)]
struct Nothing;

struct Brief;

impl Actor for Brief {
    type Message = Nothing;

    async fn handle(&mut self, _: Nothing, _: &mut Context<Self>) -> ActorResult {
        Ok(())
    }
}

fn resident_kib() -> i64 {
    let status = std::fs::read_to_string("/proc/self/status").expect("this benchmark needs Linux");
    status.split_once("RssAnon:").unwrap().1.split_whitespace().next().unwrap().parse().unwrap()
}

async fn node(observe: Observe) -> Node {
    let identity = Identity::new("bench".parse().unwrap(), "a".parse().unwrap());
    Node::builder()
        .transport(MemoryNetwork::new().transport(identity))
        .observe(observe)
        .start()
        .await
        .unwrap()
}

/// Starts and ends actors. One in each second is registered, which causes events.
async fn churn(node: &Node, seconds: u32, starts: u32) {
    for _ in 0..seconds {
        for number in 0..starts {
            let actor = node.system().start(Brief).await.unwrap();
            if number == 0 {
                node.register("brief", &actor).await.unwrap();
            }
            let end = actor.watch();
            actor.stop();
            end.await;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() {
    let starts = std::env::args().find_map(|it| it.parse().ok()).unwrap_or(1000);
    churn(&node(Observe::off()).await, 60, starts).await;
    let (before, node) = (resident_kib(), node(Observe::new().without_socket()).await);
    for minutes in (10..=120).step_by(10) {
        churn(&node, 600, starts).await;
        println!("{minutes} min: the node and its observer take {} KiB", resident_kib() - before);
    }
}
