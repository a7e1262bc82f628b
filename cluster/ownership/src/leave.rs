//! The hand-over of a node that leaves its cluster.

use std::pin::pin;
use std::time::Duration;

use tokio::time::{timeout, timeout_at};
use umbel_actors::__private::{FAR_OFF, after};
use umbel_actors::System;

use crate::clean_up::on_drop;
use crate::grants::{Command, Grants, SessionId};
use crate::holding::routes::Stage;
use crate::holding::shared::{Shared, State};
use crate::leader::shared_log::has_successor;
use crate::log::quorum::election_timeout;
use crate::offers;
use crate::table::packet::{Request, Status};

/// Minimum time for which a leaving node waits for the end of an election.
const ELECTION: Duration = Duration::from_secs(2);

/// Time for which a leaving node waits for the start of the actors that have moved.
const OPENING: Duration = Duration::from_millis(500);

/// Hands over within half of the deadline of a leave, or within 85 % if jobs or the builder ask for that.
pub(crate) async fn hand_over(shared: &Shared, deadline: Duration) {
    let latest = after(deadline / 20 * 17);
    shared.state.lock().jobs_until = Some(after(System::time_for_jobs(deadline)));
    // Each shard waits for its own jobs.
    drop(shared.drain_jobs());
    let mut moves = pin!(move_all(shared, deadline / 2));
    if timeout(deadline / 2, &mut moves).await.is_err()
        && (shared.has_long_leave || shared.state.lock().has_long_jobs)
    {
        let _ = timeout_at(latest, moves).await;
    }
}

/// Moves everything that can move, stops the rest, and closes the session. All but jobs must end in `within`.
async fn move_all(shared: &Shared, within: Duration) {
    // The rest is for the actors that cannot move, which stop last. Without a deadline, only the default
    // limits end an actor that is stuck.
    let for_work = within.saturating_sub(shared.move_within.max(within / 4));
    shared.state.lock().has_moved_asks = false;
    shared.state.lock().leave_until = (within < FAR_OFF).then(|| after(for_work));
    shared.links.update(|status| status.is_resigning = true);
    let _report = on_drop(|| report_majority(shared));
    // The vote goes at the same time, so that slow actors cannot use up its time.
    let both = async { tokio::join!(give_up_vote(shared), give_up_everything(shared)) };
    tokio::select! {
        biased;
        _ = both => {}
        () = leaderless(shared) => {
            // The whole cluster ends, so the actors stop as those of its last node do.
            if !has_taker(shared, |it| it.is_none_or(|it| !it.leaves())) && shared.state.lock().lease().is_some() {
                stop_actors(shared).await;
            }
        }
    }
    shared.links.update(|status| status.is_leaving = true);
}

/// Waits until the leader is another node and needs this one no longer, or until no node stays.
///
/// A spare waits too, because the leader may be giving it a vote at this moment.
async fn give_up_vote(shared: &Shared) {
    let links = &shared.links;
    if links.own().disk.is_some() {
        // A refusal means that the leader counts this node as absent.
        let _ = links.retry(|| Request::Dismiss).await;
    } else if shared.log.is_some() {
        let may_go = || links.own().leads.is_none() || !has_successor(shared);
        let _ = timeout(ELECTION, shared.until(|_| may_go().then_some(()))).await;
    }
}

/// Logs the consequence if the voters have no majority without the nodes that leave.
fn report_majority(shared: &Shared) {
    let links = &shared.links;
    let (voters, mut staying) = (links.known_voters(&shared.first_voters), links.present());
    staying.retain(|_, status| !status.leaves());
    let can_vote = |it: &Status| it.disk.is_some();
    let left = voters.iter().filter(|voter| staying.get(*voter).is_some_and(can_vote)).count();
    if 2 * left > voters.len() || !voters.contains(&links.me) {
        return;
    }
    let voters: Vec<_> = voters.iter().map(|voter| voter.as_str()).collect();
    if !staying.is_empty() {
        tracing::warn!(
            target: "umbel", ?voters,
            "this node leaves the voters without a majority, so all owned actors stop: start it again with its disk"
        );
    } else if !shared.is_dev() && voters.len() > 1 {
        tracing::info!(target: "umbel", ?voters, "the cluster needs a majority of these voters to start again");
    }
}

async fn give_up_everything(shared: &Shared) {
    let links = &shared.links;
    let Some(session) = shared.state.lock().session() else { return };
    let Ok(index) = links.decide(Command::Drain { session }).await else { return };
    shared.until(|it| (it.table.index() >= index && !has_moves(it, session)).then_some(())).await;
    stop_actors(shared).await;
    shared.close_routes(Stage::Closing);
    // If this node leads, the next holders need it to open their rows without an election.
    let _ = timeout(OPENING, shared.until(|state| (!is_opening(&state.table)).then_some(()))).await;
    poll(shared, |state| !state.routes.hold_back()).await;
    shared.close_routes(Stage::Closed);
    links.update(|status| status.is_leaving = true);
    let _ = links.decide(Command::Close { session }).await;
}

async fn stop_actors(shared: &Shared) {
    if let Some(holdings) = &mut shared.state.lock().holdings {
        holdings.close();
    }
    poll(shared, |state| state.holdings.as_ref().is_none_or(|it| it.is_idle())).await;
}

/// Waits for a condition that can change without a notification.
async fn poll(shared: &Shared, holds: impl Fn(&State) -> bool) {
    offers::poll(shared, |it| holds(it).then_some(())).await;
}

/// Returns whether rows will still move from or to a session.
fn has_moves(State { table, runners, .. }: &State, session: SessionId) -> bool {
    table.rows().iter().any(|(key, row)| {
        let Some(grant) = row.grant else { return false };
        let will_move =
            || grant.moving.is_some() || (row.outlives_its_node() && table.is_offered(row));
        // A shard with jobs brings no state, and may take an hour to come.
        let is_awaited = || !runners.jobs.contains_key(key.name.as_str());
        grant.moving.is_some_and(|moving| moving.to == session && is_awaited())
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

/// Returns whether a node that stays could take something from this one, once there is a leader.
/// `stays` gets `None` for a node that this one does not hear.
fn has_taker(shared: &Shared, stays: fn(Option<&Status>) -> bool) -> bool {
    let present = shared.links.present();
    let state = shared.state.lock();
    let staying =
        state.table.sessions().iter().filter(|(_, it)| stays(present.get(&it.enrolment.node.name)));
    (state.table.rows().values())
        .filter(|row| row.grant.is_some_and(|it| Some(it.session) == state.session()))
        .any(|row| {
            row.outlives_its_node() && staying.clone().any(|(id, _)| state.table.takes(*id, row))
        })
}

/// Returns when there has been no leader for longer than an election takes, and waiting for one would save nothing.
async fn leaderless(shared: &Shared) {
    let mut leader = shared.links.leader.subscribe();
    let election = ELECTION.max(2 * election_timeout(shared.lease));
    let mut has_warned = false;
    loop {
        let _ = leader.wait_for(Option::is_none).await;
        if timeout(election, leader.wait_for(Option::is_some)).await.is_ok() {
            continue;
        }
        if !has_taker(shared, |it| it.is_some_and(|it| !it.leaves())) {
            return;
        }
        if !std::mem::replace(&mut has_warned, true) {
            let why = shared.outage().map(tracing::field::display);
            tracing::warn!(target: "umbel", why, "this node waits for a leader, to hand over its owned actors");
        }
    }
}
