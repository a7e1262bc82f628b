//! Turns of entities that are cancelled before their handlers have begun.

use std::time::Duration;

use futures_util::future::join_all;
use umbel::AskError;
use umbel::durable::Failure;
use umbel::methods::Error;
use umbel::ownership::{EntityOptions, Ownership};
use umbel_sims::{Host, Plan, ProcessFault, World};

/// An entity whose handler never waits, so that a cancelled turn has not reached it.
#[derive(Default)]
struct Bell;

#[umbel::actor(entity(key = u8))]
impl Bell {
    pub fn ring(&mut self) {}
}

/// The results of the calls.
#[derive(Default)]
struct Results(Vec<Result<(), Error>>);

async fn start(host: Host) -> Result<umbel::Node, Failure> {
    let node = host.node().start().await?;
    let owned = Ownership::builder(&node).voters(["n0"]).storage(host.storage()).start().await?;
    let options = EntityOptions::new().shards(1).turn_within(Duration::from_millis(20));
    let bells = owned.entities_with::<Bell>("bells", options).await?;
    let results =
        join_all((0..32_u8).map(async |key| BellRef::entity(&bells, key).ring().await)).await;
    host.oracle::<Results>().lock().0 = results;
    Ok(node)
}

#[test]
fn a_turn_that_is_cancelled_before_its_handler_reports_that_its_call_was_not_handled() {
    let plan = Plan::new().at(0, ProcessFault::slow_turns(100, 100, 1_000));
    let world = World::new(0).nodes(1, start).plan(plan).lasts(Duration::from_secs(10));
    let outcome = world
        .finally("refused", |it| {
            let results = it.oracle::<Results>();
            let errors = Vec::from_iter(results.lock().0.iter().filter_map(|it| it.clone().err()));
            let is_refusal = |why: &Error| *why == Error::Ask(AskError::Restarting);
            if !errors.is_empty() && errors.iter().all(is_refusal) {
                Ok(())
            } else {
                Err(format!("the errors are {errors:?}"))
            }
        })
        .run_once();
    assert!(outcome.ok, "{outcome}");
}
