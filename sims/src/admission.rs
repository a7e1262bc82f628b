//! Checks whether faults can occur in a world.

use std::time::Duration;

use umbel_derive::DebugAsDisplay;

use crate::fault::Fault;
use crate::network_fault::NetworkFault;
use crate::operation::Operation;
use crate::plan::{AnyFault, Plan};
use crate::process_fault::ProcessFault;
use crate::store_fault::StoreFault;

/// Maximum error of a clock's rate: 1 %. The limits of the invariants allow for it.
pub(crate) const DRIFT_MILLIONTHS_MAX: u64 = 10_000;

/// Maximum change of a wall clock: one year.
const JUMP_MS_MAX: u64 = 366 * 24 * 3600 * 1000;

/// Maximum duration in a fault: one day.
const LONGEST_MS_MAX: u64 = 24 * 3600 * 1000;

/// The reason why faults cannot occur in a world or a scenario. Nothing was run.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotAdmitted {
    /// The scenario accepts no list of faults.
    #[error("{scenario} takes no list of faults: they follow from its seed alone")]
    Drawn {
        /// The name of the scenario.
        scenario: &'static str,
    },
    /// The world has no nodes that a fault could affect.
    #[error(
        "a world without nodes has no faults: add some by `World::nodes`, or have `Faults::none()`"
    )]
    NoNodes,
    /// The machine does not exist.
    #[error("fault {number}, {fault:?}, is of a machine that is not there: they are 0 to {last}")]
    NoSuchMachine {
        /// The number of the fault in the list, from 1.
        number: usize,
        /// The fault.
        fault: Fault,
        /// The number of the last machine that faults can affect.
        last: usize,
    },
    /// The fault would start after the end of the faults.
    #[error("fault {number} comes at {at:?}, and faults end at {lasts:?}")]
    TooLate {
        /// The number of the fault in the list, from 1.
        number: usize,
        /// The time of the fault.
        at: Duration,
        /// The end of the faults.
        lasts: Duration,
    },
    /// The error of the clock is larger than the invariants allow.
    #[error(
        "fault {number}, {fault:?}, is more than a clock can do: {DRIFT_MILLIONTHS_MAX} millionths, \
         {JUMP_MS_MAX} ms"
    )]
    ClockTooWrong {
        /// The number of the fault in the list, from 1.
        number: usize,
        /// The fault.
        fault: Fault,
    },
    /// The fault is longer than a day.
    #[error("fault {number}, {fault:?}, is longer than a day, which is {LONGEST_MS_MAX} ms")]
    TooLong {
        /// The number of the fault in the list, from 1.
        number: usize,
        /// The fault.
        fault: Fault,
    },
    /// A [`NetworkFault`] names a machine that does not exist, or is longer than a day.
    #[error(
        "fault {number}, {fault:?}, cannot occur: the machines are 0 to {last}, and a fault lasts \
         {LONGEST_MS_MAX} ms at most"
    )]
    Network {
        /// The number of the fault in the list, from 1.
        number: usize,
        /// The fault.
        fault: NetworkFault,
        /// The number of the last machine that faults can affect.
        last: usize,
    },
    /// An [`Operation`] names a machine that does not exist, or a downtime of more than a day.
    #[error(
        "fault {number}, {operation:?}, cannot occur: the machines are 0 to {last}, and a downtime \
         lasts {LONGEST_MS_MAX} ms at most"
    )]
    Operation {
        /// The number of the operation in the list, from 1.
        number: usize,
        /// The operation.
        operation: Operation,
        /// The number of the last machine that operations can affect.
        last: usize,
    },
    /// A [`StoreFault`] names a machine that does not exist, or a time of more than a day.
    #[error(
        "fault {number}, Store{fault:?}, cannot occur: the machines are 0 to {last}, and a fault lasts \
         {LONGEST_MS_MAX} ms at most"
    )]
    Store {
        /// The number of the fault in the list, from 1.
        number: usize,
        /// The fault.
        fault: StoreFault,
        /// The number of the last machine that faults can affect.
        last: usize,
    },
    /// A [`ProcessFault`] has a number that is too large, or names a method at a sync or a write.
    #[error(
        "fault {number}, {fault:?}, cannot occur: the limits are 95 % for `Reorder`, otherwise 100 % and \
         {LONGEST_MS_MAX} ms, its machine must exist, and a sync has no method, nor has a write"
    )]
    #[non_exhaustive]
    Process {
        /// The number of the fault in the list, from 1.
        number: usize,
        /// The fault.
        fault: ProcessFault,
    },
}

