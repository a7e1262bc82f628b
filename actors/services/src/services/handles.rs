//! The cached instances of called services.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use umbel_actors::__private::task;
use umbel_actors::{Address, System};

use super::options::ServiceOptions;
use super::standing::Standing;
use crate::directory::{Directory, Follow, Instance};
use crate::message::ServiceMessage;
use crate::policy::Candidate;

/// Maximum number of calls to a service that are hedged by default at the same time. It bounds the
/// load that a caller adds when all instances are slow.
const HEDGES_MAX: usize = 4;

/// The instances of one service, kept up to date while the service is called.
pub(crate) struct FollowedService {
    state: Mutex<State>,
    /// Permits for [`HEDGES_MAX`] calls.
    pub(super) hedges: Arc<Semaphore>,
}

struct State {
    follow: Box<dyn Follow>,
    listed: Arc<[Instance]>,
    targets: Vec<Target>,
    turn: u64,
    used: Instant,
}

struct Target {
    instance: Instance,
    standing: Arc<Standing>,
}

/// An instance that was chosen for a call. The call counts as in flight until this value is
/// dropped.
pub(crate) struct Picked {
    pub(crate) address: Address<ServiceMessage>,
    /// True if the call could have gone to another instance.
    pub(super) has_alternative: bool,
    pub(super) standing: Arc<Standing>,
}

impl Drop for Picked {
    fn drop(&mut self) {
        self.standing.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The requirements for an instance to call.
#[derive(Clone, Copy)]
pub(crate) struct PickCriteria<'a> {
    pub(crate) options: &'a ServiceOptions,
    pub(crate) key: Option<&'a [u8]>,
    /// Instances that have just failed; others are preferred.
    pub(crate) avoid: &'a [Address<ServiceMessage>],
}

impl FollowedService {
    fn new(follow: Box<dyn Follow>) -> Self {
        let (listed, targets): (Arc<[Instance]>, _) = (Arc::new([]), Vec::new());
        let state = State { follow, listed, targets, turn: 0, used: Instant::now() };
        Self { state: Mutex::new(state), hedges: Arc::new(Semaphore::new(HEDGES_MAX)) }
    }

    pub(crate) fn pick(
        &self,
        system: &System,
        now: Instant,
        criteria: PickCriteria<'_>,
    ) -> Option<Picked> {
        let mut state = self.state.lock();
        state.used = now;
        state.refresh();
        let turn = state.turn;
        let candidate = |target: &Target| Candidate {
            place: target.instance.place,
            is_here: target.instance.node.is_none(),
            in_flight: target.standing.in_flight.load(Ordering::Relaxed),
            is_silent: target.standing.is_silent(now),
            is_avoided: criteria.avoid.contains(&target.instance.address),
        };
        let among: Vec<_> = state.targets.iter().map(candidate).collect();
        let ServiceOptions { policy, placement, .. } = criteria.options;
        let picked = policy.pick(*placement, &among, criteria.key, turn, || system.random())?;
        state.turn = turn.wrapping_add(1);
        let Target { instance, standing } = &state.targets[picked];
        standing.in_flight.fetch_add(1, Ordering::Relaxed);
        let has_alternative = among.iter().filter(|one| placement.allows(one)).count() > 1;
        Some(Picked {
            address: instance.address.clone(),
            has_alternative,
            standing: standing.clone(),
        })
    }

    pub(crate) fn instances(&self) -> Vec<Instance> {
        let mut state = self.state.lock();
        state.refresh();
        state.listed.to_vec()
    }

