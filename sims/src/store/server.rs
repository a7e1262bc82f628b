//! The time that the calls of the store take, and the faults that they meet.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use tokio::sync::oneshot;
use umbel_durable::StoreError::{self, Unavailable, Unknown};
use umbel_durable::store::Overlap;

use super::data::{Backup, Data};
use super::databases::Databases;
use crate::bug::Bug;
use crate::chance::Chance;
use crate::network::{Network, Place};
use crate::plan::{AnyFault, Plan};
use crate::seen::RowsSeen;
use crate::store_fault::StoreFault;

/// The purpose of the random numbers of the store.
const STORE: u64 = u64::MAX - 2;

/// The longest usual time of a call in each direction.
const WAY: Duration = Duration::from_millis(2);

/// The same for one call in sixteen.
const LONG_WAY: Duration = Duration::from_millis(25);

/// The same for one call in six, if the store is uneven.
const UNEVEN_WAY: Duration = Duration::from_millis(150);

/// Time after which a call fails if its machine is cut from the store.
const GIVES_UP: Duration = Duration::from_secs(2);

type Value = Box<dyn Any + Send>;
type Answer = Result<Value, StoreError>;

/// The store of a world.
pub(crate) struct Server {
    seed: u64,
    now: Duration,
    pub(crate) data: Data,
    pub(crate) databases: Databases,
    /// True if an invariant has asked for durable states.
    pub(crate) is_read: bool,
    /// The results of those reads, by the name of their type.
    pub(crate) rows_seen: BTreeMap<&'static str, RowsSeen>,
    /// The machines that have ever claimed a shard of each kind.
    pub(crate) claimants: BTreeMap<String, BTreeSet<usize>>,
    /// The calls and answers in transit, by the time of their arrival and then in order.
    transit: BTreeMap<(Duration, u64), Packet>,
    sent: u64,
    /// True if calls often overtake each other.
    pub(super) is_uneven: bool,
    /// The random numbers of each machine.
    chances: BTreeMap<usize, Chance>,
    /// The faults, each with its end.
    faults: Vec<(StoreFault, Duration)>,
    /// The backup for each planned restore, with the time at which it is taken.
    backups: VecDeque<(Duration, Option<Backup>)>,
}

/// A call of the store.
pub(super) struct Call {
    pub(super) place: Place,
    pub(super) name: &'static str,
    pub(super) access: Access,
    pub(super) effect: Box<dyn FnOnce(&mut Data) -> Answer + Send>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    Read,
    /// A call that fails as a write does, and changes nothing.
    Check,
    Write,
}

/// A fault that keeps a call from taking effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    Cut,
    Down,
    ReadOnly,
}

enum Packet {
    /// A call, with its caller unless that has given up.
    Call(Call, Option<oneshot::Sender<Answer>>),
    Answer(usize, oneshot::Sender<Answer>, Answer),
}

impl Server {
    pub(crate) fn new(seed: u64, plan: &Plan, bug: Option<Bug>) -> Self {
        let backup = |(at_ms, fault): (u64, &AnyFault)| match fault {
            AnyFault::Store(StoreFault::Restored { back_ms }) => {
                Some((Duration::from_millis(at_ms.saturating_sub(*back_ms)), None))
            }
            _ => None,
        };
        let backups = plan.faults().filter_map(backup).collect();
        let (now, claimants, transit, sent, chances, faults) = Default::default();
        Self {
            seed,
            now,
            data: Data::new(bug),
            databases: Databases::default(),
            is_read: false,
            rows_seen: BTreeMap::new(),
            claimants,
            transit,
            sent,
            is_uneven: false,
            chances,
            faults,
            backups,
        }
    }

    /// Returns whether a program has called the simulated store.
    pub(crate) fn is_called(&self) -> bool {
        self.sent > 0
    }

