//! `asks-take-turns`: an ask does not wait for a backlog of mail.

use std::collections::BTreeMap;

use umbel_durable::__private::{Cause, Request};

use super::{Actor, Ledger};
use crate::network::Place;

/// The asks that wait for each actor, and follow no tell.
#[derive(Default)]
pub(super) struct Fairness(BTreeMap<Actor, Vec<Ask>>);

struct Ask {
    holder: Place,
    token: u64,
    /// The turns of mail that have begun since its arrival and since the last turn of an ask.
    letters: usize,
}

impl Fairness {
    pub(super) fn arrived(&mut self, holder: Place, kind: &'static str, request: &Request) {
        self.returned(kind, request);
        if !request.is_tell && request.after.is_none() {
            let asks = self.0.entry(Actor::new(kind, &request.key)).or_default();
            asks.push(Ask { holder, token: request.token, letters: 0 });
        }
    }

    pub(super) fn returned(&mut self, kind: &'static str, request: &Request) {
        if let Some(asks) = self.0.get_mut(&Actor::new(kind, &request.key)) {
            asks.retain(|it| it.token != request.token);
        }
    }
}

impl Ledger {
    /// Checks a turn that begins. An ask is judged at its own turn, because it may have left the holder before.
    pub(super) fn check_turns(&mut self, holder: Place, actor: &Actor, cause: Cause<'_>) {
        let asks =
            self.fairness.0.get_mut(actor).into_iter().flatten().filter(|it| it.holder == holder);
        let Cause::Request(request) = cause else { return asks.for_each(|it| it.letters += 1) };
        for ask in asks {
            let letters = std::mem::take(&mut ask.letters);
            if ask.token == request.token && letters > 1 {
                let what = format_args!(
                    "has begun {letters} turns of mail while {} waited",
                    request.message
                );
                self.verdicts.report("asks-take-turns", actor, what);
            }
        }
        self.fairness.returned(actor.kind, request);
    }
}
