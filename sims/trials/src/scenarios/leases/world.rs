//! The machines, the network and the log of the scenario `leases`.

use std::time::Duration;

use umbel_cluster::protocol::{Incarnation, NodeId};
use umbel_ownership::grants::{Command, Grants, Renewal, SessionId, Setting};
use umbel_sims::__private::{Chance, Trace};

use super::Mutant;
use super::judge::Judge;
use super::node::Node;

/// The shortest and the longest step of the world's clock.
const STEP: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(150));

/// Maximum duration of a fault: more than two leases.
const FAULT_MAX: Duration = Duration::from_secs(9);

/// Time after an outage in which each node renews its lease.
const RECOVERY: Duration = Duration::from_secs(1);

/// Interval at which a client opens a session. It is shorter than the calm that balancing waits for.
const CLIENT_INTERVAL: Duration = Duration::from_secs(8);

pub(super) struct World {
    pub(super) now: Duration,
    chance: Chance,
    mutant: Option<Mutant>,
    machines: Vec<Machine>,
    processes: u64,
    /// The time at which the next client joins.
    client_at: Duration,
    /// The machine that a majority follows.
    elected: usize,
    log: Vec<Command>,
    /// The time until which the log neither commits nor confirms.
    down_until: Duration,
    /// True if the only faults are those in which nothing can be decided.
    has_only_outages: bool,
    /// The proposals that will be committed, with the time of that.
    proposed: Vec<(Duration, Command)>,
    pub(super) table: Grants,
    pub(super) judge: Judge,
    pub(super) trace: Trace,
}

struct Machine {
    node: Node,
    /// The rate of its clock, in thousandths. Rates differ by up to 5 %.
    rate: u32,
    paused_until: Duration,
    /// The time until which it reaches only other machines that are cut off.
    cut_until: Duration,
    /// The time until which its packets and proposals can be delayed.
    slow_until: Duration,
    inbox: Vec<(Duration, Packet)>,
}

/// A renewal on its way.
#[derive(Clone, Copy)]
struct Packet {
    stage: Stage,
    holder: usize,
    session: SessionId,
    renewal: Renewal,
}

#[derive(Clone, Copy)]
enum Stage {
    Sent,
    /// The check of this leader epoch has passed.
    Checked(Option<u64>),
    Confirmed,
}

impl World {
    pub(super) fn new(seed: u64, mutant: Option<Mutant>, keep_lines: bool) -> Self {
        let (now, machines, processes, elected, log, proposed, table, judge) = Default::default();
        let (chance, trace) = (Chance::new(seed), Trace::new(keep_lines));
        let mut world = Self {
            now,
            chance,
            mutant,
            machines,
            processes,
            client_at: CLIENT_INTERVAL,
            elected,
            log,
            down_until: Duration::ZERO,
            has_only_outages: seed % 4 == 3,
            proposed,
            table,
            judge,
            trace,
        };
        for number in 0..3 + world.chance.below(3) {
            let (node, rate) = (world.process(number), [976, 1000, 1024][world.chance.below(3)]);
            let (paused_until, cut_until, slow_until, inbox) = Default::default();
            world.machines.push(Machine { node, rate, paused_until, cut_until, slow_until, inbox });
        }
        world
    }

    /// Begins a fault about every two seconds. Every third one is aimed at the leader.
    pub(super) fn maybe_fault(&mut self, end: Duration) {
        if self.chance.one_in(100) {
            self.set_paused(!self.table.is_balancing_paused());
        }
        if !self.chance.one_in(25) {
            return;
        }
        let any = self.chance.below(self.machines.len());
        let number = if self.chance.one_in(3) { self.elected } else { any };
        let until = end.min(self.now + self.chance.between(Duration::ZERO, FAULT_MAX));
        if self.has_only_outages || self.chance.one_in(10) {
            return self.outage(until);
        }
        let fault = ["pause", "cut", "cut", "slow", "slow", "crash", "leave", "election"]
            [self.chance.below(8)];
        self.trace.note(self.now, format_args!("n{number} {fault} until {until:?}"));
        if fault == "crash" {
            self.machines[number].node = self.process(number);
        }
        let machine = &mut self.machines[number];
        match fault {
            "pause" | "crash" => machine.paused_until = until,
            "cut" => machine.cut_until = until,
            "slow" => machine.slow_until = until,
            "leave" => machine.node.is_leaving = true,
            _ => self.elected = any,
        }
    }

    /// Stops the log, and in half of the cases all machines, unless the nodes still recover from the last outage.
    fn outage(&mut self, until: Duration) {
        if self.has_only_outages && self.now < self.down_until + RECOVERY {
            return;
        }
        self.trace.note(self.now, format_args!("outage until {until:?}"));
        self.down_until = until;
        if self.chance.one_in(2) {
            self.machines.iter_mut().for_each(|it| it.paused_until = until);
        }
    }

    /// Commits the command by which an operator pauses or resumes the balancing.
    pub(super) fn set_paused(&mut self, is_paused: bool) {
        if is_paused != self.table.is_balancing_paused() {
            self.commit(Command::Set(Setting::BalancingPaused(is_paused)));
        }
    }

