//! The methods that an incarnation has run.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use metrics::Counter;

/// The counters of an actor whose messages are methods, and the method that it took last.
pub(super) struct MethodCounts {
    kind: &'static str,
    names: &'static [&'static str],
    /// Each is registered at the first call of its method.
    handled: Box<[OnceLock<Counter>]>,
    last: AtomicUsize,
}

impl MethodCounts {
    /// Returns `None` if the actor has no methods.
    pub(super) fn new(kind: &'static str, names: &'static [&'static str]) -> Option<Self> {
        let handled = names.iter().map(|_| OnceLock::new()).collect();
        let last = AtomicUsize::new(usize::MAX);
        (!names.is_empty()).then_some(Self { kind, names, handled, last })
    }

    /// Records that the actor takes a call, and returns the counter of its method.
    #[inline]
    pub(super) fn take(&self, method: usize) -> Option<&Counter> {
        self.last.store(method, Ordering::Relaxed);
        let register = || {
            let (kind, name) = (self.kind, self.names[method]);
            metrics::counter!("umbel_messages_handled_total", "actor" => kind, "method" => name)
        };
        self.handled.get(method).map(|counter| counter.get_or_init(register))
    }

    pub(super) fn last(&self) -> Option<&'static str> {
        self.names.get(self.last.load(Ordering::Relaxed)).copied()
    }
}
