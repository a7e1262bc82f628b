//! The part of the wait-for graph that one system knows.

use std::collections::BTreeSet;
use std::fmt;
use std::iter::successors;
use std::sync::Arc;

use super::Holders;
use super::graph::{Party, Rank, Wait};
use super::tells::Tell;
use crate::address::slot::AnySlot;
use crate::lifecycle::current::Current;
use crate::lifecycle::cycles::{self, Actor, Awaited};
use crate::system::System;
use crate::wire::ActorPath;
use crate::wire::rendezvous::place;

/// The waits of one system, while they are collected.
pub(super) struct Survey<'a> {
    system: &'a System,
    node: u64,
    waits: Vec<Wait>,
    /// The local actors for which something waits, and whose own waits are still missing.
    open: Vec<Actor>,
}

/// A hook or an entity that waits to send a message.
pub(super) struct Sender {
    /// The actor, or the worker of the entity.
    slot: Arc<dyn AnySlot>,
    entity: Option<u64>,
    /// The entity that waits for this start hook.
    starter: Option<u64>,
}

/// The receiver for which a tell waits.
pub(crate) enum Receiver {
    Local(Awaited),
    Remote { path: ActorPath, is_large: bool },
    Entity(u64),
}

impl<'a> Survey<'a> {
    pub(super) fn new(system: &'a System, node: u64) -> Self {
        Self { system, node, waits: Vec::new(), open: Vec::new() }
    }

    pub(super) fn add_tell(&mut self, rank: Rank, tell: &Tell, has_failed: bool) {
        let sender = &tell.sender;
        if let Receiver::Local(awaited) = &tell.receiver {
            if !awaited.lasts() {
                return;
            }
            self.open.push(awaited.receiver.clone());
        }
        let (sending, awaited) = tell.parties;
        self.waits.push(Wait {
            waiter: sending,
            any_of: vec![awaited],
            rank: Some(rank),
            has_failed,
        });
        // A hook or an entity that starts an actor waits for that start.
        if let Some(entity) = sender.starter {
            self.waits.push(Wait::new(Party::Entity(entity), vec![sending]));
        }
        for starter in successors(sender.slot.any_incarnation(), cycles::starter).skip(1) {
            if let Some(waiter) = party_of(&starter, self.system, self.node) {
                self.waits.push(Wait::new(waiter, vec![sending]));
            }
        }
    }

    pub(super) fn add_full_queues(&mut self, entities: &BTreeSet<u64>) {
        let wait = |&entity| Wait::new(Party::Queue(entity), vec![Party::Entity(entity)]);
        self.waits.extend(entities.iter().map(wait));
    }

    /// Adds the reasons why a peer has to wait for its link to this node. Only this node knows them: to
    /// the peer, a slow network looks like a full mailbox.
    pub(super) fn add_link(&mut self, peer: u64, reported: &[Wait], holders: &Holders) {
        let credit = Party::Credit { from: peer, to: self.node, is_bulk: false };
        self.add_holders(credit, &holders.data);
        self.add_holders(Party::Credit { from: peer, to: self.node, is_bulk: true }, &holders.bulk);
        let awaited: BTreeSet<_> = reported.iter().flat_map(|it| &it.any_of).copied().collect();
        for share in awaited {
            let Party::Share { from, to, actor } = share else { continue };
            if (from, to) != (peer, self.node) {
                continue;
            }
            if holders.paused.contains(&actor) {
                self.add_holders(share, &[actor]);
            }
            if !holders.data.is_empty() {
                self.waits.push(Wait::new(share, vec![credit]));
            }
        }
    }

    /// Follows the waits between local actors, and returns all waits.
    pub(super) fn finish(mut self) -> Vec<Wait> {
        let mut seen = BTreeSet::new();
        while let Some(actor) = self.open.pop() {
            let waiter = party_of(&actor, self.system, self.node);
            let Some(waiter) = waiter.filter(|it| seen.insert(*it)) else { continue };
            for any_of in cycles::unlimited_waits(&actor) {
                self.add_actors(waiter, any_of);
            }
        }
        self.waits
    }

    fn add_holders(&mut self, waiter: Party, exported: &[u64]) {
        let find = |id: &u64| self.system.exported(*id)?.erased_slot()?.0.any_incarnation();
        if let Some(actors) = exported.iter().map(find).collect() {
            self.add_actors(waiter, actors);
        }
    }

    fn add_actors(&mut self, waiter: Party, actors: Vec<Actor>) {
        let parties = actors.iter().map(|it| party_of(it, self.system, self.node));
        if let Some(any_of) = parties.collect::<Option<BTreeSet<_>>>() {
            self.waits.push(Wait::new(waiter, Vec::from_iter(any_of)));
            self.open.extend(actors);
        }
    }
}

impl Sender {
    /// Returns the hook or the entity that is running on this thread, and its system.
    pub(super) fn current() -> Option<(System, Self)> {
        Current::with(|current| {
            let (actor, entity, starter) = match current {
                Current::Hook(hook) => (hook, None, hook.waiting_entity()),
                Current::Entity { id, worker, .. } => (&**worker, Some(*id), None),
                _ => return None,
            };
            Some((actor.system.clone(), Self { slot: actor.slot.clone(), entity, starter }))
        })
    }

    pub(super) fn party(&self, node: u64) -> Party {
        self.entity.map_or(Party::Actor { node, id: self.slot.head().id }, Party::Entity)
    }

    /// Returns the number of messages in the mailbox of an actor.
    pub(super) fn depth(&self) -> Option<u64> {
        self.entity.is_none().then(|| self.slot.depth())
    }
}

impl fmt::Display for Sender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefix = if self.entity.is_some() { "an entity of " } else { "" };
        write!(f, "{prefix}{}", self.slot.head())
    }
}

impl Receiver {
    pub(super) fn party(&self, system: &System, node: u64) -> Option<Party> {
        Some(match self {
            Self::Local(awaited) => party_of(&awaited.receiver, system, node)?,
            Self::Remote { path, is_large: true } => {
                Party::Credit { from: node, to: place(path.node.as_bytes()), is_bulk: true }
            }
            Self::Remote { path, is_large: false } => {
                Party::Share { from: node, to: place(path.node.as_bytes()), actor: path.actor }
            }
            Self::Entity(entity) => Party::Queue(*entity),
        })
    }
}

/// Returns `None` for an actor of another system, whose id means nothing here.
fn party_of(actor: &Actor, system: &System, node: u64) -> Option<Party> {
    let slot = actor.slot()?;
    slot.head().system.is(system).then(|| Party::Actor { node, id: slot.head().id })
}
