//! Updates the health of an actor when it stops or restarts.

use crate::protocol::{EntryName, Health};

use super::{EntryKey, State};
use crate::context::NodeContext;

impl NodeContext {
    /// Updates the health of an actor that may have stopped or started to take messages.
    ///
    /// Between two incarnations, an actor is [`Health::Starting`] and is not offered on any node.
    /// Its next incarnation is checked at once.
    pub(in crate::registry) fn update_presence(&self, actor: u64) {
        let mut state = self.checked_actors.state.lock();
        for key in state.keys_of(actor) {
            self.update_entry_presence(&mut state, &key);
        }
        drop(state);
        self.checked_actors.changed.notify_one();
    }

    /// Updates the health of an actor under one of its names. An actor can have thousands of names, so
    /// registering it must not go through all of them.
    pub(in crate::registry) fn update_presence_as(&self, name: EntryName, actor: u64) {
        self.update_entry_presence(&mut self.checked_actors.state.lock(), &(actor, name));
        self.checked_actors.changed.notify_one();
    }

    fn update_entry_presence(&self, state: &mut State, key: &EntryKey) {
        let Some(checked) = state.actors.get_mut(key) else { return };
        let takes_messages = checked.actor.takes_messages();
        match &mut checked.checkup {
            Some(checkup) if takes_messages => {
                checkup.resume(self.checked_actors.now());
                state.set_wake(key);
            }
            Some(checkup) => {
                let outputs = checkup.pause();
                let due_check = self.apply_checkup(state, key, outputs);
                debug_assert!(
                    due_check.is_none(),
                    "an actor that takes no messages is not checked"
                );
            }
            None => {
                let health = unchecked(takes_messages);
                if checked.unchecked != Health::Draining && checked.unchecked != health {
                    checked.unchecked = health;
                    let _ = self.publish_health(key, health);
                }
            }
        }
    }
}

impl State {
    /// Returns the keys of an actor, one for each of its names.
    pub(super) fn keys_of(&self, actor: u64) -> Vec<EntryKey> {
        let its = self.actors.range((actor, EntryName::cut(""))..);
        its.map(|(key, _)| key).take_while(|key| key.0 == actor).cloned().collect()
    }
}

/// Returns the health of an actor with [`HealthCheck::None`](super::HealthCheck::None).
pub(super) fn unchecked(takes_messages: bool) -> Health {
    if takes_messages { Health::Healthy } else { Health::Starting }
}
