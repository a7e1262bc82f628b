//! The hand-over of a node that leaves its cluster.

use std::time::Duration;

use tokio::time::timeout;
use umbel_grants::{Command, Grants, SessionId};

use crate::shared::Shared;

/// Time for which a leaving node waits for the end of an election.
const ELECTION: Duration = Duration::from_secs(2);

/// Time for which a leaving node waits for the start of the actors that have moved.
const OPENING: Duration = Duration::from_millis(500);

/// Moves everything that can move, stops the rest, and closes the session. The caller limits the time.
pub(crate) async fn hand_over(shared: &Shared) {
    tokio::select! {
        biased;
        () = give_up_everything(shared) => {}
        () = leaderless(shared) => {}
    }
    shared.links.update(|status| status.is_leaving = true);
}

async fn give_up_everything(shared: &Shared) {
    let links = &shared.links;
    let Some(session) = shared.state.lock().session() else { return };
    let Ok(index) = links.decide(Command::Drain { session }).await else { return };
    shared
        .until(|it| (it.table.index() >= index && !has_moves(&it.table, session)).then_some(()))
        .await;
    if let Some(holdings) = &mut shared.state.lock().holdings {
        holdings.close();
    }
    shared.until(|state| state.holdings.as_ref().is_none_or(|it| it.is_idle()).then_some(())).await;
    // If this node leads, the next holders need it to open their rows without an election.
    let _ = timeout(OPENING, shared.until(|state| (!is_opening(&state.table)).then_some(()))).await;
    shared.until(|state| (!state.routes.hold_back()).then_some(())).await;
    links.update(|status| status.is_leaving = true);
    let _ = links.decide(Command::Close { session }).await;
    if shared.is_dev() {
        // The disk ends with this node, so another one must take over its vote.
        let votes = || links.status_of_leader().is_some_and(|it| it.voters.contains(&links.me));
        let others_stay = || links.present().values().any(|status| !status.is_leaving);
        shared.until(|_| (!votes() || !others_stay()).then_some(())).await;
    }
}

/// Returns whether rows will still move from or to a session.
fn has_moves(table: &Grants, session: SessionId) -> bool {
    table.rows().values().any(|row| {
        let Some(grant) = row.grant else { return false };
        let will_move =
            || grant.moving.is_some() || (row.outlives_its_node() && table.is_offered(row));
        grant.moving.is_some_and(|moving| moving.to == session)
            || (grant.session == session && will_move())
    })
}

fn is_opening(table: &Grants) -> bool {
    table
        .rows()
        .values()
        .filter_map(|row| row.grant)
        .any(|it| it.follows.is_some() && it.actor.is_none())
}

/// Returns when there has been no leader for longer than an election takes.
async fn leaderless(shared: &Shared) {
    let mut leader = shared.links.leader.subscribe();
    loop {
        let _ = leader.wait_for(Option::is_none).await;
        if timeout(ELECTION, leader.wait_for(Option::is_some)).await.is_err() {
            return;
        }
    }
}
