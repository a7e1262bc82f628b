use std::collections::BTreeMap;

use umbel_sims::__private::Recorded;
use umbel_sims::Snapshot;

use super::{Findings, Invariant};
use crate::observation::Observation;

pub(crate) const NAME: &str = "once-in-order";

/// Each receiver gets the messages of a sender at most once and in order, across all its
/// incarnations. No receiver gets another one's messages. At the end, no message was received that
/// was never sent.
#[derive(Default)]
pub(super) struct OnceInOrder {
    ways: BTreeMap<(String, String), Way>,
    /// The receiver's name of each incarnation.
    receivers: BTreeMap<String, String>,
}

/// The last numbers that were sent and received between a sender and a receiver.
#[derive(Default)]
struct Way {
    sent: u64,
    received: u64,
}

impl Invariant for OnceInOrder {
    fn happened(&mut self, what: &Recorded, findings: &mut Findings<'_>) {
        let Some(observation) = Observation::of(&what.record) else { return };
        match observation {
            Observation::Sent { from, to, number } => {
                let way = self.ways.entry((from.clone(), to.clone())).or_default();
                way.sent = way.sent.max(*number);
            }
            Observation::Received { from, to, number, life } => {
                let way = self.ways.entry((from.clone(), to.clone())).or_default();
                if *number <= way.received {
                    let last = way.received;
                    let what = format!("{life} got number {number} of {from} after {last}");
                    findings.report(NAME, what);
                }
                way.received = way.received.max(*number);
                let known = self.receivers.entry(life.clone()).or_insert_with(|| to.clone());
                if known != to {
                    let what = format!("{life}, which is {known}, got what is for {to}");
                    findings.report(NAME, what);
                }
            }
            _ => {}
        }
    }

    fn settled(&mut self, _: &Snapshot<'_>, findings: &mut Findings<'_>) {
        for ((from, to), Way { sent, received }) in &self.ways {
            if received > sent {
                let what = format!("{to} got number {received} of {from}, who sent {sent}");
                findings.report(NAME, what);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{found, settled};
    use super::*;

    fn sent(number: u64) -> Observation {
        Observation::Sent { from: "a".into(), to: "b".into(), number }
    }

    fn received(number: u64, to: &str, life: &str) -> Observation {
        Observation::Received { from: "a".into(), to: to.into(), number, life: life.into() }
    }

    #[test]
    fn repeated_and_late_messages_are_found_but_lost_ones_are_not() {
        let well = [sent(1), sent(2), sent(3), received(1, "b", "b#1"), received(3, "b", "b#2")];
        assert_eq!(settled::<OnceInOrder>(&well), 0);
        for number in [3, 2] {
            let again = [&well[..], &[received(number, "b", "b#3")]].concat();
            assert_eq!(found::<OnceInOrder>(&again), 1);
        }
    }

    #[test]
    fn messages_for_another_receiver_or_never_sent_are_found() {
        assert_eq!(found::<OnceInOrder>(&[received(1, "b", "b#1"), received(1, "c", "b#1")]), 1);
        assert_eq!(settled::<OnceInOrder>(&[sent(1), received(2, "b", "b#1")]), 1);
    }
}
