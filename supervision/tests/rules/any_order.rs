//! Tests of the engine in which answers are late and out of order, children end at any moment, and
//! requests overlap. OTP's supervisor excludes that by doing one thing at a time.
//!
//! No model describes the exact commands here. The tests check what must never happen, and the
//! state that must be reached in the end. `Ledger` derives both from OTP's rules.

use std::{collections::BTreeMap, time::Duration};

use proptest::{collection::vec, prelude::*, strategy::Strategy as _};
use umbel_supervision::{
    AutoShutdown, Backoff, ChildExit, Intensity, Restart, Strategy,
    engine::{ChildId, ChildRules, Command, Config, Ending, Engine, Input, State, Ticket},
};

use crate::ledger::Ledger;

#[derive(Clone, Debug)]
enum Op {
    /// The driver reports the result of one of the pending operations.
    Answer {
        which: usize,
        succeeds: bool,
    },
    /// One of the running children ends.
    Exit {
        which: usize,
        abnormal: bool,
    },
    Pass(u64),
    Start(usize, Restart),
    Terminate(usize),
    Restart(usize),
    StopAndStart(usize),
    Delete(usize),
}

/// The real state of a child, whatever the engine assumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Starting,
    Up,
    /// A stop is in progress. The child may still be running.
    Stopping,
}

struct World {
    engine: Engine,
    config: Config,
    now: Duration,
    /// The time that does not count towards the intensity, because a group restart waited only for
    /// the stops of its children.
    uncounted: Duration,
    /// The end of the last back-off.
    waits_until: Duration,
    incarnations: BTreeMap<ChildId, Phase>,
    /// The removed children, which must not appear in any later command.
    removed: Vec<ChildId>,
    /// The back-offs that the engine must observe.
    not_before: BTreeMap<ChildId, Duration>,
    /// True after a requested restart, which may change the order of starts.
    by_hand: bool,
    ledger: Ledger,
    /// The ends that the engine processes after the first start, as OTP does.
    early_exits: Vec<(ChildId, Restart, bool)>,
    unanswered: Vec<Ticket>,
    /// The unanswered requests that wait for a start.
    unanswered_starts: BTreeMap<Ticket, ChildId>,
    next_ticket: u64,
    booted: bool,
    /// True if the supervisor has given up or was asked to end. No child may be started then.
    no_more_starts: bool,
    /// True if children must be stopped youngest first from now on.
    ending: bool,
    ended: bool,
}

impl World {
    fn feed(&mut self, input: Input) {
        assert!(!self.ended || self.incarnations.is_empty());
        let commands = self.engine.step(self.now, input);
        for command in commands {
            let refusal = matches!(command, Command::Answer(_, Err(_)) | Command::Forget(_));
            assert!(!self.ended || refusal, "{command:?} after the supervisor has ended");
            self.check(command);
        }
        if self.booted && !self.ended {
            let given_up = matches!(self.engine.ending(), Some(Ending::GaveUp(_)));
            assert_eq!(
                given_up,
                self.ledger.give_up_due().is_some(),
                "the supervisor gives up exactly when the limit is exceeded"
            );
        }
        if let Some(wake) = self.engine.next_wake() {
            let mut later = self.engine.clone();
            later.step(self.now.max(wake), Input::Tick);
            assert_ne!(later.next_wake(), Some(wake), "a tick without an effect");
        }
    }

    fn check(&mut self, command: Command) {
        match command {
            Command::Start(id) => {
                assert!(!self.no_more_starts, "nothing is started while the supervisor ends");
                assert!(!self.removed.contains(&id));
                let before = self.incarnations.insert(id, Phase::Starting);
                assert_eq!(before, None, "two incarnations of one child");
                self.ledger.started(id);
                let due = self.not_before.remove(&id).unwrap_or_default();
                assert!(self.now >= due, "started before its back-off is over");
                let in_group = self.config.strategy != Strategy::OneForOne && !self.by_hand;
                if in_group {
                    let younger = self.incarnations.range(id..).skip(1).count();
                    assert_eq!(younger, 0, "started while a younger child is running");
                }
            }
            Command::Stop(id) => {
                let before = self.incarnations.insert(id, Phase::Stopping);
                assert!(matches!(before, Some(Phase::Starting | Phase::Up)), "{before:?} stopped");
                let is_ending = self.no_more_starts || self.engine.ending().is_some();
                assert!(is_ending || self.ledger.may_stop(id), "stopped for no reason");
                let in_order = !self.config.dynamic && self.ending;
                if in_order {
                    let younger = self.incarnations.range(id..).skip(1).count();
                    assert_eq!(younger, 0, "stopped before a younger child has ended");
                }
            }
            Command::Forget(id) => {
                assert!(!self.incarnations.contains_key(&id), "removed while it is running");
                assert!(!self.removed.contains(&id), "removed twice");
                self.removed.push(id);
            }
            Command::Answer(ticket, _) => {
                let position = self.unanswered.iter().position(|unanswered| *unanswered == ticket);
                self.unanswered.remove(position.expect("each request is answered once"));
                self.unanswered_starts.remove(&ticket);
            }
            Command::Wait(id, wait) => {
                assert!(!wait.is_zero());
                self.not_before.insert(id, self.now + wait);
                self.waits_until = self.waits_until.max(self.now + wait);
            }
            Command::Ended(_) => {
                assert!(self.incarnations.is_empty(), "ended while children are running");
                assert_eq!(self.engine.children().count(), 0);
                self.ended = true;
            }
            Command::Booted => {
                self.booted = true;
                for (id, restart, abnormal) in std::mem::take(&mut self.early_exits) {
                    self.ledger.ended(id, restart, abnormal, self.counted());
                }
            }
            Command::GiveUp(id) => {
                assert_eq!(self.ledger.give_up_due(), Some(id));
                self.no_more_starts = true;
            }
        }
    }

