use std::process::ExitCode;
use std::time::Duration;

use umbel::durable::Failure;
use umbel::{Node, tokio};
use umbel_sims::{Faults, Host, World};

async fn server(host: Host) -> Result<Node, Failure> {
    let node = host.node().start().await?;
    jukebox::start(&node, host.store()).await?;
    Ok(node)
}

/// Wishes for songs in one room, and then expects each of them once.
async fn guest(host: Host, node: Node) -> Result<(), Failure> {
    let playlist = jukebox::start(&node, host.store()).await?.get("kitchen");
    let mut wished = String::new();
    for number in 1..=100 {
        wished += &jukebox::wish(&playlist, format!("Song {number}")).await?;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    host.wait_for_end_of_faults().await;
    match playlist.show().await? {
        list if list == wished => Ok(()),
        list => Err(format!("100 wishes became {} songs", list.lines().count()).into()),
    }
}

fn main() -> ExitCode {
    for seed in 0..20 {
        let world = World::new(seed).nodes(3, server).workload(guest).faults(Faults::Random(6));
        let outcome = world.run();
        if !outcome.ok {
            println!("{outcome}");
            return ExitCode::FAILURE;
        }
    }
    println!("all seeds passed");
    ExitCode::SUCCESS
}