    /// Returns the calls that may overlap. Some seeds stand for a busy PostgreSQL, some for SQLite, and some for a store of a user.
    pub(super) fn overlap(&self) -> Overlap {
        match self.seed % 11 {
            6 | 7 => [Overlap::None, Overlap::Reads, Overlap::Commits][(self.sent % 3) as usize],
            8 | 9 => Overlap::Reads,
            10 => Overlap::None,
            _ => Overlap::Commits,
        }
    }

    pub(crate) fn befall(&mut self, now: Duration, fault: &StoreFault) {
        match *fault {
            StoreFault::Down { ms }
            | StoreFault::ReadOnly { ms }
            | StoreFault::Slow { ms, .. }
            | StoreFault::Cut { ms, .. }
            | StoreFault::Standby { ms, .. }
            | StoreFault::LosesAnswers { ms }
            | StoreFault::Delays { ms, .. } => {
                self.faults.push((fault.clone(), now + Duration::from_millis(ms)));
            }
            StoreFault::Restored { .. } => {
                if let Some((_, Some(backup))) = self.backups.pop_front() {
                    self.data.restore(backup);
                }
            }
        }
    }

    /// Ends all faults. The calls and answers that they have held up arrive now.
    pub(crate) fn heal(&mut self) {
        self.faults.clear();
        for packet in std::mem::take(&mut self.transit).into_values() {
            self.post(self.now, packet);
        }
    }

    /// Returns the time at which the next call or answer arrives, or a backup is taken.
    pub(crate) fn next_event(&self) -> Option<Duration> {
        let backups = self.backups.iter().filter(|(_, it)| it.is_none()).map(|(at, _)| *at);
        backups.chain(self.transit.keys().next().map(|(at, _)| *at)).min()
    }

    /// Carries out the calls that have arrived by `now`, and passes on the answers that have.
    /// Stops after a commit, and returns its machine and its turns.
    pub(crate) fn advance(
        &mut self,
        now: Duration,
        network: &mut Network,
    ) -> Option<(usize, Vec<u64>)> {
        self.now = now;
        self.faults.retain(|(_, until)| *until > now);
        for (_, backup) in self.backups.iter_mut().filter(|(at, _)| *at <= now) {
            backup.get_or_insert_with(|| self.data.backup());
        }
        while self.data.written.is_none()
            && let Some(next) = self.transit.first_entry().filter(|it| it.key().0 <= now)
        {
            match next.remove_entry() {
                ((at, _), Packet::Call(call, caller)) => self.serve(at, call, caller, network),
                (_, Packet::Answer(machine, caller, answer)) => {
                    let is_lost = answer.is_ok() && self.refusal(machine, Access::Read).is_some();
                    // The caller may have died or given up.
                    let _ = caller.send(if is_lost { Err(broken()) } else { answer });
                }
            }
        }
        self.data.written.take()
    }

    pub(super) fn send(&mut self, call: Call, caller: oneshot::Sender<Answer>) {
        let machine = call.place.machine;
        let at = self.now + self.way(machine);
        match self.delay_max(machine) {
            Some(most) => {
                self.post(at, Packet::Answer(machine, caller, Err(broken())));
                let delay = self.chance(machine).between(Duration::ZERO, most);
                self.post(at + delay, Packet::Call(call, None));
            }
            None => self.post(at, Packet::Call(call, Some(caller))),
        }
    }

    fn serve(
        &mut self,
        at: Duration,
        Call { place: Place { machine, .. }, name, access, effect }: Call,
        caller: Option<oneshot::Sender<Answer>>,
        network: &mut Network,
    ) {
        let mut way = self.way(machine);
        let mut answer = match self.refusal(machine, access) {
            Some(refusal) => {
                way = refusal.delay().unwrap_or(way);
                Err(refusal.error())
            }
            None => effect(&mut self.data),
        };
        let late = if caller.is_none() { " after its caller has given up" } else { "" };
        match &answer {
            Ok(_) if access != Access::Write => {}
            Ok(_) => network.note(format_args!("m{machine} store: {name}{late}")),
            Err(why) => network.note(format_args!("m{machine} store: {name}{late}: {why}")),
        }
        if self.loses_answer(machine) {
            network.note(format_args!("m{machine} store: the answer to {name} is lost"));
            answer = Err(broken());
        }
        if let Some(caller) = caller {
            self.post(at + way, Packet::Answer(machine, caller, answer));
        }
    }

