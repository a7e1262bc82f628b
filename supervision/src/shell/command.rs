//! Execution of the engine's commands.

use std::collections::VecDeque;

use ractor::{ActorCell, SpawnErr};

use super::{
    Descendants, Shell,
    member::Operation,
    stopping::Stopping,
    task::{self, Outcome},
};
use crate::{
    EventKind, GaveUp,
    contained::{Contained, discard},
    engine::{ChildId, Command, Input},
    exit::chain,
};

impl Shell {
    pub(super) async fn execute_all(&mut self, commands: Vec<Command>) {
        let mut commands = VecDeque::from(commands);
        while let Some(command) = commands.pop_front() {
            if let Some(input) = self.execute(command).await {
                let follow = self.step(input);
                commands.extend(follow);
            }
        }
        while let Some(ended) = self.tasks.try_join_next() {
            discard(ended);
        }
        self.alarm.set(self.engine.next_wake(), self.started_at, &self.myself, &mut self.tasks);
    }

    async fn execute(&mut self, command: Command) -> Option<Input> {
        match command {
            Command::Start(child) => return self.start(child).await,
            Command::Stop(child) => self.stop(child),
            Command::Forget(child) => {
                self.members.remove(&child);
                if let Some(descendants) = &self.ancestors.descendants {
                    descendants.remove_nested(child);
                }
            }
            Command::Wait(child, wait) => self.emit(Some(child), || EventKind::Waiting { wait }),
            Command::GiveUp(child) => self.give_up(child),
            Command::Answer(ticket, answer) => self.answer(ticket, answer),
            Command::Booted => self.booted = true,
            Command::Ended(ending) => {
                self.ended = Some(ending);
                self.emit(None, || EventKind::Stopped { killed: false });
            }
        }
        None
    }

    /// Starts a child. Returns an input for the engine if the child is running at once.
    async fn start(&mut self, child: ChildId) -> Option<Input> {
        let member = self.members.get_mut(&child).expect("a child to start is a known child");
        let mut start = task::begin_start(member, &self.myself, &self.ancestors);
        // Most starts complete at the first poll, and need no task.
        match start.first_poll().await {
            Some(Ok(actor)) => {
                self.adopt(child, actor);
                return Some(Input::Started(child));
            }
            Some(Err(error)) => {
                // Report the failure through the mailbox. Otherwise a child that fails again and
                // again would keep the supervisor from processing a request to stop.
                member.operation = Some(Operation::start(start.cancel_sender()));
                self.pending_starts += 1;
                let outcome = Outcome::Started(Err(Contained::new(error)));
                task::report(&self.reporter, &self.myself, child, outcome);
            }
            None => {
                member.operation = Some(Operation::start(start.cancel_sender()));
                self.pending_starts += 1;
                let (reporter, myself) = (self.reporter.clone(), self.myself.clone());
                let descendants = self.ancestors.descendants.clone();
                let starting = descendants.as_ref().map(Descendants::starting);
                let unfinished = member.spec.unfinished.clone();
                self.tasks.spawn(async move {
                    let _starting = starting;
                    let outcome = start.finish().await;
                    if let (Some(descendants), Outcome::Started(Ok(actor))) =
                        (&descendants, &outcome)
                    {
                        // Add the actor here, because the supervisor may be killed before it
                        // processes the report.
                        descendants.add(actor.clone(), unfinished);
                    }
                    task::report(&reporter, &myself, child, outcome);
                });
            }
        }
        None
    }

    pub(super) fn stop(&mut self, child: ChildId) {
        let member = self.members.get_mut(&child).expect("a child to stop is a known child");
        if let Some(operation) = &mut member.operation {
            operation.cancel();
            return;
        }
        member.operation = Some(Operation::Stop);
        member.probing = None;
        let (reporter, myself) = (self.reporter.clone(), self.myself.clone());
        let (actor, spec) = (member.actor.clone(), &member.spec);
        let stopping = Stopping::of(spec);
        let below = member.below.clone();
        let (overdue, path) = (self.ancestors.overdue.clone(), self.ancestors.path_of(&spec.name));
        self.tasks.spawn(async move {
            let killed = match actor {
                Some(actor) => stopping.run(&actor, || overdue.add(path)).await,
                None => false,
            };
            if let Some(below) = below {
                below.all_ended().await;
            }
            task::report(&reporter, &myself, child, Outcome::Stopped { killed });
        });
    }

    /// Records a started actor as the current incarnation of a child.
    pub(super) fn adopt(&mut self, child: ChildId, actor: ActorCell) {
        let me = self.myself.get_id();
        if actor.try_get_supervisor().is_none_or(|supervisor| supervisor.get_id() != me) {
            // The closure did not spawn the actor linked. This has no effect if the actor has
            // ended.
            actor.link(self.myself.get_cell());
        }
        self.incarnations.insert(actor.get_id(), child);
        let member = self.members.get_mut(&child).expect("a started child is a known child");
        if let Some(descendants) = &self.ancestors.descendants {
            descendants.add(actor.clone(), member.spec.unfinished.clone());
        }
        member.actor = Some(actor);
        member.unresponsive = None;
        member.starts += 1;
        let (restarts, probed) = (member.starts - 1, member.spec.probe.is_some());
        self.emit(Some(child), || match restarts {
            0 => EventKind::Started,
            restarts => EventKind::Restarted { restarts },
        });
        if probed {
            self.start_probing(child);
        }
    }

    pub(super) fn record_failed_start(&mut self, child: ChildId, error: Contained<SpawnErr>) {
        let member = self.members.get_mut(&child).expect("a starting child is a known child");
        let reason = chain(&*error);
        member.stopped_normally = false;
        member.last_failure = Some(format!("did not start: {reason}"));
        let name = member.spec.name.clone();
        tracing::warn!(supervisor = %self.ancestors.path, child = %name, "child did not start: {reason}");
        self.emit(Some(child), || EventKind::StartFailed { reason });
        self.record_failure(child);
        self.failure = Some((name, error));
    }

    fn give_up(&mut self, child: ChildId) {
        let member = &self.members[&child];
        if member.spec.is_expendable {
            let name = &member.spec.name;
            tracing::error!(supervisor = %self.ancestors.path, child = %name, "child was restarted too often, and is removed");
            return;
        }
        if member.stopped_normally {
            let name = &member.spec.name;
            tracing::warn!(
                supervisor = %self.ancestors.path, child = %name,
                "a normal stop has exceeded the restart limit; if this child may stop, declare it as `expendable`"
            );
        }
        let gave_up = GaveUp {
            supervisor: self.name.clone(),
            child: member.spec.name.clone(),
            last_failure: member.last_failure.clone().unwrap_or_else(|| "stopped".to_owned()),
            restarts: self.config.intensity.restarts,
            period: self.config.intensity.period,
        };
        tracing::error!(supervisor = %self.ancestors.path, "{gave_up}");
        self.emit(None, || EventKind::Escalated { reason: gave_up.to_string() });
        self.record_incident(None, &gave_up.to_string());
        self.gave_up = Some(gave_up);
    }
}
