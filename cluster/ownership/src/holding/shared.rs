//! The state that all parts of a node's ownership share.

use std::any::{Any, TypeId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use umbel_actors::__private::owned::Locator;
use umbel_cluster::Node;
use umbel_cluster::protocol::NodeName;

use crate::grants::{
    Changed, Command, Defect, Grants, Key, Kind, Name, Refusal, SessionId, Setting, Signature,
};
use crate::holding::database::Database;
use crate::holding::jobs::Jobs;
use crate::holding::routes::{Routes, Stage, Target, View};
use crate::holding::set::Holdings;
use crate::holding::withdrawn::Withdrawn;
use crate::holding::{AnyFamily, Runner};
use crate::probe::{Probe, Safeguard};
use crate::table::client::Client;
use crate::table::links::Links;
use crate::table::packet::Request;
use crate::table::roster::Outage;

/// The state that all parts of a node's ownership share.
pub(crate) struct Shared {
    pub(crate) node: Node,
    pub(crate) lease: Duration,
    pub(crate) freeze_max: Duration,
    /// The time for which an actor or a shard that moves may keep its senders waiting.
    pub(crate) move_within: Duration,
    /// True if the user has set that time, so that a leave does not extend it.
    pub(crate) is_move_within_set: bool,
    /// True if the moves may use most of a leave's deadline.
    pub(crate) has_long_leave: bool,
    /// True if no node that could link with this one was running at its start.
    pub(crate) starts_alone: bool,
    /// The nodes that form the quorum. Empty on a development node, and with a shared log.
    pub(crate) first_voters: BTreeSet<NodeName>,
    /// The database that takes the place of voters.
    pub(crate) log: Option<Client>,
    pub(crate) runtime: Handle,
    pub(crate) links: Arc<Links>,
    /// Set when this node has yielded to another quorum.
    pub(crate) defeat: OnceLock<Defeat>,
    pub(crate) state: Mutex<State>,
    /// The same channel as [`Links::changed`].
    pub(crate) changed: watch::Sender<()>,
    pub(crate) probe: Option<Box<dyn Probe>>,
}

/// The finding that another group of voters outranks this node's.
pub(crate) struct Defeat {
    /// The leader of the other group.
    pub(crate) leader: NodeName,
    pub(crate) is_own_younger: bool,
    /// True if the node's disk has the table of the outranked group.
    pub(crate) is_on_disk: bool,
}

/// The copy of the table, and everything that follows it.
#[derive(Default)]
pub(crate) struct State {
    pub(crate) table: Grants,
    /// Present while this node has a session.
    pub(crate) holdings: Option<Holdings>,
    pub(crate) routes: Routes,
    pub(crate) runners: Runners,
    /// The back-pressure of each type of entities, which all its handles share. Only entities know its type.
    pub(crate) gates: BTreeMap<Name, Arc<dyn Any + Send + Sync>>,
    pub(crate) families: Families,
    /// The actors whose moves have lost work, for the report of a leave.
    pub(crate) overdue: Vec<(Key, String)>,
    /// True if the end of a session has killed actors, for the same report.
    pub(crate) has_killed: bool,
    /// Cancelled when a leave has no more time for its hand-over.
    pub(crate) out_of_time: CancellationToken,
    /// The time until which a leave lets actors and entities finish their work.
    pub(crate) leave_until: Option<Instant>,
    /// The later time until which it lets jobs finish.
    pub(crate) jobs_until: Option<Instant>,
    /// True once a shard has waited for its jobs beyond `leave_until`.
    pub(crate) has_long_jobs: bool,
    /// True once a leave has waited for a busy sender until `leave_until`. Its further moves need the rest of the time.
    pub(crate) skips_busy_senders: bool,
    /// True if asks have moved with the queue of an entity. Their answers pass through this node.
    pub(crate) has_moved_asks: bool,
    /// Cancelled when the first offer is [revised](Runners::revised).
    pub(crate) first_revision: CancellationToken,
}

/// The families that a node has used: by name, by the type of the messages, and by whether the
/// node runs the entities.
pub(crate) type Families = BTreeMap<(Name, TypeId, bool), AnyFamily>;

/// The actors that this node can run.
#[derive(Default)]
pub(crate) struct Runners {
    pub(crate) offered: BTreeMap<Kind, Arc<dyn Runner>>,
    /// The kinds for which this node wants no grants. One that is also offered waits for the checks of that offer.
    pub(crate) withdrawn: BTreeMap<Kind, Withdrawn>,
    /// The kinds that were ever withdrawn, or given another constructor.
    pub(crate) revised: BTreeSet<Kind>,
    /// The types of the offered kinds.
    pub(crate) signatures: BTreeMap<Kind, Signature>,
    /// The databases that all nodes with a kind must share, by the name of the kind.
    pub(crate) databases: BTreeMap<String, Arc<Database>>,
    /// The databases that this node uses whatever it runs, each with its name in a defect.
    pub(crate) watched: Vec<(u64, Weak<Database>)>,
    /// The work that entities stand for, by their name.
    pub(crate) jobs: BTreeMap<String, Arc<dyn Jobs>>,
    /// The actors of the claims in progress, by their tokens.
    pub(crate) claimed: BTreeMap<u64, Arc<dyn Runner>>,
}

impl State {
    pub(crate) fn session(&self) -> Option<SessionId> {
        self.holdings.as_ref().map(|holdings| holdings.session)
    }

    /// Returns the session, unless this node is frozen.
    pub(crate) fn lease(&self) -> Option<SessionId> {
        self.holdings.as_ref().filter(|it| it.has_lease()).map(|it| it.session)
    }

    /// Returns the defects for which this node gives way.
    pub(crate) fn verdict(&self) -> impl Iterator<Item = Defect> {
        self.holdings.iter().flat_map(|it| &it.verdict).copied()
    }

    /// Records that the offer of a kind has changed. The caller notifies [`Shared::changed`].
    pub(crate) fn revise(&mut self, kind: &Kind) {
        self.runners.revised.insert(kind.clone());
        self.first_revision.cancel();
    }

    /// Kills everything that runs under the session.
    pub(crate) fn drop_holdings(&mut self) {
        if self.holdings.take().is_some_and(|it| it.unfinished().next().is_some()) {
            self.has_killed = true;
        }
    }

    /// Returns whether the table shows that a session must not go on. A recovery may have lost its expiry.
    pub(crate) fn has_ended(&self, session: SessionId) -> bool {
        let table = &self.table;
        table.index() >= session.0
            && (!table.sessions().contains_key(&session) || session.0 < table.settings().floor)
    }
}

impl Shared {
    /// Extends a deadline that follows from a default, if this node leaves and has more time.
    pub(crate) fn extend(&self, deadline: Instant) -> Instant {
        self.state.lock().leave_until.map_or(deadline, |until| until.max(deadline))
    }

    /// Returns whether the voters are temporary.
    pub(crate) fn is_dev(&self) -> bool {
        self.first_voters.is_empty() && self.log.is_none()
    }

    /// Returns the reason why this node reaches no leader, or `None` if it reaches one.
    pub(crate) fn outage(&self) -> Option<Outage> {
        if let Some(why) = self.log.as_ref().and_then(Client::refusal) {
            return Some(Outage::OtherLog(why));
        }
        if let Some(defeat) = self.defeat.get() {
            return Some(Outage::Yielded(defeat.leader.clone()));
        }
        let outage = self.links.outage(&self.first_voters)?;
        Some(self.log.as_ref().map_or(outage, Client::outage))
    }

    /// Returns the time for which a caller waits. It is enough for an election and an expiry.
    pub(crate) fn request_timeout(&self) -> Duration {
        self.lease + Duration::from_secs(6)
    }

    /// Returns whether a simulation has planted the lack of a safeguard.
    pub(crate) fn omits(&self, safeguard: Safeguard) -> bool {
        cfg!(feature = "mutants") && self.probe.as_ref().is_some_and(|probe| probe.omits(safeguard))
    }

    /// Shows the state of this node's voter to the probe, if there are both.
    pub(crate) fn probe_voter(&self) {
        if let Some(probe) = &self.probe
            && let Some(voter) = self.links.receivers.read().voter.upgrade()
        {
            probe.voter(voter.progress());
        }
    }

    pub(crate) fn index(&self) -> u64 {
        self.state.lock().table.index()
    }

    /// Changes the state, and makes routes and actors agree with the affected rows.
    pub(crate) fn update(self: &Arc<Self>, change: impl FnOnce(&mut State) -> Changed) {
        let mut state = self.state.lock();
        let changed = change(&mut state);
        if changed == Changed::AnyRow && state.session().is_some_and(|it| state.has_ended(it)) {
            state.drop_holdings();
        }
        let State { table, holdings, routes, runners, .. } = &mut *state;
        let mut keys = BTreeSet::new();
        match changed {
            Changed::NoRow => {}
            Changed::Row(key) => keys.extend([key]),
            Changed::AnyRow => {
                let held = holdings.iter().flat_map(Holdings::keys);
                keys.extend(table.rows().keys().chain(routes.keys()).chain(held).cloned());
            }
        }
        for key in keys {
            let view = View { shared: self, table, holdings: holdings.as_ref() };
            let left = routes.follow(&view, &key);
            if let Some(holdings) = holdings {
                holdings.mark(self, table, &key, left);
                holdings.follow(self, table, &key, runners);
            }
        }
        drop(state);
        self.changed.send_replace(());
    }

    /// Takes the next step by which a node that leaves stops sending.
    pub(crate) fn close_routes(&self, stage: Stage) {
        let State { table, holdings, routes, .. } = &mut *self.state.lock();
        routes.stage = stage;
        let view = View { shared: self, table, holdings: holdings.as_ref() };
        routes.keys().for_each(|key| drop(routes.follow(&view, key)));
    }

    /// Waits until `check` returns a value. It runs after each change of the table, the session, the links or a status.
    ///
    /// The source of any other change that it depends on must notify `changed`.
    pub(crate) async fn until<R>(&self, mut check: impl FnMut(&State) -> Option<R>) -> R {
        let mut changed = self.changed.subscribe();
        loop {
            if let Some(value) = check(&self.state.lock()) {
                return value;
            }
            // This holds a sender, so the wait cannot fail.
            let _ = changed.changed().await;
        }
    }

    /// Waits until the copy of the table has the command with this index.
    pub(crate) async fn catch_up(&self, index: u64) {
        self.until(|state| (state.table.index() >= index).then_some(())).await;
    }

    /// Waits until the copy of the table has all commands that were committed before this call.
    pub(crate) async fn refresh(&self) -> Result<(), Refusal> {
        self.catch_up(self.links.retry(|| Request::Index).await?).await;
        Ok(())
    }

    /// Changes a setting, and returns when the copy of the table has it. The caller limits the time.
    pub(crate) async fn set(&self, setting: Setting) -> Result<(), Refusal> {
        self.refresh().await?;
        let is_set = self.state.lock().table.settings().has(&setting);
        if !is_set {
            self.catch_up(self.links.decide(Command::Set(setting)).await?).await;
        }
        Ok(())
    }

    /// Returns the locator of any row with this key. One existed at the index `since`.
    pub(crate) fn locator(&self, key: Key, since: u64) -> Arc<Locator> {
        self.route(Target { key, created: None }, since)
    }

    /// Returns the locator of a target that existed at the index `since`.
    pub(crate) fn route(&self, target: Target, since: u64) -> Arc<Locator> {
        let State { table, holdings, routes, .. } = &mut *self.state.lock();
        routes.get(&View { shared: self, table, holdings: holdings.as_ref() }, target, since)
    }
}
