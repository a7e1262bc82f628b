//! Lost packets, and the timers that send them again.

use std::time::Duration;

use super::connection::Payload;
use super::{Condition, Network, Side};
use crate::chance::Chance;
use crate::network_fault::{Lane, NetworkFault};

/// The first wait for data, and the longest one: Linux's `TCP_RTO_MIN` and `TCP_RTO_MAX`.
const WAIT_MIN: Duration = Duration::from_millis(200);
const WAIT_MAX: Duration = Duration::from_secs(120);

/// The first wait of a request to connect (RFC 6298).
const CONNECT_WAIT: Duration = Duration::from_secs(1);

/// The retransmission timer of one direction of a connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Retry {
    at: Duration,
    wait: Duration,
}

impl Retry {
    /// Starts the timer for a packet that is lost now. The wait for data is up to a tenth longer,
    /// because TCP adds the round trip that it has measured.
    pub(super) fn of(payload: &Payload, now: Duration, chance: &mut Chance) -> Self {
        let wait = match payload {
            Payload::Knock => CONNECT_WAIT,
            _ => chance.between(WAIT_MIN, WAIT_MIN + WAIT_MIN / 10),
        };
        Self { at: now + wait, wait }
    }

    fn doubled(self) -> Self {
        let wait = (self.wait * 2).min(WAIT_MAX);
        Self { at: self.at + wait, wait }
    }
}

impl Network {
    /// Begins a fault.
    pub(crate) fn befall(&mut self, fault: &NetworkFault) {
        let until = self.now + Duration::from_millis(fault.ms().unwrap_or(0));
        let (outage, (a, b)) = (Condition::Outage { until }, fault.machines());
        let mut both_ways = |a, b, condition| {
            self.spoil(a, b, condition);
            self.spoil(b, a, condition);
        };
        match *fault {
            NetworkFault::PairCut { .. } => both_ways(a, b, outage),
            NetworkFault::LargePacketsLost { bytes_max, .. } => {
                both_ways(a, b, Condition::Narrow { bytes_max, until });
            }
            NetworkFault::OneWayCut { .. } => self.spoil(a, b, outage),
            NetworkFault::HostCut { .. } => {
                for other in (0..self.machines.len()).filter(|other| *other != a) {
                    self.spoil(a, other, outage);
                    self.spoil(other, a, outage);
                }
            }
            NetworkFault::DeadDirection { lane, .. } => self.kill_lane((a, b), lane),
            NetworkFault::DeadConnection { lane, .. } => {
                self.kill_lane((a, b), lane);
                self.kill_lane((b, a), lane);
            }
        }
    }

    fn kill_lane(&mut self, way: (usize, usize), lane: Lane) {
        for connection in self.connections.values_mut().filter(|it| it.lane == Some(lane)) {
            for side in Side::BOTH {
                if connection.way(side) == Some(way) {
                    connection.end(side).kill(self.now);
                }
            }
        }
    }

    /// Sends the lost packets whose timers have expired. A packet that is lost again doubles its
    /// timer.
    pub(super) fn retransmit(&mut self) {
        let now = self.now;
        let expired: Vec<_> = self.retries.extract_if(.., |_, retry| retry.at <= now).collect();
        for ((number, side), retry) in expired {
            let Some(connection) = self.connections.get(&number) else { continue };
            let path = connection.way(side).and_then(|way| self.paths.get(&way));
            let first = connection.first_held_bytes(side);
            if path.zip(first).is_some_and(|(path, first)| path.loses(first)) {
                self.retries.insert((number, side), retry.doubled());
            } else {
                self.release_end(number, side);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_timer_doubles_up_to_two_minutes() {
        let first = Retry { at: WAIT_MIN, wait: WAIT_MIN };
        let retries = std::iter::successors(Some(first), |retry| Some(retry.doubled()));
        let times: Vec<_> = retries.take(12).map(|retry| retry.at.as_millis()).collect();
        assert_eq!(times[..5], [200, 600, 1_400, 3_000, 6_200]);
        assert_eq!(times[9..], [204_600, 324_600, 444_600]);
    }
}
