//! The method or hook that a turn runs.

use umbel_actors::RemoteMessage;

use super::instance::Hook;

/// The names that every type of entities has. `handle` stands for all messages that are not calls.
const COMMON: [&str; 4] = ["start", "arrived", "stopped", "handle"];

/// The method or hook that a turn runs, as its position among the [names](Self::names).
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Method(pub(super) usize);

impl Method {
    pub(super) const STOPPED: Self = Self(2);

    pub(super) fn names<M: RemoteMessage>() -> Vec<&'static str> {
        [&COMMON, M::METHOD_NAMES].concat()
    }

    #[inline]
    pub(super) fn of<M: RemoteMessage>(message: &M) -> Self {
        Self(M::method_of(message).map_or(COMMON.len() - 1, |method| COMMON.len() + method))
    }

    pub(super) fn of_hook(hook: Hook) -> Self {
        match hook {
            Hook::Start => Self(0),
            Hook::Arrived => Self(1),
            Hook::Stopped(_) => Self::STOPPED,
        }
    }
}
