//! The shell of the engine: it runs the turns and the calls of the store.

mod calls;
mod control;
mod slow;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::pending;
use std::pin::{Pin, pin};
use std::sync::{Arc, OnceLock};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::task::coop::consume_budget;
use tokio::task::{AbortHandle, JoinSet, yield_now};
use tokio::time::{Instant, Sleep, sleep_until};
use tokio_util::task::AbortOnDropHandle;
use umbel_actors::__private::TimeSlice;
use umbel_actors::__private::task;

use self::calls::{Calls, in_time, publish};
use self::control::Waiters;
use self::slow::{Rest, SlowTurns, Subject};
use crate::data::limits::millis;
use crate::durable::turn::Setting;
use crate::engine::{Ending, Engine, Now, Output, Profile, Start};
use crate::feeds::Announcer;
use crate::node::health::Reporter;
use crate::node::shared::Shared;
use crate::options::{Failover, Options};
use crate::requests::inbox::{Control, Inbox, Input, WorkerId};
use crate::runtime::releases::{Releases, RunningTurn};
use crate::runtime::runner::{self, Runner};
use crate::store::{Stored, shard_of, shards};

/// The number of turns after which the worker lets other tasks run, if its time slice lasts so long.
const TURNS_AT_ONCE: usize = 1000;

/// The parts from which each incarnation of a kind's worker starts.
#[derive(Clone)]
pub(crate) struct Parts {
    pub(crate) shared: Arc<Shared>,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) kind: &'static str,
    pub(crate) is_pure: bool,
    /// The options in force.
    pub(crate) options: Arc<Mutex<Arc<Options>>>,
    pub(crate) runner: Runner,
    pub(crate) failover: Failover,
}

struct Worker {
    id: WorkerId,
    parts: Parts,
    setting: Arc<Setting>,
    engine: Engine,
    reporter: Reporter,
    announcer: Announcer,
    slow: SlowTurns,
    /// A turn has no ending if its lease has ended first.
    turns: JoinSet<(Arc<str>, u64, Option<Ending>)>,
    running: BTreeMap<u64, (AbortHandle, RunningTurn)>,
    calls: Calls,
    /// The timer of the next step. Most steps leave its time as it is.
    timer: Pin<Box<Sleep>>,
    lookup: Option<Stored<'static, Vec<i64>>>,
    check: Option<BoxFuture<'static, Vec<u8>>>,
    releases: Releases,
    waiters: Waiters,
    _publishing: AbortOnDropHandle<()>,
}

/// Runs the worker of a kind until the future is dropped.
pub(crate) async fn work(parts: Parts, id: WorkerId) -> Infallible {
    let Parts { ref shared, kind, is_pure, .. } = parts;
    let options = parts.options.lock().clone();
    let setting = parts.setting(options.clone());
    let shares_shards = shared.cluster.is_some();
    let identity = shared.store.identity();
    let profile =
        Profile { kind, is_pure, shares_shards, identity, options, probe: shared.probe.clone() };
    let releases = Releases::new(&profile);
    let mut engine = Engine::new(profile, shared.isolation.clone(), now(shared), shared.random());
    engine.set_polls_from(shared.store.join_polls());
    let reporter = Reporter::new(shared.health.clone(), kind);
    let mut worker = Worker {
        id,
        announcer: Announcer::new(shared.feeds.clone(), kind),
        _publishing: parts.publish(&setting.options),
        parts,
        setting,
        engine,
        reporter,
        slow: SlowTurns::new(),
        turns: JoinSet::new(),
        running: BTreeMap::new(),
        calls: Calls::default(),
        timer: Box::pin(sleep_until(Instant::now())),
        lookup: None,
        check: None,
        releases,
        waiters: Waiters::default(),
    };
    worker.control(Control::Refresh);
    let mut slice = TimeSlice::default();
    loop {
        let has_more = worker.step(&mut slice);
        if has_more {
            yield_now().await;
            slice = TimeSlice::default();
        }
        // A store in memory never waits, and a chain of messages would then keep the thread for ever.
        consume_budget().await;
        slice.wait(pin!(worker.wait(has_more))).await;
    }
}

impl Parts {
    fn setting(&self, options: Arc<Options>) -> Arc<Setting> {
        Arc::new(Setting {
            kind: self.kind,
            system: self.shared.system.clone(),
            store: self.shared.store.clone(),
            options,
            turn_seconds: metrics::histogram!("umbel_durable_turn_seconds", "kind" => self.kind),
            has_warned: false.into(),
            label: OnceLock::new(),
        })
    }

    fn publish(&self, options: &Options) -> AbortOnDropHandle<()> {
        let (shared, kind, keep) = (self.shared.clone(), self.kind, millis(options.keep_answers));
        AbortOnDropHandle::new(task::spawn(Box::pin(
            async move { publish(&shared, kind, keep).await },
        )))
    }
}

