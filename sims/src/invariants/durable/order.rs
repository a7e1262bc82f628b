//! `ask-follows-tells`: the order of one caller's calls.

use std::collections::BTreeMap;

use umbel_durable::__private::{Request, Sender};

use super::{Actor, Cause, Ledger, Turn};
use crate::network::Place;

/// The tells that have returned to their callers, and the asks that must follow them.
#[derive(Default)]
pub(super) struct Order {
    /// The ids of the mail of the tells that have not returned yet, by their tokens.
    stored: BTreeMap<u64, i64>,
    /// The tells to each actor that have had no turn.
    told: BTreeMap<Actor, Vec<Tell>>,
    /// True after a restore, which loses tells that have returned.
    pub(super) was_restored: bool,
}

struct Tell {
    caller: (Place, Sender),
    mail: i64,
    /// The tokens of the caller's later asks.
    asks: Vec<u64>,
}

impl Order {
    pub(super) fn called(&mut self, place: Place, kind: &'static str, request: &Request) {
        let caller = (place, Sender::current());
        let tells = self.told.get_mut(&Actor::new(kind, &request.key)).into_iter().flatten();
        for tell in tells.filter(|it| it.caller == caller && !request.is_tell) {
            tell.asks.push(request.token);
        }
    }

    pub(super) fn succeeded(&mut self, place: Place, kind: &'static str, request: &Request) {
        if let Some(mail) = self.stored.remove(&request.token) {
            let tell = Tell { caller: (place, Sender::current()), mail, asks: Vec::new() };
            self.told.entry(Actor::new(kind, &request.key)).or_default().push(tell);
        }
    }
}

impl Ledger {
    /// Takes a turn that the store has written.
    pub(super) fn write_order(&mut self, turn: &Turn) {
        let order = &mut self.order;
        match &turn.cause {
            Cause::Request(request) if request.is_tell => {
                order.stored.extend(turn.mail.first().map(|it| (request.token, it.mail.id)));
            }
            Cause::Request(_) => self.check_order(turn),
            Cause::Mail(mail) => {
                order.stored.retain(|_, id| *id != mail.id);
                if let Some(tells) = order.told.get_mut(&turn.actor) {
                    tells.retain(|it| it.mail != mail.id);
                }
            }
        }
    }

    /// Checks a turn that is written or answered.
    pub(super) fn check_order(&mut self, turn: &Turn) {
        let Cause::Request(ask) = &turn.cause else { return };
        let mut tells = self.order.told.get(&turn.actor).into_iter().flatten();
        if !self.order.was_restored && tells.any(|it| it.asks.contains(&ask.token)) {
            let what =
                format_args!("has handled {} before an earlier tell of its caller", ask.message);
            self.verdicts.report("ask-follows-tells", &turn.actor, what);
        }
    }
}
