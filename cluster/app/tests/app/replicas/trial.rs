//! Identical replicas behind HAProxy are scaled, replaced and given a new secret, while clients write and read.

use std::cell::Cell;
use std::env;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};
use umbel_testkit::postgres::Server;
use umbel_testkit::site::has_own_network;
use umbel_testkit::{size, until};

use super::platform::{Platform, Replica, client};
use super::{OTHER_SECRET, SECRET, program};
use crate::fixture::PATIENCE;

const SOCKET: &str = "TEST_REPLICA_DATABASE";

const CLIENTS: usize = 4;

/// The keys of each client. They are spread over the kinds and the shards.
const KEYS: usize = 25;

/// The pause after each write and its read, so that the load fits a small quota.
const PAUSE: Duration = Duration::from_millis(100);

/// Clients that send each request once.
#[derive(Default)]
struct Load {
    visits: Cell<usize>,
    slowest: Cell<Duration>,
    should_stop: Cell<bool>,
}

impl Load {
    /// Counts visits, and reads each count back. Panics at a failed request or a wrong count.
    async fn run(&self, number: usize) {
        let (http, kinds) = (client(), program::kinds());
        for visit in (0..).take_while(|_| !self.should_stop.get()) {
            let key = number * KEYS + visit % KEYS;
            let url = format!("http://127.0.0.1:8080/{}/{key}", key % kinds);
            for (what, request) in
                [("POST", http.post(&url).body(visit.to_string())), ("GET", http.get(&url))]
            {
                let began = Instant::now();
                let answer = request.send().await.unwrap();
                let answer = (answer.status().as_u16(), answer.text().await.unwrap());
                assert_eq!(answer, (200, (visit / KEYS + 1).to_string()), "{what} {url}");
                self.slowest.set(self.slowest.get().max(began.elapsed()));
            }
            self.visits.set(self.visits.get() + 1);
            sleep(PAUSE).await;
        }
    }

    /// Waits for further visits, and prints the slowest request since the last report.
    async fn report(&self, step: &str, began: Instant) {
        let wanted = self.visits.get() + size(20, CLIENTS * KEYS);
        until(PATIENCE, "visits are counted", async || self.visits.get() >= wanted).await;
        let (time, slowest) = (began.elapsed(), self.slowest.take());
        println!("{time:>6.0?} {step}: {wanted} visits so far, slowest request {slowest:.1?}");
    }
}

/// Replaces one replica after the other, each after its successor is ready.
async fn roll(platform: &mut Platform, old: Vec<Replica>, secret: &str) -> Vec<Replica> {
    let mut new = Vec::new();
    for replica in old {
        new.extend(platform.add(1, secret).await);
        platform.remove(vec![replica]).await;
    }
    new
}

#[tokio::test]
async fn no_request_fails_through_scaling_blue_green_and_a_new_secret() {
    program::be_the_child();
    let Ok(socket) = env::var(SOCKET) else {
        let Some(server) = Server::start() else { return };
        let url = server.url("postgres");
        umbel::database::Database::open(url.as_str()).await.unwrap().close().await.unwrap();
        let (_, folder) = url.query_pairs().find(|(key, _)| key == "host").unwrap();
        has_own_network(&[(SOCKET, &format!("{folder}/.s.PGSQL.5432"))]).await;
        return;
    };
    assert!(has_own_network(&[]).await);
    let (mut platform, load, began) =
        (Platform::start(&socket).await, Load::default(), Instant::now());
    let mut replicas = platform.add(1, SECRET).await;
    let operate = async {
        load.report("1 replica", began).await;
        for (old, new) in
            [(SECRET, OTHER_SECRET), (OTHER_SECRET, SECRET)].into_iter().take(size(1, 2))
        {
            replicas.extend(platform.add(size(3, 5) - replicas.len(), old).await);
            load.report(&format!("{} replicas", replicas.len()), began).await;
            // The oldest go, and with them the leader.
            platform.remove(replicas.drain(..replicas.len() - 2).collect()).await;
            load.report("2 replicas", began).await;

            // The green ones bring the new secret, and a rolling deploy then removes the old one.
            let green = platform.add(2, &format!("{old},{new}")).await;
            load.report("blue and green", began).await;
            platform.remove(std::mem::take(&mut replicas)).await;
            load.report("green", began).await;
            replicas = roll(&mut platform, green, new).await;
            load.report("only the new secret", began).await;
        }
        load.should_stop.set(true);
    };
    tokio::join!(operate, join_all((0..CLIENTS).map(|number| load.run(number))));
    platform.remove(replicas).await;
}
