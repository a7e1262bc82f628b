//! A run with real processes.

use std::time::Duration;

use futures_util::future::OptionFuture;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior};
use umbel_cluster::protocol::{Load, reported};
use umbel_sims::__private::{Chance, Judge, Limits, Record, Recorded, disagreement};
use umbel_sims::{Fault, Standing};

use super::bounds::{DROWSY_AFTER, LEAVES_WITHIN, SLACK, TICK, TROUBLE_TOLD_EVERY};
use super::events::{NodeEvent, Order};
use super::faults::{Faults, kind};
use super::machine::{End, Machine};
use super::node::name;
use super::owned::Listener;
use super::processes::{Heard, ProcessError, Processes, What};
use super::proxies::Proxies;
use super::recovery::{Recovery, Step};
use super::screen::Screen;
use super::tally::Tally;
use crate::invariants;
use crate::scenarios::actors::{self, PLAYERS};

/// The parameters of a run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Plan {
    pub(super) nodes: usize,
    /// True if the nodes also run owned actors.
    pub(super) owned: bool,
    pub(super) seed: u64,
    /// Duration of the faults, including the periods of recovery.
    pub(super) lasts: Duration,
    /// Time after the faults within which everything must be healthy.
    pub(super) settles_within: Duration,
}

/// A run with real processes.
pub(super) struct Run {
    plan: Plan,
    began: Instant,
    now: Duration,
    processes: Processes,
    heard: mpsc::Receiver<Heard>,
    proxies: Proxies,
    machines: Vec<Machine>,
    faults: Faults,
    phase: Phase,
    /// The number of the last order to ask.
    orders: u64,
    trouble_told_at: Duration,
    judge: Judge,
    owned: Option<Listener>,
    tally: Tally,
    screen: Screen,
}

/// The phase of a run.
enum Phase {
    /// Faults occur until the given time.
    Trouble {
        until: Duration,
        next: Duration,
    },
    Recovery(Recovery),
    /// All nodes leave, since the given time.
    Farewell {
        since: Duration,
    },
}

impl Run {
    /// # Errors
    /// Returns an error if the system lacks the required resources.
    pub(super) async fn new(plan: Plan, screen: Screen) -> Result<Self, ProcessError> {
        let mut chance = Chance::new(plan.seed);
        let faults = Faults::new(Chance::new(chance.next()), plan.nodes);
        let (processes, heard) = Processes::new(chance)?;
        let proxies = Proxies::open(plan.nodes).await?;
        let owned =
            if plan.owned { Some(Listener::open(processes.directory()).await?) } else { None };
        // The owned actors send to one more registered actor.
        let entries_per_life = actors::LIMITS.entries_per_life + u64::from(plan.owned);
        let (seed, nodes) = (plan.seed, plan.nodes);
        Ok(Self {
            plan,
            began: Instant::now(),
            now: Duration::ZERO,
            processes,
            heard,
            proxies,
            machines: (0..plan.nodes).map(|_| Machine::new()).collect(),
            faults,
            // At the start, all nodes must find each other.
            phase: Phase::Recovery(Recovery::new(
                plan.nodes,
                Duration::ZERO,
                plan.settles_within,
                0,
            )),
            orders: 0,
            trouble_told_at: Duration::ZERO,
            judge: Judge::new(invariants::all(), Limits { entries_per_life, ..actors::LIMITS })
                .checking_tasks()
                .slack(SLACK),
            owned,
            tally: Tally { scenario: super::NAME, seed, nodes, ..Tally::default() },
            screen,
        })
    }

    /// Causes faults, and checks in between that everything recovers, until the time has expired or
    /// an invariant is violated. At the end, all nodes have left or were told to.
    ///
    /// # Errors
    /// Returns an error if the system lacks the required resources.
    pub(super) async fn run(&mut self) -> Result<(), ProcessError> {
        let mut tick = tokio::time::interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while self.judge.violations().is_empty() {
            let heard = tokio::select! {
                biased;
                _ = tick.tick() => None,
                Some(violation) = OptionFuture::from(self.owned.as_mut().map(Listener::violation)) => {
                    let (invariant, what) = violation?;
                    self.report(invariant, what);
                    break;
                }
                heard = self.heard.recv() => heard,
            };
            let now = self.began.elapsed();
            if now.saturating_sub(self.now) > DROWSY_AFTER {
                self.machines.iter_mut().for_each(|machine| machine.overslept(now));
            }
            self.now = now;
            match heard {
                Some(heard) => self.hear(heard).await?,
                None if self.tick().await? => break,
                None => {}
            }
        }
        Ok(())
    }

    /// Kills the remaining processes, and returns when all have ended.
    pub(super) async fn dismiss(&mut self) {
        for machine in &mut self.machines {
            machine.dismiss().await;
        }
    }

    /// Returns the counters at the end.
    pub(super) fn finish(mut self) -> Tally {
        self.tally.seconds = self.began.elapsed().as_secs_f64();
        self.tally.connections = self.proxies.connections();
        self.tally.owned = self.owned.map(|owned| owned.counts);
        self.tally.violations = self.judge.into_violations();
        self.tally.ok = self.tally.violations.is_empty();
        self.tally
    }

