//! Warm pools.

use std::collections::BTreeSet;

use futures_util::FutureExt;
use rustix::process::{Pid, Signal, kill_process};
use umbel_isolation::sandboxes::{PoolOptions, SandboxError};

use crate::support::{Place, descendants, own_process, passes, shell, until};

#[tokio::test]
async fn a_warm_pool_hands_over_without_waiting_and_fills_again() {
    let Place { sandboxes, .. } = Place::new(|_| {}).await;
    sandboxes.pool("small", PoolOptions::min(8)).await.unwrap();
    let warm = |agent: u32| {
        sandboxes.acquire("small", &agent.to_string()).now_or_never().unwrap().unwrap()
    };
    let mut all: Vec<_> = (0..8).map(warm).collect();
    all.push(sandboxes.acquire("small", "8").await.unwrap());
    assert_eq!(all.iter().map(|sandbox| sandbox.id()).collect::<BTreeSet<_>>().len(), 9);
    for (agent, sandbox) in all.iter().enumerate() {
        assert_eq!(shell(sandbox, "echo $UMBEL_AGENT").await, agent.to_string());
    }
    until("the pool is full", async || {
        let pool = &sandboxes.pools()["small"];
        assert!(pool.ready + pool.starting <= 8);
        pool.ready == 8
    })
    .await;
    assert!(matches!(
        sandboxes.pool("small", PoolOptions::min(201)).await,
        Err(SandboxError::Full { limit: 200, .. })
    ));
}

#[tokio::test]
async fn a_pool_that_cannot_start_sandboxes_reports_the_reason() {
    let place = Place::new(|_| {}).await;
    place.register("broken", "tools = ['no-such-tool']");
    let error = place.sandboxes.pool("broken", PoolOptions::min(2)).await.unwrap_err();
    assert_eq!(place.sandboxes.pools()["broken"].reason, Some(error.to_string()));
    assert_eq!(place.sandboxes.acquire("broken", "ada").await.unwrap_err(), error);
}

#[tokio::test]
async fn a_sandbox_that_dies_in_the_pool_is_replaced() {
    if let Some(alone) = own_process() {
        return passes(alone).await;
    }
    let place = Place::new(|_| {}).await;
    place.register("pooled", "pool = 1");
    let processes = || descendants(std::process::id());
    let is_full = || place.sandboxes.pools()["pooled"].ready == 1 && processes().len() == 2;
    // The first victim is the keeper, the second the init process.
    for victim in [0, 1] {
        until("the pool is full", async || is_full()).await;
        let old = processes();
        kill_process(Pid::from_raw(old[victim].cast_signed()).unwrap(), Signal::KILL).unwrap();
        until("it has a new sandbox", async || !processes().contains(&old[0]) && is_full()).await;
    }
    place.create("pooled").await.ping().await.unwrap();
    place.sandboxes.pool("pooled", PoolOptions::min(0)).await.unwrap();
    until("only the acquired sandbox is left", async || processes().len() == 2).await;
}