    pub(super) fn step(&mut self) {
        self.now += self.chance.between(STEP.0, STEP.1);
        let now = self.now;
        if !self.is_connected(self.elected) && self.chance.one_in(8) {
            self.elected = self.chance.below(self.machines.len());
        }
        if self.leads(self.elected) {
            self.catch_up(self.elected);
            if self.machines[self.elected].node.leader_epoch().is_none() {
                self.commit(self.machines[self.elected].node.lead());
            }
            if now >= self.client_at {
                // The client ends without a word, and its session expires.
                self.client_at = now + CLIENT_INTERVAL;
                let client = self.process(self.machines.len());
                self.commit(client.enrol());
            }
            for (_, command) in self.proposed.extract_if(.., |it| it.0 <= now).collect::<Vec<_>>() {
                self.commit(command);
            }
        }
        for number in 0..self.machines.len() {
            if self.machines[number].paused_until <= now {
                self.turn(number);
            }
        }
    }

    fn turn(&mut self, number: usize) {
        let (now, clock) = (self.now, self.clock(number));
        let is_slow = self.machines[number].slow_until > now;
        if self.is_connected(number) && (!is_slow || self.chance.one_in(20)) {
            self.catch_up(number);
        }
        let inbox = &mut self.machines[number].inbox;
        for (_, packet) in inbox.extract_if(.., |it| it.0 <= now).collect::<Vec<_>>() {
            self.receive(number, packet);
        }
        let (leads, node) = (self.leads(number), &mut self.machines[number].node);
        if leads && node.needs_proof(clock) {
            node.proved(clock);
        }
        if self.has_only_outages && node.lapses > 0 {
            self.judge.report(
                now,
                "outage-keeps-states",
                format!("n{number} has lost its session"),
            );
        }
        if let Some(session) = node.lease(clock) {
            self.judge.has_lease(now, session, &self.table);
            node.acts(session).for_each(|(key, epoch)| self.judge.acts(now, key, epoch, session));
        }
        let (renewal, proposals) = (node.renewal(clock), node.proposals(clock));
        proposals.iter().for_each(|command| self.judge.proposes(now, command, &node.table));
        if let Some((session, renewal)) = renewal {
            for to in 0..self.machines.len() {
                if self.machines[to].node.leader_epoch().is_some() {
                    self.send(
                        number,
                        to,
                        Packet { stage: Stage::Sent, holder: number, session, renewal },
                    );
                }
            }
        }
        if self.is_connected(number) && self.is_connected(self.elected) {
            for command in proposals {
                let at = self.arrival(number);
                self.proposed.push((at, command));
            }
        }
    }

    fn receive(&mut self, number: usize, packet: Packet) {
        let (clock, leads) = (self.clock(number), self.leads(number));
        if leads && matches!(packet.stage, Stage::Sent) {
            self.catch_up(number);
        }
        let node = &mut self.machines[number].node;
        match packet.stage {
            Stage::Sent if leads || self.mutant == Some(Mutant::DeposedConfirms) => {
                let stage = Stage::Checked(node.leader_epoch());
                self.send(number, number, Packet { stage, ..packet });
            }
            Stage::Checked(leader_epoch)
                if leader_epoch == node.leader_epoch() && node.confirms(clock, packet.session) =>
            {
                self.send(number, packet.holder, Packet { stage: Stage::Confirmed, ..packet });
            }
            Stage::Confirmed => node.confirmed(clock, packet.session, packet.renewal),
            Stage::Sent | Stage::Checked(_) => {}
        }
    }

    fn send(&mut self, from: usize, to: usize, packet: Packet) {
        if (self.machines[from].cut_until > self.now) == (self.machines[to].cut_until > self.now) {
            let at = self.arrival(from).max(self.arrival(to));
            self.machines[to].inbox.push((at, packet));
        }
    }

    fn arrival(&mut self, number: usize) -> Duration {
        let latest = self.machines[number].slow_until;
        if self.chance.one_in(2) { self.now } else { self.chance.between(self.now, latest) }
    }

    fn commit(&mut self, mut command: Command) {
        if let (Command::Expire { reign, .. }, Some(Mutant::StaleExpiry)) =
            (&mut command, self.mutant)
        {
            *reign = self.table.reign();
        }
        let index = self.table.index() + 1;
        if self.table.apply(index, command.clone()).is_ok() {
            self.judge.committed(self.now, &self.table);
            self.trace.note(self.now, format_args!("{index} {command:?}"));
        }
        self.log.push(command);
    }

    fn catch_up(&mut self, number: usize) {
        let (clock, node) = (self.clock(number), &mut self.machines[number].node);
        self.log[node.table.index() as usize..].iter().for_each(|it| node.apply(clock, it));
    }

    /// Returns whether a machine passes a check of its leadership.
    fn leads(&self, number: usize) -> bool {
        number == self.elected && self.is_connected(number) && self.down_until <= self.now
    }

    fn is_connected(&self, number: usize) -> bool {
        let Machine { paused_until, cut_until, .. } = self.machines[number];
        paused_until.max(cut_until) <= self.now
    }

    fn clock(&self, number: usize) -> Duration {
        self.now * self.machines[number].rate / 1000
    }

    fn process(&mut self, number: usize) -> Node {
        self.processes += 1;
        let name = format!("n{number}").parse().expect("a letter and a number are a name");
        let mut node =
            Node::new(NodeId { name, incarnation: Incarnation(self.processes) }, self.mutant);
        node.has_plain_leases = !self.has_only_outages && self.chance.one_in(4);
        node
    }
}
