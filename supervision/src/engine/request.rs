use std::{collections::hash_map::Entry, sync::Arc, time::Duration};

use super::{
    Child, ChildId, ChildRules, Command, Engine, Mode, Refusal, State, Ticket,
    child::{AfterStop, Awaited},
};
use crate::{AutoShutdown, Restart};

impl Engine {
    pub(super) fn add(
        &mut self,
        id: ChildId,
        name: Arc<str>,
        rules: ChildRules,
        ticket: Ticket,
        now: Duration,
    ) {
        if let Err(refusal) = self.admit(id, &name, rules) {
            self.out.push(Command::Answer(ticket, Err(refusal)));
            self.out.push(Command::Forget(id));
            return;
        }
        let group_start_due = match &self.group_restart {
            Some(group) => group.will_start(id).then_some(group.not_before),
            None => None,
        };
        let state = match group_start_due {
            Some(until) => State::Waiting { until },
            None if self.mode == Mode::New => State::Waiting { until: now },
            None => State::Down,
        };
        self.children.insert(id, Child::new(name, rules, state, now));
        if self.mode == Mode::New {
            self.out.push(Command::Answer(ticket, Ok(id)));
            return;
        }
        self.await_child(id, ticket, Awaited::Start);
        if state == State::Down {
            self.start(id, now);
        }
    }

    /// Reserves the name of a new child, or returns why the child is refused.
    fn admit(&mut self, id: ChildId, name: &Arc<str>, rules: ChildRules) -> Result<(), Refusal> {
        if matches!(self.mode, Mode::Ending(_) | Mode::Ended) {
            return Err(Refusal::Ending);
        }
        let Entry::Vacant(free) = self.names.entry(name.clone()) else {
            return Err(Refusal::AlreadyPresent);
        };
        if self.children.len() >= self.config.children_max {
            return Err(Refusal::Full);
        }
        let invalid =
            rules.restart == Restart::Permanent || self.config.auto_shutdown == AutoShutdown::Never;
        if rules.significant && invalid {
            return Err(Refusal::Significant);
        }
        free.insert(id);
        Ok(())
    }

    pub(super) fn terminate(&mut self, name: &str, ticket: Ticket, now: Duration) {
        let Some(id) = self.names.get(name).copied() else {
            self.out.push(Command::Answer(ticket, Err(Refusal::NotFound)));
            return;
        };
        let child = self.children.get_mut(&id).expect("a name belongs to a known child");
        for start in child.take_start_tickets() {
            self.out.push(Command::Answer(start, Err(Refusal::Cancelled)));
        }
        let forget = self.config.dynamic
            || child.is_expendable()
            || child.rules.restart == Restart::Temporary
            || child.starts == 0 && self.mode == Mode::Running;
        let then = if forget { AfterStop::Remove } else { AfterStop::StayDown };
        match &mut child.state {
            State::Down | State::Waiting { .. } => {
                self.set(id, State::Down, now);
                if forget {
                    self.forget(id);
                }
                self.out.push(Command::Answer(ticket, Ok(id)));
            }
            State::Starting | State::Up => {
                self.await_child(id, ticket, Awaited::Stop);
                self.stop(id, then, now);
            }
            State::Stopping { then: planned } => {
                if *planned == AfterStop::Restart {
                    *planned = then;
                }
                self.await_child(id, ticket, Awaited::Stop);
            }
        }
    }

    pub(super) fn restart_by_hand(&mut self, name: &str, ticket: Ticket, now: Duration) {
        let id = match self.find_down(name) {
            Ok(id) => id,
            Err(refusal) => {
                self.out.push(Command::Answer(ticket, Err(refusal)));
                return;
            }
        };
        self.await_child(id, ticket, Awaited::Start);
        match &self.group_restart {
            Some(group) if group.will_start(id) => {
                let until = group.not_before;
                self.set(id, State::Waiting { until }, now);
            }
            _ => self.start(id, now),
        }
    }

    pub(super) fn stop_and_start(&mut self, name: &str, ticket: Ticket, now: Duration) {
        let id = match self.find_restartable(name) {
            Ok(id) => id,
            Err(refusal) => {
                self.out.push(Command::Answer(ticket, Err(refusal)));
                return;
            }
        };
        self.await_child(id, ticket, Awaited::Restart);
        match self.first_of_group(id) {
            Some(first) => self.restart_group(first, now, now),
            None if self.children[&id].is_live() => self.stop(id, AfterStop::Restart, now),
            None => self.start(id, now),
        }
    }

    fn find_restartable(&self, name: &str) -> Result<ChildId, Refusal> {
        let (id, child) = self.find(name).ok_or(Refusal::NotFound)?;
        match child.state {
            _ if matches!(self.mode, Mode::Ending(_) | Mode::Ended) => Err(Refusal::Ending),
            _ if child.rules.restart == Restart::Temporary => Err(Refusal::Temporary),
            State::Stopping { .. } => Err(Refusal::Stopping),
            // The start in progress belongs to another request, or to a group that may begin with an older child.
            _ if child.awaits(Awaited::Start) || self.group_restart.is_some() => {
                Err(Refusal::Restarting)
            }
            _ => Ok(id),
        }
    }

    pub(super) fn delete(&mut self, name: &str, ticket: Ticket) {
        let answer = self.find_down(name);
        if let Ok(id) = answer {
            self.forget(id);
        }
        self.out.push(Command::Answer(ticket, answer));
    }

    fn find_down(&self, name: &str) -> Result<ChildId, Refusal> {
        let (id, child) = self.find(name).ok_or(Refusal::NotFound)?;
        match child.state {
            _ if matches!(self.mode, Mode::Ending(_) | Mode::Ended) => Err(Refusal::Ending),
            State::Down => Ok(id),
            State::Up => Err(Refusal::Running),
            State::Starting | State::Waiting { .. } => Err(Refusal::Restarting),
            State::Stopping { .. } => Err(Refusal::Stopping),
        }
    }

    fn await_child(&mut self, id: ChildId, ticket: Ticket, awaited: Awaited) {
        let child = self.children.get_mut(&id).expect("an awaited child is a known child");
        child.tickets.push((ticket, awaited));
    }
}