    /// Returns the last reports of each machine.
    pub(super) fn last_lines(&self) -> Vec<String> {
        let lines = self.machines.iter().enumerate().flat_map(|(number, machine)| {
            let me = name(number);
            machine.last_lines().map(move |line| format!("{me} {line}"))
        });
        lines.collect()
    }

    fn report(&mut self, invariant: &str, what: String) {
        self.judge.report(self.now, invariant, what);
    }

    fn standings(&self) -> Vec<Standing> {
        self.machines.iter().filter_map(Machine::standing).collect()
    }

    // --- Reports
    // ----------------------------------------------------------------------------------

    async fn hear(&mut self, heard: Heard) -> Result<(), ProcessError> {
        let Heard { machine: number, process, what } = heard;
        let now = self.now;
        let machine = &mut self.machines[number];
        if !machine.runs(process) {
            return Ok(());
        }
        match what {
            What::Event(NodeEvent::Listens(address)) => {
                self.proxies.listens(number, address.parse().ok());
            }
            What::Event(NodeEvent::Observed(observation)) => {
                machine.note(format!("{:>9.3}s {observation:?}", now.as_secs_f64()));
                let record = observation.into();
                self.tally.count(&record);
                self.judge.hear(now, &[Recorded { at: now, machine: number, process, record }]);
            }
            What::Event(NodeEvent::Record(record)) => {
                if let Record::Started { node } | Record::Renewed { node } = &record {
                    machine.is_node(node.clone());
                }
                machine.note(format!("{:>9.3}s {record:?}", now.as_secs_f64()));
                self.tally.count(&record);
                self.judge.hear(now, &[Recorded { at: now, machine: number, process, record }]);
            }
            What::Event(NodeEvent::Standing(standing)) => {
                machine.stands(*standing, now);
                // One by one, in the order of the node's reports: the node knew what it had
                // recorded before.
                if let Some(standing) = machine.standing() {
                    self.judge.look(now, &[standing]);
                }
            }
            What::Event(NodeEvent::Asked { number: order, trouble }) => {
                if let Phase::Recovery(recovery) = &mut self.phase {
                    recovery.hear(number, order, trouble);
                }
            }
            What::Nonsense(why) => {
                self.report("tells-sense", format!("{} tells nonsense: {why}", name(number)));
            }
            What::Complained(line) => {
                let panicked = line.contains("panicked at");
                machine.note(format!("{:>9.3}s {line}", now.as_secs_f64()));
                if panicked {
                    self.report("nobody-panics", format!("{}: {line}", name(number)));
                }
            }
            What::Ended => self.ended(number).await?,
        }
        Ok(())
    }

    async fn ended(&mut self, number: usize) -> Result<(), ProcessError> {
        let me = name(number);
        let (node, end, status) = self.machines[number].ended(self.now).await?;
        self.proxies.listens(number, None);
        if let Some(node) = node {
            self.judge.died(node, self.now);
        }
        let how = status.map_or_else(String::new, |status| status.to_string());
        match end {
            End::Killed => {}
            End::Leaves if status.is_some_and(|status| status.success()) => {
                self.screen.say(self.now, &format!("{me} has left"))?;
            }
            End::Leaves => self.report("leaves", format!("{me} was to leave, and ended: {how}")),
            End::NotAsked => {
                self.report("lives-on", format!("{me} has ended, which nobody asked for: {how}"));
            }
        }
        Ok(())
    }

    // --- Due actions
    // ------------------------------------------------------------------------------

    /// Carries out what is due. Returns `true` at the end of the run.
    async fn tick(&mut self) -> Result<bool, ProcessError> {
        self.proxies.check();
        let is_farewell = matches!(self.phase, Phase::Farewell { .. });
        for number in 0..self.machines.len() {
            self.machines[number].tick(self.now);
            if !is_farewell && self.machines[number].is_due(self.now) {
                self.start(number)?;
            }
        }
        match &self.phase {
            Phase::Trouble { until, .. } if *until <= self.now => self.begin_recovery().await?,
            Phase::Trouble { until, next } if *next <= self.now => {
                let until = *until;
                let fault = self.faults.draw();
                self.phase = Phase::Trouble { until, next: self.now + self.faults.pause() };
                self.befall(&fault).await?;
            }
            Phase::Trouble { .. } => {}
            Phase::Recovery(_) => self.check_recovery().await?,
            Phase::Farewell { since } => {
                let since = *since;
                if !self.machines.iter().any(Machine::is_up) {
                    return Ok(true);
                }
                if self.now >= since + LEAVES_WITHIN {
                    self.report("leaves", format!("not all have left after {LEAVES_WITHIN:?}"));
                }
            }
        }
        Ok(false)
    }

