//! Carries out the faults of a run.

use std::task::Waker;
use std::time::Duration;

use super::Run;
use crate::bug::Bug;
use crate::episode::Episode;
use crate::fault::Fault;
use crate::machine::Machine;
use crate::network::Condition;
use crate::plan::AnyFault;
use crate::process_fault::{Interruption, ProcessFault};

/// Maximum time for a node to leave in [`Fault::Leave`].
const LEAVE_WITHIN: Duration = Duration::from_secs(5);

/// Time for which the faults go on after an [`Interruption::Pause`], so that a workload meets its effects.
const AFTER_PAUSE: Duration = Duration::from_secs(1);

/// Time from which a node with the default settings may take its busy application for hung.
const MAY_HANG_AFTER: Duration = Duration::from_secs(25);

impl Run<'_> {
    /// Interrupts the processes that have reached their points.
    pub(super) fn interrupt(&mut self) {
        let due = std::mem::take(&mut self.shared.turns().scheduler.due);
        for (node, point, by) in due {
            let what = format!("m{node} is interrupted at {point:?}: {by:?}");
            self.shared.network().note(format_args!("{what}"));
            self.shared.turns().history.faults.push((self.now, what));
            self.shared.turns().history.interrupt(node, self.now, false);
            if let Interruption::Kill(..) | Interruption::Reset = by {
                let others = (0..self.machines.len()).filter(|other| *other != node);
                others.for_each(|b| self.apply(&Fault::Reset { a: node, b }.into()));
            }
            let fault = match by {
                Interruption::Kill(down_ms) => Fault::Kill { node, down_ms },
                Interruption::PowerLoss(down_ms) => Fault::PowerLoss { node, down_ms },
                Interruption::Pause(ms) => {
                    self.faults_end =
                        self.faults_end.max(self.now + Duration::from_millis(ms) + AFTER_PAUSE);
                    Fault::Pause { node, ms }
                }
                Interruption::Reset => continue,
            };
            self.apply(&fault.into());
        }
    }

    pub(super) fn befall(&mut self, fault: &AnyFault) {
        self.shared.network().note(format_args!("{fault:?}"));
        if !fault.is_busy()
            && let AnyFault::Process(fault) = fault
        {
            self.shared.fleet().is_disturbed |= matches!(fault, ProcessFault::SlowTurns { .. });
            return self.shared.turns().scheduler.befall(fault);
        }
        self.shared.turns().history.faults.push((self.now, format!("{fault:?}")));
        self.apply(fault);
    }

    fn apply(&mut self, fault: &AnyFault) {
        if let AnyFault::Process(ProcessFault::Busy { node, ms }) = *fault {
            let lasts = self.machines[node].occupy(self.now..self.now + Duration::from_millis(ms));
            let mut fleet = self.shared.fleet();
            fleet.was_busy |= !lasts.is_zero();
            fleet.is_disturbed |= lasts >= MAY_HANG_AFTER;
            return;
        }
        self.shared.oracle::<Episode>().lock().befell(fault);
        self.shared.fleet().is_disturbed |=
            !matches!(fault, AnyFault::Operation(_) | AnyFault::Basic(Fault::DiskSlow { .. }));
        let fault = match fault {
            AnyFault::Operation(it) => return self.operator.add(self.now, it.clone()),
            AnyFault::Basic(fault) => fault,
            AnyFault::Process(_) => return,
            AnyFault::Network(fault) => return self.shared.network().befall(fault),
            AnyFault::Store(fault) => return self.shared.store().befall(self.now, fault),
        };
        let until = |ms: &u64| self.now + Duration::from_millis(*ms);
        match fault {
            Fault::Kill { node, down_ms } => {
                let up = until(down_ms);
                self.end_process(*node, false, up);
            }
            Fault::PowerLoss { node, down_ms } => {
                let up = until(down_ms);
                self.end_process(*node, true, up);
            }
            Fault::Leave { node, down_ms } => {
                let up = until(down_ms);
                if self.machines[*node].leave(LEAVE_WITHIN) {
                    self.leaving.insert(*node, Duration::from_millis(*down_ms));
                } else {
                    self.end_process(*node, false, up);
                }
            }
            Fault::Pause { node, ms } => self.machines[*node].pause(until(ms)),
            Fault::Slow { node, turn_ms, ms } => {
                let until = until(ms);
                self.machines[*node].slow_down(Duration::from_millis(*turn_ms), until);
            }
            Fault::ClockJump { node, by_ms } => self.machines[*node].clock().jump(*by_ms),
            Fault::ClockDrift { node, millionths, ms } => {
                let until = until(ms);
                self.machines[*node].drift(*millionths, until);
            }
            Fault::DiskFull { node, ms } => {
                let until = until(ms);
                self.machines[*node].fill_disk(until);
            }
            Fault::DiskFails { node, writes, syncs, ms } => {
                let until = until(ms);
                self.machines[*node].fail_disk(*writes, *syncs, until);
            }
            Fault::DiskSlow { node, extra_ms, ms } => {
                let (extra, until) = (Duration::from_millis(*extra_ms), until(ms));
                self.machines[*node].slow_disk(extra, until);
            }
            Fault::Cut { from, to, ms } => {
                let until = until(ms);
                self.shared.network().spoil(*from, *to, Condition::Cut { until });
            }
            Fault::Partition { side, ms } => {
                let until = until(ms);
                let mut network = self.shared.network();
                // The clients are on the other side.
                for from in 0..self.machines.len() {
                    for to in 0..self.machines.len() {
                        if side.contains(&from) != side.contains(&to) {
                            network.spoil(from, to, Condition::Cut { until });
                        }
                    }
                }
            }
            Fault::Stall { from, to, ms } => self.shared.network().stall(*from, *to, until(ms)),
            Fault::HalfOpen { from, to, ms } => {
                let until = until(ms);
                self.shared.network().spoil(*from, *to, Condition::HalfOpen { until });
            }
            Fault::Reset { a, b } => self.shared.network().reset(*a, *b),
            Fault::Blackhole { a, b } => self.shared.network().swallow(*a, *b),
            Fault::Delay { from, to, extra_ms, ms } => {
                let (extra, until) = (Duration::from_millis(*extra_ms), until(ms));
                self.shared.network().spoil(*from, *to, Condition::Delay { extra, until });
            }
            Fault::SlowLink { from, to, bytes_per_second, ms } => {
                let (bytes_per_second, until) = (*bytes_per_second, until(ms));
                self.shared.network().spoil(
                    *from,
                    *to,
                    Condition::Slow { bytes_per_second, until },
                );
            }
        }
    }

    fn end_process(&mut self, machine: usize, with_power: bool, up_again: Duration) {
        if !self.machines[machine].is_up() && !with_power {
            // No process is running, and its start is already planned.
            return;
        }
        if let Some(node) = self.machines[machine].node() {
            self.judge.died(node.id(), self.now);
        }
        if self.world.bug == Some(Bug::Undead) {
            return;
        }
        self.shared.turns().history.interrupt(machine, self.now, true);
        if self.world.skips_destructors || self.shared.turns().scheduler.skips_destructors {
            self.machines[machine].kill_without_destructors(with_power);
        } else {
            self.machines[machine].kill(with_power);
        }
        self.leaving.remove(&machine);
        self.restarts.retain(|(_, other)| *other != machine);
        self.restarts.insert((up_again, machine));
    }

    pub(super) fn heal(&mut self) {
        self.shared.network().note(format_args!("the faults are over"));
        self.shared.network().mend();
        if self.world.bug == Some(Bug::NeverMends) {
            self.shared.network().spoil(0, 1, Condition::Cut { until: Duration::MAX });
        }
        let unmet = self.shared.turns().scheduler.unmet().cloned();
        if let Some(fault) = unmet.filter(|_| self.judge.violations().is_empty()) {
            self.report("faults", format!("the faults have ended before the point of {fault:?}"));
        }
        self.refuse_real_restore();
        let stalled = self.shared.turns().scheduler.heal();
        stalled.into_iter().for_each(Waker::wake);
        self.shared.store().heal();
        self.machines.iter_mut().for_each(Machine::heal);
        let down = (0..self.machines.len()).filter(|machine| !self.machines[*machine].is_up());
        self.restarts = down.map(|machine| (self.now, machine)).collect();
        self.shared.end_faults();
    }
}
