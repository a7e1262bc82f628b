//! The customers of the trial. Each has one turn, which lasts as long as the trial.

use std::path::{Path, PathBuf};

use reqwest::{Client, Response};
use serde_json::json;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use umbel::agents::Outcome;
use umbel_testkit::until;

use super::PATIENCE;
use super::clerk::Clerk;
use super::platform::{Balancer, TOKEN};

pub(super) struct Customers {
    balancer: Balancer,
    clerk: Clerk,
    archive: PathBuf,
    /// The task that follows the turn of each customer. Every second one hangs up, so no request continues its turn.
    followers: Vec<Option<JoinHandle<Outcome>>>,
}

impl Customers {
    pub(super) fn new(balancer: Balancer, clerk: Clerk, archive: &Path) -> Self {
        Self { balancer, clerk, archive: archive.into(), followers: Vec::new() }
    }

    /// Begins the turns of further customers, and waits until each has a file in its sandbox.
    pub(super) async fn add(&mut self, count: usize) {
        let mut new = Vec::new();
        for _ in 0..count {
            let customer = self.followers.len() as u32;
            std::fs::write(self.archive.join(format!("{customer}.txt")), "END").unwrap();
            post(&self.balancer, customer).await.unwrap();
            let stays = customer.is_multiple_of(2);
            self.followers
                .push(stays.then(|| tokio::spawn(follow(self.balancer.clone(), customer))));
            new.push((customer, 1));
        }
        self.await_rounds(&new).await;
    }

    /// Waits until each customer has ended a further round.
    pub(super) async fn await_a_round(&self) {
        let all = 0..self.followers.len() as u32;
        let goals = Vec::from_iter(all.map(|it| (it, self.clerk.orders_of(it).len() + 1)));
        self.await_rounds(&goals).await;
    }

    async fn await_rounds(&self, goals: &[(u32, usize)]) {
        until(PATIENCE, "each turn has ended a further round", async || {
            assert!(
                !self.followers.iter().flatten().any(JoinHandle::is_finished),
                "a turn has ended early"
            );
            goals.iter().all(|(customer, rounds)| self.clerk.orders_of(*customer).len() >= *rounds)
        })
        .await;
    }

    /// Waits for the end of all turns.
    pub(super) async fn outcomes(self) -> Vec<Outcome> {
        let mut outcomes = Vec::new();
        for (customer, follower) in (0..).zip(self.followers) {
            let follower =
                follower.unwrap_or_else(|| tokio::spawn(follow(self.balancer.clone(), customer)));
            outcomes.push(timeout(PATIENCE, follower).await.unwrap().unwrap());
        }
        outcomes
    }
}

async fn post(balancer: &Balancer, customer: u32) -> reqwest::Result<Response> {
    let client = Client::builder().no_proxy().tls_certs_only([]).build()?;
    let request = client.post(format!("{}/api/agents/desk/{customer}", balancer.next()));
    let prompt = json!({ "text": customer.to_string(), "id": "orders" });
    request.bearer_auth(TOKEN).json(&prompt).send().await?.error_for_status()
}

/// Reads the events of a turn, and repeats its prompt after each interruption. A request that fails is a fault.
async fn follow(balancer: Balancer, customer: u32) -> Outcome {
    loop {
        let events = post(&balancer, customer).await.unwrap().text().await.unwrap();
        match events.split_once("event: ended\ndata: ") {
            Some((_, outcome)) => return serde_json::from_str(outcome).unwrap(),
            None => assert!(events.contains("event: interrupted"), "{events}"),
        }
    }
}
