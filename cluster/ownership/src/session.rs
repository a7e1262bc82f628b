//! The task that keeps a node's session and its lease.

use std::future::pending;
use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, sleep_until};
use umbel_actors::__private::owned::Lease;
use umbel_grants::{Changed, Command, Enrolment, Kind, SessionId, Tenure};
use umbel_protocol::NodeId;

use crate::clean_up::on_drop;
use crate::holding::set::Holdings;
use crate::holding::shared::Shared;
use crate::table::packet::{Answer, Request};

/// Opens a session, and another one whenever it has lapsed, until the node leaves.
pub(crate) async fn run(shared: &Arc<Shared>, inbox: u64) {
    while !shared.links.own().is_leaving {
        let (node, profile) = (shared.node.id(), shared.node.profile().clone());
        let enrolment = Enrolment { node: node.clone(), profile, lease: shared.lease, inbox };
        match shared.links.decide(Command::Enrol(enrolment)).await {
            Ok(index) => keep(shared, SessionId(index), &node).await,
            Err(why) => {
                tracing::error!(target: "umbel", %why, "the voters refused a session for this node");
                sleep(shared.lease).await;
            }
        }
    }
    pending().await
}

/// Runs this node's actors until the session lapses.
async fn keep(shared: &Arc<Shared>, session: SessionId, node: &NodeId) {
    let origin = Instant::now();
    let lease = Lease::new(origin);
    let set = |holdings| {
        shared.update(|state| {
            state.holdings = holdings;
            state.runners.databases.values().for_each(|it| it.reset());
            Changed::AnyRow
        });
    };
    let _end = on_drop(|| set(None));
    let serve = async {
        shared.until(|it| (lease.is_valid() && it.table.index() >= session.0).then_some(())).await;
        set(Some(Holdings::new(session, lease.clone())));
        let kinds = shared.state.lock().runners.signatures.clone();
        // A database may be down, and no other kind should wait for it.
        let (stored, kinds): (Vec<_>, Vec<_>) =
            kinds.into_iter().partition(|(kind, _)| shared.database(kind).is_some());
        for (kind, signature) in kinds {
            if let Err(why) = shared.offer(session, &kind, &signature).await {
                tracing::warn!(target: "umbel", ?kind, %why, "this node cannot offer a kind again");
            }
        }
        join_all(stored.iter().map(|(kind, _)| offer_again(shared, session, kind))).await;
        pending().await
    };
    tokio::select! {
        biased;
        () = renew(shared, session, node, (origin, &lease)) => {}
        () = serve => {}
    }
    if !shared.links.own().is_leaving {
        let why = shared.outage().map(tracing::field::display);
        tracing::warn!(target: "umbel", %node, why, "this node has lost its lease: it kills its owned actors");
        shared.node.simulation().inspect(|machine| machine.lease_lost());
    }
}

/// Renews the lease until it lapses, or until the node is another incarnation. Other nodes then no
/// longer reach the actors of this session.
async fn renew(
    shared: &Shared,
    session: SessionId,
    node: &NodeId,
    (origin, lease): (Instant, &Lease),
) {
    let mut tenure = Tenure::new(origin.elapsed(), shared.lease);
    let mut leaders = shared.links.leader.subscribe();
    let mut renewals = FuturesUnordered::new();
    while !tenure.has_lapsed(origin.elapsed()) && shared.node.id() == *node {
        if let Some(renewal) = tenure.renew(origin.elapsed()) {
            renewals
                .push(async move { (renewal, shared.links.ask(Request::Renew(session)).await) });
        }
        tokio::select! {
            biased;
            Some((renewal, answer)) = renewals.next() => match answer {
                Answer::Done(_) => {
                    tenure.confirmed(origin.elapsed(), renewal);
                    let was_valid = lease.is_valid();
                    lease.set_end(tenure.acts_until());
                    if !was_valid {
                        shared.changed.send_replace(());
                    }
                }
                Answer::Refused(_) => return,
                Answer::NotExecuted | Answer::Unknown => {}
            },
            _ = leaders.changed() => tenure.hurry(),
            () = sleep_until(origin + tenure.wakes_at()) => {}
        }
    }
}

/// Offers a kind in a new session. After a refusal, it waits until the other nodes have this node's database.
async fn offer_again(shared: &Shared, session: SessionId, kind: &Kind) {
    let signature = || shared.state.lock().runners.signatures.get(kind).cloned();
    let mut is_reported = false;
    while let Some(signature) = signature()
        && let Err(why) = shared.offer(session, kind, &signature).await
    {
        if !std::mem::replace(&mut is_reported, true) {
            tracing::error!(target: "umbel", entities = %kind.name(), %why, "this node takes no shards");
        }
        sleep(shared.lease).await;
    }
}
