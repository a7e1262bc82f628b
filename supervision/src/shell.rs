//! The actor of a supervisor. It passes inputs to the [`Engine`] and executes the resulting
//! commands.
//!
//! The hooks never wait for a child. Everything that takes time (a start that does not complete at
//! once, a stop, a back-off) runs in a separate task, which reports its result. These tasks are
//! aborted when the shell is dropped, so a killed supervisor leaves none behind.

mod alarm;
mod ancestors;
mod command;
mod descendants;
mod hooks;
mod member;
mod outline;
mod overdue;
mod probing;
mod snapshot;
mod stopping;
mod task;
mod waiter;

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use ractor::{ActorId, ActorRef, SpawnErr};
use tokio::{
    sync::mpsc,
    task::{JoinHandle, JoinSet},
    time::Instant,
};

use self::{
    alarm::Alarm,
    member::Member,
    task::{Outcome, Report},
    waiter::Waiter,
};
pub(crate) use self::{
    ancestors::Ancestors,
    descendants::Descendants,
    hooks::{Request, launch},
    overdue::Overdue,
};
use crate::{
    ChildExit, EventKind, GaveUp, StartError, Supervisor,
    contained::Contained,
    engine::{ChildId, Command, Config, Ending, Engine, Input, Ticket},
    spec::Spec,
    supervisor::seed_of,
};

pub(crate) struct Shell {
    name: Arc<str>,
    config: Config,
    myself: ActorRef<Request>,
    ancestors: Ancestors,
    engine: Engine,
    /// The origin of the engine's time.
    started_at: Instant,
    members: BTreeMap<ChildId, Member>,
    /// The child that each running actor belongs to. Used for lookups only, never iterated.
    incarnations: HashMap<ActorId, ChildId>,
    /// The ends of actors that do not belong to a child yet. The report of a start may arrive after
    /// the end of the started actor. Entries are kept only while starts are pending.
    unclaimed: HashMap<ActorId, End>,
    pending_starts: usize,
    waiters: BTreeMap<Ticket, Waiter>,
    next_ticket: u64,
    tasks: JoinSet<()>,
    /// Bounded by the number of children, because each child has at most one operation in progress.
    reports: mpsc::UnboundedReceiver<Report>,
    reporter: mpsc::UnboundedSender<Report>,
    alarm: Alarm,
    /// The error of the last failed start, until it is returned to a caller.
    failure: Option<(Arc<str>, Contained<SpawnErr>)>,
    gave_up: Option<GaveUp>,
    booted: bool,
    ended: Option<Ending>,
}

/// The end of an actor.
struct End {
    exit: ChildExit,
    /// The task that drops the actor's state, if ractor passed the state to this supervisor.
    state: Option<JoinHandle<()>>,
}

impl Shell {
    fn new(
        declaration: Supervisor,
        ancestors: Ancestors,
        myself: ActorRef<Request>,
    ) -> Result<Self, StartError> {
        let config = Config {
            strategy: declaration.strategy,
            intensity: declaration.intensity,
            auto_shutdown: declaration.auto_shutdown,
            dynamic: declaration.dynamic,
            children_max: declaration.children_max,
            seed: declaration.seed.unwrap_or_else(|| seed_of(&declaration.name)),
        };
        let (reporter, reports) = mpsc::unbounded_channel();
        let mut shell = Self {
            name: declaration.name,
            config,
            myself,
            ancestors,
            engine: Engine::new(config),
            started_at: Instant::now(),
            members: BTreeMap::new(),
            incarnations: HashMap::new(),
            unclaimed: HashMap::new(),
            pending_starts: 0,
            waiters: BTreeMap::new(),
            next_ticket: 0,
            tasks: JoinSet::new(),
            reports,
            reporter,
            alarm: Alarm::default(),
            failure: None,
            gave_up: None,
            booted: false,
            ended: None,
        };
        shell.engine.reserve(declaration.children.len());
        shell.incarnations.reserve(declaration.children.len());
        for spec in declaration.children {
            let name = spec.name.clone();
            if let Some(why) = spec.invalid_reason() {
                let (supervisor, child) = (shell.name.clone(), name);
                return Err(StartError::Declaration { supervisor, child, why });
            }
            for command in shell.add(Contained::new(spec), Ticket(0)) {
                if let Command::Answer(_, Err(refusal)) = command {
                    return Err(StartError::refused(shell.name.clone(), name, refusal));
                }
            }
        }
        Ok(shell)
    }

    fn now(&self) -> Duration {
        self.started_at.elapsed()
    }

    fn add(&mut self, spec: Contained<Arc<Spec>>, ticket: Ticket) -> Vec<Command> {
        let child = self.engine.fresh_id();
        let (name, rules) = (spec.name.clone(), spec.rules);
        let is_expendable = spec.is_expendable;
        let member = Member::new(spec);
        if let (Some(descendants), Some(below)) = (&self.ancestors.descendants, &member.below) {
            descendants.add_nested(child, below.clone());
        }
        self.members.insert(child, member);
        let commands = self.engine.step(self.now(), Input::Add { child, name, rules, ticket });
        if is_expendable {
            self.engine.make_expendable(child);
        }
        commands
    }