/// Checks whether these faults can occur in a world with this many nodes, whose faults end at
/// `lasts`.
pub(crate) fn admit(plan: &Plan, nodes: usize, lasts: Duration) -> Result<(), NotAdmitted> {
    let Some(last) = nodes.checked_sub(1) else {
        return if plan.0.is_empty() { Ok(()) } else { Err(NotAdmitted::NoNodes) };
    };
    plan.0.iter().zip(1..).try_for_each(|(entry, number)| {
        let at = entry.at();
        let in_time =
            if at < lasts { Ok(()) } else { Err(NotAdmitted::TooLate { number, at, lasts }) };
        let fault = match entry.fault.clone() {
            AnyFault::Basic(fault) => fault,
            AnyFault::Network(fault) => {
                let (a, b) = fault.machines();
                let fits = a.max(b) <= last && fault.ms() <= Some(LONGEST_MS_MAX);
                return if fits {
                    in_time
                } else {
                    Err(NotAdmitted::Network { number, fault, last })
                };
            }
            AnyFault::Process(fault) if fault.fits(nodes, LONGEST_MS_MAX) => return in_time,
            AnyFault::Process(fault) => return Err(NotAdmitted::Process { number, fault }),
            AnyFault::Store(fault) => {
                let fits = fault.machine() <= Some(last) && fault.longest_ms() <= LONGEST_MS_MAX;
                return if fits {
                    in_time
                } else {
                    Err(NotAdmitted::Store { number, fault, last })
                };
            }
            AnyFault::Operation(operation) => {
                let fits =
                    operation.machine() <= Some(last) && operation.down_ms() <= LONGEST_MS_MAX;
                return if fits {
                    in_time
                } else {
                    Err(NotAdmitted::Operation { number, operation, last })
                };
            }
        };
        match &fault {
            _ if fault.highest() > last => Err(NotAdmitted::NoSuchMachine { number, fault, last }),
            _ if in_time.is_err() => in_time,
            _ if longest_ms(&fault) > LONGEST_MS_MAX => Err(NotAdmitted::TooLong { number, fault }),
            Fault::ClockDrift { millionths, .. }
                if millionths.unsigned_abs() > DRIFT_MILLIONTHS_MAX =>
            {
                Err(NotAdmitted::ClockTooWrong { number, fault })
            }
            Fault::ClockJump { by_ms, .. } if by_ms.unsigned_abs() > JUMP_MS_MAX => {
                Err(NotAdmitted::ClockTooWrong { number, fault })
            }
            _ => Ok(()),
        }
    })
}

