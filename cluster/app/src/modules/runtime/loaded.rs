//! A loaded module and its supervisor, whichever instance serves.

use std::iter::successors;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use umbel_actors::ractor::{ActorCell, SpawnErr};
use umbel_actors::{
    Actor, ActorProcessingErr, ActorRef, ChildSpec, Message, Strategy, Supervisor, System,
};
use umbel_services::ServiceView;

use super::availability::{Availability, Available};
use super::http::Mount;
use super::instance::Instance;
use super::retiring::Retiring;
use crate::modules::activity::Activity;

/// A loaded module. Its instances come and go when it is reloaded; one of them serves.
pub(super) struct Loaded {
    pub(super) name: String,
    instance: ArcSwap<Instance>,
    /// Number of times the module's supervisor was started.
    starts: Mutex<u64>,
    /// The supervisor of the instance that serves. If it ends, the module has failed.
    serving: watch::Sender<Option<ActorCell>>,
    pub(super) retiring: Retiring,
    pub(super) mount: Mount,
}

impl Loaded {
    pub(super) fn new(name: String, instance: Instance) -> Arc<Self> {
        Arc::new(Self {
            name,
            instance: ArcSwap::from_pointee(instance),
            starts: Mutex::default(),
            serving: watch::Sender::new(None),
            retiring: Retiring::default(),
            mount: Mount::default(),
        })
    }

    /// Returns the instance that serves.
    pub(super) fn current(&self) -> Arc<Instance> {
        self.instance.load_full()
    }

    /// Returns the module's supervisor, or `None` before its first start.
    pub(super) fn supervisor(&self) -> Option<ActorCell> {
        self.serving.borrow().as_ref().and_then(ActorCell::try_get_supervisor)
    }

    /// Returns whether the caller is a part of this module: a hook of one of its actors, a method of
    /// one of its services, one of its tasks, or a handler of its events or HTTP requests.
    pub(super) fn is_caller(&self, system: &System) -> bool {
        let instance = self.current();
        let supervisor = self.supervisor();
        let mut above = successors(system.calling_actor(), ActorCell::try_get_supervisor);
        above.any(|actor| Some(actor) == supervisor)
            || instance.views.iter().any(ServiceView::is_caller)
            || Activity::is_of(instance.context.phases())
    }

    /// Returns how often the module was started, with any of its instances.
    pub(super) fn starts(&self) -> u64 {
        *self.starts.lock()
    }

    /// Switches to another instance. `starts` is the value of [`Self::starts`] from before that
    /// instance was started.
    ///
    /// Returns `false` and changes nothing if the module was restarted since then: the restart used
    /// the old instance, and stopped the new one.
    pub(super) fn switch(&self, starts: u64, instance: &Arc<Instance>, cell: ActorCell) -> bool {
        let now = self.starts.lock();
        if *now != starts {
            return false;
        }
        self.instance.store(instance.clone());
        self.serving.send_replace(Some(cell));
        true
    }

    /// Returns the child specification of the module's supervisor. Its children are the module's
    /// instances and a guard. If an instance ends that does not serve, nothing else happens. If the
    /// serving instance ends, the guard fails and the module with it. So it does if a required module
    /// fails, but that does not count against the restart limit.
    pub(super) fn module_supervisor(self: &Arc<Self>) -> ChildSpec<()> {
        let (loaded, failed) = (self.clone(), self.clone());
        ChildSpec::supervisor(self.name.clone(), move || {
            let instance = {
                let mut starts = loaded.starts.lock();
                *starts += 1;
                loaded.current()
            };
            instance.availability.has_lost_requirement.send_replace(false);
            Supervisor::new(loaded.name.clone(), Strategy::OneForOne)
                .intensity(0, Duration::from_secs(1))
                .child(instance.child())
                .child(loaded.guard())
        })
        .uncounted_if(move || {
            let instance = failed.current();
            instance.context.is_optional() || *instance.availability.has_lost_requirement.borrow()
        })
    }

    fn guard(self: &Arc<Self>) -> ChildSpec<()> {
        let loaded = self.clone();
        ChildSpec::new("guard", move |supervisor: ActorCell| {
            let loaded = loaded.clone();
            async move {
                // At the first start under this supervisor, its only child is the instance.
                if loaded.supervisor().as_ref() != Some(&supervisor) {
                    loaded.serving.send_replace(supervisor.get_children().into_iter().next());
                }
                let instance = loaded.current();
                let guard = Guard {
                    serving: loaded.serving.subscribe(),
                    availability: instance.availability.clone(),
                    dependents_within: instance.context.options().shutdown,
                };
                let (actor, _) = Actor::spawn_linked(None, guard, (), supervisor).await?;
                Ok::<_, SpawnErr>(actor.get_cell())
            }
        })
    }
}

/// An actor that fails when the serving instance has ended, or a required module has failed.
struct Guard {
    availability: Arc<Availability>,
    /// Maximum time to wait for the dependents to stop.
    dependents_within: Duration,
    serving: watch::Receiver<Option<ActorCell>>,
}

#[derive(Message)]
struct Ended;

impl Actor for Guard {
    type Msg = Ended;
    type State = JoinSet<()>;
    type Arguments = ();

    async fn pre_start(
        &self,
        myself: ActorRef<Ended>,
        (): (),
    ) -> Result<Self::State, ActorProcessingErr> {
        let mut serving = self.serving.clone();
        let mut watching = JoinSet::new();
        let mut has_lost = self.availability.has_lost_requirement.subscribe();
        let (available, within) = (Available::new(&self.availability), self.dependents_within);
        watching.spawn(async move {
            loop {
                let instance = serving.borrow_and_update().clone();
                let ended = async {
                    if let Some(instance) = instance {
                        // Without a timeout, `wait` returns only when the actor has ended.
                        let _ = instance.wait(None).await;
                    }
                };
                tokio::select! {
                    biased;
                    changed = serving.changed() => if changed.is_err() { return },
                    () = ended => break,
                    _ = has_lost.wait_for(|has_lost| *has_lost) => break,
                }
            }
            available.stop_dependents(within).await;
            // If this fails, the guard has already ended.
            let _ = myself.cast(Ended);
        });
        Ok(watching)
    }

    async fn handle(
        &self,
        _: ActorRef<Ended>,
        Ended: Ended,
        _: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        if *self.availability.is_unloaded.borrow() {
            return Ok(());
        }
        match *self.availability.has_lost_requirement.borrow() {
            true => Err("a module that it requires has failed".into()),
            false => Err("the serving instance has ended".into()),
        }
    }
}
