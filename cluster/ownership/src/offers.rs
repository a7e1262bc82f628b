//! The changes of a node's offers within one session. `docs/internals/withdrawals.md` has the argument.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use umbel_actors::__private::task;
use umbel_actors::ShutdownReport;

use crate::clean_up::on_drop;
use crate::grants::{Command, Grants, Key, Kind, OfferChange, Row, SessionId};
use crate::holding::jobs::CANCELLED;
use crate::holding::report;
use crate::holding::shared::{Shared, State};
use crate::holding::withdrawn::Withdrawn;

/// Interval at which a wait looks for the end of tasks, which notifies nothing.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Pause after a command that was refused.
const REFUSAL_PAUSE: Duration = Duration::from_millis(500);

/// Time after the deadline in which cancelled jobs must end.
const CANCEL_WITHIN: Duration = Duration::from_millis(200);

/// Time for the next holders to read the states that have moved.
const OPEN_WITHIN: Duration = Duration::from_secs(2);

const LATE: &str = "it was not handed over in time, and may run on this node until it is";

/// Withdraws the offer of a kind, and waits until its rows have moved or stopped. Returns the losses.
///
/// The withdrawal goes on after `until`, and if the future is dropped.
pub(crate) async fn withdraw(shared: &Shared, kind: &Kind, until: Instant) -> Vec<String> {
    let name = kind.name();
    let is_entities = matches!(kind, Kind::Entities(..));
    let jobs = shared.jobs(name).filter(|_| is_entities);
    let has_states = is_entities && jobs.is_none();
    let _forget = on_drop(|| {
        if jobs.is_some() {
            forget_jobs(shared, kind);
        }
    });
    let (runner, _earlier) = {
        let mut state = shared.state.lock();
        let Some(runner) = state.runners.offered.remove(kind) else { return Vec::new() };
        state.runners.signatures.remove(kind);
        let withdrawn = Withdrawn { runner: has_states.then(|| runner.clone()) };
        take_overdue(&mut state, kind);
        state.revise(kind);
        (runner, state.runners.withdrawn.insert(kind.clone(), withdrawn))
    };
    let before = runner.census().unwrap_or_default().totals;
    let lost_elsewhere = || shared.links.losses.lock().get(name).copied().unwrap_or(0);
    let known = lost_elsewhere();
    let ran_in = Some(shared.state.lock()).filter(|it| runs(it, kind)).and_then(|it| it.session());
    shared.changed.send_replace(());
    let ended = poll(shared, |state| (!is_used(state, kind)).then_some(()));
    let mut causes = Vec::new();
    if timeout_at(until, ended).await.is_err() {
        causes.push(LATE);
    }
    if let (Some(jobs), Kind::Entities(_, shards)) = (&jobs, kind) {
        let released = join_all((0..*shards).map(|shard| jobs.release(shard, until)));
        if !timeout(CANCEL_WITHIN, released).await.is_ok_and(|it| !it.contains(&false)) {
            causes.push(CANCELLED);
        }
    }
    if ran_in.is_some() && ran_in != shared.state.lock().session() {
        causes.push("it was killed with the lease of this node");
    }
    if has_states && ran_in.is_some() {
        // A holder reports the states that it cannot read before it opens their row.
        let opened = shared.until(|it| (!is_opening(&it.table, kind)).then_some(()));
        let _ = timeout_at(until.min(Instant::now() + OPEN_WITHIN), opened).await;
    }
    let now = runner.census().unwrap_or_default().totals;
    let mut report = ShutdownReport::default();
    report::add_losses(&mut report, name, before, now, lost_elsewhere() - known);
    let mut losses = take_overdue(&mut shared.state.lock(), kind);
    losses.append(&mut report.failed);
    if report.lost_messages > 0 {
        losses.push(format!("{name} ({} messages were not handled)", report.lost_messages));
    }
    losses.extend(causes.into_iter().map(|why| format!("{name} ({why})")));
    release_runner(shared, &mut shared.state.lock(), kind);
    losses
}

/// Ends the withdrawal of a kind that this node has offered again, and waits until the table shows that.
pub(crate) async fn resume(shared: &Shared, session: SessionId, kind: &Kind) {
    let _ended = {
        let runners = &mut shared.state.lock().runners;
        if !runners.revised.contains(kind) || !runners.offered.contains_key(kind) {
            return;
        }
        runners.withdrawn.remove(kind)
    };
    shared.changed.send_replace(());
    shared.until(|it| (!it.table.has_withdrawn(session, kind)).then_some(())).await;
}

/// Makes the table and the holdings agree with the revised offers, for ever. This also undoes a command that arrives late.
pub(crate) async fn reconcile(shared: &Shared, session: SessionId) {
    let first_revision = shared.state.lock().first_revision.clone();
    first_revision.cancelled().await;
    let mut changed = shared.changed.subscribe();
    loop {
        let commands: Vec<_> = {
            let state = &mut *shared.state.lock();
            let kinds = state.runners.revised.clone();
            kinds.iter().filter_map(|kind| step(shared, state, session, kind)).collect()
        };
        if commands.is_empty() {
            // `shared` holds a sender, so the wait cannot fail.
            let _ = changed.changed().await;
        }
        for decided in join_all(commands.into_iter().map(|it| shared.links.report(it))).await {
            match decided {
                Ok(index) => shared.catch_up(index).await,
                Err(_) => sleep(REFUSAL_PAUSE).await,
            }
        }
    }
}

