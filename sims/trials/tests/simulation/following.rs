//! An address that follows a name, under faults.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel::{Actor, ActorResult, Context, Message, Node, Reply};
use umbel_sims::{Faults, Host, World};

use crate::sweep;

/// The number of a job, and a reply if it is an ask.
#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
struct Job(u64, Option<Reply<()>>);

#[derive(Default)]
struct Books {
    handled: BTreeMap<u64, u32>,
    answered: BTreeSet<u64>,
    refused: BTreeSet<u64>,
}

/// An actor that stops after some jobs, so that requests meet an actor that has ended.
struct Clerk {
    host: Host,
    last: u64,
    left: u64,
}

impl Actor for Clerk {
    type Message = Job;

    async fn handle(
        &mut self,
        Job(number, reply): Job,
        context: &mut Context<Self>,
    ) -> ActorResult {
        // A job that overtakes another one counts as a second execution.
        let count = if number > self.last { 1 } else { 2 };
        *self.host.oracle::<Books>().lock().handled.entry(number).or_default() += count;
        self.last = number;
        reply.into_iter().for_each(|reply| reply.send(()));
        self.left = self.left.saturating_sub(1);
        if self.left == 0 {
            context.address().drain();
        }
        Ok(())
    }
}

async fn serve(host: Host) -> Result<Node, Box<dyn Error + Send + Sync>> {
    let node = host.node().start().await?;
    let serving = node.clone();
    tokio::spawn(async move {
        let clerk = || Clerk { host: host.clone(), last: 0, left: 25 };
        while let Ok(address) = serving.system().start(clerk()).await
            && serving.register("clerk", &address).await.is_ok()
        {
            address.until_gone().await;
        }
    });
    Ok(node)
}

async fn call(host: Host, node: Node) -> Result<(), String> {
    let (clerk, books) = (node.follow::<Job>("clerk"), host.oracle::<Books>());
    let mut number = 0;
    while !host.faults_are_over() {
        number += 1;
        let within = Duration::from_secs(1);
        if number % 4 == 0 {
            let told = clerk.tell_within(within, Job(number, None)).await;
            books.lock().refused.extend(told.is_err().then_some(number));
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        }
        match clerk.ask_within(within, |reply| Job(number, Some(reply))).await {
            Ok(()) => _ = books.lock().answered.insert(number),
            Err(why) => books.lock().refused.extend(why.was_not_handled().then_some(number)),
        }
    }
    // Links may still be failing. The world limits the time for this.
    while clerk.ask(|reply| Job(number + 1, Some(reply))).await.is_err() {
        number += 1;
    }
    Ok(())
}

fn check(books: &Books) -> Result<(), String> {
    let count = |number| books.handled.get(number).copied().unwrap_or(0);
    let doubled = Vec::from_iter(books.handled.keys().filter(|it| count(*it) > 1));
    let lost = Vec::from_iter(books.answered.iter().filter(|it| count(*it) == 0));
    let denied = Vec::from_iter(books.refused.iter().filter(|it| count(*it) > 0));
    match (&doubled[..], &lost[..], &denied[..]) {
        ([], [], []) if !books.answered.is_empty() => Ok(()),
        _ => Err(format!(
            "{} answered; doubled or reordered {doubled:?}, lost {lost:?}, refused but handled {denied:?}",
            books.answered.len()
        )),
    }
}

#[test]
fn under_faults_no_message_is_handled_twice_and_the_address_works_again_afterwards() {
    for seed in sweep::seeds(8) {
        let world =
            World::new(seed).strict().nodes(3, serve).workload(call).faults(Faults::Random(6));
        let world = world.finally("once-and-truthful", |it| check(&it.oracle::<Books>().lock()));
        let outcome = if seed == 0 { world.run_twice() } else { world.run() };
        assert!(outcome.ok, "{outcome}");
    }
}
