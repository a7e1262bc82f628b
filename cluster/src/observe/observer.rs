//! The observer: its state, its task, and the changes that its node reports to it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use umbel_actors::System;

use crate::observe::actors::{KindRates, Pass};
use crate::observe::change::Director;
use crate::observe::collect::Round;
use crate::observe::events::Events;
use crate::observe::exchange::Exchange;
use crate::observe::history::History;
use crate::observe::links::Contacts;
use crate::observe::observed::{NodeFacts, ObservedNode};
use crate::observe::options::Observe;
use crate::observe::ownership::{ObservedOwnership, Tracker};
use crate::observe::sample::Sampler;
use crate::observe::schema::{Finding, Letter, Severity, Time};
use crate::observe::streak::{Held, Streak};
use crate::observe::text::millis;
use crate::observe::trees::Failures;
use crate::protocol::{
    EntryKey, Health, LinkEnd, MemberEvent, MemberState, NodeId, NodeName, Profile, RegistryEvent,
    ReplicaEventKind,
};

/// Number of unhealthy instances that are remembered for findings.
const UNHEALTHY_MAX: usize = 1024;

/// The part of a node that answers operators. `Node::observer` returns it.
pub struct Observer {
    pub(crate) node: Box<dyn ObservedNode>,
    pub(crate) system: System,
    pub(crate) me: String,
    pub(crate) cluster: String,
    pub(crate) profile: Profile,
    pub(crate) quiet_after: Duration,
    pub(crate) options: Observe,
    /// The processor time of the observer since the last sample.
    pub(crate) cost_ns: AtomicU64,
    started: Instant,
    socket: Mutex<Option<PathBuf>>,
    /// The node reports changes while it holds its own locks. So never call the node with this one.
    pub(crate) state: Mutex<State>,
    pub(crate) search: tokio::sync::Mutex<(String, Pass)>,
    pub(crate) round: Mutex<Option<Arc<Round>>>,
    pub(crate) exchange: Exchange,
    pub(crate) director: OnceLock<Arc<dyn Director>>,
}

pub(crate) struct State {
    pub(crate) events: Events,
    pub(crate) history: History,
    pub(crate) contacts: Contacts,
    pub(crate) failures: Failures,
    pub(crate) pass: Arc<Pass>,
    pub(crate) kind_rates: KindRates,
    pub(crate) actor_findings: Held,
    pub(crate) findings: Vec<Finding>,
    pub(crate) unhealthy: BTreeSet<EntryKey>,
    /// The rows of dead letters, by receiver, type and reason.
    pub(crate) letters: Vec<(Letter, Streak)>,
    /// The rate of all nodes, by the second of this node's uptime.
    pub(crate) cluster_rates: BTreeMap<u64, u64>,
    pub(crate) ownership: Option<Weak<dyn ObservedOwnership>>,
    pub(crate) tracker: Tracker,
    pub(crate) asked_at: Option<Instant>,
    pub(crate) is_asked_to_leave: bool,
    suspects: BTreeSet<NodeId>,
}

/// Removes the socket when the observer's task ends or is dropped.
struct Running(Arc<Observer>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.remove_socket();
    }
}

impl Observer {
    /// Returns the path of the socket, if there is one.
    #[must_use]
    pub fn socket(&self) -> Option<PathBuf> {
        self.socket.lock().clone()
    }

    /// Records an event of the application, of the kind `note`. `text` continues a sentence that
    /// begins with `subject`.
    pub fn note(&self, severity: Severity, subject: &str, text: &str) {
        self.record(("note", severity), [subject, text, ""]);
    }

    /// Returns whether an operator has asked this node to leave.
    #[must_use]
    pub fn is_asked_to_leave(&self) -> bool {
        self.state.lock().is_asked_to_leave
    }

