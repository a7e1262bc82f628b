//! The one context that says whose code is running on this thread.
//!
//! `tell`, `Feed::new` and the routes of links have no parameter for their caller. So each host owns a
//! [`Current`], and enters it for each poll, which only stores a pointer.

use std::sync::Arc;

use crate::lifecycle::AnyIncarnation;
use crate::lifecycle::hooks::HookContext;
use crate::lifecycle::origin::Origin;
use crate::message::trace::{TraceContext, Traces};
use crate::methods::watchers::{Registration, Watchers};

/// The owner of the running code. The innermost context applies.
#[derive(Clone)]
pub(crate) enum Current {
    /// A hook of an actor.
    Hook(HookContext),
    /// A turn of an entity, on its worker's task or on its own.
    Entity { id: u64, worker: Arc<HookContext>, watchers: Arc<Watchers> },
    /// A task that ends with an incarnation, such as piped work.
    Task(Arc<dyn AnyIncarnation>),
    /// A send that was held back, which keeps its place among the messages of this sender.
    HeldBack(Origin),
    /// The delivery of a traced event from another node, by the code of `outer`.
    Publication { trace: TraceContext, outer: Option<Box<Self>> },
    /// A watched method of `outer`, which survives its panic.
    Evaluation { registration: Arc<Registration>, outer: Option<Box<Self>> },
}

scoped_tls::scoped_thread_local!(static CURRENT: Current);

impl Current {
    /// Runs `code` in this context.
    #[inline]
    pub(crate) fn enter<R>(&self, code: impl FnOnce() -> R) -> R {
        CURRENT.set(self, code)
    }

    /// Passes the owner of the running code to `read`. During a publication or an evaluation, that is its `outer`.
    #[inline]
    pub(crate) fn with<R>(read: impl FnOnce(&Self) -> Option<R>) -> Option<R> {
        with_innermost(|current| {
            let owner = match current {
                Self::Publication { outer, .. } | Self::Evaluation { outer, .. } => {
                    outer.as_deref()?
                }
                owner => owner,
            };
            read(owner)
        })
    }

    /// Returns a copy of the running code's owner, for a context within it.
    pub(crate) fn outer() -> Option<Box<Self>> {
        Self::with(|owner| Some(Box::new(owner.clone())))
    }

    /// Returns the registration of the watched method that is running.
    pub(crate) fn evaluation() -> Option<Arc<Registration>> {
        with_innermost(|current| match current {
            Self::Evaluation { registration, .. } => Some(registration.clone()),
            _ => None,
        })
    }
}

/// Runs `hand_out`, and gives the messages that it sends a trace.
///
/// For an event from another node that is handed to the subscribers of this node.
pub fn published<R>(trace: TraceContext, hand_out: impl FnOnce() -> R) -> R {
    Current::Publication { trace, outer: Current::outer() }.enter(hand_out)
}

/// Returns the trace that [`published`] has set.
pub(crate) fn published_trace() -> Option<TraceContext> {
    with_innermost(|current| match current {
        Current::Publication { trace, .. } => Some(trace.clone()),
        _ => None,
    })
}

/// Returns the trace that a message sent on this thread now continues.
pub fn current_trace(traces: &dyn Traces) -> Option<TraceContext> {
    published_trace().or_else(|| traces.current())
}

/// Returns `false` if the running code is certain to have no grant.
///
/// Each send asks this. Only a small function of this file reaches the thread-local without a function pointer.
pub(crate) fn may_have_grant() -> bool {
    CURRENT.is_set() && CURRENT.with(|it| !matches!(it, Current::Hook(hook) if !hook.is_owned()))
}

#[inline]
fn with_innermost<R>(read: impl FnOnce(&Current) -> Option<R>) -> Option<R> {
    if CURRENT.is_set() { CURRENT.with(read) } else { None }
}
