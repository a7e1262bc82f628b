//! The world in which a program runs: one thread, and a paused clock.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};
use umbel_actors::{
    Address, Backoff, ChildOptions, DeadLetter, DeadLetterReason, Strategy, Subscription,
    Supervisor, SupervisorRef, System,
};

use super::event::{Event, Id};
use super::performer::Performer;
use super::player::{Cast, Note, Player, RactorPlayer};
use super::program::{Ms, Op, Program, ROLES, Role, Script};

/// The number of operations after which a program does nothing more. Programs may loop.
const OPS_MAX: u32 = 300;

/// A time in which all operations finish, even one after the other.
const LONG: Duration = Duration::from_secs(3 * 3600);

/// The time by which a shutdown may exceed its deadline.
const SHUTDOWN_SLACK: Duration = Duration::from_millis(210);

/// An actor's number and address.
pub(crate) type Known = (Id, Address<Note>);

pub(crate) struct World {
    pub(crate) system: System,
    pub(crate) roles: Vec<Role>,
    pub(crate) tree: Mutex<Option<SupervisorRef>>,
    /// The last actor of each role.
    pub(crate) actors: Mutex<[Option<Known>; ROLES]>,
    state: Mutex<State>,
}

struct State {
    log: Vec<Event>,
    dead_letters: Subscription<DeadLetter>,
    ids: Id,
    ops: u32,
    starts: [usize; ROLES],
}

/// An event that is logged when this is dropped.
pub(crate) struct OnDrop(Arc<World>, pub Event);

/// Runs a program, and returns its log.
pub(crate) fn run(program: &Program) -> Vec<Event> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true).build().unwrap().block_on(async {
        let world = World::new(program);
        let starting = tokio::spawn(world.clone().start_roles(program.clone()));
        // The clients meet actors that are still starting, too.
        let _ = timeout(ms(5), starting).await;
        for script in &program.clients {
            tokio::spawn(world.clone().client(script.clone()));
        }
        sleep(program.shutdown_at.map_or(LONG, ms)).await;
        if program.shutdown_at.is_none() {
            world.log(Event::Settled);
        }
        world.log(Event::ShutdownBegan);
        let (begun, deadline) = (Instant::now(), ms(program.deadline));
        let report = timeout(LONG, world.system.shutdown(deadline)).await.unwrap_or_default();
        let is_in_time = begun.elapsed() <= deadline + SHUTDOWN_SLACK;
        world.log(Event::ShutdownEnded { report, is_in_time });
        sleep(LONG).await;
        world.log(Event::Finished);
        (*world.actors.lock(), *world.tree.lock()) = Default::default();
        std::mem::take(&mut world.state.lock().log)
    })
}

pub(crate) fn ms(time: Ms) -> Duration {
    Duration::from_millis(time)
}

impl World {
    fn new(program: &Program) -> Arc<Self> {
        let system = System::builder("model").seed(1).start();
        let dead_letters = system.dead_letters();
        let state = State { log: Vec::new(), dead_letters, ids: 0, ops: 0, starts: [0; ROLES] };
        let (tree, actors, roles) = (Mutex::default(), Mutex::default(), program.roles.clone());
        Arc::new(Self { system, roles, tree, actors, state: Mutex::new(state) })
    }

    /// Logs an event, after the dead letters so far. The name of an actor is its number.
    pub(crate) fn log(&self, event: Event) {
        let mut state = self.state.lock();
        while let Some(DeadLetter { to, count, why, .. }) = state.dead_letters.try_recv() {
            let to = to.split('/').next().unwrap().parse().unwrap();
            let is_of_timer = matches!(why, DeadLetterReason::Timer(_));
            state.log.push(Event::DeadLetters { to, count, is_of_timer });
        }
        state.log.push(event);
    }

    pub(crate) fn on_drop(self: &Arc<Self>, event: Event) -> OnDrop {
        OnDrop(self.clone(), event)
    }

    pub(crate) fn next_id(&self) -> Id {
        let mut state = self.state.lock();
        state.ids += 1;
        state.ids
    }

    /// Counts an operation, and returns whether it may run.
    pub(crate) fn admits_op(&self) -> bool {
        let mut state = self.state.lock();
        state.ops += 1;
        state.ops <= OPS_MAX
    }

    /// Counts a start of a role, and returns its script.
    pub(crate) fn start_script(&self, role: usize) -> Script {
        let starts = &mut self.state.lock().starts[role];
        *starts += 1;
        self.roles[role].started.get(*starts - 1).cloned().unwrap_or_default()
    }

    async fn client(self: Arc<Self>, mut script: Script) {
        script.retain(|op| !matches!(op, Op::Fail | Op::Panic));
        Performer::client(&self).run(script).await.unwrap();
    }

    /// Starts a tree with these roles.
    pub(crate) async fn supervise(
        self: &Arc<Self>,
        roles: Range<usize>,
        strategy: Strategy,
    ) -> Option<SupervisorRef> {
        let mut tree = Supervisor::new("tree", strategy).intensity(4, Duration::from_secs(5));
        for (role, it) in roles.map(|role| (role, &self.roles[role])) {
            let cast = Cast::new(self, role, None, it.keep_unread);
            let options = ChildOptions {
                mailbox_capacity: Some(it.capacity),
                keep_unread: it.keep_unread,
                throughput: it.ractor.and_then(|batch| batch.try_into().ok()),
            };
            let (actor, name) = (cast.actor, cast.actor.to_string());
            let child = match it.ractor {
                None => self.system.supervised_with(name, options, move || Player::new(&cast)),
                Some(_) => {
                    self.system.child_with(name, options, move || (RactorPlayer, cast.clone()))
                }
            };
            self.actors.lock()[role] = Some((actor, child.handle().clone()));
            tree = tree.child(child.backoff(Backoff::constant(ms(it.backoff))));
        }
        self.system.supervise(tree).await.ok()
    }

    async fn start_roles(self: Arc<Self>, Program { tree: (size, strategy), .. }: Program) {
        let id = self.next_id();
        self.log(Event::Waits(id));
        let tree = self.supervise(0..size, strategy).await;
        *self.tree.lock() = tree;
        self.log(Event::Waited(id));
        let starts = (size..ROLES).map(|role| Op::Start { role, restart: None, cancel: None });
        self.client(starts.collect()).await;
    }
}

impl Drop for OnDrop {
    fn drop(&mut self) {
        self.0.log(self.1.clone());
    }
}
