//! `ask-follows-tells`: the order of one caller's calls.

use std::collections::BTreeMap;

use umbel_actors::__private::Origin;
use umbel_durable::__private::Request;

use super::{Actor, Cause, Ledger, Turn};
use crate::network::Place;

/// The tells that have returned to their callers, and the asks that must follow them.
#[derive(Default)]
pub(super) struct Order {
    /// The tells that have not returned yet, by their tokens.
    open: BTreeMap<u64, Open>,
    /// The tells to each actor that have had no turn.
    told: BTreeMap<Actor, Vec<Tell>>,
}

struct Tell {
    caller: (Place, Origin),
    mail: i64,
    /// The tokens of the caller's later asks.
    asks: Vec<u64>,
}

struct Open {
    caller: (Place, Origin),
    /// The id of its mail, while that is stored.
    mail: Option<i64>,
    /// True if the store was restored during this tell, or during one of its caller that it runs beside.
    meets_restore: bool,
}

impl Order {
    pub(super) fn called(&mut self, place: Place, kind: &'static str, request: &Request) {
        let caller = (place, Origin::current().identity());
        if request.is_tell {
            let meets_restore =
                self.open.values().any(|it| it.caller == caller && it.meets_restore);
            self.open.insert(request.token, Open { caller, mail: None, meets_restore });
            return;
        }
        let tells = self.told.get_mut(&Actor::new(kind, &request.key)).into_iter().flatten();
        for tell in tells.filter(|it| it.caller == caller) {
            tell.asks.push(request.token);
        }
    }

    pub(super) fn returned(&mut self, kind: &'static str, request: &Request, is_ok: bool) {
        let open = self.open.remove(&request.token).filter(|_| is_ok);
        if let Some(Open { caller, mail: Some(mail), meets_restore: false }) = open {
            let tell = Tell { caller, mail, asks: Vec::new() };
            self.told.entry(Actor::new(kind, &request.key)).or_default().push(tell);
        }
    }

    /// Forgets all tells so far, because a restore may have lost them.
    pub(super) fn restore(&mut self) {
        self.told.clear();
        for open in self.open.values_mut() {
            open.meets_restore = true;
        }
    }
}

impl Ledger {
    /// Takes a turn that the store has written.
    pub(super) fn write_order(&mut self, turn: &Turn) {
        let order = &mut self.order;
        match &turn.cause {
            Cause::Request(request) if request.is_tell => {
                if let Some(open) = order.open.get_mut(&request.token) {
                    open.mail = turn.mail.first().map(|it| it.mail.id).or(open.mail);
                }
            }
            Cause::Request(_) => self.check_order(turn),
            Cause::Mail(mail) => {
                for open in order.open.values_mut() {
                    open.mail.take_if(|id| *id == mail.id);
                }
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
        if tells.any(|it| it.asks.contains(&ask.token)) {
            let what =
                format_args!("has handled {} before an earlier tell of its caller", ask.message);
            self.verdicts.report("ask-follows-tells", &turn.actor, what);
        }
    }
}
