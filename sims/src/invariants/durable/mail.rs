//! The way of each stored message: `mail-once`, `mail-in-order`, `mail-by-time`, `reminders-fire`, `ticks-kept`,
//! `ids-stay` and `drains`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::take;
use std::time::Duration;

use umbel_durable::Which;
use umbel_durable::store::{ALL_KEYS, Mail, NEVER, Posted, Waiting};

use super::{Actor, Cause, Ledger, Turn};
use crate::network::Place;

const MAIL_ONCE: &str = "mail-once";
const REMINDERS_FIRE: &str = "reminders-fire";

/// Maximum time for which due mail waits in a healthy world while nothing else keeps its holder busy.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The time of the slowest clock among the machines that run each kind.
type Clocks = BTreeMap<String, i64>;

/// The mail for an actor, in the order of its commits.
#[derive(Clone, Default)]
pub(super) struct Mailbox {
    letters: VecDeque<Letter>,
    /// True if the actor has committed a turn since its waiting mail was last counted.
    is_busy: bool,
}

#[derive(Clone)]
struct Letter {
    mail: Mail,
    /// The sender, if the letter must keep its order. A tell counts as sent by its receiver.
    sender: Option<Actor>,
    waited: Duration,
    /// The latest time that any machine had seen at its commit.
    stored_at: i64,
}

/// The kinds whose options let due mail wait.
#[derive(Default)]
pub(crate) struct Controls {
    pub(crate) in_order: BTreeSet<&'static str>,
    pub(crate) rated: BTreeSet<String>,
    /// True once mail was marked for a second time. It may then wait for the turns of any kind.
    pub(crate) isolates: bool,
}

impl Turn {
    fn forgets(&self, mail: &Mail) -> bool {
        mail.name.is_some() && self.forgotten.iter().any(|it| it.is_none() || *it == mail.name)
    }
}

impl Controls {
    /// Returns whether the due mail of an actor may wait.
    fn hold(
        &self,
        actor: &Actor,
        mailbox: &Mailbox,
        paused: &BTreeSet<(String, String)>,
        now: i64,
    ) -> bool {
        let holds = |it: &Letter| it.mail.is_retry() && it.mail.due > now;
        self.rated.contains(actor.kind)
            || is_paused(actor, paused)
            || self.in_order.contains(actor.kind) && mailbox.letters.iter().any(holds)
    }
}

impl Ledger {
    /// Notes the time of a machine that reads its mail, and returns the latest one that it has seen.
    pub(crate) fn sees_time(&mut self, machine: usize, now: i64) -> i64 {
        let latest = self.latest.entry(machine).or_insert(now);
        *latest = now.max(*latest);
        *latest
    }

    pub(super) fn check_due(&mut self, actor: &Actor, mail: &Mail, (machine, now): (usize, i64)) {
        let (message, early) = (&mail.message, mail.due - self.sees_time(machine, now));
        if early > 0 {
            let what = format_args!("handles {message} {early} ms before its time");
            self.verdicts.report(REMINDERS_FIRE, actor, what);
        }
    }

    /// Checks that a periodic reminder goes on after `now`, and that mail outlasts a failed attempt.
    pub(super) fn check_sequel(&mut self, turn: &Turn, now: i64, catches_up: bool) {
        let Cause::Mail(mail) = &turn.cause else { return };
        let (message, mut posted) = (&mail.message, turn.mail.iter().map(|it| &it.mail));
        // Only the tick after a refused one begins with an error.
        let follows_refusal =
            |it: &Mail| !catches_up && it.repeat.is_some() && it.due != NEVER && it.error.is_some();
        if !turn.is_handled && !posted.clone().any(|it| it.id == mail.id || follows_refusal(it)) {
            let invariant = if mail.repeat.is_some() { "ticks-kept" } else { MAIL_ONCE };
            let what = format_args!("drops {message} after a failed attempt");
            self.verdicts.report(invariant, &turn.actor, what);
        }
        let Some(repeat) = mail.repeat.as_ref().filter(|_| !turn.forgets(mail)) else { return };
        // A late retry is followed by the tick that it has passed. A cron expression may have no further time.
        let first_due = if mail.is_retry() || mail.due == 0 { mail.sent } else { mail.due };
        let after = match (catches_up, mail.is_retry()) {
            (true, _) => first_due,
            (false, true) => mail.due,
            (false, false) => now,
        };
        let next = posted.find(|it| it.name == mail.name);
        if catches_up
            && let Some(Ok(period)) = repeat.strip_prefix("every ").map(str::parse::<i64>)
            && next.is_some_and(|it| it.id != mail.id && it.due - first_due != period)
        {
            let what = format_args!("skips the tick after {message}");
            self.verdicts.report("ticks-kept", &turn.actor, what);
        }
        if next.map_or(repeat.starts_with("every"), |it| it.id != mail.id && it.due <= after) {
            let what = format_args!("has no tick in the future after {message}");
            self.verdicts.report(REMINDERS_FIRE, &turn.actor, what);
        }
    }

