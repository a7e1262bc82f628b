//! The task that keeps a node's session and its lease. `docs/internals/leases.md` has the safety argument.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use umbel_cluster::protocol::NodeId;

use crate::clean_up::on_drop;
use crate::grants::{Changed, Command, Enrolment, Kind, SessionId, Tenure};
use crate::holding::loan::renewals;
use crate::holding::set::Holdings;
use crate::holding::shared::Shared;
use crate::lateness::keeps_session;
use crate::leader::shared_log;
use crate::probe::Safeguard;
use crate::table::packet::{Answer, Request};
use crate::{condition, offers};

/// Time for which a node waits for the end of its killed actors. After it, their session is left to expire.
const DROP_WITHIN: Duration = Duration::from_secs(1);

/// Number of successive confirmations that give no time, after which a node lets others take its actors over.
const LATE_MAX: u32 = 4;

/// The reason why a session ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    ByCluster,
    /// The node gives the session up for this reason, and so has to close it.
    GivenUp(&'static str),
}

/// Opens a session, and another one whenever it has ended, until the node leaves.
pub(crate) async fn run(shared: &Arc<Shared>, inbox: u64) {
    while !shared.links.own().is_leaving {
        // The node has the sender, so the wait cannot fail.
        let _ =
            shared.node.lateness().wait_for(|it| it.as_ref().is_none_or(|it| !it.is_hung)).await;
        let (node, profile) = (shared.node.id(), shared.node.profile().clone());
        let enrolment = Enrolment { node: node.clone(), profile, lease: shared.lease, inbox };
        match shared.links.decide(Command::Enrol(enrolment)).await {
            Ok(index) => keep(shared, SessionId(index), node).await,
            Err(why) => {
                tracing::error!(target: "umbel", %why, "the voters refused a session for this node");
                sleep(shared.lease).await;
            }
        }
    }
    pending().await
}

/// Runs this node's actors until the session ends, or until the node gives it up.
async fn keep(shared: &Arc<Shared>, session: SessionId, node: NodeId) {
    let kill = on_drop(|| {
        shared.update(|state| {
            state.drop_holdings();
            state.runners.databases.values().for_each(|it| it.reset());
            Changed::AnyRow
        });
    });
    let end = tokio::select! {
        biased;
        end = renew(shared, session) => end,
        () = follow_incarnations(shared, session, node) => End::ByCluster,
        () = serve(shared, session) => End::ByCluster,
        () = renewals::run(shared) => End::ByCluster,
        () = shared_log::expired(shared, session) => End::ByCluster,
        () = condition::run(shared, session) => End::ByCluster,
    };
    let leases = {
        let state = shared.state.lock();
        state.holdings.as_ref().filter(|it| it.loans.have_ended()).map(Holdings::leases)
    };
    drop(kill);
    if !shared.links.own().is_leaving {
        let why = match end {
            End::ByCluster => "the cluster has ended its session",
            End::GivenUp(why) => why,
        };
        let (node, outage) = (shared.node.id(), shared.outage().map(tracing::field::display));
        tracing::warn!(target: "umbel", %node, why, outage, "this node has lost its lease for good: it kills its owned actors");
        shared.node.simulation().inspect(|machine| machine.lease_lost());
    }
    if let Some(leases) = leases.filter(|_| end != End::ByCluster)
        && timeout(DROP_WITHIN, join_all(leases.iter().map(|it| it.unused()))).await.is_ok()
    {
        // A refusal means that the session has expired meanwhile.
        let _ = shared.links.decide(Command::Close { session }).await;
    }
}

/// Offers this node's kinds once the session has a lease. Returns when the table has ended the session.
async fn serve(shared: &Shared, session: SessionId) {
    shared.until(|state| state.session()).await;
    let offer = async {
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
        () = shared.until(|state| state.session().is_none().then_some(())) => {}
        () = offer => {}
        () = offers::reconcile(shared, session) => {}
    }
}

