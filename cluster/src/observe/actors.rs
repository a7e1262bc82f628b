//! The passes over all actors of this node, and their pace.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;
use umbel_actors::__private::inspect::{ActorReading, Census};

use crate::observe::members::RATES_MAX;
use crate::observe::observer::Observer;
use crate::observe::rules;
use crate::observe::schema::{Actor, Data, Kind, Request};
use crate::observe::text::{clean, millis, short_type};

/// The rest after a pass as a multiple of its duration, while an operator watches.
const REST_WATCHED: u32 = 100;

/// The same at other times.
const REST_UNWATCHED: u32 = 1000;

/// Time for which a node counts as watched after a request.
const WATCHED_FOR: Duration = Duration::from_secs(10);

/// Most time that a step of a pass can need. A longer one was interrupted by the operating system.
const STEP_MAX: Duration = Duration::from_millis(1);

/// The types of Umbel's own actors begin with one of these.
const OWN: [&str; 3] =
    ["umbel_cluster::", "umbel_ractor_cluster::", "umbel_ownership::holding::inbox::"];

/// Number of types whose past rates are kept.
const CHARTS_MAX: usize = 64;

/// The rates of the types that have handled messages lately, one a second.
#[derive(Clone, Default)]
pub(crate) struct KindRates(BTreeMap<&'static str, Vec<u64>>);

impl KindRates {
    pub(crate) fn sample(&mut self, pass: &Pass) {
        let kinds = &pass.census.kinds;
        for it in kinds {
            if it.handled > 0 && self.0.len() < CHARTS_MAX {
                self.0.entry(it.kind).or_default();
            }
        }
        self.0.retain(|kind, rates| {
            if rates.len() == RATES_MAX {
                rates.remove(0);
            }
            let found = kinds.binary_search_by_key(kind, |it| it.kind);
            rates.push(found.map_or(0, |at| pass.rate(kinds[at].handled)));
            rates.iter().any(|rate| *rate > 0)
        });
    }
}

/// A finished pass.
pub(crate) struct Pass {
    census: Census,
    pub(crate) at: Instant,
    /// The time in which the counted messages were handled.
    period_ms: u64,
    cost: Duration,
}

fn is_own(kind: &str) -> bool {
    OWN.iter().any(|prefix| kind.starts_with(prefix))
}

/// Returns the rank of an actor in the order `by`. Higher ranks come first.
pub(crate) fn rank(by: &str, [waiting, senders, rate, busy_ms]: [u64; 4]) -> [u64; 3] {
    match by {
        "rate" => [rate, waiting, 0],
        "stuck" => [busy_ms, waiting, 0],
        _ => [u64::from(senders > 0 || (busy_ms >= rules::STUCK_MS && waiting > 0)), waiting, rate],
    }
}

impl Pass {
    pub(crate) fn none() -> Self {
        Self { census: Census::default(), at: Instant::now(), period_ms: 1, cost: Duration::ZERO }
    }

    fn rate(&self, handled: u64) -> u64 {
        (handled * 1000 + self.period_ms / 2) / self.period_ms
    }

    /// Returns the number of the application's actors, their rate, and their waiting messages.
    pub(crate) fn totals(&self) -> [u64; 3] {
        let kinds = self.census.kinds.iter().filter(|it| !is_own(it.kind));
        let [actors, handled, waiting] = kinds
            .fold([0; 3], |sum, it| [sum[0] + it.actors, sum[1] + it.handled, sum[2] + it.waiting]);
        [actors, self.rate(handled), waiting]
    }

    /// Returns the actors that rank highest for a request.
    pub(crate) fn top(&self, node: &str, request: &Request, max: usize) -> Vec<Actor> {
        let mut ranked = Vec::new();
        for it in self.census.actors().filter(|it| request.all || !is_own(it.kind)) {
            let rank = rank(&request.by, [it.waiting, it.senders, it.handled, it.busy_ms]);
            let at =
                ranked.partition_point(|(other, _): &([u64; 3], &ActorReading)| *other >= rank);
            if at < max && ranked[..at].iter().all(|(_, other)| other.id != it.id) {
                ranked.insert(at, (rank, it));
                ranked.truncate(max);
            }
        }
        ranked.iter().map(|(_, actor)| self.row(node, actor)).collect()
    }

    fn row(&self, node: &str, actor: &ActorReading) -> Actor {
        let kind = short_type(actor.kind);
        Actor {
            node: node.to_owned(),
            id: format!("{:x}", actor.id),
            name: if *actor.label == *actor.kind {
                format!("{kind}#{}", actor.id)
            } else {
                clean(&actor.label)
            },
            kind,
            waiting: actor.waiting,
            capacity: actor.capacity,
            senders_waiting: actor.senders,
            rate: self.rate(actor.handled),
            busy_ms: actor.busy_ms,
            method: clean(actor.method.unwrap_or_default()),
        }
    }

    fn data(&self, node: &str, request: &Request, past: &KindRates) -> Data {
        let mut data =
            Data { actors: self.top(node, request, request.rows_max()), ..Data::default() };
        for it in self.census.kinds.iter().filter(|it| request.all || !is_own(it.kind)) {
            data.left_out += it.actors;
            data.kinds.push(Kind {
                kind: short_type(it.kind),
                actors: it.actors,
                rate: self.rate(it.handled),
                waiting: it.waiting,
                rates: past.0.get(it.kind).cloned().unwrap_or_default(),
            });
        }
        data.left_out -= data.actors.len() as u64;
        data
    }
}

impl Observer {
    async fn pass(&self, prefix: Option<String>) -> Pass {
        let (at, mut cost) = (Instant::now(), Duration::ZERO);
        let period_ms = millis(at - self.state.lock().pass.at).max(1);
        let mut census = Census::new(self.uptime_ms(), prefix);
        census.add_backlogs(self.ownership().map(|it| it.backlogs()).unwrap_or_default());
        loop {
            let began = Instant::now();
            let has_more = self.system.count_actors(&mut census);
            cost += began.elapsed().min(STEP_MAX);
            if !has_more {
                return Pass { census, at, period_ms, cost };
            }
            tokio::task::yield_now().await;
        }
    }

    /// Reads all actors, unless the rest after the last pass is still running.
    pub(crate) async fn sample_actors(&self) {
        {
            let state = self.state.lock();
            let is_watched = state.asked_at.is_some_and(|at| at.elapsed() < WATCHED_FOR);
            let rest = if is_watched { REST_WATCHED } else { REST_UNWATCHED };
            if state.pass.at.elapsed() < state.pass.cost * rest {
                return;
            }
        }
        let (pass, mut seen) = (self.pass(None).await, BTreeSet::new());
        let troubled = pass.census.actors().filter(|it| {
            it.waiting > 0 && (it.senders > 0 || it.busy_ms > 0) && seen.insert(it.id)
        });
        let findings =
            troubled.filter_map(|actor| rules::actor(&pass.row(&self.me, actor))).collect();
        let mut state = self.state.lock();
        state.actor_findings.sample(self.now(), findings);
        state.pass = pass.into();
    }

    /// Returns the actors for a request. A search is a pass of its own, with the same rest.
    pub(crate) async fn actors(&self, request: &Request) -> Data {
        if request.name.is_empty() {
            let (pass, past) = {
                let state = self.state.lock();
                (state.pass.clone(), state.kind_rates.clone())
            };
            return pass.data(&self.me, request, &past);
        }
        // A name that was escaped or cut for display is found by the part before that.
        let prefix = request.name.split(['\\', '…']).next().unwrap_or_default();
        let (searched, last) = &mut *self.search.lock().await;
        if searched != prefix || last.at.elapsed() >= last.cost * REST_WATCHED {
            tokio::time::sleep_until(last.at + last.cost * 4).await;
            (*searched, *last) = (prefix.to_owned(), self.pass(Some(prefix.to_owned())).await);
        }
        last.data(&self.me, request, &KindRates::default())
    }
}