    /// Checks that a turn that runs again gives the same message the same id.
    pub(super) fn check_id(&mut self, turn: &Turn) {
        let sent = turn.mail.iter().find(|it| turn.is_handled && it.mail.name.is_none());
        let (Cause::Mail(cause), Some(Posted { kind, mail })) = (&turn.cause, sent) else { return };
        let key = (cause.id, Actor::new(kind, &mail.key), mail.message.clone());
        if *self.ids.entry(key).or_insert(mail.id) != mail.id {
            let what = format_args!("sends {} again, under another id", mail.message);
            self.verdicts.report("ids-stay", &turn.actor, what);
        }
    }

    pub(crate) fn paused(&mut self) -> &mut BTreeSet<(String, String)> {
        &mut self.content.paused
    }

    pub(super) fn write_mail(&mut self, turn: &Turn) {
        if let Cause::Mail(mail) = &turn.cause {
            self.take_letter(&turn.actor, mail);
        }
        if let Some(mailbox) = self.content.mail.get_mut(&turn.actor) {
            mailbox.is_busy = true;
            if !turn.forgotten.is_empty() {
                mailbox.letters.retain(|it| !turn.forgets(&it.mail));
            }
        }
        for Posted { kind, mail } in &turn.mail {
            let sender = (turn.is_handled && mail.name.is_none()).then(|| turn.actor.clone());
            let mailbox = self.content.mail.entry(Actor::new(kind, &mail.key)).or_default();
            let (waited, stored_at) =
                (Duration::ZERO, self.latest.values().copied().fold(0, i64::max));
            mailbox.letters.push_back(Letter { mail: mail.clone(), sender, waited, stored_at });
        }
    }

    fn take_letter(&mut self, actor: &Actor, mail: &Mail) {
        let letters = &mut self.content.mail.entry(actor.clone()).or_default().letters;
        let message = &mail.message;
        let Some(at) = letters.iter().position(|it| attempt(&it.mail) == attempt(mail)) else {
            let (invariant, why) = match mail.name {
                Some(_) => (REMINDERS_FIRE, "has fired, or was replaced or forgotten"),
                None => (MAIL_ONCE, "was taken before, or is not sent"),
            };
            let what = format_args!("has committed {message}, which {why}");
            return self.verdicts.report(invariant, actor, what);
        };
        let sender = letters.remove(at).and_then(|it| it.sender);
        // No holder has read this reminder before such a message was stored. A retried dead letter has no sender.
        if let Some(first) =
            letters.iter().find(|it| it.mail.due == 0).filter(|it| it.sender.is_some())
            && first.stored_at.max(first.mail.sent) < mail.due
            && !mail.is_retry()
        {
            let what =
                format_args!("has handled {message} before the older {}", first.mail.message);
            self.verdicts.report("mail-by-time", actor, what);
        }
        if let Some(Actor { kind, key }) = &sender
            && let Some(earlier) = letters.iter().take(at).find(|it| it.sender == sender)
        {
            let earlier = &earlier.mail.message;
            let what = format_args!("has handled {message} of {kind}/{key} before {earlier}");
            self.verdicts.report("mail-in-order", actor, what);
        }
    }

