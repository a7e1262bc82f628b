//! The task that runs all parts of a node's ownership.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::oneshot;
use umbel_actors::__private::owned::Locator;
use umbel_actors::wire::ActorPath;
use umbel_cluster::__private::{Account, Owner, refuse, run_on};
use umbel_cluster::ExtensionHandle;

use crate::clean_up::on_drop;
use crate::grants::Grants;
use crate::holding::shared::Shared;
use crate::holding::{database, follower, inbox, report, routes};
use crate::leader::shared_log;
use crate::leader::voter::Voter;
use crate::placed::trial;
use crate::predecessor::{self, Lock};
use crate::probe::Safeguard;
use crate::table::client::Client;
use crate::table::packet::Status;
use crate::table::seeker;
use crate::{condition, lateness, leave, rival, session, supervised, suspicion, voters};

/// Runs until the node stops, or until the sender of `started` is dropped unused.
pub(crate) async fn run(
    shared: Arc<Shared>,
    handle: ExtensionHandle,
    voter: Option<Voter>,
    lock: Option<Lock>,
    started: oneshot::Receiver<()>,
) {
    let system = shared.node.system();
    let Ok(inbox) = inbox::start(&shared).await else { return };
    shared.node.set_owner(Arc::<Shared>::downgrade(&shared));
    *shared.links.handle.write() = Some(handle);
    let _view = crate::inspect::publish(&shared, voter.as_ref());
    let _end = on_drop(|| {
        inbox.stop();
        shared.links.handle.write().take();
        // The user's constructors may hold the ownership, which would then never be freed.
        let runners = std::mem::take(&mut shared.state.lock().runners);
        drop(runners);
        shared.changed.send_replace(());
    });
    let kept = keep(shared.clone(), voter, lock, supervised::export(system, &inbox), started);
    tokio::select! {
        biased;
        _ = run_on(&shared.node.runtimes().control, Box::pin(kept)) => {}
        // This runs the user's codecs, so it stays on the application's runtime.
        () = trial::serve(&shared) => {}
    }
}

/// Keeps the session, the table and the voter, on the control thread.
async fn keep(
    shared: Arc<Shared>,
    mut voter: Option<Voter>,
    lock: Option<Lock>,
    inbox: u64,
    started: oneshot::Receiver<()>,
) {
    let system = shared.node.system();
    let mut stopped = pin!(async {
        tokio::select! {
            biased;
            () = system.stopped() => {}
            Err(_) = started => {}
        }
        let own = shared.links.own();
        own.leads.filter(|_| own.leaves())
    });
    loop {
        let vote = async {
            match (&mut voter, &shared.log) {
                (Some(voter), _) => voter.run(&shared).await,
                (None, Some(client)) => shared_log::run(&shared, client, lock.as_ref()).await,
                (None, None) => pending().await,
            }
        };
        let keep_table = async {
            tokio::select! {
                biased;
                why = shared_log::refused(&shared) => Some(why),
                () = database::serve(&shared) => None,
                () = vote => None,
            }
        };
        let (mut refusal, mut left_as_leader) = (None, None);
        // In random order: a busy part could use up the task's budget before each later one.
        let yields = tokio::select! {
            epoch = &mut stopped => {
                left_as_leader = epoch;
                false
            }
            () = session::run(&shared, inbox) => false,
            () = shared.links.run() => false,
            () = lateness::announce(&shared) => false,
            () = seeker::run(&shared.links), if !shared.omits(Safeguard::Relay) => false,
            () = follower::run(&shared) => false,
            () = suspicion::run(&shared) => false,
            () = predecessor::run(&shared, lock.as_ref()) => false,
            why = keep_table => {
                refusal = why;
                false
            }
            () = rival::outranked(&shared) => true,
        };
        if let Some(epoch) = left_as_leader {
            shared_log::vacate(&shared, epoch).await;
        }
        let forms_after = voter.as_ref().and_then(|it| it.forms_after);
        if let Some(voter) = &voter {
            voter.stop().await;
        }
        if let Some(defeat) = shared.defeat.get() {
            rival::yield_to(&shared, defeat, voter.as_ref()).await;
        }
        drop(voter);
        if let Some(why) = &refusal {
            tracing::error!(target: "umbel", why, "this node cannot use its shared log, and runs no owned actors");
        }
        if refusal.is_some() || shared.defeat.get().is_some() {
            // No other node may take the index of this table for that of its own log.
            shared.links.update(|it| *it = Status { is_leaving: true, ..Status::default() });
            shared.links.handle.write().take();
            shared.links.leader.send_replace(None);
            // A start fails by itself.
            if let Some(why) =
                refusal.filter(|_| shared.log.as_ref().is_some_and(Client::has_started))
            {
                refuse(&shared.node, why);
            }
            // Operators see the reason until the node stops.
            stopped.await;
            return;
        }
        if !yields {
            return;
        }
        tracing::warn!(target: "umbel", "this development node gives up its quorum and joins another one");
        shared.state.lock().table = Grants::default();
        shared.links.update(|it| {
            let old = std::mem::take(it);
            (it.is_leaving, it.is_resigning) = (old.is_leaving, old.is_resigning);
        });
        // Without a disk the node still works, and does not vote.
        voter = Voter::temporary(&shared, forms_after).await.ok();
    }
}

impl Owner for Shared {
    fn locate(&self, path: &ActorPath) -> Option<Arc<Locator>> {
        routes::parse(path).map(|(target, since)| self.route(target, since))
    }

    fn is_ready(&self) -> bool {
        voters::unready(self).is_none()
    }

    fn gives_way(&self) -> Option<&'static str> {
        let reason = self.state.lock().gives_way();
        let waits = "has no link with another node yet; see `umbel links`";
        reason.or_else(|| condition::awaits_links(self).then_some(waits))
    }

    fn hand_over(&self, deadline: Duration) -> BoxFuture<'_, ()> {
        Box::pin(leave::hand_over(self, deadline))
    }

    fn has_moved_asks(&self) -> bool {
        self.state.lock().has_moved_asks
    }

    fn account(&self) -> Account {
        report::account(self)
    }

    fn unmoved(&self) -> Vec<String> {
        report::unmoved(self)
    }

    fn ended(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.until(|_| self.links.handle.read().is_none().then_some(())))
    }
}
