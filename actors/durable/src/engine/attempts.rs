//! The rows that follow the turn of mail: its next attempt, its next tick, or a dead letter.

use std::time::Duration;

use super::Engine;
use super::batch::Done;
use crate::data::limits::millis;
use crate::data::when::next_tick;
use crate::requests::ids;
use crate::store::probe::Safeguard;
use crate::store::{Mail, Meta, NEVER, Posted};

/// Minimum time of a postponement. Another system may ask for a retry in no time, again and again.
const DELAY_MIN: Duration = Duration::from_millis(100);

/// The delay of a tick from which the log reports that it stands for several.
const LATE_MS: i64 = 1000;

const KILLS: &str = "four processes have ended during this turn, which ran alone in the last one: look \
                     for an abort, a stack overflow or a lack of memory";

impl Engine {
    /// Returns whether a failure of an attempt that begins at this time is final.
    pub(super) fn is_last_attempt(&self, mail: &Mail, began: i64) -> bool {
        mail.attempts.saturating_add(1) >= self.profile.options.attempts
            || began + self.pause_after(mail) >= self.retries_end(mail, began)
    }

    /// Returns the same for a turn that has begun. Its handler relies on that, so new options do not change it.
    pub(super) fn was_last_attempt(&self, turn: u64, mail: &Mail, began: i64) -> bool {
        self.turns
            .last_attempts
            .get(&turn)
            .copied()
            .unwrap_or_else(|| self.is_last_attempt(mail, began))
    }

    /// Replaces mail whose attempt has failed by its next attempt, or by a dead letter.
    pub(super) fn fail(&mut self, done: &mut Done, mail: &Mail, why: &str) {
        let began = self.activate(&mail.key).began;
        if self.was_last_attempt(done.turn, mail, began) {
            return self.give_up(done, mail, why);
        }
        let pause = self.pause_after(mail);
        let jitter = (self.draw() % (pause.unsigned_abs() / 4 + 1)).cast_signed();
        let due = (self.now.wall + pause + jitter).min(self.retries_end(mail, began) - 1).max(1);
        self.replace(done, Mail { due, ..failed(mail, why) });
    }

    /// Lets mail wait for a time, without the use of an attempt.
    pub(super) fn postpone(&self, done: &mut Done, mail: &Mail, delay: Duration) {
        // Both times are rounded down, and the mail must not be early.
        let due = self.now.wall + millis(delay.max(DELAY_MIN)) + 2;
        if due >= self.retries_end(mail, self.now.wall) {
            return self.give_up(
                done,
                mail,
                &format!("the next tick comes before a retry in {delay:?}"),
            );
        }
        let error = Some(format!("postponed for {delay:?}").into());
        let meta = Meta { is_postponed: true, ..mail.meta.renewed() };
        self.replace(done, Mail { due, sent: mail.due_at(), error, meta, ..mail.clone() });
    }

    /// Replaces a refused tick by the next one, which keeps the reason. Other refused mail becomes a dead letter,
    /// as does the tick of a kind that catches up.
    pub(super) fn refuse_mail(&self, done: &mut Done, mail: &Mail, why: &str) {
        let tick = self.following_tick(mail).filter(|it| it.mail.due != NEVER);
        let Some(mut tick) = tick.filter(|_| !self.profile.options.catch_up) else {
            return self.give_up(done, mail, why);
        };
        let refused = Mail { due: tick.mail.due, ..failed(mail, why) };
        if !self.omits(Safeguard::KeepsTicks) {
            tick.mail.error = Some(format!("the previous tick was refused: {why}").into());
        }
        done.effects.mail.push(tick);
        (done.is_handled, done.failure) = (false, Some(Box::new(refused)));
    }

    /// Makes mail a dead letter. The next tick of a periodic reminder takes over its name.
    pub(super) fn give_up(&self, done: &mut Done, mail: &Mail, why: &str) {
        let mut dead = Mail { due: NEVER, ..failed(mail, why) };
        let tick = self.following_tick(mail);
        if tick.is_some() {
            (dead.name, dead.repeat) = (None, None);
        }
        self.replace(done, dead);
        if tick.is_some() && self.omits(Safeguard::KeepsTicks) {
            done.effects.mail.clear();
        }
        done.effects.mail.extend(tick);
    }

    /// Makes mail that kills its process a dead letter. A periodic reminder stops with it.
    pub(super) fn set_aside(&self, done: &mut Done, mail: &Mail) {
        self.replace(done, Mail { due: NEVER, ..failed(mail, KILLS) });
    }

    /// Returns the next tick of a periodic reminder. One with an unknown schedule becomes a dead letter.
    pub(super) fn following_tick(&self, mail: &Mail) -> Option<Posted> {
        let (due, error) = match self.tick_after(mail, self.now.wall) {
            Ok(due) => (due?, None),
            Err(why) => (NEVER, Some(why.into())),
        };
        let id = ids::of_tick(mail.id, due);
        let sent = if self.profile.options.catch_up { mail.due_at() } else { self.now.wall };
        let meta = mail.meta.renewed();
        let mail = Mail { id, sent, due, attempts: 0, error, meta, ..mail.clone() };
        Some(Posted { kind: self.profile.kind, mail })
    }

    fn replace(&self, done: &mut Done, mail: Mail) {
        done.effects.mail.push(Posted { kind: self.profile.kind, mail: mail.clone() });
        (done.is_handled, done.failure) = (false, Some(Box::new(mail)));
    }

    /// Returns the time of the tick after this mail. A retry that is late does not stand for the ticks that it has passed.
    fn tick_after(&self, mail: &Mail, now: i64) -> Result<Option<i64>, String> {
        let Some(repeat) = &mail.repeat else { return Ok(None) };
        let after = match (self.profile.options.catch_up, mail.is_retry()) {
            (true, _) => mail.due_at(),
            (false, true) => mail.due,
            (false, false) => now,
        };
        next_tick(repeat, mail.due_at(), after)
    }

    /// Returns the time before which all further attempts must be due.
    fn retries_end(&self, mail: &Mail, now: i64) -> i64 {
        if self.profile.options.catch_up {
            return NEVER;
        }
        self.tick_after(mail, now).ok().flatten().unwrap_or(NEVER)
    }

    /// Returns whether a turn also stands for later ticks, and is late by more than a usual delay.
    pub(super) fn merges_ticks(&self, done: &Done) -> bool {
        let Some(mail) = done.job.letter().map(|it| &it.mail) else { return false };
        let (Some(repeat), due) = (&mail.repeat, mail.due_at()) else { return false };
        self.now.wall - due > LATE_MS
            && self.tick_after(mail, self.now.wall) != next_tick(repeat, due, due)
    }

    fn pause_after(&self, mail: &Mail) -> i64 {
        millis(self.profile.options.pauses.ceiling(mail.attempts.saturating_add(1)))
    }
}

fn failed(mail: &Mail, why: &str) -> Mail {
    let attempts = mail.attempts.saturating_add(1);
    let meta = mail.meta.renewed();
    Mail { attempts, sent: mail.due_at(), error: Some(why.into()), meta, ..mail.clone() }
}