/// Renews the lease, freezes the node at a lapse, and thaws it. Returns the reason why the session must end.
async fn renew(shared: &Arc<Shared>, session: SessionId) -> End {
    let origin = Instant::now();
    let mut tenure = Tenure::new(origin.elapsed(), shared.lease).freeze_max(shared.freeze_max);
    let mut leaders = shared.links.leader.subscribe();
    let mut renewals = FuturesUnordered::new();
    // The end of the lease under which the actors run.
    let mut running = None;
    // The confirmations since the node last ran, each requested after the arrival of the previous one.
    let (mut late, mut answered_at) = (0, Duration::ZERO);
    loop {
        let (now, end) = (origin.elapsed(), tenure.acts_until());
        if tenure.has_lapsed(now) {
            return End::GivenUp("it has had no lease for `freeze_max`");
        }
        if running.take_if(|end| now >= *end).is_some() {
            freeze(shared);
        }
        if now < end {
            late = 0;
            match running.replace(end) {
                None if shared.state.lock().has_ended(session) => return End::ByCluster,
                None => thaw(shared, session, origin + end),
                Some(before) if before == end => {}
                Some(_) => extend(shared, origin + end),
            }
        } else if late >= LATE_MAX {
            return End::GivenUp("its confirmations come too late");
        } else if shared.node.system().is_stopping() && shared.state.lock().session().is_some() {
            return End::GivenUp("it shuts down");
        }
        if let Some(renewal) = tenure.renew(now)
            && (!shared.node.is_hung() || keeps_session(shared, session))
        {
            renewals.push(async move { (renewal, confirm(shared, session).await) });
        }
        tokio::select! {
            biased;
            Some((renewal, answer)) = renewals.next() => match answer {
                Answer::Done(_) => {
                    tenure.confirmed(origin.elapsed(), renewal);
                    if renewal.sent >= answered_at {
                        (late, answered_at) = (late + 1, origin.elapsed());
                    }
                }
                Answer::Refused(_) => return End::ByCluster,
                _ if running.is_none() && !end.is_zero() && shared.omits(Safeguard::ConfirmedThaw) => {
                    tenure.confirmed(origin.elapsed(), renewal);
                }
                Answer::NotExecuted | Answer::Unknown => {}
            },
            _ = leaders.changed() => tenure.hurry(),
            () = sleep_until(origin + tenure.wakes_at()) => {}
        }
    }
}

/// Sends a renewal. For a node without a lease, a confirmation counts only once the node has the leader's table.
async fn confirm(shared: &Shared, session: SessionId) -> Answer {
    let answer = shared.links.ask(Request::Renew(session)).await;
    let Answer::Done(index) = answer else { return answer };
    let counts =
        shared.until(|it| (it.lease().is_some() || it.table.index() >= index).then_some(()));
    // After a lease, the confirmation gives no time any more.
    let _ = timeout(shared.lease, counts).await;
    answer
}

fn freeze(shared: &Arc<Shared>) {
    shared.update(|state| {
        if let Some(holdings) = &mut state.holdings {
            holdings.freeze();
        }
        Changed::AnyRow
    });
    if !shared.links.own().is_leaving {
        let (node, why) = (shared.node.id(), shared.outage().map(tracing::field::display));
        tracing::warn!(target: "umbel", %node, why, "this node has lost its lease: it freezes its owned actors");
        shared.node.simulation().inspect(|machine| machine.lease_lost());
    }
}

/// Lets the actors of a session run, for the first time or after a freeze.
fn thaw(shared: &Arc<Shared>, session: SessionId, end: Instant) {
    if shared.state.lock().session().is_some() {
        tracing::info!(target: "umbel", node = %shared.node.id(), "this node has its lease again: its owned actors go on");
    }
    let leaves = shared.links.own().leaves();
    shared.update(|state| {
        match &mut state.holdings {
            Some(holdings) => holdings.is_frozen = false,
            None => {
                // A later leave does not report the losses of a node that has recovered.
                state.has_killed &= leaves;
                state.holdings = Some(Holdings::new(session, end));
                state.runners.databases.values().for_each(|it| it.reset());
            }
        }
        Changed::AnyRow
    });
    // The routes open first, so that no actor finds them frozen.
    extend(shared, end);
}

fn extend(shared: &Shared, end: Instant) {
    let had_lapsed = shared.state.lock().holdings.as_mut().is_some_and(|it| it.extend(end));
    shared.changed.send_if_modified(|()| had_lapsed);
}

/// Writes each new incarnation of this node into its session, so that other nodes reach its actors. Never returns.
async fn follow_incarnations(shared: &Shared, session: SessionId, mut node: NodeId) {
    loop {
        // A new incarnation has new links, which notify.
        node = shared.until(|_| Some(shared.node.id()).filter(|now| *now != node)).await;
        // If the session has ended, its next renewal is refused too.
        let _ =
            shared.links.decide(Command::Rejoin { session, incarnation: node.incarnation }).await;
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
