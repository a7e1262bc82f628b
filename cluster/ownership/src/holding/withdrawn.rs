//! A kind that this node offers no longer, and the return of grants that it still gets.

use std::any::TypeId;
use std::sync::Arc;

use futures_util::future::BoxFuture;

use crate::grants::{Command, Ending, Grant, Kind};
use crate::holding::shared::Runners;
use crate::holding::{Fate, Holding, Outcome, Runner, Transfer};

/// An id that no actor has.
const NO_ACTOR: u64 = u64::MAX;

/// A kind that this node offers no longer.
pub(crate) struct Withdrawn {
    /// The runner of entities whose states are only in memory, while a move can still bring some.
    pub(crate) runner: Option<Arc<dyn Runner>>,
}

/// The runner that starts nothing, and gives its grant back.
struct Declining(Kind);

impl Runners {
    /// Returns the runner for a new grant.
    pub(crate) fn for_grant(&self, kind: &Kind, grant: Grant) -> Option<Arc<dyn Runner>> {
        match self.withdrawn.get(kind) {
            None => self.offered.get(kind).cloned(),
            Some(Withdrawn { runner: Some(_) }) if grant.follows.is_some() => self.get(kind),
            Some(_) => Some(Arc::new(Declining(kind.clone()))),
        }
    }

    /// Returns the runner of a kind that is offered, or whose entities may still run.
    pub(crate) fn get(&self, kind: &Kind) -> Option<Arc<dyn Runner>> {
        self.offered.get(kind).cloned().or_else(|| self.withdrawn.get(kind)?.runner.clone())
    }
}

impl Declining {
    async fn give_back(&self, holding: &Holding) {
        let Holding { shared, key, row, session, epoch, .. } = holding;
        let has_loan =
            shared.state.lock().holdings.as_ref().is_some_and(|it| it.loans.end(key).is_some());
        if has_loan {
            // The previous holder keeps its loan until the shard has opened. All messages are then refused as not handled.
            let opened = Command::Opened { key: key.clone(), epoch: *epoch, actor: NO_ACTOR };
            let _ = tokio::join!(biased; holding.loan_ended(), shared.links.report(opened));
        }
        // Until the table has the withdrawal, a plain end would only bring the same grant again. A full table
        // refuses the withdrawal, so this node chooses the next holder.
        let next = shared.until(|state| {
            let table = &state.table;
            if table.has_withdrawn(*session, &self.0)
                || !state.runners.withdrawn.contains_key(&self.0)
            {
                return Some(None);
            }
            let takers: Vec<_> = (table.sessions().iter())
                .filter(|(id, _)| *id != session && table.takes(**id, row))
                .filter(|(_, it)| !shared.links.has_lost(&it.enrolment.node))
                .map(|(id, _)| *id)
                .collect();
            Some(Some(takers[usize::from(key.shard.unwrap_or(0)).checked_rem(takers.len())?]))
        });
        let Some(next) = next.await else { return };
        // After a failure, the leader avoids this node.
        let ending = Ending::Failed { at: shared.node.system().clock().now() };
        let ended = shared.links.report(Command::Ended { key: key.clone(), epoch: *epoch, ending });
        let assigned = shared.links.report(Command::Assign { key: key.clone(), session: next });
        // A refusal means that the leader was faster.
        let _ = tokio::join!(biased; ended, assigned);
    }
}

impl Runner for Declining {
    fn run<'a>(&'a self, holding: &'a Holding, _: Transfer) -> BoxFuture<'a, Outcome> {
        Box::pin(async {
            tokio::select! {
                biased;
                _ = holding.next_order() => {}
                () = self.give_back(holding) => {}
            }
            Ok(Fate::Stopped)
        })
    }

    fn messages(&self) -> TypeId {
        TypeId::of::<Self>()
    }
}

/// Returns whether a runner only gives its grant back.
pub(super) fn declines(runner: &dyn Runner) -> bool {
    runner.messages() == TypeId::of::<Declining>()
}