/// Waits until `check` returns a value, also if the cause is the end of a task.
pub(crate) async fn poll<R>(shared: &Shared, check: impl Fn(&State) -> Option<R>) -> R {
    loop {
        if let Ok(value) = timeout(POLL_INTERVAL, shared.until(&check)).await {
            return value;
        }
    }
}

/// Returns whether actors of a withdrawn kind still run on this node, or are about to.
pub(crate) fn is_used(state: &State, kind: &Kind) -> bool {
    runs(state, kind) || !is_complete(state, kind)
}

fn runs(state: &State, kind: &Kind) -> bool {
    state.holdings.as_ref().is_some_and(|it| it.runs(kind))
}

/// Stops the actors of a kind that cannot move, and returns the command that it needs next.
fn step(shared: &Shared, state: &mut State, session: SessionId, kind: &Kind) -> Option<Command> {
    if !state.runners.withdrawn.contains_key(kind) {
        let resume = OfferChange::Resume { session, kind };
        return resume.command_for(&state.table).or_else(|| restart(state, kind));
    }
    if is_on_offer(state, kind) {
        return OfferChange::Withdraw { session, kind }.command_for(&state.table);
    }
    if !has_taker(&state.table, kind) {
        state.holdings.as_ref()?.stop(kind);
    }
    release_runner(shared, state, kind);
    None
}

/// Returns the move of a singleton to its own node, if it runs with a replaced constructor. Senders wait as in any move.
fn restart(state: &State, kind: &Kind) -> Option<Command> {
    let Kind::Singleton(_) = kind else { return None };
    let (key, row) = rows(&state.table, kind).next()?;
    let grant = row.grant.filter(|it| it.actor.is_some() && it.moving.is_none())?;
    let running = state.holdings.as_ref()?.runner(key)?;
    let is_due = !running.ptr_eq(&Arc::downgrade(state.runners.offered.get(kind)?))
        && state.table.takes(grant.session, row);
    is_due.then(|| Command::Move { key: key.clone(), epoch: grant.epoch, to: grant.session })
}

/// Drops the resources of withdrawn entities once no shard can come.
fn release_runner(shared: &Shared, state: &mut State, kind: &Kind) {
    let is_kept = state.runners.withdrawn.get(kind).is_some_and(|it| it.runner.is_some());
    if is_kept && !is_used(state, kind) {
        let withdrawn = state.runners.withdrawn.insert(kind.clone(), Withdrawn { runner: None });
        // This runs the user's code, which must hold neither the lock nor the control thread.
        task::spawn_on(&shared.runtime, Box::pin(async move { drop(withdrawn) }));
    }
}

/// Stops the remaining shards of a kind whose jobs end now, so that a later declaration starts anew.
fn forget_jobs(shared: &Shared, kind: &Kind) {
    let mut state = shared.state.lock();
    if let Some(holdings) = &state.holdings {
        holdings.stop(kind);
    }
    let _jobs = state.runners.jobs.remove(kind.name().as_str());
    let _database = state.runners.databases.remove(kind.name().as_str());
    drop(state);
}

/// Returns whether the table has the withdrawal, and no row of the kind at this node or on its way here.
fn is_complete(state: &State, kind: &Kind) -> bool {
    let Some(session) = state.session() else { return true };
    let mut grants = rows(&state.table, kind).filter_map(|(_, row)| row.grant);
    !is_on_offer(state, kind)
        && grants.all(|it| it.session != session && it.destination() != session)
}

/// Returns whether the table shows this node's session as one that offers a kind.
pub(crate) fn is_on_offer(state: &State, kind: &Kind) -> bool {
    state.session().is_some_and(|id| {
        state.table.sessions().get(&id).is_some_and(|it| it.kinds.contains(kind))
            && !state.table.has_withdrawn(id, kind)
    })
}

fn is_opening(table: &Grants, kind: &Kind) -> bool {
    let mut grants = rows(table, kind).filter_map(|(_, row)| row.grant);
    grants.any(|it| it.follows.is_some() && it.actor.is_none())
}

fn has_taker(table: &Grants, kind: &Kind) -> bool {
    rows(table, kind).next().is_some_and(|(_, row)| table.is_offered(row))
}

fn rows<'a>(table: &'a Grants, kind: &'a Kind) -> impl Iterator<Item = (&'a Key, &'a Row)> {
    table.rows().range(kind.keys()).filter(move |(_, row)| row.kind() == Some(kind))
}

/// Removes the losses that moves of a kind have reported, and returns them.
fn take_overdue(state: &mut State, kind: &Kind) -> Vec<String> {
    let keys = kind.keys();
    state.overdue.extract_if(.., |(key, _)| keys.contains(key)).map(|(_, loss)| loss).collect()
}