    fn counted(&self) -> Duration {
        self.now - self.uncounted
    }

    fn pass(&mut self, time: Duration) {
        let since = self.now.max(self.waits_until);
        self.now += time;
        // Under one-for-one, a requested restart dooms a child too, but holds up no other one.
        let is_group = self.config.strategy != Strategy::OneForOne;
        if is_group && self.incarnations.keys().any(|id| self.ledger.is_doomed(*id)) {
            self.uncounted += self.now.saturating_sub(since);
        }
    }

    fn ticket(&mut self) -> Ticket {
        self.next_ticket += 1;
        self.unanswered.push(Ticket(self.next_ticket));
        Ticket(self.next_ticket)
    }

    /// Checks the order of stops from now on if the supervisor is ending and no other stop is in
    /// progress.
    fn note_ending(&mut self) {
        let stopping = self.incarnations.values().any(|phase| *phase == Phase::Stopping);
        // Stops that began before the end can be in any order.
        self.ending = self.engine.ending().is_some() && !stopping || self.ending;
    }

    fn answer(&mut self, which: usize, succeeds: bool) -> bool {
        let pending: Vec<_> = self
            .incarnations
            .iter()
            .filter(|(_, phase)| **phase != Phase::Up)
            .map(|(id, _)| *id)
            .collect();
        if pending.is_empty() {
            return false;
        }
        let id = pending[which % pending.len()];
        match self.incarnations.remove(&id) {
            Some(Phase::Starting) if succeeds => {
                self.incarnations.insert(id, Phase::Up);
                self.feed(Input::Started(id));
            }
            Some(Phase::Starting) => {
                let asked_for = self.unanswered_starts.values().any(|child| *child == id);
                if self.booted && !self.is_ending() {
                    self.ledger.start_failed(id, asked_for, self.counted());
                }
                self.feed(Input::StartFailed(id));
            }
            Some(Phase::Stopping) => self.feed(Input::Stopped(id)),
            other => panic!("{other:?} has no pending operation"),
        }
        true
    }

    fn exit(&mut self, which: usize, abnormal: bool) {
        let up: Vec<_> = self
            .incarnations
            .iter()
            .filter(|(_, phase)| **phase == Phase::Up)
            .map(|(id, _)| *id)
            .collect();
        if up.is_empty() {
            return;
        }
        let id = up[which % up.len()];
        self.incarnations.remove(&id);
        let restart = self.engine.child(id).expect("it is running").rules().restart;
        if !self.booted {
            self.early_exits.push((id, restart, abnormal));
        } else if !self.is_ending() {
            self.ledger.ended(id, restart, abnormal, self.counted());
        }
        self.feed(Input::Exited(id, if abnormal { ChildExit::Killed } else { ChildExit::Normal }));
    }

    fn add(&mut self, n: usize, restart: Restart, backoff: Backoff) {
        let (child, ticket) = (self.engine.fresh_id(), self.ticket());
        self.unanswered_starts.insert(ticket, child);
        let rules = ChildRules { restart, backoff, significant: false };
        self.feed(Input::Add { child, name: name(n), rules, ticket });
    }

    fn stop_and_start(&mut self, n: usize) {
        let ticket = self.ticket();
        let input = Input::StopAndStart { name: name(n), ticket };
        let commands = self.engine.clone().step(self.now, input.clone());
        if !matches!(commands[..], [Command::Answer(_, Err(_))]) {
            let (id, _) = self.engine.find(&name(n)).expect("it was not refused");
            self.ledger.doom(id);
            self.not_before.remove(&id);
            self.waits_until = self.waits_until.max(self.now);
        }
        self.feed(input);
    }

    fn is_ending(&self) -> bool {
        self.ended || self.engine.ending().is_some()
    }

    /// Completes all pending operations successfully, and advances the clock when necessary.
    fn settle(&mut self) {
        for _ in 0..1000 {
            if self.answer(0, true) {
                continue;
            }
            match self.engine.next_wake() {
                Some(wake) => {
                    self.now = self.now.max(wake);
                    self.feed(Input::Tick);
                }
                None => return,
            }
        }
        panic!("the supervisor does not settle");
    }
}

fn name(n: usize) -> std::sync::Arc<str> {
    format!("c{n}").into()
}

