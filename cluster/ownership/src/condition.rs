//! The task that reports a node's missing links and failing stores to the leader, and learns whether the node gives way.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval};
use umbel_cluster::observe::text::list;

use crate::grants::{Condition, Defect, Grants, Kind, SessionId};
use crate::holding::database::{Database, Marks};
use crate::holding::shared::{Shared, State};
use crate::offers::is_on_offer;
use crate::on_application::OnApplication;
use crate::ownership::Ownership;
use crate::probe::Safeguard;
use crate::table::packet::Packet;

/// Interval of the reports, and of the checks of each store.
const INTERVAL: Duration = Duration::from_secs(1);

/// Time without a passed check after which a store counts as failing.
const SILENCE: Duration = Duration::from_secs(2);

/// Maximum number of verdicts that wait. The leader repeats one that is dropped.
const VERDICTS_MAX: usize = 16;

/// The bit that sets the identity of a database apart from an index of the log, in [`Defect::Store`].
const IDENTITY: u64 = 1 << 63;

/// The checks of one store.
#[derive(Default)]
struct Checks {
    is_running: bool,
    /// The time at which the last check has passed, or its error.
    last: Option<Result<Instant, String>>,
}

/// Lets this node give way while only other nodes can write to the database of this identity, until the result is dropped.
#[must_use]
pub fn watch_database(
    owned: &Ownership,
    identity: u64,
    marks: Box<dyn Marks>,
) -> Arc<dyn Any + Send + Sync> {
    let shared = &owned.shared;
    let database = Arc::new(Database::new(OnApplication::new(marks, shared.runtime.clone())));
    let watched = &mut shared.state.lock().runners.watched;
    watched.retain(|(_, it)| it.strong_count() > 0);
    watched.push((identity | IDENTITY, Arc::downgrade(&database)));
    database
}

/// Reports for as long as the session lasts.
pub(crate) async fn run(shared: &Shared, session: SessionId) {
    let links = &shared.links;
    let (sender, mut verdicts) = mpsc::channel(VERDICTS_MAX);
    links.receivers.write().verdicts = Some(sender);
    let mut leaders = links.leader.subscribe();
    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // By the address of the store, which several kinds may share.
    let mut checks = BTreeMap::<usize, Checks>::new();
    let mut running = FuturesUnordered::new();
    let opened_at = Instant::now();
    let mut judged_at = opened_at;
    // A node without stores is silent until its first defect. From then on, the leader must also learn of its end.
    let mut is_silent = true;
    let mut report = |it: Condition| {
        is_silent &= it.stores.is_empty() && it.defects.is_empty();
        let leader = links.leader.borrow().clone().filter(|_| !is_silent);
        if let Some((leader, _)) = leader {
            // The next report replaces a lost one.
            let _ = links.send(&leader, Packet::Condition(it));
        }
    };
    loop {
        tokio::select! {
            biased;
            Some((address, last)) = running.next() => {
                checks.insert(address, Checks { is_running: false, last: Some(last) });
            }
            Some((judged, defects)) = verdicts.recv() => {
                if judged == session {
                    judged_at = Instant::now();
                    follow(shared, defects, &checks);
                }
            }
            Ok(()) = leaders.changed() => report(condition(shared, session, &stores(shared), &checks)),
            _ = ticks.tick() => {
                if leaders.borrow().is_none() {
                    judged_at = Instant::now();
                }
                // A verdict ends if the leader no longer confirms it.
                if judged_at.elapsed() > shared.request_timeout() {
                    follow(shared, BTreeSet::new(), &checks);
                }
                if (opened_at.elapsed() > shared.request_timeout() || !awaits_links(shared))
                    && let Some(holdings) = shared.state.lock().holdings.as_mut()
                {
                    holdings.awaits_links = false;
                }
                let stores = stores(shared);
                note_cut_off(shared, &stores, &checks);
                report(condition(shared, session, &stores, &checks));
                checks.retain(|address, _| stores.values().any(|it| it.marks.address() == *address));
                for store in stores.into_values() {
                    let address = store.marks.address();
                    if !std::mem::replace(&mut checks.entry(address).or_default().is_running, true) {
                        running.push(async move {
                            (address, store.check_writable().await.map(|()| Instant::now()))
                        });
                    }
                }
            }
        }
    }
}

/// Returns whether a new session lacks the link to an older one that offers a kind, and that the leader hears.
pub(crate) fn awaits_links(shared: &Shared) -> bool {
    let mut older: Vec<_> = {
        let state = shared.state.lock();
        let Some(holdings) = state.holdings.as_ref().filter(|it| it.awaits_links) else {
            return false;
        };
        (state.table.sessions().range(..holdings.session))
            .filter(|(_, it)| !it.is_leaving && !it.kinds.is_empty())
            .map(|(id, it)| (*id, it.enrolment.node.clone()))
            .collect()
    };
    older.retain(|(_, node)| !shared.links.has(node));
    let unheard = shared.links.status_of_leader().map(|it| it.unheard).unwrap_or_default();
    older.iter().any(|(id, _)| unheard.iter().all(|(it, _)| it != id))
}

