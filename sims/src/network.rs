//! The simulated network: byte streams between machines, and their faults.

#[cfg(test)]
mod conformance_tests;
mod connection;
mod frames;
mod listener;
mod loss;
mod obstacles;
mod path;
mod stream;
mod tcp;
#[cfg(test)]
mod tests;
mod transport;

use std::collections::BTreeMap;
use std::task::Waker;
use std::time::Duration;

use crate::bug::Bug;
use crate::chance::Chance;
use crate::trace::Trace;

pub(crate) use self::connection::Side;
use self::connection::{Connection, Payload};
use self::listener::Door;
use self::loss::Retry;
#[cfg(test)]
pub(crate) use self::obstacles::Blocked;
pub(crate) use self::obstacles::Obstacles;
pub(crate) use self::path::Condition;
use self::path::Path;
pub(crate) use self::stream::SimStream;
pub(crate) use self::tcp::Port;
pub(crate) use self::transport::SimTransport;

/// Bytes that one direction of a connection holds before its writer waits, as much as a socket's
/// buffer.
const WINDOW_BYTES: usize = 64 * 1024;

/// A machine, and one incarnation of its process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// The number of the machine.
    pub machine: usize,
    /// The incarnation of its process, from 1.
    pub life: u32,
}

/// Packets in transit to one machine, ordered by arrival time.
type Due = BTreeMap<(Duration, u64), (u64, Side, Payload)>;

/// The network's view of a machine.
#[derive(Clone, Copy, Debug)]
struct Presence {
    /// The incarnation of the running process, if there is one.
    life: Option<u32>,
    has_power: bool,
}

/// Reliable byte streams, as TCP provides them: in order, or broken. Data that is sent during a cut
/// arrives after the repair. Data is lost only together with its machine.
pub(crate) struct Network {
    now: Duration,
    seed: u64,
    trace: Trace,
    machines: Vec<Presence>,
    /// The number of times that each machine has dialled each address.
    dials: BTreeMap<(usize, String), u64>,
    doors: BTreeMap<String, Door>,
    /// The machine of each address. The entry stays when the process stops listening.
    addresses: BTreeMap<String, usize>,
    connections: BTreeMap<u64, Connection>,
    paths: BTreeMap<(usize, usize), Path>,
    /// Stalled ends of connections, with the time at which the stall ends.
    stalls: BTreeMap<(u64, Side), Duration>,
    /// The timers of the ends whose first held packet was lost.
    retries: BTreeMap<(u64, Side), Retry>,
    due: Vec<Due>,
    sequence: u64,
    /// The rare cases of the code, by machine.
    rare: BTreeMap<(usize, &'static str), Chance>,
    /// True while faults may occur.
    faulty: bool,
    bug: Option<Bug>,
    /// The bytes that [`Bug::Overtakes`] holds back until more are written at the same end.
    kept_back: BTreeMap<(u64, Side), Payload>,
}

impl Network {
    pub(crate) fn new(machines: usize, seed: u64, keep_lines: bool) -> Self {
        let presence = Presence { life: None, has_power: true };
        Self {
            now: Duration::ZERO,
            seed,
            trace: Trace::new(keep_lines),
            machines: vec![presence; machines],
            dials: BTreeMap::new(),
            doors: BTreeMap::new(),
            addresses: BTreeMap::new(),
            connections: BTreeMap::new(),
            paths: BTreeMap::new(),
            stalls: BTreeMap::new(),
            retries: BTreeMap::new(),
            due: vec![Due::new(); machines],
            sequence: 0,
            rare: BTreeMap::new(),
            faulty: true,
            bug: None,
            kept_back: BTreeMap::new(),
        }
    }

    /// Plants a bug.
    pub(crate) fn bug(mut self, bug: Option<Bug>) -> Self {
        self.bug = bug;
        self
    }

    pub(crate) fn now(&self) -> Duration {
        self.now
    }

    pub(crate) fn trace(&mut self) -> &mut Trace {
        &mut self.trace
    }

    /// Returns a random number of the world for one incarnation of a process and one purpose.
    pub(crate) fn draw(&self, place: Place, purpose: u64) -> u64 {
        let name = [place.machine as u64, u64::from(place.life), purpose];
        Chance::of(self.seed, &name).next()
    }

    /// Returns whether a rare case happens now. In each world some points strike now and then, and
    /// others never, so that one does not hide another.
    pub(crate) fn strikes(&mut self, place: Place, point: &'static str) -> bool {
        let name: Vec<_> = point.bytes().map(u64::from).collect();
        let mut of_world = Chance::of(self.seed, &name);
        let at = [of_world.next(), place.machine as u64, u64::from(place.life)];
        let chance =
            self.rare.entry((place.machine, point)).or_insert_with(|| Chance::of(self.seed, &at));
        let strikes = chance.one_in(5);
        of_world.one_in(3) && self.faulty && strikes
    }

    pub(crate) fn note(&mut self, what: std::fmt::Arguments<'_>) {
        self.trace.note(self.now, what);
    }