    /// Starts all children. If that fails, stops those that were started.
    async fn boot(&mut self) -> Result<(), StartError> {
        self.run(Input::Boot).await;
        let mut cancelled = false;
        while !self.booted && self.ended.is_none() {
            tokio::select! {
                biased;
                report = self.reports.recv() => {
                    self.take_report(report.expect("the shell itself holds a sender")).await;
                }
                () = self.ancestors.cancelled(), if !cancelled => {
                    cancelled = true;
                    self.run(Input::End).await;
                }
            }
        }
        if self.ended.is_none() {
            self.emit(None, || EventKind::Started);
            return Ok(());
        }
        let supervisor = self.name.clone();
        Err(match self.failure.take() {
            Some((child, source)) => {
                StartError::Child { supervisor, child, source: source.into_inner() }
            }
            None => StartError::Cancelled { supervisor },
        })
    }

    /// Stops all children in reverse order, and returns when they have ended.
    async fn end(&mut self) {
        self.run(Input::End).await;
        while self.ended.is_none() {
            let report = self.reports.recv().await.expect("the shell itself holds a sender");
            self.take_report(report).await;
        }
    }

    /// Processes the next report of a task. Each `Report` message processes only one, because a
    /// report may lead to the next one, and other messages must get their turn.
    async fn take_next_report(&mut self) {
        if let Ok(report) = self.reports.try_recv() {
            self.take_report(report).await;
        }
    }

    async fn take_report(&mut self, Report { child, outcome }: Report) {
        let cancelled = match self.members.get_mut(&child) {
            Some(member) => member.finish_operation(),
            None => panic!("a child with an operation in progress is not removed"),
        };
        if matches!(outcome, Outcome::Started(_) | Outcome::Cancelled) {
            self.pending_starts -= 1;
        }
        match outcome {
            Outcome::Started(Ok(actor)) if cancelled => {
                self.adopt(child, actor);
                self.stop(child);
            }
            Outcome::Started(Err(_)) if cancelled => self.run(Input::Stopped(child)).await,
            Outcome::Cancelled => self.run(Input::Stopped(child)).await,
            Outcome::Started(Ok(actor)) => {
                let id = actor.get_id();
                self.adopt(child, actor);
                self.run(Input::Started(child)).await;
                if let Some(end) = self.unclaimed.remove(&id) {
                    self.child_ended(child, id, end).await;
                }
            }
            Outcome::Started(Err(error)) => {
                self.record_failed_start(child, error);
                self.run(Input::StartFailed(child)).await;
            }
            Outcome::Stopped { killed } => {
                let member = self.members.get_mut(&child).expect("it was found above");
                let killed = killed || member.unresponsive.is_some();
                if let Some(actor) = member.actor.take() {
                    self.remove_incarnation(actor.get_id());
                }
                self.emit(Some(child), || EventKind::Stopped { killed });
                self.run(Input::Stopped(child)).await;
            }
        }
        if self.pending_starts == 0 {
            self.unclaimed.clear();
        }
    }

    /// Processes the end of an actor that is linked to this one.
    async fn actor_ended(&mut self, actor: ActorId, end: End) {
        match self.incarnations.get(&actor).copied() {
            Some(child) => self.child_ended(child, actor, end).await,
            None if self.pending_starts > 0 => {
                self.unclaimed.insert(actor, end);
            }
            None => {}
        }
    }

    async fn child_ended(&mut self, child: ChildId, actor: ActorId, end: End) {
        let End { mut exit, state } = end;
        self.remove_incarnation(actor);
        let Some(member) = self.members.get_mut(&child) else { return };
        if let Some(state) = state {
            member.spec.unfinished.add_state(state);
        }
        member.actor = None;
        member.probing = None;
        // An actor that ends during its stop counts as stopped, unless it failed.
        let by_itself = member.operation.is_none() || matches!(exit, ChildExit::Failed(_));
        if let (Some(found), false) = (member.unresponsive, matches!(exit, ChildExit::Failed(_))) {
            exit = ChildExit::Unresponsive(found.within);
        }
        member.stopped_normally = by_itself && !exit.is_abnormal();
        if by_itself && exit.is_abnormal() {
            member.last_failure = Some(exit.to_string());
            let name = &member.spec.name;
            tracing::warn!(supervisor = %self.ancestors.path, child = %name, "child {exit}");
            self.record_failure(child);
        }
        if by_itself {
            self.emit(Some(child), || EventKind::Ended { exit: exit.clone() });
        }
        self.run(Input::Exited(child, exit)).await;
    }

    fn remove_incarnation(&mut self, actor: ActorId) {
        self.incarnations.remove(&actor);
        if let Some(descendants) = &self.ancestors.descendants {
            descendants.remove(actor);
        }
    }

    /// Passes an input to the engine and executes the resulting commands.
    async fn run(&mut self, input: Input) {
        let commands = self.step(input);
        self.execute_all(commands).await;
    }

    fn step(&mut self, input: Input) -> Vec<Command> {
        if let Input::Exited(id, _) | Input::StartFailed(id) = &input
            && let Some(member) = self.members.get(id)
            && member.spec.is_uncounted.as_ref().is_some_and(|is_uncounted| is_uncounted())
        {
            self.engine.exempt(*id);
        }
        self.engine.step(self.now(), input)
    }

    fn emit(&self, child: Option<ChildId>, what: impl FnOnce() -> EventKind) {
        self.ancestors
            .emit(|| child.and_then(|id| self.members.get(&id)).map(|m| &m.spec.name), what);
    }
}

impl Drop for Shell {
    /// Kills all running children, however the supervisor ends. ractor kills the children of an
    /// actor that has ended, but skips those that are in their `post_stop`.
    fn drop(&mut self) {
        for member in self.members.values() {
            if let Some(actor) = &member.actor {
                actor.kill();
            }
        }
    }
}
