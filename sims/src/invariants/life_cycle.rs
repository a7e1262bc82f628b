mod books;

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use umbel_actors::__private::audit::{Audit, Step};

use self::books::Books;
use super::{Findings, Invariant};
use crate::snapshot::Snapshot;

/// No hook waits for ever to send a message to an actor of its node.
pub(crate) const WAITS_END: &str = "waits-end";

/// Every actor of every simulated node keeps the rules of its life cycle. [`Books`] has the rules.
pub(super) struct LifeCycle;

/// The books of all systems of the running processes.
#[derive(Default)]
pub(crate) struct Audits {
    /// Each with its machine.
    open: Mutex<Vec<(usize, Arc<Mutex<Books>>)>>,
    /// The violations that were taken out of the books, each with the name of its invariant.
    found: Mutex<Vec<(&'static str, String)>>,
}

/// The audit of one system. It records nothing after its process has ended.
struct Clerk(Weak<Mutex<Books>>);

impl Invariant for LifeCycle {
    fn stands(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings<'_>) {
        let Some(audits) = snapshot.shared.map(|shared| shared.audits()) else { return };
        audits.collect();
        for (invariant, what) in audits.found.lock().drain(..) {
            findings.report(invariant, what);
        }
    }
}

impl Audits {
    /// Returns the audit for a new system on a machine.
    pub(crate) fn open(&self, machine: usize) -> impl Audit + use<> {
        let books = Arc::default();
        let clerk = Clerk(Arc::downgrade(&books));
        self.open.lock().push((machine, books));
        clerk
    }

    /// Closes the books of a machine, because its process ends. The actors that are dropped with its
    /// runtime break no rule.
    pub(crate) fn close(&self, machine: usize) {
        self.collect();
        self.open.lock().retain(|(of, _)| *of != machine);
    }

    /// Returns a description of each wait of a hook.
    pub(crate) fn waits(&self) -> BTreeSet<String> {
        let mut waits = BTreeSet::new();
        for (machine, books) in self.open.lock().iter() {
            waits.extend(books.lock().waits().map(|wait| format!("on machine {machine}, {wait}")));
        }
        waits
    }

    fn collect(&self) {
        for (machine, books) in self.open.lock().iter() {
            let placed = |(invariant, what)| (invariant, format!("on machine {machine}, {what}"));
            self.found.lock().extend(books.lock().take_violations().into_iter().map(placed));
        }
    }
}

impl Audit for Clerk {
    fn record(&self, actor: u64, step: Step) {
        if let Some(books) = self.0.upgrade() {
            books.lock().record(actor, step);
        }
    }
}