    /// Makes dead letters due again, or deletes them.
    pub(crate) fn end_dead(&mut self, kind: &str, which: Which, retries: bool) {
        for (_, mailbox) in self.content.mail.iter_mut().filter(|(actor, _)| actor.kind == kind) {
            mailbox.letters.retain_mut(|Letter { mail, .. }| {
                let is_chosen = which == Which::All || which == Which::One(mail.id);
                if mail.due != NEVER || !is_chosen {
                    return true;
                }
                (mail.due, mail.attempts) = (0, 0);
                retries
            });
        }
        self.has_changed = true;
    }

    /// Compares the mail that was sent and not taken with the rows that `stored` returns for a kind.
    pub(crate) fn compare_mail(&mut self, stored: impl Fn(&str) -> Vec<Waiting>) {
        if !take(&mut self.has_changed) {
            return;
        }
        for kind in self.content.mail.keys().map(|actor| actor.kind).collect::<BTreeSet<_>>() {
            let rows = stored(kind);
            // An id that has expired can be used again, so two letters can be equal.
            let mut sent = BTreeMap::<_, Vec<_>>::new();
            let mailboxes = self.content.mail.iter().filter(|(actor, _)| actor.kind == kind);
            for letter in mailboxes.flat_map(|(_, it)| &it.letters) {
                sent.entry(attempt(&letter.mail)).or_default().push(&letter.mail);
            }
            let mut rows = rows.iter().map(|it| &it.mail);
            let surplus = rows.find(|it| sent.get_mut(&attempt(it)).and_then(Vec::pop).is_none());
            let (mail, why) = match (surplus, sent.into_values().flatten().next()) {
                (Some(mail), _) => (mail, "is stored, but was taken, forgotten or never sent"),
                (None, Some(mail)) => (mail, "was sent and not taken, but is not stored"),
                (None, None) => continue,
            };
            let what = format_args!("has the mail {}, which {why}", mail.message);
            self.verdicts.report(MAIL_ONCE, &Actor::new(kind, &mail.key), what);
        }
        self.content.mail.retain(|_, it| !it.letters.is_empty());
    }

    /// Counts a time in which the world was healthy. A running turn excuses all mail of its kind, which may
    /// wait for the limit on concurrency.
    pub(crate) fn wait(&mut self, time: Duration, clocks: &Clocks, runs: impl Fn(Place) -> bool) {
        self.running.retain(|_, it| runs(it.place));
        let busy: BTreeSet<_> = self.running.values().map(|it| it.kind).collect();
        if self.controls.isolates && !busy.is_empty() {
            return;
        }
        for (actor, mailbox) in &mut self.content.mail {
            let is_idle = !take(&mut mailbox.is_busy) && !busy.contains(actor.kind);
            let Some(now) = clocks.get(actor.kind).filter(|_| is_idle) else { continue };
            if self.controls.hold(actor, mailbox, &self.content.paused, *now) {
                continue;
            }
            for letter in mailbox.letters.iter_mut().filter(|it| it.mail.due <= *now) {
                letter.waited += time;
                if letter.waited > WAIT_MAX {
                    let Mail { name, message, .. } = &letter.mail;
                    let invariant = if name.is_some() { REMINDERS_FIRE } else { "drains" };
                    let what = format_args!("is idle, and {message} is due for {WAIT_MAX:?}");
                    self.verdicts.report(invariant, actor, what);
                }
            }
        }
    }

    /// Returns the attempts at mail that are due.
    pub(crate) fn due(&self, clocks: &Clocks) -> BTreeSet<(i64, i64, u32)> {
        let letters = self.content.mail.iter().flat_map(|(actor, mailbox)| {
            let now = clocks.get(actor.kind);
            let now = now.filter(|_| !is_paused(actor, &self.content.paused));
            mailbox.letters.iter().filter(move |it| now.is_some_and(|now| it.mail.due <= *now))
        });
        letters.map(|it| attempt(&it.mail)).collect()
    }
}

/// Returns the values that identify one attempt at mail.
fn attempt(mail: &Mail) -> (i64, i64, u32) {
    (mail.id, mail.due, mail.attempts)
}

fn is_paused(actor: &Actor, paused: &BTreeSet<(String, String)>) -> bool {
    paused
        .iter()
        .any(|(kind, key)| kind == actor.kind && [ALL_KEYS, &actor.key].contains(&key.as_str()))
}
