//! The current incarnation of an actor.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use arc_swap::{ArcSwapOption, Guard};

/// The current value of a slot: none, the first one that was ever set, or a later one.
///
/// Every message to an actor reads this, and most actors have only one incarnation. Reading a
/// replaceable value takes two writes to shared memory, because `arc-swap` tracks its readers: 2.5
/// % of an ask. The first value needs none, because it is kept as long as the slot.
pub(super) struct Current<T> {
    first: OnceLock<Arc<T>>,
    is_first: AtomicBool,
    /// Created for the second value, because its `Drop` visits a record of each thread.
    later: OnceLock<ArcSwapOption<T>>,
}

/// A borrowed current value.
pub(super) enum CurrentRef<'a, T> {
    None,
    First(&'a Arc<T>),
    Later(Guard<Option<Arc<T>>>),
}

impl<T> CurrentRef<'_, T> {
    #[inline]
    pub(super) fn get(&self) -> Option<&Arc<T>> {
        match self {
            Self::None => None,
            Self::First(first) => Some(first),
            Self::Later(later) => later.as_ref(),
        }
    }
}

impl<T> Current<T> {
    pub(super) fn empty() -> Self {
        Self { first: OnceLock::new(), is_first: AtomicBool::new(false), later: OnceLock::new() }
    }

    #[inline]
    pub(super) fn load(&self) -> CurrentRef<'_, T> {
        match self.first.get() {
            Some(first) if self.is_first.load(Ordering::Acquire) => CurrentRef::First(first),
            _ => self.later.get().map_or(CurrentRef::None, |it| CurrentRef::Later(it.load())),
        }
    }

    /// Returns the first value that was ever set, even if it is no longer the current one.
    pub(super) fn first(&self) -> Option<&Arc<T>> {
        self.first.get()
    }

    pub(super) fn get(&self) -> Option<Arc<T>> {
        self.load().get().cloned()
    }

    /// Sets the current value.
    pub(super) fn fill(&self, with: Arc<T>) {
        match self.first.set(with) {
            Ok(()) => self.is_first.store(true, Ordering::Release),
            Err(later) => {
                self.later.get_or_init(ArcSwapOption::empty).store(Some(later));
                self.is_first.store(false, Ordering::Release);
            }
        }
    }

    /// Removes the current value if it is `of`. Returns whether it was.
    pub(super) fn clear(&self, of: &Arc<T>) -> bool {
        if self.first.get().is_some_and(|first| Arc::ptr_eq(first, of)) {
            return self.is_first.swap(false, Ordering::AcqRel);
        }
        let Some(later) = self.later.get() else { return false };
        let seen = later.load();
        let is_here = seen.as_ref().is_some_and(|seen| Arc::ptr_eq(seen, of));
        if is_here {
            later.compare_and_swap(&*seen, None);
        }
        is_here
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_incarnation_is_seen_until_it_is_cleared_or_replaced() {
        let current = Current::empty();
        assert!(current.get().is_none());
        let incarnations: Vec<_> = (0..3).map(Arc::new).collect();
        current.fill(incarnations[0].clone());
        assert_eq!(current.get(), Some(incarnations[0].clone()));
        assert!(current.clear(&incarnations[0]));
        assert!(current.get().is_none());
        for incarnation in &incarnations[1..] {
            current.fill(incarnation.clone());
            assert_eq!(current.get(), Some(incarnation.clone()));
        }
        assert!(current.clear(&incarnations[2]));
        assert!(current.get().is_none());
    }

    #[test]
    fn clearing_an_old_incarnation_late_keeps_its_successor() {
        let current = Current::empty();
        let incarnations: Vec<_> = (0..3).map(Arc::new).collect();
        for (incarnation, next) in incarnations.iter().zip(&incarnations[1..]) {
            current.fill(incarnation.clone());
            current.fill(next.clone());
            assert!(!current.clear(incarnation));
            assert_eq!(current.get(), Some(next.clone()));
        }
    }
}
