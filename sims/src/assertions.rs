//! The assertions of simulated code, which knows nothing of its world. Each run has a thread of its own.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use umbel_actors::__private::simulation::is_trial;

use crate::context::CONTEXT;

/// Whether each condition of [`sometimes!`](crate::sometimes) has held.
pub(crate) type Conditions = BTreeMap<String, bool>;

/// A panic of simulated code.
#[derive(Debug, thiserror::Error)]
#[error("panicked at {place}: {text}")]
pub(crate) struct Panic {
    place: String,
    pub(crate) text: String,
}

/// The assertions of a run. Each part is `Some` while it is collected.
#[derive(Default)]
pub(crate) struct Assertions {
    panics: Option<Vec<Panic>>,
    conditions: Option<Conditions>,
}

impl Assertions {
    pub(crate) const NONE: Self = Self { panics: None, conditions: None };

    fn with<R>(work: impl FnOnce(&mut Self) -> R) -> R {
        CONTEXT.with(|it| work(&mut it.assertions.borrow_mut()))
    }
}

/// A guard that collects the conditions of a run. It frees all assertions when dropped, also after a panic.
pub(crate) struct Collecting(());

impl Collecting {
    pub(crate) fn begin() -> Self {
        Assertions::with(|it| it.conditions = Some(Conditions::new()));
        Self(())
    }
}

impl Drop for Collecting {
    fn drop(&mut self) {
        Assertions::with(|it| *it = Assertions::NONE);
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
    Assertions::with(|it| {
        if let Some(all) = &mut it.conditions {
            *all.entry(name.to_owned()).or_default() |= holds;
        }
    });
}

pub(crate) fn take_conditions() -> Conditions {
    Assertions::with(|it| it.conditions.take()).unwrap_or_default()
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
        let collected = Assertions::with(|it| {
            let text = (!is_trial()).then(|| Panic {
                place: panic.location().map(ToString::to_string).unwrap_or_default(),
                text: panic.payload_as_str().unwrap_or_default().to_owned(),
            });
            it.panics.as_mut().map(|panics| panics.extend(text))
        });
        if collected.is_none() {
            previous(panic);
        }
    }));
    hook
}

/// Runs `work`, and returns the panics that were caught within it. They are not printed.
pub(crate) fn with_panics<R>(work: impl FnOnce() -> R) -> (R, Vec<Panic>) {
    Assertions::with(|it| it.panics = Some(Vec::new()));
    (work(), Assertions::with(|it| it.panics.take()).unwrap_or_default())
}
