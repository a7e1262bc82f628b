//! The watches of this node on the actors of a peer.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use umbel_actors::{Exit, Watch};

use super::control::ControlSender;
use crate::protocol::{Control, Ended};

/// The watches of this node over one link.
///
/// The task of the data lane completes them itself, after it has delivered the earlier frames.
#[derive(Default)]
pub(crate) struct OwnWatches(Mutex<State>);

#[derive(Default)]
struct State {
    latest: u64,
    waiting: BTreeMap<u64, oneshot::Sender<Exit>>,
    /// Number of watches at which those that are no longer awaited are removed.
    sweep_at: usize,
    closed: bool,
}

impl OwnWatches {
    /// Starts a watch, and requests it from the peer over `control`.
    pub(crate) fn open(&self, actor: u64, control: &ControlSender) -> Watch {
        let (waiting, ended) = oneshot::channel();
        let watch = Watch::new(ended, Exit::NodeDown);
        let mut state = self.0.lock();
        if state.closed {
            return watch;
        }
        if state.waiting.len() >= state.sweep_at.max(64) {
            for (token, _) in state.waiting.extract_if(.., |_, waiting| waiting.is_closed()) {
                control.send(&Control::Unwatch { token });
            }
            state.sweep_at = 2 * state.waiting.len();
        }
        state.latest += 1;
        let token = state.latest;
        state.waiting.insert(token, waiting);
        control.send(&Control::Watch { actor, token });
        watch
    }

    /// Completes a watch with the peer's report. Does nothing if the token is unknown.
    pub(crate) fn ended(&self, token: u64, why: Ended) {
        let waiting = self.0.lock().waiting.remove(&token);
        if let Some(waiting) = waiting {
            let _ = waiting.send(exit(why));
        }
    }

    /// Completes all watches, and all later ones, with [`Exit::NodeDown`].
    pub(crate) fn close(&self) {
        let mut state = self.0.lock();
        state.closed = true;
        let waiting = std::mem::take(&mut state.waiting);
        drop(state);
        for waiting in waiting.into_values() {
            let _ = waiting.send(Exit::NodeDown);
        }
    }
}

fn exit(ended: Ended) -> Exit {
    match ended {
        Ended::Stopped => Exit::Stopped,
        Ended::Failed(why) => Exit::Failed(why.as_str().to_owned()),
        Ended::Killed => Exit::Killed,
        Ended::NoSuchActor => Exit::NoSuchActor,
        Ended::TooManyWatches => Exit::TooManyWatches,
    }
}
