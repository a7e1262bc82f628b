//! `one-history` and `sees-committed`: the states that turns begin with.

use std::collections::BTreeMap;
use std::sync::Arc;

use umbel_durable::store::{Read, State, Tables};

use super::{Actor, Ledger, Turn};

/// The committed states of each actor, in order. Each history begins without a state.
#[derive(Default)]
pub(super) struct Histories(BTreeMap<Actor, Vec<Option<State>>>);

impl Histories {
    fn of(&self, actor: &Actor) -> &[Option<State>] {
        self.0.get(actor).map_or(&[None], Vec::as_slice)
    }

    /// Returns the number of the actor's current state.
    pub(super) fn version(&self, actor: &Actor) -> usize {
        self.of(actor).len() - 1
    }

    /// Returns whether the actor has had a state in this version or a later one.
    pub(super) fn had(&self, actor: &Actor, state: &Option<State>, since: usize) -> bool {
        self.of(actor)[since..].iter().rev().any(|it| it == state)
    }

    pub(super) fn current(&self, actor: &Actor) -> &Option<State> {
        &self.of(actor)[self.version(actor)]
    }

    pub(super) fn restore(&mut self, tables: &Tables) {
        self.0.iter_mut().for_each(|(actor, states)| states.push(stored(tables, actor)));
    }
}

impl Ledger {
    /// Checks the state with which a turn begins that is not pure. A former holder may see an old one.
    pub(super) fn check_committed(&mut self, actor: &Actor, state: &Option<State>) {
        if !self.histories.had(actor, state, 0) {
            let what = format_args!("begins a turn with {}, which is not committed", shown(state));
            self.verdicts.report("sees-committed", actor, what);
        }
    }

    pub(super) fn write_states(&mut self, turns: &[Arc<Turn>], tables: &Tables) {
        for Turn { actor, cause, saw, change, .. } in turns.iter().map(Arc::as_ref) {
            let current = self.histories.current(actor);
            if let Some(saw) = saw.as_ref().filter(|saw| *saw != current) {
                let (message, saw, current) = (cause.message(), shown(saw), shown(current));
                let what = format_args!("has committed {message} from {saw}, but had {current}");
                self.verdicts.report("one-history", actor, what);
            }
            if let Some(state) = change {
                let states = self.histories.0.entry(actor.clone()).or_insert_with(|| vec![None]);
                states.push(state.clone());
            }
        }
        for actor in turns.iter().map(|turn| &turn.actor) {
            let (stored, current) = (stored(tables, actor), self.histories.current(actor));
            if stored != *current {
                let (stored, current) = (shown(&stored), shown(current));
                let what = format_args!("is stored with {stored}, but its turns lead to {current}");
                self.verdicts.report("one-history", actor, what);
            }
        }
    }
}

fn stored(tables: &Tables, Actor { kind, key }: &Actor) -> Option<State> {
    tables.read(&Read { kind, states: vec![key.clone()], ..Read::default() }).states.pop()?
}

pub(super) fn shown(state: &Option<State>) -> &str {
    state.as_ref().map_or("no state", |it| &it.json)
}