impl Worker {
    /// Does all that needs no waiting. Returns `true` if further turns may be ready.
    fn step(&mut self, slice: &mut TimeSlice) -> bool {
        self.engine.set_overlap(self.parts.shared.store.overlap());
        let (inputs, hints) = self.parts.inbox.take(self.id);
        for input in inputs {
            match input {
                Input::Request(request, until, caller) => {
                    self.engine.request(request, until, caller)
                }
                Input::Grant(shard) => self.releases.grant(&mut self.engine, shard),
                Input::Control(control) => self.control(control),
                Input::Revoke(shard) => self.engine.revoke(shard),
                Input::Notice(notice) => self.releases.take(&mut self.engine, notice),
            }
        }
        if hints != 0 {
            shards().filter(|it| hints & (1 << it) != 0).for_each(|it| self.engine.hint(it));
        }
        // A cancelled turn stops before the next one of its actor starts.
        self.carry_out();
        self.releases.step(&mut self.engine, self.running.values().map(|(_, turn)| *turn));
        let mut started = 0;
        while started < TURNS_AT_ONCE
            && !slice.is_used_up()
            && let Some(start) = self.engine.next_turn()
        {
            slice.begin_turn();
            self.start(start);
            started += 1;
        }
        if let Some(lookup) = self.engine.next_lookup() {
            let store = self.parts.shared.store.clone();
            self.lookup = Some(Box::pin(async move { in_time(store.waiting(&lookup)).await }));
        }
        if self.check.is_none() && self.engine.next_check() {
            self.check = self.parts.shared.cluster.as_ref().map(|it| it.granted(self.parts.kind));
        }
        while let Some((id, call)) = self.engine.next_call() {
            let is_poll = self.engine.is_idle_poll(&call);
            self.calls.start(self.parts.shared.clone(), self.parts.kind, id, call, is_poll);
        }
        self.carry_out();
        self.releases.finish(&self.engine);
        self.notify_waiters();
        started == TURNS_AT_ONCE || slice.is_used_up()
    }

    /// Waits for the next event, unless there is more to do, and passes it to the engine.
    async fn wait(&mut self, has_more: bool) {
        let wake_at = self.releases.wake_at(self.engine.wake_at());
        if self.timer.deadline() != wake_at {
            self.timer.as_mut().reset(wake_at);
        }
        let (mut result, mut turn) = (None, None);
        tokio::select! {
            biased;
            waiting = outcome(&mut self.lookup) => self.engine.looked_up(waiting),
            granted = outcome(&mut self.check) => self.engine.checked(&granted),
            called = self.calls.next() => result = Some(called),
            Some(ended) = self.turns.join_next() => turn = Some(ended),
            () = self.parts.inbox.changed.notified() => {}
            () = async {}, if has_more => {}
            () = &mut self.timer => {}
        }
        let now = now(&self.parts.shared);
        self.engine.tick(now);
        self.announcer.tick(now.instant, self.setting.options.keep_events.is_some());
        if let Some((id, result)) = result {
            if let (Some(call), Ok(reply)) = (self.engine.call(id), &result) {
                self.announcer.confirmed(call, reply);
            }
            self.engine.called(id, result);
        }
        // A task fails only if it was cancelled, because a turn catches its panic.
        while let Some(ended) = turn.take().or_else(|| self.turns.try_join_next()) {
            if let Ok((key, turn, ending)) = ended {
                match (self.running.remove(&turn), ending) {
                    (_, Some(ending)) => self.engine.ended(&key, turn, ending),
                    (Some(_), None) => self.engine.lapsed(shard_of(&key)),
                    (None, None) => {}
                }
            }
        }
    }

    /// Runs a turn. A pure one needs no task of its own.
    fn start(&mut self, start: Start) {
        let (key, turn, is_pure) = (start.key.clone(), start.turn, self.parts.is_pure);
        tracing::debug!(kind = self.parts.kind, ?key, start.is_mail, "a turn begins");
        // After a pause, the end of the grant arrives later than the turns wake.
        let leases = match self.parts.failover {
            Failover::AfterLease => self.parts.inbox.leases(&key),
            Failover::OnEvidence => None,
        };
        if leases.iter().flatten().any(|it| it.is_lost()) {
            return self.engine.lapsed(shard_of(&key));
        }
        let run = |start| runner::create(self.parts.runner, self.setting.clone(), start);
        // A crash before the commit has the same effect, and shows a handler that cannot bear it.
        let repeats =
            start.is_mail && !is_pure && self.setting.system.buggify("durable.turn.twice");
        let lost = repeats.then(|| run(start.clone()));
        let is_mail = start.is_mail;
        let begun = if is_pure {
            self.slow.run(Subject::of(&start), run(start))
        } else {
            Err(Rest::Here(run(start)))
        };
        let running = match begun {
            Ok(ending) => return self.engine.ended(&key, turn, ending),
            Err(rest) => rest,
        };
        let within = self.setting.options.turn_within;
        let attempts = async move {
            if let Some(lost) = lost {
                lost.finish(within).await;
            }
            running.finish(within).await
        };
        let facts = RunningTurn { shard: shard_of(&key), began: Instant::now(), is_mail };
        let task = self.turns.spawn(async move {
            let ending = match leases {
                Some([node, shard]) => node.run(shard.run(attempts)).await.flatten(),
                None => Some(attempts.await),
            };
            (key, turn, ending)
        });
        self.running.insert(turn, (task, facts));
    }

    fn carry_out(&mut self) {
        for output in self.engine.outputs() {
            match output {
                Output::Answer(caller, outcome) => caller.answer(outcome),
                Output::Cancel(turn) => {
                    if let Some((task, _)) = self.running.remove(&turn) {
                        task.abort();
                    }
                }
                Output::Hint(kind, shard) => self.parts.shared.hint(kind, shard),
                Output::Note(note) => self.reporter.report(note),
            }
        }
    }
}

/// Waits for the call in progress, or for ever if there is none.
async fn outcome<T>(call: &mut Option<BoxFuture<'_, T>>) -> T {
    let Some(running) = call else { return pending().await };
    let result = running.await;
    *call = None;
    result
}

fn now(shared: &Shared) -> Now {
    Now { instant: Instant::now(), wall: millis(shared.system.clock().now()) }
}
