//! The assertions of simulated code, which knows nothing of its world. Each run has a thread of its own.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use umbel_actors::__private::simulation::is_trial;

/// Whether each condition of [`sometimes!`](crate::sometimes) has held.
pub(crate) type Conditions = BTreeMap<String, bool>;

/// A panic of simulated code.
#[derive(Debug, thiserror::Error)]
#[error("panicked at {place}: {text}")]
pub(crate) struct Panic {
    place: String,
    pub(crate) text: String,
}

thread_local! {
    /// `Some` while the panics of this thread are collected.
    static PANICS: RefCell<Option<Vec<Panic>>> = const { RefCell::new(None) };
    static CONDITIONS: RefCell<Conditions> = const { RefCell::new(BTreeMap::new()) };
}

/// The assertions of a run, on their way to another of its threads.
#[derive(Default)]
pub(crate) struct Assertions(Option<Vec<Panic>>, Conditions);

impl Assertions {
    pub(crate) fn take() -> Self {
        Self(PANICS.take(), CONDITIONS.take())
    }

    pub(crate) fn set(self) {
        PANICS.set(self.0);
        CONDITIONS.set(self.1);
    }
}

/// States that a condition holds in at least one seed of [`check`](crate::check()). It shows that the test
/// reaches the case that it is about.
///
/// `check` learns of a condition only when it is evaluated. So write it where each run passes, and not within the
/// rare branch.
///
/// ```
/// # let attempts = 2;
/// umbel_sims::sometimes!(attempts > 1, "a payment is repeated");
/// ```
#[macro_export]
macro_rules! sometimes {
    ($holds:expr, $name:expr $(,)?) => {
        $crate::__private::note_condition($holds, &$name)
    };
}

/// Notes the value of a condition.
pub fn note_condition(holds: bool, name: &str) {
    CONDITIONS.with_borrow_mut(|all| *all.entry(name.to_owned()).or_default() |= holds);
}

pub(crate) fn take_conditions() -> Conditions {
    CONDITIONS.take()
}

/// Lets [`with_panics`] see panics. All others go to the previous hook. The result lives as long as this hook.
pub(crate) fn add_panic_hook() -> Weak<()> {
    let life = Arc::new(());
    let hook = Arc::downgrade(&life);
    // Two tests must not take the hook at once. This is a lock that the whole process has.
    let _alone = std::io::stdout().lock();
    let previous = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let _ = &life;
        let collected = PANICS.try_with(|panics| {
            let text = (!is_trial()).then(|| Panic {
                place: panic.location().map(ToString::to_string).unwrap_or_default(),
                text: panic.payload_as_str().unwrap_or_default().to_owned(),
            });
            panics.borrow_mut().as_mut().map(|panics| panics.extend(text))
        });
        if collected != Ok(Some(())) {
            previous(panic);
        }
    }));
    hook
}

/// Runs `work`, and returns the panics that were caught within it. They are not printed.
pub(crate) fn with_panics<R>(work: impl FnOnce() -> R) -> (R, Vec<Panic>) {
    PANICS.set(Some(Vec::new()));
    (work(), PANICS.take().unwrap_or_default())
}