fn restart() -> impl proptest::strategy::Strategy<Value = Restart> {
    prop_oneof![
        3 => Just(Restart::Permanent),
        1 => Just(Restart::Transient),
        1 => Just(Restart::Temporary),
    ]
}

fn op() -> impl proptest::strategy::Strategy<Value = Op> {
    let index = || 0..64_usize;
    prop_oneof![
        10 => (index(), prop::bool::weighted(0.8)).prop_map(|(which, succeeds)| Op::Answer { which, succeeds }),
        6 => (index(), prop::bool::weighted(0.7))
            .prop_map(|(which, abnormal)| Op::Exit { which, abnormal }),
        3 => (0..3000_u64).prop_map(Op::Pass),
        1 => (0..6_usize, restart()).prop_map(|(n, restart)| Op::Start(n, restart)),
        1 => (0..6_usize).prop_map(Op::Terminate),
        1 => (0..6_usize).prop_map(Op::Restart),
        2 => (0..6_usize).prop_map(Op::StopAndStart),
        1 => (0..6_usize).prop_map(Op::Delete),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(umbel_testkit::size(500, 4000)))]

    #[test]
    fn with_events_in_any_order_each_child_has_one_incarnation_and_the_supervisor_settles(
        kind in prop_oneof![
            Just((Strategy::OneForOne, false)),
            Just((Strategy::OneForOne, true)),
            Just((Strategy::OneForAll, false)),
            Just((Strategy::RestForOne, false)),
        ],
        declared in vec((restart(), 0..3_u64), 0..5),
        restarts in prop_oneof![0..4_u32, Just(1000)],
        ops in vec(op(), 0..60),
        seed in any::<u64>(),
    ) {
        let config = Config {
            strategy: kind.0,
            intensity: Intensity { restarts, period: Duration::from_secs(5) },
            auto_shutdown: AutoShutdown::Never,
            dynamic: kind.1,
            children_max: 8,
            seed,
        };
        let backoff = |seconds| match seconds {
            0 => Backoff::none(),
            1 => Backoff::constant(Duration::from_secs(1)),
            _ => Backoff::exponential(Duration::from_millis(100), Duration::from_secs(4)),
        };
        let mut world = World {
            engine: Engine::new(config),
            config,
            now: Duration::ZERO,
            uncounted: Duration::ZERO,
            waits_until: Duration::ZERO,
            incarnations: BTreeMap::new(),
            removed: vec![],
            not_before: BTreeMap::new(),
            by_hand: false,
            ledger: Ledger::new(config),
            early_exits: vec![],
            unanswered: vec![],
            unanswered_starts: BTreeMap::new(),
            next_ticket: 0,
            booted: false,
            no_more_starts: false,
            ending: false,
            ended: false,
        };
        for (n, (restart, seconds)) in declared.into_iter().enumerate() {
            world.add(n, restart, backoff(seconds));
        }
        world.feed(Input::Boot);
        for op in ops {
            world.note_ending();
            match op {
                Op::Answer { which, succeeds } => {
                    world.answer(which, succeeds);
                }
                Op::Exit { which, abnormal } => world.exit(which, abnormal),
                Op::Pass(millis) => {
                    world.pass(Duration::from_millis(millis));
                    world.feed(Input::Tick);
                }
                // A supervisor that is starting does not process requests.
                Op::Start(..) | Op::Terminate(_) | Op::Restart(_) | Op::StopAndStart(_) | Op::Delete(_)
                    if !world.booted => {}
                Op::Start(n, restart) => world.add(n, restart, backoff(n as u64 % 3)),
                Op::Terminate(n) => {
                    let ticket = world.ticket();
                    // A requested termination does not follow the order of stops.
                    world.ending = false;
                    if let Some((id, _)) = world.engine.find(&name(n)) {
                        world.ledger.terminated(id);
                    }
                    world.feed(Input::Terminate { name: name(n), ticket });
                }
                Op::Restart(n) => {
                    let ticket = world.ticket();
                    world.by_hand = true;
                    world.not_before.clear();
                    if let Some((id, _)) = world.engine.find(&name(n)) {
                        world.unanswered_starts.insert(ticket, id);
                    }
                    world.feed(Input::Restart { name: name(n), ticket });
                }
                Op::StopAndStart(n) => world.stop_and_start(n),
                Op::Delete(n) => {
                    let ticket = world.ticket();
                    world.feed(Input::Delete { name: name(n), ticket });
                }
            }
        }
        world.ending = false;
        world.settle();
        prop_assert!(world.unanswered.is_empty(), "all requests are answered");
        for (id, child) in world.engine.children() {
            let up = world.incarnations.get(&id) == Some(&Phase::Up);
            prop_assert_eq!(child.state(), if up { State::Up } else { State::Down });
            prop_assert!(world.ledger.may_rest(id, up), "{} settled too early", child.name());
        }
        if !world.ended {
            (world.no_more_starts, world.ending) = (true, true);
            world.feed(Input::End);
            world.settle();
        }
        prop_assert!(world.ended && world.incarnations.is_empty() && world.unanswered.is_empty());
    }
}
