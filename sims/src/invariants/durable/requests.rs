//! `answered-kept`, `once-per-id` and `errors-true`: the outcomes that callers get.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use umbel_durable::__private::Request;
use umbel_durable::DurableError;
use umbel_durable::store::{Commit, NewReceipt, Receipt, Sweep};

use super::states::shown;
use super::{Actor, Cause, Ledger, Turn};

const ANSWERED_KEPT: &str = "answered-kept";
const ONCE_PER_ID: &str = "once-per-id";
const ERRORS_TRUE: &str = "errors-true";

#[derive(Default)]
pub(super) struct Requests {
    /// The calls, by the token of their request.
    calls: BTreeMap<u64, Call>,
    /// All receipts that were ever written. An id has several only after an expiry or a restore.
    receipts: BTreeMap<(Actor, Arc<str>), Vec<Receipt>>,
    /// The time before which the receipts of each kind may have expired.
    swept: BTreeMap<&'static str, i64>,
    /// The ids of the tells that their callers have stored. A holder may learn of one only by a rejection.
    direct: BTreeSet<(Actor, Arc<str>)>,
}

#[derive(Default)]
struct Call {
    /// The version of the actor's state at the start of the call.
    version: usize,
    is_answered: bool,
    /// The error that has told the caller that the request has no effect.
    denial: Option<DurableError>,
}

impl Ledger {
    pub(super) fn called(&mut self, kind: &'static str, request: &Request) {
        let version = self.histories.version(&Actor::new(kind, &request.key));
        self.requests.calls.insert(request.token, Call { version, ..Call::default() });
    }

    pub(super) fn answered(&mut self, turn: &Turn, is_written: bool) {
        let (actor, message) = (&turn.actor, turn.cause.message());
        if turn.writes && !is_written {
            let what = format_args!("has confirmed {message}, whose turn is not committed");
            self.verdicts.report(ANSWERED_KEPT, actor, what);
        }
        let Cause::Request(request) = &turn.cause else { return };
        let call = self.requests.calls.entry(request.token).or_default();
        call.is_answered = true;
        if let Some((id, _)) = request.once.as_ref().filter(|_| !turn.is_handled)
            && !self.requests.receipts.contains_key(&(actor.clone(), id.clone()))
        {
            let what = format_args!("has answered {message} from a receipt that is not committed");
            self.verdicts.report(ANSWERED_KEPT, actor, what);
        }
        if let Some(saw) = turn.saw.as_ref().filter(|_| !turn.writes)
            && !self.histories.had(actor, saw, call.version)
        {
            let (saw, current) = (shown(saw), shown(self.histories.current(actor)));
            let what = format_args!(
                "has answered {message} from {saw}, which was not its committed state during the \
                 call; it has {current}"
            );
            self.verdicts.report(ANSWERED_KEPT, actor, what);
        }
    }

    pub(super) fn returned(
        &mut self,
        kind: &'static str,
        Request { key, message, is_tell, once, token, .. }: &Request,
        result: &Result<Arc<str>, DurableError>,
    ) {
        let actor = Actor::new(kind, key);
        let call = self.requests.calls.entry(*token).or_default();
        match result {
            Ok(answer) if !call.is_answered => {
                let what = format_args!("has no turn for the answer {answer} to {message}");
                self.verdicts.report(ANSWERED_KEPT, &actor, what);
            }
            // An error can show a state too, and `answered` judges only those of turns.
            Err(why @ (DurableError::Failed(_) | DurableError::NotUnique))
                if !is_tell && !call.is_answered =>
            {
                let what = format_args!("has no turn for the error of {message}: {why}");
                self.verdicts.report(ANSWERED_KEPT, &actor, what);
            }
            // If the id has expired and was used again, an earlier try may have had an effect.
            Ok(_) | Err(DurableError::IdReused) => {}
            Err(why) if why.was_not_handled() => {
                call.denial = Some(why.clone());
                if self.content.effective.contains(token) {
                    let what = format_args!("has committed {message}, whose caller gets: {why}");
                    self.verdicts.report(ERRORS_TRUE, &actor, what);
                }
            }
            Err(_) => {}
        }
        let Some((id, digest)) = once else { return };
        let receipts = self.requests.receipts.get(&(actor.clone(), id.clone()));
        let mut receipts = receipts.into_iter().flatten();
        let is_explained = match result {
            Ok(answer) => receipts.any(|it| it.digest == *digest && it.answer == *answer),
            Err(DurableError::IdReused) => receipts.any(|it| it.digest != *digest),
            Err(_) => true,
        };
        if !is_explained {
            let what = format_args!("has no receipt `{id}` by which {message} gets {result:?}");
            self.verdicts.report(ONCE_PER_ID, &actor, what);
        }
    }

    pub(super) fn write_requests(&mut self, turns: &[Arc<Turn>], commit: &Commit) {
        self.check_ids(commit);
        for NewReceipt { key, id, receipt, until } in &commit.receipts {
            let id = (Actor::new(commit.kind, key), id.clone());
            self.requests.receipts.entry(id.clone()).or_default().push(receipt.clone());
            self.requests.direct.extend(commit.shards.is_empty().then(|| id.clone()));
            self.content.ids.insert(id, *until);
        }
        for turn in turns.iter().filter(|turn| turn.writes) {
            let Cause::Request(Request { message, once, token, .. }) = &turn.cause else {
                continue;
            };
            if let Some(why) = self.requests.calls.get(token).and_then(|it| it.denial.as_ref()) {
                let what = format_args!("commits {message}, whose caller has got: {why}");
                self.verdicts.report(ERRORS_TRUE, &turn.actor, what);
            }
            // A request without an id is sent again only after an outcome that denies any effect.
            if !self.content.effective.insert(*token) && once.is_none() {
                let what = format_args!("commits the request {message} for the second time");
                self.verdicts.report(ERRORS_TRUE, &turn.actor, what);
            }
        }
    }

    /// Checks a commit that has passed its fence. The store rejects a second receipt, but a caller then
    /// gets an error in place of the first answer. That does not hold for a tell without a holder.
    pub(crate) fn rejected(&mut self, commit: &Commit) {
        let mut ids =
            commit.receipts.iter().map(|it| (Actor::new(commit.kind, &it.key), it.id.clone()));
        if !commit.shards.is_empty() && !ids.any(|it| self.requests.direct.contains(&it)) {
            self.check_ids(commit);
        }
    }

    fn check_ids(&mut self, commit: &Commit) {
        let swept = self.requests.swept.get(commit.kind).copied().unwrap_or(i64::MIN);
        let mut ids = BTreeSet::new();
        for turn in self.turns_of(commit).iter().filter(|turn| turn.is_handled && turn.writes) {
            let Cause::Request(Request { message, once: Some((id, _)), .. }) = &turn.cause else {
                continue;
            };
            let key = (turn.actor.clone(), id.clone());
            if self.content.ids.get(&key).is_some_and(|until| *until >= swept) || !ids.insert(key) {
                let what = format_args!("has handled the id `{id}` again, with {message}");
                self.verdicts.report(ONCE_PER_ID, &turn.actor, what);
            }
        }
    }

    pub(crate) fn swept(&mut self, sweep: &Sweep) {
        let swept = self.requests.swept.entry(sweep.kind).or_insert(sweep.now);
        *swept = sweep.now.max(*swept);
        self.expiring.extend(sweep.events_before.map(|_| sweep.kind));
    }
}