    fn used(&self) -> Instant {
        self.state.lock().used
    }
}

impl State {
    fn refresh(&mut self) {
        let listed = self.follow.instances();
        if Arc::ptr_eq(&listed, &self.listed) {
            return;
        }
        let mut before = std::mem::take(&mut self.targets);
        let target = |instance: &Instance| {
            let known = before.iter().position(|one| one.instance.address == instance.address);
            let standing = known.map(|index| before.swap_remove(index).standing);
            Target { instance: instance.clone(), standing: standing.unwrap_or_default() }
        };
        self.targets = listed.iter().map(target).collect();
        self.listed = listed;
    }
}

/// The instances of the called services: those of at most `max` services, each until it has not
/// been called for a while.
pub(crate) struct Handles {
    directory: Arc<dyn Directory>,
    followed: Mutex<BTreeMap<Arc<str>, Arc<FollowedService>>>,
    max: usize,
    /// The task that drops idle services.
    sweep: OnceLock<AbortOnDropHandle<()>>,
}

impl Handles {
    /// Creates an empty cache, and starts a task that drops services that were not called for
    /// `idle`. The task ends with the cache or with the system.
    pub(crate) fn new(
        system: &System,
        directory: Arc<dyn Directory>,
        max: usize,
        idle: Duration,
    ) -> Arc<Self> {
        let (followed, sweep) = (Mutex::default(), OnceLock::new());
        let handles = Arc::new(Self { directory, followed, max: max.max(1), sweep });
        let task =
            task::spawn(Box::pin(sweep_idle(Arc::downgrade(&handles), system.clone(), idle)));
        let _ = handles.sweep.set(AbortOnDropHandle::new(task));
        handles
    }

    pub(crate) fn directory(&self) -> &Arc<dyn Directory> {
        &self.directory
    }

    pub(crate) fn of(&self, service: &Arc<str>) -> Arc<FollowedService> {
        let mut followed = self.followed.lock();
        if let Some(known) = followed.get(service) {
            return known.clone();
        }
        let mut removed = None;
        if followed.len() >= self.max {
            let longest = followed.iter().min_by_key(|(_, followed)| followed.used());
            let longest = longest.map(|(service, _)| service.clone());
            removed = longest.and_then(|service| followed.remove(&service));
        }
        let new = Arc::new(FollowedService::new(self.directory.follow(service)));
        followed.insert(service.clone(), new.clone());
        drop(followed);
        drop(removed);
        new
    }

    /// Waits for at most `within` until an instance is available, and chooses it.
    pub(crate) async fn wait(
        &self,
        system: &System,
        service: &Arc<str>,
        within: Duration,
        criteria: PickCriteria<'_>,
    ) -> Option<Picked> {
        let waiting = async {
            // Check again after subscribing, so that an instance that was added in between is not
            // missed.
            let mut follow = self.directory.follow(service);
            loop {
                follow.instances();
                let followed = self.of(service);
                if let Some(picked) = followed.pick(system, Instant::now(), criteria) {
                    return picked;
                }
                follow.changed().await;
            }
        };
        timeout(within, waiting).await.ok()
    }

    /// Returns whether a call to a listed instance on another node is in flight.
    pub(crate) fn awaits_other_node(&self) -> bool {
        let is_awaited = |it: &Target| {
            it.instance.node.is_some() && it.standing.in_flight.load(Ordering::Relaxed) > 0
        };
        self.followed.lock().values().any(|it| it.state.lock().targets.iter().any(is_awaited))
    }

    /// Drops services that have not been called for `idle`.
    fn drop_idle(&self, idle: Duration) {
        let now = Instant::now();
        let mut followed = self.followed.lock();
        let is_idle = |one: &FollowedService| now.saturating_duration_since(one.used()) >= idle;
        let removed: Vec<_> = followed.extract_if(.., |_, one| is_idle(one)).collect();
        drop(followed);
        drop(removed);
    }

    pub(crate) fn view(&self) -> BTreeMap<String, Vec<Instance>> {
        let followed = self.followed.lock().clone();
        followed.iter().map(|(name, one)| (name.to_string(), one.instances())).collect()
    }
}

async fn sweep_idle(handles: Weak<Handles>, system: System, idle: Duration) {
    let sweeping = async {
        loop {
            sleep(idle / 2).await;
            let Some(handles) = handles.upgrade() else { return };
            handles.drop_idle(idle);
        }
    };
    tokio::select! {
        () = sweeping => {}
        () = system.stopped() => {}
    }
}
