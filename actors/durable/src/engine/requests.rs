//! Requests, from their arrival until they are answered or their turn begins.

use std::time::Duration;

use tokio::time::Instant;

use super::actor::{Asked, Job};
use super::shard::MOVING;
use super::{Engine, Output};
use crate::requests::request::{BEHIND_TELLS, Caller, Outcome, Request};
use crate::store::probe::Step;
use crate::store::{shard_of, shards};

/// Maximum number and length of the requests of one actor, so that a slow actor leaves room for the others.
const ACTOR_REQUESTS_MAX: usize = 1024;
const ACTOR_BYTES_MAX: usize = 8 << 20;

/// Maximum number of the deferred asks of one actor. They wait for a backlog, which other requests pass.
const DEFERRED_MAX: usize = ACTOR_REQUESTS_MAX / 2;

/// Minimum time between two searches for expired requests.
const EXPIRY_INTERVAL: Duration = Duration::from_millis(20);

impl Engine {
    /// Takes a request. Unless its turn has begun by `until`, its caller then learns that it is not handled.
    pub(crate) fn request(&mut self, mut request: Request, until: Instant, caller: Caller) {
        let tenure = self.shards[usize::from(shard_of(&request.key))].tenure;
        request.after = request.after.filter(|id| self.order.taken.get(&(tenure, *id)).is_none());
        if let Some(refusal) = self.refusal(&request) {
            return self.outputs.push(Output::Answer(caller, refusal));
        }
        self.observe(Step::Arrived(&request));
        if let Some(scope) = request.erases {
            self.requests.add(&request.message);
            return self.begin_erasure(Job::Request(Asked::new(request, until, caller)), scope);
        }
        let key = request.key.clone();
        self.requests.add(&request.message);
        self.watch(until);
        let unsought = request.after;
        if unsought.is_some() {
            let number = shard_of(&key);
            self.order.wants_lookup.insert(number);
            if self.shards[usize::from(number)].defers_mail() {
                self.reads.wants_mail.insert(number);
            }
        }
        let asked = Asked { unsought, ..Asked::new(request, until, caller) };
        self.activate(&key).push(Job::Request(asked));
        self.advance(&key);
    }

    fn refusal(&self, Request { key, after, erases, .. }: &Request) -> Option<Outcome> {
        let shard = &self.shards[usize::from(shard_of(key))];
        let actor = shard.actors.get(key);
        let load = actor.map(|actor| &actor.requests);
        if !shard.is_open() || shard.held.is_none() && erases.is_some() {
            Some(Outcome::Later(MOVING.into()))
        } else if load
            .is_some_and(|it| it.count >= ACTOR_REQUESTS_MAX || it.bytes >= ACTOR_BYTES_MAX)
        {
            Some(Outcome::Full("too many requests wait for the actor".into()))
        } else if after.is_some() && actor.is_some_and(|it| it.deferred.len() >= DEFERRED_MAX) {
            Some(Outcome::Later(BEHIND_TELLS.into()))
        } else {
            self.requests
                .is_full()
                .then(|| Outcome::Full("too many requests wait on the actor's node".into()))
        }
    }

    /// Notes the deadline of a request that waits.
    pub(super) fn watch(&mut self, until: Instant) {
        self.expiry = Some(self.expiry.map_or(until, |it| it.min(until)));
    }

    /// Ends the waiting requests whose time has passed.
    pub(super) fn expire(&mut self) {
        let (now, mut next) = (self.now.instant, None::<Instant>);
        for number in shards() {
            if self.flights.outage.is_none() && self.shards[usize::from(number)].held.is_some() {
                let is_behind = |job: &Job| matches!(job, Job::Request(it) if it.request.after.is_some() && it.until <= now);
                self.dismiss(number, is_behind, &Outcome::Later(BEHIND_TELLS.into()));
            }
            let why = match (&self.flights.outage, &self.shards[usize::from(number)].held) {
                (Some(why), _) => why,
                (None, None) => "the holder has not claimed the actor in time",
                (None, Some(_)) => "the actor or its database was busy until the deadline",
            };
            let is_late = |job: &Job| {
                let Job::Request(Asked { until, .. }) = job else { return false };
                if *until > now {
                    next = Some(next.map_or(*until, |it| it.min(*until)));
                }
                *until <= now
            };
            self.dismiss(number, is_late, &Outcome::Later(why.into()));
        }
        self.expiry = next.map(|it| it.max(now + EXPIRY_INTERVAL));
    }
}
