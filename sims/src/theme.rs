//! The faults of a seed that explores: a schedule, a theme, and interruptions at points of the work.
//!
//! Each seed leaves most kinds of faults out, so that one does not hide another (Groce and others, *Swarm
//! Testing*, ISSTA 2012).

use crate::chance::Chance;
use crate::fault::Fault;
use crate::network_fault::NetworkFault;
use crate::plan::{AnyFault, Entry, Plan};
use crate::process_fault::{Interruption, Point, ProcessFault, draw_busy};
use crate::store_fault::StoreFault;

/// A pause that outlasts a default lease, and the election after it.
const LONG_PAUSE_MS: u64 = 10_000;

/// A pause in which another node takes over, and the clients go on for a while.
const OVERTAKEN_PAUSE_MS: u64 = 20_000;

const POINTS: [Point; 6] = [
    Point::Await,
    Point::Answer,
    Point::BeforeCommit,
    Point::Commit,
    Point::BeforeSync,
    Point::Sync,
];

/// A plan that is being drawn.
struct Drawing {
    chance: Chance,
    nodes: usize,
    span_ms: u64,
    plan: Plan,
}

/// Draws the plan of a seed. `mixed` has independent faults, whose number sets the strength of all themes.
pub(crate) fn explore(chance: Chance, mixed: Plan, nodes: usize, span_ms: u64) -> Plan {
    let mut drawing = Drawing { chance, nodes, span_ms, plan: Plan::new() };
    drawing.schedule();
    if let count @ 1.. = mixed.0.len() {
        drawing.add(0, ProcessFault::NoDestructors {});
        drawing.theme(mixed);
        drawing.interruptions();
        // These cost nothing in a program without a store, so they take no seed of their own.
        if drawing.chance.one_in(3) {
            for _ in 0..count {
                let (at, fault) = (drawing.moment(), StoreFault::draw(&mut drawing.chance, nodes));
                drawing.add(at, fault);
            }
        }
        drawing.answers();
        if drawing.chance.one_in(8) {
            let (at, fault) = (drawing.moment(), draw_busy(&mut drawing.chance, nodes));
            drawing.add(at, fault);
        }
    }
    drawing.plan
}

/// Adds a schedule to the plan of a scenario, and interruptions if it has crashes already.
pub(crate) fn extend(chance: Chance, plan: Plan, span_ms: u64) -> Plan {
    let crashes = plan
        .faults()
        .any(|(_, it)| matches!(it, AnyFault::Basic(Fault::Kill { .. } | Fault::PowerLoss { .. })));
    let mut drawing = Drawing { chance, nodes: 0, span_ms, plan };
    drawing.schedule();
    if crashes {
        drawing.interruptions();
    }
    drawing.plan
}

/// Adds interruptions before the writes of a program's own SQL.
pub(crate) fn interrupt_writes(chance: Chance, plan: Plan, span_ms: u64) -> Plan {
    let mut drawing = Drawing { chance, nodes: 0, span_ms, plan };
    let by = match drawing.chance.below(4) {
        0 => Interruption::Pause(OVERTAKEN_PAUSE_MS),
        1 => drawing.crash(),
        _ => return drawing.plan,
    };
    drawing.interrupt(Point::BeforeWrite, by);
    drawing.plan
}

impl Drawing {
    fn schedule(&mut self) {
        if let percent @ 1.. = self.one_of([0, 20, 50, 80]) {
            self.add(0, ProcessFault::Reorder { percent });
        }
        // Either all actors stall now and then, or a few of them often.
        if let (actors_percent @ 1.., percent) =
            self.one_of([(0, 0), (100, 2), (100, 10), (30, 50)])
        {
            let max_ms = self.one_of([16, 256, 1_024]);
            self.add(0, ProcessFault::SlowTurns { actors_percent, percent, max_ms });
        }
    }

    fn theme(&mut self, mixed: Plan) {
        let (theme, nodes) = (self.chance.below(12), self.nodes);
        for (round, independent) in mixed.0.into_iter().enumerate() {
            let (at, node) = (self.moment(), self.chance.below(nodes));
            let (down_ms, ms) = (self.chance.logarithmic(1_024), self.chance.logarithmic(8_192));
            match theme {
                0..4 => self.plan.0.push(independent),
                // A second crash during the start.
                4 | 5 => {
                    let again = at + down_ms + self.chance.logarithmic(512);
                    self.add(at, Fault::Kill { node, down_ms });
                    self.add(again, Fault::Kill { node, down_ms });
                }
                6 => (0..nodes).for_each(|node| self.add(at, Fault::PowerLoss { node, down_ms })),
                7 => {
                    let by_ms = self.one_of([-1, 1]) * ms as i64;
                    self.add(at, Fault::ClockJump { node, by_ms });
                }
                8 if nodes > 1 && self.chance.one_in(2) => {
                    let fault = NetworkFault::draw(&mut self.chance, nodes);
                    self.add(at, fault);
                }
                // The clients are on the other side.
                8 => self.add(at, Fault::Partition { side: (0..nodes).collect(), ms }),
                // A rolling restart.
                9 if round == 0 => {
                    let gap = (self.span_ms - at) / nodes as u64;
                    (0..nodes).for_each(|node| {
                        self.add(at + gap * node as u64, Fault::Leave { node, down_ms })
                    });
                }
                10 | 11 if round == 0 => {
                    let point = self.one_of([Point::Await, Point::Await, Point::Answer]);
                    self.interrupt(point, Interruption::Pause(LONG_PAUSE_MS));
                }
                _ => {}
            }
        }
    }

    fn answers(&mut self) {
        let (percent, ms) = (self.one_of([2, 10, 30]), self.one_of([300, 2_500, 12_000]));
        match self.chance.below(4) {
            0 => self.add(0, ProcessFault::LostAnswers { percent }),
            1 => self.add(0, ProcessFault::LateAnswers { percent, ms }),
            _ => {}
        }
    }

    /// Each kind of point has the same share, however rare it is in the program.
    fn interruptions(&mut self) {
        let percent = self.one_of([0, 30, 70]);
        for point in POINTS {
            if self.chance.below(100) < percent {
                let by = self.crash();
                self.interrupt(point, by);
            }
        }
    }

    /// Draws the end of a process, or of its connections.
    fn crash(&mut self) -> Interruption {
        let down_ms = self.chance.logarithmic(2_048);
        let kill = Interruption::Kill(down_ms);
        self.one_of([kill, kill, Interruption::PowerLoss(down_ms), Interruption::Reset])
    }

    /// Counts points from the start, which meets even a short workload, or else from any moment.
    fn interrupt(&mut self, at: Point, by: Interruption) {
        let (from, most) = if self.chance.one_in(3) { (self.moment(), 8) } else { (0, 128) };
        let skip = self.chance.logarithmic(most) as u32 - 1;
        self.add(from, ProcessFault::Interrupt { at, method: None, skip, by });
    }

    /// Draws a time. Early ones are more likely, because many workloads are short.
    fn moment(&mut self) -> u64 {
        let span = self.span_ms >> self.one_of([0, 0, 2, 4]);
        self.chance.below(span as usize) as u64
    }

    fn one_of<T: Copy, const N: usize>(&mut self, choices: [T; N]) -> T {
        choices[self.chance.below(N)]
    }

    fn add(&mut self, at_ms: u64, fault: impl Into<AnyFault>) {
        if at_ms < self.span_ms {
            self.plan.0.push(Entry { at_ms, fault: fault.into() });
        }
    }
}