/// Returns the longest duration in a fault, except the change of a wall clock.
fn longest_ms(fault: &Fault) -> u64 {
    match fault {
        Fault::Kill { down_ms, .. }
        | Fault::PowerLoss { down_ms, .. }
        | Fault::Leave { down_ms, .. } => *down_ms,
        Fault::Pause { ms, .. }
        | Fault::ClockDrift { ms, .. }
        | Fault::DiskFull { ms, .. }
        | Fault::DiskFails { ms, .. }
        | Fault::Cut { ms, .. }
        | Fault::Partition { ms, .. }
        | Fault::Stall { ms, .. }
        | Fault::HalfOpen { ms, .. }
        | Fault::SlowLink { ms, .. } => *ms,
        Fault::Slow { turn_ms: more, ms, .. }
        | Fault::DiskSlow { extra_ms: more, ms, .. }
        | Fault::Delay { extra_ms: more, ms, .. } => *more.max(ms),
        Fault::ClockJump { .. } | Fault::Reset { .. } | Fault::Blackhole { .. } => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admitted(at_ms: u64, fault: impl Into<AnyFault>) -> Result<(), NotAdmitted> {
        admit(&Plan::new().at(at_ms, fault), 3, Duration::from_secs(10))
    }

    #[test]
    fn only_faults_of_existing_machines_in_time_are_admitted() {
        let reset = |b| Fault::Reset { a: 0, b };
        assert_eq!(admitted(9_999, reset(2)), Ok(()));
        let late = admitted(10_000, reset(2)).expect_err("it is over");
        assert_eq!(late.to_string(), "fault 1 comes at 10s, and faults end at 10s");
        let nobody = admitted(0, reset(3)).expect_err("there are three");
        assert!(nobody.to_string().ends_with("of a machine that is not there: they are 0 to 2"));
    }

    #[test]
    fn network_faults_have_the_same_limits() {
        let cut = |b, ms| NetworkFault::PairCut { a: 0, b, ms };
        assert_eq!(admitted(9_999, cut(2, LONGEST_MS_MAX)), Ok(()));
        assert!(matches!(admitted(10_000, cut(2, 1)), Err(NotAdmitted::TooLate { .. })));
        for fault in [cut(3, 1), cut(2, LONGEST_MS_MAX + 1)] {
            let refused = admitted(1, fault.clone());
            assert_eq!(refused, Err(NotAdmitted::Network { number: 1, fault, last: 2 }));
        }
    }

    #[test]
    fn faults_of_the_store_have_the_same_limits() {
        let cut = |node, ms| StoreFault::Cut { node, ms };
        assert_eq!(admitted(9_999, cut(2, LONGEST_MS_MAX)), Ok(()));
        assert!(matches!(admitted(10_000, cut(2, 1)), Err(NotAdmitted::TooLate { .. })));
        for fault in [cut(3, 1), StoreFault::Delays { by_ms: LONGEST_MS_MAX + 1, ms: 1 }] {
            let refused = admitted(1, fault.clone());
            assert_eq!(refused, Err(NotAdmitted::Store { number: 1, fault, last: 2 }));
        }
    }

    #[test]
    fn operations_have_the_same_limits() {
        let restart = |node, down_ms| Operation::Restart { node, down_ms };
        assert_eq!(admitted(9_999, restart(2, LONGEST_MS_MAX)), Ok(()));
        assert!(matches!(admitted(10_000, restart(2, 1)), Err(NotAdmitted::TooLate { .. })));
        for operation in [restart(3, 1), restart(2, LONGEST_MS_MAX + 1)] {
            let refused = admitted(1, operation.clone());
            assert_eq!(refused, Err(NotAdmitted::Operation { number: 1, operation, last: 2 }));
        }
    }

    #[test]
    fn durations_over_a_day_are_refused() {
        let day = LONGEST_MS_MAX;
        for (extra_ms, ms) in [(day, day), (0, 0)] {
            assert_eq!(admitted(1, Fault::Delay { from: 0, to: 1, extra_ms, ms }), Ok(()));
        }
        let longer = [
            Fault::Delay { from: 0, to: 1, extra_ms: day + 1, ms: 1 },
            Fault::DiskSlow { node: 0, extra_ms: u64::MAX, ms: 1 },
            Fault::Slow { node: 0, turn_ms: day + 1, ms: 1 },
            Fault::Kill { node: 0, down_ms: day + 1 },
            Fault::Partition { side: vec![0], ms: u64::MAX },
        ];
        for fault in longer {
            let refused = admitted(1, fault.clone());
            assert_eq!(refused, Err(NotAdmitted::TooLong { number: 1, fault }));
        }
    }

    #[test]
    fn clock_errors_beyond_the_limits_of_the_invariants_are_refused() {
        let drift = |millionths| admitted(1, Fault::ClockDrift { node: 0, millionths, ms: 1 });
        assert_eq!((drift(10_000), drift(-10_000)), (Ok(()), Ok(())));
        for refused in [drift(10_001), drift(i64::MIN)] {
            assert!(matches!(refused, Err(NotAdmitted::ClockTooWrong { number: 1, .. })));
        }
        let jump = admitted(1, Fault::ClockJump { node: 0, by_ms: i64::MIN });
        assert!(matches!(jump, Err(NotAdmitted::ClockTooWrong { number: 1, .. })));
    }

    #[test]
    fn faults_in_a_world_without_nodes_are_refused() {
        let reset = Plan::new().at(0, Fault::Reset { a: 0, b: 0 });
        let lasts = Duration::from_secs(10);
        assert_eq!(admit(&Plan::new(), 0, lasts), Ok(()));
        assert_eq!(admit(&reset, 0, lasts), Err(NotAdmitted::NoNodes));
    }
}