    /// Returns the time at which the network has something to do. While a fault lasts, that is now.
    pub(crate) fn next_event(&self) -> Option<Duration> {
        if !(self.paths.is_empty() && self.stalls.is_empty() && self.retries.is_empty()) {
            return Some(self.now);
        }
        self.due.iter().filter_map(|it| it.keys().next()).map(|(at, _)| *at).min()
    }

    pub(crate) fn set_now(&mut self, now: Duration) {
        self.now = now;
        let mended = self.paths.iter_mut().map(|(way, path)| (*way, path.mend(now)));
        for (way, mended) in mended.collect::<Vec<_>>() {
            if mended.pace {
                self.hasten(way);
            }
            if mended.cut {
                self.release(way);
            }
        }
        self.paths.retain(|_, path| !path.is_clear());
        let moving: Vec<_> = self.stalls.extract_if(.., |_, until| *until <= now).collect();
        for ((number, side), _) in moving {
            self.release_end(number, side);
        }
        self.retransmit();
    }

    // --- Machines ---------------------------------------------------------------------------------

    pub(crate) fn process_started(&mut self, place: Place) {
        let presence = &mut self.machines[place.machine];
        *presence = Presence { life: Some(place.life), has_power: true };
    }

    /// Ends the process of a machine. The kernel closes its connections, unless the machine has
    /// lost its power.
    pub(crate) fn process_ended(&mut self, place: Place, with_power: bool) {
        let presence = &mut self.machines[place.machine];
        presence.life = None;
        presence.has_power = !with_power;
        self.doors.retain(|_, door| door.place() != place);
        if with_power {
            self.power_lost(place.machine);
        }
        let held: Vec<_> = self
            .connections
            .iter()
            .flat_map(|(number, connection)| {
                let ours = move |side: &Side| connection.is_held_by(*side, place);
                Side::BOTH.into_iter().filter(ours).map(move |side| (*number, side))
            })
            .collect();
        for (number, side) in held {
            self.drop_end(number, side, !with_power);
        }
    }

    /// Cuts the power of a machine. Its kernel stops as well.
    pub(crate) fn power_lost(&mut self, machine: usize) {
        self.machines[machine].has_power = false;
        self.due[machine].clear();
        // Data held by a cut is in the sender's kernel, which would have sent it again.
        for connection in self.connections.values_mut() {
            for side in Side::BOTH {
                if connection.way(side).is_some_and(|(from, _)| from == machine) {
                    connection.end(side).take_held();
                }
            }
        }
    }

    /// Returns whether this incarnation of the process is running.
    pub(crate) fn runs(&self, place: Place) -> bool {
        self.life_of(place.machine) == Some(place.life)
    }

    /// Returns the incarnation of the process that is running on a machine.
    pub(crate) fn life_of(&self, machine: usize) -> Option<u32> {
        self.machines[machine].life
    }

    // --- Faults -----------------------------------------------------------------------------------

    pub(crate) fn spoil(&mut self, from: usize, to: usize, condition: Condition) {
        self.paths.entry((from, to)).or_default().spoil(condition);
    }

    /// Repairs all paths. Lost packets still wait for their timers.
    pub(crate) fn mend(&mut self) {
        self.faulty = false;
        for (number, side) in std::mem::take(&mut self.stalls).into_keys() {
            self.release_end(number, side);
        }
        for way in std::mem::take(&mut self.paths).into_keys() {
            self.hasten(way);
            self.release(way);
        }
    }

    /// Stalls the existing connections in one direction until the given time.
    pub(crate) fn stall(&mut self, from: usize, to: usize, until: Duration) {
        for (number, connection) in &self.connections {
            for side in Side::BOTH {
                if connection.way(side) == Some((from, to)) {
                    self.stalls.insert((*number, side), until);
                }
            }
        }
    }

    fn between(&self, a: usize, b: usize) -> Vec<u64> {
        let between = |connection: &Connection| {
            let ends = connection.machines();
            ends == [Some(a), Some(b)] || ends == [Some(b), Some(a)]
        };
        self.connections.iter().filter(|(_, one)| between(one)).map(|(number, _)| *number).collect()
    }

    /// Resets all connections between two machines at both ends. Data in transit is lost.
    pub(crate) fn reset(&mut self, a: usize, b: usize) {
        for number in self.between(a, b) {
            for side in Side::BOTH {
                for due in &mut self.due {
                    due.retain(|_, (one, to, _)| (*one, *to) != (number, side));
                }
                if let Some(connection) = self.connections.get_mut(&number) {
                    connection.end(side).take_held();
                }
                self.post(number, side, Payload::Reset);
            }
        }
    }

    /// Drops all current and future data of the existing connections between two machines, without
    /// an error at either end. New connections work.
    pub(crate) fn swallow(&mut self, a: usize, b: usize) {
        for number in self.between(a, b) {
            if let Some(connection) = self.connections.get_mut(&number) {
                connection.kill(self.now);
            }
        }
    }

    // --- Packets ----------------------------------------------------------------------------------