/// Returns the stores that this node must check, as [`Defect::Store`] names them.
fn stores(shared: &Shared) -> BTreeMap<u64, Arc<Database>> {
    let state = shared.state.lock();
    let State { table, runners, .. } = &*state;
    let store = |kind: &Kind| {
        let Kind::Entities(name, _) = kind else { return None };
        let database = runners.databases.get(name.as_str())?;
        let (_, row) = table.rows().range(kind.keys()).next()?;
        // Without a second node, a check can only show a repair.
        let offers = table.sessions().values().filter(|it| it.kinds.contains(kind)).count();
        let is_checked = is_on_offer(&state, kind) && (offers > 1 || database.is_cut_off());
        is_checked.then(|| (row.created, database.clone()))
    };
    // A node that runs no kind still writes, for example its tells and its own tables.
    let watched = runners.watched.iter().filter(|_| table.sessions().len() > 1);
    let watched = watched.filter_map(|(name, database)| Some((*name, database.upgrade()?)));
    runners.offered.keys().filter_map(store).chain(watched).collect()
}

/// Records the stores for which this node gives way. That outlasts the verdict, which ends with the last other node.
fn note_cut_off(
    shared: &Shared,
    stores: &BTreeMap<u64, Arc<Database>>,
    checks: &BTreeMap<usize, Checks>,
) {
    let verdict: BTreeSet<_> = shared.state.lock().verdict().collect();
    for (kind, store) in stores {
        let has_given_way = store.is_cut_off() || verdict.contains(&Defect::Store(*kind));
        store.set_cut_off(has_given_way && !works(store, checks));
    }
}

/// Returns whether a store has just passed its check.
fn works(store: &Database, checks: &BTreeMap<usize, Checks>) -> bool {
    let last = checks.get(&store.marks.address()).and_then(|it| it.last.as_ref());
    matches!(last, Some(Ok(at)) if at.elapsed() < SILENCE)
}

fn condition(
    shared: &Shared,
    session: SessionId,
    stores: &BTreeMap<u64, Arc<Database>>,
    checks: &BTreeMap<usize, Checks>,
) -> Condition {
    let own = shared.links.own();
    let stores: BTreeMap<_, _> =
        stores.iter().map(|(kind, it)| (*kind, works(it, checks))).collect();
    let mut defects = BTreeSet::new();
    if !shared.omits(Safeguard::LinkReports) {
        defects.extend(own.unheard.iter().map(|(peer, _)| Defect::Link(*peer)));
    }
    // The checks run on the application's runtime, so a late one shows nothing about the store.
    if !own.is_late && !shared.omits(Safeguard::StoreReports) {
        let failing = stores.iter().filter(|(_, works)| !**works);
        defects.extend(failing.map(|(kind, _)| Defect::Store(*kind)));
    }
    let verdict = shared.state.lock().verdict().collect();
    Condition { session, stores, defects, verdict }
}

/// Takes over the leader's verdict.
fn follow(shared: &Shared, defects: BTreeSet<Defect>, checks: &BTreeMap<usize, Checks>) {
    let mut state = shared.state.lock();
    let Some(holdings) = state.holdings.as_mut().filter(|it| it.verdict != defects) else { return };
    holdings.verdict = defects;
    let why = state.explain_verdict();
    drop(state);
    shared.changed.send_replace(());
    if let Some(why) = why {
        let error = checks.values().find_map(|it| it.last.as_ref()?.as_ref().err());
        tracing::warn!(target: "umbel", why, error, "this node gives way: it is not ready, and hands over what it cannot serve");
    } else {
        tracing::info!(target: "umbel", "this node takes part again");
    }
}

impl State {
    /// Returns the reason why this node gives way, without the names of nodes and kinds. A probe needs no permission.
    pub(crate) fn gives_way(&self) -> Option<&'static str> {
        self.verdict().next().map(|defect| match defect {
            Defect::Link(_) => {
                "gives way, because it has no link with another node; see `umbel status`"
            }
            Defect::Store(_) => {
                "gives way, because only other nodes can write to its database; see `umbel status`"
            }
        })
    }

    /// Returns the same reason with those names.
    pub(crate) fn explain_verdict(&self) -> Option<String> {
        let (mut nodes, mut kinds) = (Vec::new(), Vec::new());
        let lacks_store = self.verdict().any(|it| matches!(it, Defect::Store(_)));
        for defect in self.verdict() {
            match defect {
                Defect::Link(peer) => nodes.push(node_of(&self.table, peer)),
                Defect::Store(created) => kinds.extend(kind_of(&self.table, created)),
            }
        }
        let link = (!nodes.is_empty()).then(|| format!("it has no link with {}", list(&nodes)));
        let store = lacks_store.then(|| match kinds.is_empty() {
            true => "only other nodes can write to its database".to_owned(),
            false => format!("only other nodes can write to the database of {}", list(&kinds)),
        });
        link.into_iter().chain(store).reduce(|link, store| format!("{link}, and {store}"))
    }
}

fn node_of(table: &Grants, session: SessionId) -> &str {
    table.sessions().get(&session).map_or("a node", |it| it.enrolment.node.name.as_str())
}

fn kind_of(table: &Grants, created: u64) -> Option<&str> {
    let first = table.rows().iter().find(|(_, row)| row.created == created);
    first.map(|(key, _)| key.name.as_str())
}
