//! The scenarios of the application of actors.

use std::collections::BTreeSet;
use std::time::Duration;

use umbel_cluster::Node;
use umbel_sims::__private::{Recorder, TrialHost, TrialWorld};
use umbel_sims::{Faults, Host, World};

use crate::mutant::HasMutant;
use crate::scenarios::actors::{self, PLAYER, PLAYERS, Part, Staging};

pub(super) const NAME: &str = "standard";
pub(super) const CHURN: &str = "churn";

const NODES: usize = 3;

/// Time after the faults within which all actors must answer again.
const WELL_WITHIN: Duration = Duration::from_secs(30);

/// Number of times in a row that each actor must answer.
const ROUNDS: usize = 3;

/// Three nodes, ten seconds, four faults.
pub(super) fn world(seed: u64) -> World {
    stage(seed, NODES).named(NAME).faults(Faults::Random(4))
}

/// Five nodes, twenty seconds, twelve faults: an unusually bad day.
pub(super) fn churn(seed: u64) -> World {
    stage(seed, 5).named(CHURN).faults(Faults::Random(12)).lasts(Duration::from_secs(20))
}

/// Returns a world with the application of actors on `nodes` nodes, and a client that checks at the
/// end that all actors answer.
pub(super) fn stage(seed: u64, nodes: usize) -> World {
    World::new(seed)
        .nodes(nodes, |host| async move {
            let staging = Staging { mutant: host.mutant(), ..Staging::default() };
            actors::start(host.node(), recorder(&host), staging).await
        })
        .workload(move |host, node| async move {
            host.wait_for_end_of_faults().await;
            all_answer(&node, nodes * PLAYERS).await
        })
        .limits(actors::LIMITS)
}

/// Returns the recorder of a simulated machine.
fn recorder(host: &Host) -> Recorder {
    let host = host.clone();
    Recorder::new(move |record| host.record(record))
}

/// Waits until `count` actors are registered and all answer, several times in a row.
pub(crate) async fn all_answer(node: &Node, count: usize) -> Result<(), String> {
    let mut trouble = String::new();
    let answering = async {
        let mut rounds = 0;
        while rounds < ROUNDS {
            match round(node, count).await {
                Ok(()) => rounds += 1,
                Err(why) => {
                    (rounds, trouble) = (0, why);
                    tokio::time::sleep(Duration::from_millis(200)).await;
                }
            }
        }
    };
    tokio::time::timeout(WELL_WITHIN, answering)
        .await
        .map_err(|_| format!("not all players answer {WELL_WITHIN:?} after the faults: {trouble}"))
}

async fn round(node: &Node, count: usize) -> Result<(), String> {
    let players = node.discover::<Part>(PLAYER);
    if players.len() != count {
        let nodes: BTreeSet<_> = players.iter().map(|player| player.node.to_string()).collect();
        return Err(format!("{} of {count} players are there, on {nodes:?}", players.len()));
    }
    for player in players {
        let text = format!("are you there, {}?", player.node);
        match player.address.ask(|reply| Part::Echo(text.clone(), reply)).await {
            Ok(answer) if answer == text => {}
            Ok(answer) => return Err(format!("{} answered {answer:?} to {text:?}", player.node)),
            Err(why) => return Err(format!("{}: {why}", player.node)),
        }
    }
    Ok(())
}