    fn start(&mut self, number: usize) -> Result<(), ProcessError> {
        let calm = matches!(self.phase, Phase::Recovery(_));
        let (process_number, process) =
            self.processes.start(number, &self.proxies, calm, self.plan.owned)?;
        let (me, id) = (name(number), process.id().unwrap_or_default());
        self.machines[number].start(process_number, process, self.now);
        self.tally.processes += 1;
        Ok(self.screen.say(self.now, &format!("{me} is started as process {id}"))?)
    }

    async fn begin_recovery(&mut self) -> Result<(), ProcessError> {
        self.screen.say(self.now, "the faults are over, and the cluster must recover")?;
        self.proxies.mend();
        for machine in &mut self.machines {
            machine.heal(self.now);
            machine.order(&Order::Calm(true)).await;
        }
        self.trouble_told_at = self.now;
        self.phase = Phase::Recovery(Recovery::new(
            self.plan.nodes,
            self.now,
            self.plan.settles_within,
            self.orders,
        ));
        Ok(())
    }

    async fn check_recovery(&mut self) -> Result<(), ProcessError> {
        let trouble = self.trouble();
        let Phase::Recovery(recovery) = &mut self.phase else { return Ok(()) };
        match recovery.step(self.now, trouble) {
            Step::Wait => {}
            Step::NotYet(trouble) => {
                if self.now >= self.trouble_told_at + TROUBLE_TOLD_EVERY {
                    self.trouble_told_at = self.now;
                    self.screen.say(self.now, &format!("not yet: {trouble}"))?;
                }
            }
            Step::Ask(number) => {
                let players = self.plan.nodes * PLAYERS;
                for machine in &mut self.machines {
                    machine.order(&Order::Ask { number, players }).await;
                }
            }
            Step::Well(took) => {
                self.orders = recovery.orders();
                self.end_recovery(took).await?;
            }
            Step::TooLong(trouble) => self.report("settles", trouble),
        }
        Ok(())
    }

    /// Returns what is not as it must be after a recovery, as far as the nodes' states show it.
    fn trouble(&self) -> Option<String> {
        let Phase::Recovery(recovery) = &self.phase else { return None };
        let machines = || self.machines.iter().enumerate();
        let missing = machines().find_map(|(number, machine)| {
            let me = name(number);
            match () {
                () if machine.is_leaving() => Some(format!("{me} has not left yet")),
                () if machine.standing().is_none() => Some(format!("{me} is not up")),
                () if machine.heard_at() <= recovery.since => Some(format!("{me} says nothing")),
                () => None,
            }
        });
        let at_rest = || self.standings().into_iter().map(at_rest).collect::<Vec<_>>();
        missing.or_else(|| disagreement(&at_rest()))
    }

    async fn end_recovery(&mut self, took: Duration) -> Result<(), ProcessError> {
        self.judge.settle(self.now, &self.standings());
        let seconds = took.as_secs_f64();
        self.screen.say(self.now, &format!("all was well after {seconds:.1} s"))?;
        if self.tally.faults.is_empty() {
            // The start is no recovery. On a busy machine, it would use up the time of the faults.
            self.plan.lasts += took;
        } else {
            self.tally.recoveries_seconds.push(seconds);
        }
        if self.now < self.plan.lasts {
            let until = (self.now + self.faults.time()).min(self.plan.lasts);
            self.phase = Phase::Trouble { until, next: self.now + self.faults.pause() };
            for machine in &mut self.machines {
                machine.order(&Order::Calm(false)).await;
            }
            return Ok(());
        }
        self.screen.say(self.now, "all are told to leave")?;
        for machine in &mut self.machines {
            machine.leave(Duration::ZERO).await;
        }
        self.phase = Phase::Farewell { since: self.now };
        Ok(())
    }

    // --- Faults -----------------------------------------------------------------------------------

    async fn befall(&mut self, fault: &Fault) -> Result<(), ProcessError> {
        let millis = Duration::from_millis;
        let (now, proxies, machines) = (self.now, &self.proxies, &mut self.machines);
        let befell = match fault {
            Fault::Kill { node, down_ms } => machines[*node].kill(millis(*down_ms)),
            Fault::PowerLoss { node, down_ms } => {
                if machines[*node].is_up() {
                    proxies.lose_power(*node, millis(*down_ms));
                }
                machines[*node].kill(millis(*down_ms))
            }
            Fault::Leave { node, down_ms } => machines[*node].leave(millis(*down_ms)).await,
            Fault::Pause { node, ms } => machines[*node].pause(now + millis(*ms)),
            Fault::Slow { node, turn_ms, ms } => {
                machines[*node].slow_down(millis(*turn_ms), now, now + millis(*ms))
            }
            _ => proxies.spoil(fault),
        };
        if befell {
            *self.tally.faults.entry(kind(fault)).or_default() += 1;
            self.screen.say(now, &format!("{fault:?}"))?;
        }
        Ok(())
    }
}

/// Removes the load of actors, which changes with each message and would never be equal twice.
fn at_rest(mut standing: Standing) -> Standing {
    for registered in &mut standing.registry.entries {
        registered.entry = reported(&registered.entry, registered.entry.health(), Load::default());
    }
    standing
}