    pub(crate) fn record(&self, kind: (&'static str, Severity), words: [&str; 3]) {
        self.state.lock().events.push(self.now(), kind, words);
    }

    pub(crate) fn now(&self) -> Time {
        Time::of(&**self.system.clock())
    }

    pub(crate) fn uptime_ms(&self) -> u64 {
        millis(self.started.elapsed())
    }

    /// Opens the socket, and returns the work of serving it. A node runs on if that fails.
    fn listen(
        self: &Arc<Self>,
        defaults: fn() -> Vec<PathBuf>,
    ) -> impl Future<Output = ()> + use<> {
        #[cfg(unix)]
        let serving = (!self.options.is_without_socket).then(|| {
            let directories = self.options.directory.clone().map_or_else(defaults, |it| vec![it]);
            let (listener, path) = crate::observe::socket::open(&directories)?;
            *self.socket.lock() = Some(path);
            Some(crate::observe::socket::serve(listener, self.clone()))
        });
        #[cfg(not(unix))]
        let _ = defaults;
        async move {
            #[cfg(unix)]
            if let Some(Some(serving)) = serving {
                serving.await;
            }
        }
    }
}

/// The methods that only the node calls.
impl Observer {
    /// Starts an observer that runs until the node ends.
    pub(crate) fn start(
        node: Box<dyn ObservedNode>,
        facts: NodeFacts,
        options: Observe,
    ) -> Weak<Self> {
        if options.is_off {
            return Weak::new();
        }
        let NodeFacts { system, identity, profile, peers, directories, end } = facts;
        let (exchange, questions) = Exchange::new();
        let state = State {
            events: Events::new(identity.node.as_str(), Time::of(&**system.clock())),
            history: History::default(),
            contacts: Contacts::default(),
            failures: Failures::default(),
            pass: Pass::none().into(),
            kind_rates: KindRates::default(),
            actor_findings: Held::default(),
            findings: Vec::new(),
            unhealthy: BTreeSet::new(),
            letters: Vec::new(),
            cluster_rates: BTreeMap::new(),
            ownership: None,
            tracker: Tracker::default(),
            asked_at: None,
            is_asked_to_leave: false,
            suspects: BTreeSet::new(),
        };
        let observer = Arc::new(Self {
            node,
            system,
            me: identity.node.to_string(),
            cluster: identity.cluster.to_string(),
            profile,
            quiet_after: peers.quiet_after(),
            options,
            cost_ns: AtomicU64::new(0),
            started: Instant::now(),
            socket: Mutex::default(),
            state: Mutex::new(state),
            search: (String::new(), Pass::none()).into(),
            round: Mutex::default(),
            exchange,
            director: OnceLock::new(),
        });
        observer.record(("member", Severity::Normal), [&observer.me, "started", ""]);
        let (serving, sampler) = (observer.listen(directories), Sampler::new(observer.clone()));
        let running = Running(observer.clone());
        tokio::spawn(observer.task(Box::pin(async move {
            let work = futures_util::future::join3(
                sampler.run(),
                running.0.answer_peers(questions),
                serving,
            );
            tokio::select! {
                biased;
                _ = end => {}
                _ = work => {}
            }
        })));
        Arc::downgrade(&observer)
    }

    /// Removes the socket's file. A process may exit before the observer's task has ended.
    pub(crate) fn remove_socket(&self) {
        if let Some(path) = self.socket.lock().take() {
            let _ = std::fs::remove_file(path);
        }
    }

    /// Records a change of the membership. `accuser` is the node that claims that the member is
    /// suspect or down.
    pub(crate) fn member_changed(&self, event: &MemberEvent, accuser: Option<&NodeName>) {
        let (node, state) = (&event.member.node, &mut *self.state.lock());
        let was_suspect = state.suspects.remove(node);
        // This node may be the one that is cut off, so it speaks only for itself.
        let claim = accuser.map(|accuser| match accuser.as_str() == self.me {
            true => format!("{accuser} does not hear it"),
            false => format!("{accuser} reported that to {}", self.me),
        });
        let (severity, text, reason) = match event.state {
            MemberState::Joining => return,
            MemberState::Alive if was_suspect => (Severity::Normal, "is heard again", ""),
            MemberState::Alive => (Severity::Normal, "joined", ""),
            MemberState::Suspect => {
                state.suspects.retain(|other| other.name != node.name);
                state.suspects.insert(node.clone());
                (Severity::Warning, "is suspect", claim.as_deref().unwrap_or_default())
            }
            MemberState::Down => (
                Severity::Critical,
                "is down",
                claim.as_deref().unwrap_or("a later incarnation has replaced it"),
            ),
            MemberState::Left => (Severity::Normal, "left the cluster", ""),
        };
        state.events.push(self.now(), ("member", severity), [node.name.as_str(), text, reason]);
    }

    /// Records that this node continues as a new incarnation, because of a claim of `accuser`.
    pub(crate) fn renewed(&self, accuser: Option<&NodeName>) {
        let reason = accuser.map(|it| format!("{it} took it for down")).unwrap_or_default();
        // Other nodes collect events of this kind, but not those on members.
        self.record(("link", Severity::Critical), [&self.me, "began a new incarnation", &reason]);
    }

    /// Records the end of a link.
    pub(crate) fn link_ended(&self, peer: &NodeId, why: &LinkEnd) {
        self.exchange.link_ended(peer);
        self.state.lock().contacts.ended(peer, why);
        if !matches!(why, LinkEnd::Goodbye | LinkEnd::Leaving | LinkEnd::Replaced { .. }) {
            let text = format!("lost its link with {}", peer.name);
            self.record(("link", Severity::Warning), [&self.me, &text, &why.to_string()]);
        }
    }

    /// Records a change of one of this node's registrations.
    pub(crate) fn registry_changed(&self, event: &RegistryEvent) {
        let (severity, text) = match &event.kind {
            ReplicaEventKind::Added { .. } => (Severity::Normal, "was registered"),
            ReplicaEventKind::Removed { .. } => (Severity::Normal, "was unregistered"),
            ReplicaEventKind::Changed { value, was } => match value.health() {
                health if health == was.health() => return,
                Health::Unhealthy => (Severity::Warning, "fails its health checks"),
                Health::Healthy => (Severity::Normal, "is healthy"),
                Health::Starting => (Severity::Normal, "is starting"),
                Health::Draining => (Severity::Normal, "is draining"),
            },
        };
        let mut state = self.state.lock();
        state.unhealthy.remove(&event.key);
        if severity == Severity::Warning && state.unhealthy.len() < UNHEALTHY_MAX {
            state.unhealthy.insert(event.key.clone());
        }
        state.events.push(self.now(), ("registry", severity), [event.key.name.as_str(), text, ""]);
    }
}

impl fmt::Debug for Observer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Observer").field("node", &self.me).finish_non_exhaustive()
    }
}