    fn post(&mut self, number: u64, to: Side, payload: Payload) {
        let Some(connection) = self.connections.get_mut(&number) else { return };
        if connection.end(to).is_dead() {
            return;
        }
        let Some(way) = connection.way(to) else { return };
        let path = self.paths.get_mut(&way);
        let stalled = self.stalls.contains_key(&(number, to));
        let is_cut = path.as_ref().is_some_and(|path| path.is_cut());
        if stalled || is_cut || connection.end(to).holds() {
            return connection.end(to).hold(payload, self.now);
        }
        if path.as_ref().is_some_and(|path| path.loses(connection.packet_bytes(&payload))) {
            let retry = Retry::of(&payload, self.now, connection.end(to).chance());
            self.retries.insert((number, to), retry);
            return connection.end(to).hold(payload, self.now);
        }
        // Most packets take some milliseconds. One in fifty meets a queue.
        let chance = connection.end(to).chance();
        let millis = match chance.below(50) {
            0 => 5 + chance.below(100),
            _ => 1 + chance.below(3),
        };
        let (now, latency) = (self.now, Duration::from_millis(millis as u64));
        let at = path.map_or(now + latency, |path| path.arrival(now, latency, payload.bytes()));
        let at = connection.end(to).arrives(at);
        self.sequence += 1;
        self.due[way.1].insert((at, self.sequence), (number, to, payload));
    }

    /// Sends the data that a cut has held, in order.
    fn release(&mut self, way: (usize, usize)) {
        let ends = self.connections.iter().flat_map(|(number, connection)| {
            Side::BOTH.map(|side| (*number, side, connection.way(side)))
        });
        let held: Vec<_> = ends.filter(|(_, _, one)| *one == Some(way)).collect();
        for (number, side, _) in held {
            self.release_end(number, side);
        }
    }

    /// Speeds up the data in transit on a path that is fast again, in order.
    fn hasten(&mut self, way: (usize, usize)) {
        let Self { due, connections, .. } = self;
        let on_way = |_: &_, (number, side, _): &mut (u64, Side, Payload)| {
            connections.get(number).is_some_and(|one| one.way(*side) == Some(way))
        };
        let under_way: Vec<_> = due[way.1].extract_if(.., on_way).collect();
        for (_, (number, side, _)) in &under_way {
            if let Some(connection) = self.connections.get_mut(number) {
                connection.end(*side).hasten();
            }
        }
        // Reschedule instead of sending anew: data that is held by a cut was sent later.
        for (_, (number, side, payload)) in under_way {
            if let Some(connection) = self.connections.get_mut(&number) {
                let end = connection.end(side);
                let millis = 1 + end.chance().below(3) as u64;
                let at = end.arrives(self.now + Duration::from_millis(millis));
                self.sequence += 1;
                self.due[way.1].insert((at, self.sequence), (number, side, payload));
            }
        }
    }

    fn release_end(&mut self, number: u64, side: Side) {
        if self.retries.contains_key(&(number, side)) {
            return;
        }
        let Some(connection) = self.connections.get_mut(&number) else { return };
        for payload in connection.end(side).take_held() {
            // Data that meets another cut is held again, in the same order.
            self.post(number, side, payload);
        }
    }

    /// Delivers the packets that have arrived at a machine. Returns the wakers of the waiting
    /// readers and writers.
    pub(crate) fn deliver(&mut self, machine: usize) -> Vec<Waker> {
        let mut woken = Vec::new();
        while let Some(entry) = self.due[machine].first_entry() {
            if entry.key().0 > self.now {
                break;
            }
            let (number, side, payload) = entry.remove();
            self.arrive(machine, number, side, payload, &mut woken);
        }
        woken
    }

    fn arrive(
        &mut self,
        machine: usize,
        number: u64,
        side: Side,
        payload: Payload,
        woken: &mut Vec<Waker>,
    ) {
        let Some(connection) = self.connections.get_mut(&number) else { return };
        if connection.end(side).is_dead() {
            return;
        }
        let (now, presence) = (self.now, self.machines[machine]);
        self.trace.arrives(now, machine, format_args!("{number}{side} {payload}"));
        if let Payload::Knock = payload {
            // A socket repeats its request.
            if connection.end(side).place.is_some() {
                return;
            }
            let address = connection.address.clone();
            match (self.doors.get_mut(&address), presence.life) {
                (Some(door), Some(life)) if door.has_room() => {
                    connection.end(Side::Acceptor).place = Some(Place { machine, life });
                    woken.extend(door.knock(number));
                }
                (Some(_), _) => {}
                (None, _) if presence.has_power => {
                    self.post(number, Side::Dialler, Payload::Refused)
                }
                (None, _) => {}
            }
            return;
        }
        let end = connection.end(side);
        let there = end.place.is_some_and(|place| presence.life == Some(place.life));
        if there && !end.is_dropped() {
            woken.extend(end.take(payload));
        } else if presence.has_power && payload.wants_answer() {
            self.post(number, side.other(), Payload::Reset);
        }
    }
}
