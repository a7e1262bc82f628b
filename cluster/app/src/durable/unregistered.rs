//! The warning about a kind of durable actors that the program calls, but has not registered.
//!
//! The calls still wait, because a node may join, and the program may load a module or run the kind later.

use std::collections::BTreeSet;

use parking_lot::Mutex;

use crate::app::App;

/// The kinds for which the program has taken a handle.
#[derive(Default)]
struct Called {
    kinds: BTreeSet<&'static str>,
    /// True once all first modules have registered their kinds.
    has_started: bool,
}

/// Checks a kind at its first use, or else at the end of the start.
pub(crate) fn note(app: &App, kind: &'static str) {
    let called = app.state::<Mutex<Called>>();
    let mut called = called.lock();
    let is_due = called.kinds.insert(kind) && called.has_started;
    drop(called);
    if is_due {
        check(app, kind);
    }
}

/// Checks the kinds that were used during the start.
pub(crate) fn started(app: &App) {
    let called = app.state::<Mutex<Called>>();
    let mut called = called.lock();
    called.has_started = true;
    let kinds = called.kinds.clone();
    drop(called);
    for kind in kinds {
        check(app, kind);
    }
}

fn check(app: &App, kind: &str) {
    #[cfg(feature = "ownership")]
    if !app.node().members().is_empty() {
        return;
    }
    let mut stores = app.system().views().into_iter().filter_map(|(_, view)| view.durable());
    if stores.all(|store| store.runs(kind).is_none()) {
        tracing::warn!(
            target: "umbel", kind,
            "this node has no peers and does not run these durable actors, so their calls wait; if it should run \
             them, register their type with `.durable::<Type>()`"
        );
    }
}
