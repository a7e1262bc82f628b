//! The last tell of each caller to each actor, which the caller's next ask must follow.
//!
//! The caller's node remembers it, so the order outlasts any holder.

use std::hash::{BuildHasher, RandomState};
use std::sync::OnceLock;

use parking_lot::Mutex;
use umbel_actors::__private::Origin;

use crate::requests::ids;
use crate::requests::recent::Recent;
use crate::requests::request::{Position, Request};

/// The last tells of this node's callers to the actors of one kind. A caller ends without notice, so only
/// the recent ones are kept, in at most about 12 MiB.
#[derive(Default)]
pub(crate) struct LastTells {
    /// Set by the first tell, so that the asks of a kind without tells take no lock.
    hasher: OnceLock<RandomState>,
    positions: Mutex<Recent<u64, Told>>,
}

/// The calls from one sender to one actor, at the start of a request.
#[derive(Clone, Copy)]
pub(crate) struct Flow {
    hash: u64,
    /// The last tell that a holder has stored, and the last that a caller has, unless a request has followed it.
    /// The order of these two is not known.
    pub(crate) last: [Option<Told>; 2],
}

/// A tell that is stored.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Told {
    pub(crate) position: Position,
    /// A hash of its id and its message.
    call: i64,
}

impl Flow {
    /// Returns whether one of the last tells has the id and the message of this one.
    pub(crate) fn ends_with(&self, tell: &Request) -> bool {
        self.last.iter().flatten().any(|it| it.call == call_of(tell))
    }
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
        let positions = self.positions.lock();
        Some(Flow { hash, last: [hash, !hash].map(|it| positions.get(&it).copied()) })
    }

    /// Takes the answer to a request.
    pub(crate) fn answered(&self, flow: Flow, request: &Request, answer: &str) {
        let told = request.is_tell.then(|| Position::from_json(answer)).flatten();
        let told = told.map(|position| Told { position, call: call_of(request) });
        if told.is_none() && flow.last == [None; 2] {
            return;
        }
        // A request follows the tells before its start, unless it repeats an old tell. That also holds after
        // a restore, which lowers the positions. Those only order the tells that run side by side.
        let is_repeated = request.is_tell
            && request.once.is_some()
            && told.is_none_or(|it| it.position.token != request.token);
        let mut positions = self.positions.lock();
        for (is_direct, last) in [false, true].into_iter().zip(flow.last) {
            let hash = if is_direct { !flow.hash } else { flow.hash };
            let known = positions.get(&hash).copied().filter(|it| is_repeated || Some(*it) != last);
            match known.max(told.filter(|it| (it.position.version == 0) == is_direct)) {
                Some(last) => positions.insert(hash, last),
                None => positions.remove(&hash),
            }
        }
    }
}

fn call_of(tell: &Request) -> i64 {
    ids::of_request("", tell, None)
}
