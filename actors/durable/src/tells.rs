//! The last tell of each caller to each actor, which the caller's next ask must follow.
//!
//! The caller's node remembers it, so the order outlasts any holder.

use std::hash::{BuildHasher, RandomState};
use std::sync::OnceLock;

use parking_lot::Mutex;
use umbel_actors::__private::Origin;

use crate::recent::Recent;
use crate::request::{Position, Request};

/// The last tells of this node's callers to the actors of one kind. A caller ends without notice, so only
/// the recent ones are kept, in at most about 10 MiB.
#[derive(Default)]
pub(crate) struct LastTells {
    /// Set by the first tell, so that the asks of a kind without tells take no lock.
    hasher: OnceLock<RandomState>,
    positions: Mutex<Recent<u64, Position>>,
}

/// The calls from one sender to one actor, at the start of a request.
#[derive(Clone, Copy)]
pub(crate) struct Flow {
    hash: u64,
    /// The last tell, unless an ask has followed it.
    pub(crate) last: Option<Position>,
}

impl LastTells {
    /// Returns the flow of a request of the current sender.
    pub(crate) fn flow(&self, request: &Request) -> Option<Flow> {
        let hasher = if request.is_tell {
            self.hasher.get_or_init(RandomState::new)
        } else {
            self.hasher.get()?
        };
        let hash = hasher.hash_one((Origin::current().identity(), &request.key));
        Some(Flow { hash, last: self.positions.lock().get(&hash).copied() })
    }

    /// Takes the answer to a request.
    pub(crate) fn answered(&self, flow: Flow, request: &Request, answer: &str) {
        let told: Option<Position> =
            request.is_tell.then(|| serde_json::from_str(answer).ok()).flatten();
        if told.is_none() && flow.last.is_none() {
            return;
        }
        // A request follows the tells before its start, unless it repeats an old tell. That also holds after
        // a restore, which lowers the positions. Those only order the tells that run side by side.
        let is_repeated = request.is_tell
            && request.once.is_some()
            && told.is_none_or(|it| it.token != request.token);
        let mut positions = self.positions.lock();
        let known =
            positions.get(&flow.hash).copied().filter(|it| is_repeated || Some(*it) != flow.last);
        match known.max(told) {
            Some(last) => positions.insert(flow.hash, last),
            None => positions.remove(&flow.hash),
        }
    }
}