    fn post(&mut self, at: Duration, packet: Packet) {
        self.sent += 1;
        self.transit.insert((at, self.sent), packet);
    }

    /// Draws the time of a call or of an answer. On average, each has half of a slow store's extra time.
    fn way(&mut self, machine: usize) -> Duration {
        let (is_uneven, extra) = (self.is_uneven, self.extra_time());
        let chance = self.chance(machine);
        let most = if chance.one_in(16) { LONG_WAY } else { WAY };
        let most = if is_uneven && chance.one_in(6) { UNEVEN_WAY } else { most };
        chance.between(Duration::from_micros(100), most + extra)
    }

    fn chance(&mut self, machine: usize) -> &mut Chance {
        let seed = self.seed;
        self.chances.entry(machine).or_insert_with(|| Chance::of(seed, &[STORE, machine as u64]))
    }

    fn has(&self, is_it: impl Fn(&StoreFault) -> bool) -> bool {
        self.faults.iter().any(|(fault, _)| is_it(fault))
    }

    pub(crate) fn refusal(&self, machine: usize, access: Access) -> Option<Refusal> {
        let is_read_only = |fault: &StoreFault| match *fault {
            StoreFault::ReadOnly { .. } => true,
            StoreFault::Standby { node, .. } => node == machine,
            _ => false,
        };
        if self.has(|it| matches!(*it, StoreFault::Cut { node, .. } if node == machine)) {
            Some(Refusal::Cut)
        } else if self.has(|it| matches!(it, StoreFault::Down { .. })) {
            Some(Refusal::Down)
        } else if access != Access::Read && self.has(is_read_only) {
            Some(Refusal::ReadOnly)
        } else {
            None
        }
    }

    /// Returns the additional time of each call.
    pub(crate) fn extra_time(&self) -> Duration {
        let extra = self.faults.iter().filter_map(|(fault, _)| match fault {
            StoreFault::Slow { extra_ms, .. } => Some(Duration::from_millis(*extra_ms)),
            _ => None,
        });
        extra.max().unwrap_or_default()
    }

    /// Draws whether a commit of a real database fails after its effect.
    pub(crate) fn loses_commit(&mut self, machine: usize) -> bool {
        self.loses_answer(machine) || self.delay_max(machine).is_some()
    }

    /// Draws whether a call fails after its effect.
    fn loses_answer(&mut self, machine: usize) -> bool {
        self.has(|it| matches!(it, StoreFault::LosesAnswers { .. }))
            && self.chance(machine).one_in(2)
    }

    /// Draws whether a call fails before its effect. Returns the longest time between the two.
    fn delay_max(&mut self, machine: usize) -> Option<Duration> {
        let delay = self.faults.iter().find_map(|(fault, _)| match fault {
            StoreFault::Delays { by_ms, .. } => Some(Duration::from_millis(*by_ms)),
            _ => None,
        });
        delay.filter(|_| self.chance(machine).one_in(3))
    }
}

impl Refusal {
    pub(crate) fn error(self) -> StoreError {
        match self {
            Self::Cut => Unknown("the call has timed out".into()),
            Self::Down => Unavailable("the connection was refused".into()),
            Self::ReadOnly => Unavailable("it is read-only".into()),
        }
    }

    /// Returns the time until the error, unless that is the usual time of an answer.
    pub(crate) fn delay(self) -> Option<Duration> {
        (self == Self::Cut).then_some(GIVES_UP)
    }
}

fn broken() -> StoreError {
    Unknown("the connection was lost".into())
}
