//! The changes that a kind's module and the end of the process make while the holder runs.

use std::sync::Arc;

use super::Engine;
use super::actor::Job;
use super::cache::Cache;
use super::rate::Rate;
use crate::options::Options;
use crate::requests::request::Outcome;
use crate::store::{Waiting, shards};

impl Engine {
    /// Replaces the options. `in_order` and `catch_up` must stay as they are.
    pub(crate) fn set_options(&mut self, options: Arc<Options>) {
        let promises = self
            .running_jobs()
            .map(|(turn, began, letter)| (turn, self.was_last_attempt(turn, &letter.mail, began)));
        self.turns.last_attempts = promises.collect();
        if options.rate != self.profile.options.rate {
            self.rate = options.rate.map(|it| Rate::new(it, self.now.instant));
        }
        if options.cache_bytes_max != self.profile.options.cache_bytes_max {
            self.cache = Cache::new(options.cache_bytes_max);
        }
        self.profile.options = options;
    }

    /// Suspends or resumes the stored mail of all shards. Requests go on.
    pub(crate) fn set_suspended(&mut self, is_suspended: bool) {
        for number in shards() {
            let shard = &mut self.shards[usize::from(number)];
            match (std::mem::replace(&mut shard.is_suspended, is_suspended), is_suspended) {
                (false, true) => self.dismiss(
                    number,
                    |job| matches!(job, Job::Mail(_)),
                    &Outcome::Later(String::new()),
                ),
                (true, false) => self.reads.wants_mail.insert(number),
                _ => {}
            }
        }
    }

    /// Returns the number of the letters that this holder has not finished. A pure turn counts only while it runs.
    pub(crate) fn open_jobs(&self) -> usize {
        if self.profile.is_pure { self.running_jobs().count() } else { self.letters.count }
    }

    /// Cancels the running turns of mail, which stays stored and has used no attempt.
    pub(crate) fn cancel_jobs(&mut self) {
        let keys: Vec<_> = self.running_jobs().map(|(.., it)| it.mail.key.clone()).collect();
        for key in keys {
            let actor = self.activate(&key);
            let Some((turn, job)) = actor.running.take() else { continue };
            actor.permit = None;
            actor.put_back(job);
            self.cancel(turn);
            self.drop_letters(&key);
            self.advance(&key);
        }
    }

    /// Returns the number, the start and the letter of each running turn of mail.
    fn running_jobs(&self) -> impl Iterator<Item = (u64, i64, &Waiting)> {
        self.shards.iter().flat_map(|it| it.actors.values()).filter_map(|actor| {
            let (turn, job) = actor.running.as_ref()?;
            Some((*turn, actor.began, job.letter()?))
        })
    }
}
