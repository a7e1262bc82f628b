//! A group of three voters on simulated machines, whose table must keep every acknowledged command.

mod changes;
mod disks;
mod group;
mod pace;
mod recovery;
mod timing;
mod transfer;
mod voter;

use std::collections::BTreeMap;
use std::time::Duration;

use umbel::{Node, Reply};
use umbel_ownership::__private::quorum::Table;
use umbel_sims::{Faults, Host, World};
use voter::{Copy, Leaders, Mail};

use crate::sweep;

/// A table of numbers, by the index of the command that brought them, and their sum.
#[derive(Default)]
struct Numbers(BTreeMap<u64, u64>, u64);

impl Table for Numbers {
    fn apply(&mut self, index: u64, command: &[u8]) -> Vec<u8> {
        let number = command.first_chunk().map_or(0, |number| u64::from_le_bytes(*number));
        self.0.insert(index, number);
        self.1 = self.1.wrapping_add(number);
        // The answer differs if the voters have executed other commands.
        self.1.to_le_bytes().into()
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0
            .iter()
            .flat_map(|(index, number)| [*index, *number])
            .flat_map(u64::to_le_bytes)
            .collect()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), String> {
        let (words, rest) = snapshot.as_chunks::<8>();
        let (pairs, odd) = words.as_chunks::<2>();
        if !(rest.is_empty() && odd.is_empty()) {
            return Err(format!("{} bytes are no pairs of numbers", snapshot.len()));
        }
        self.0 = pairs.iter().map(|pair| pair.map(u64::from_le_bytes).into()).collect();
        self.1 = self.0.values().fold(0, |sum, number| sum.wrapping_add(*number));
        Ok(())
    }
}

/// Number of commands that must be acknowledged after the end of the faults.
const LAST_COMMANDS: usize = 20;

const PAUSE: Duration = Duration::from_millis(50);

fn world(seed: u64) -> World {
    World::new(seed)
        .named("quorum")
        .nodes(3, voter::run)
        .workload(client)
        .faults(Faults::Random(4))
        .invariant("one-leader-a-term", |snapshot| {
            snapshot.oracle::<Leaders>().lock().conflict.clone().map_or(Ok(()), Err)
        })
}

/// Proposes numbers until the faults are over and some more were acknowledged. Then compares the
/// tables of all voters with the acknowledgements.
async fn client(host: Host, node: Node) -> Result<(), String> {
    let mut acknowledged = BTreeMap::new();
    let (mut last, mut after_faults) = (0, 0);
    for number in 1.. {
        let index = until_acknowledged(&node, number).await;
        host.note(format_args!("number {number} has index {index}"));
        if index <= last {
            return Err(format!("index {index} came after {last}"));
        }
        last = index;
        acknowledged.insert(index, number);
        if let Some(seen) = newest_of_leader(&node, number).await
            && seen < last
        {
            return Err(format!("the confirmed leader has index {seen}, not yet {last}"));
        }
        after_faults += usize::from(host.faults_are_over());
        if after_faults == LAST_COMMANDS {
            break;
        }
        tokio::time::sleep(PAUSE).await;
    }
    loop {
        let mut copies = Vec::new();
        for voter in 0..3 {
            copies.extend(ask(&node, voter, Mail::Read).await);
        }
        if let [one, two, three] = &copies[..]
            && one == two
            && two == three
        {
            let missing =
                acknowledged.iter().find(|(index, number)| one.get(index) != Some(*number));
            return match missing {
                Some((index, number)) => Err(format!("number {number} is lost at index {index}")),
                None => Ok(()),
            };
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Proposes a number to one voter after the other. Returns its index.
async fn until_acknowledged(node: &Node, number: u64) -> u64 {
    for voter in (0..3).cycle() {
        let answer = ask(node, voter, |reply| Mail::Propose(number, reply)).await;
        if let Some(Some(index)) = answer {
            return index;
        }
        tokio::time::sleep(PAUSE).await;
    }
    unreachable!("the voters are asked for ever")
}

/// Returns the newest index in the table of the leader, if one voter is confirmed to be that.
async fn newest_of_leader(node: &Node, number: u64) -> Option<u64> {
    // The leader is the voter that has just answered, most of the time.
    for voter in 0..3 {
        if number.is_multiple_of(4)
            && let Some(Some(index)) = ask(node, voter, Mail::Newest).await
        {
            return Some(index);
        }
    }
    None
}

async fn ask<T: Send + 'static>(
    node: &Node,
    voter: u64,
    mail: impl FnOnce(Reply<T>) -> Mail,
) -> Option<T> {
    let within = Duration::from_secs(2);
    let voter =
        node.resolve_within::<Mail>(within, &voter::name(&format!("n{voter}"))).await.ok()?;
    voter.ask_within(within, mail).await.ok()
}

#[test]
fn acknowledged_commands_survive_faults_and_equal_seeds_give_equal_runs() {
    for seed in sweep::seeds(5) {
        let outcome = world(seed).run_twice();
        assert!(outcome.ok, "{outcome}");
    }
}

/// Returns the copy of a table that a voter sends to the client.
fn copy(table: &Numbers) -> Copy {
    table.0.clone()
}
