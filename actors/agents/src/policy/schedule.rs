//! The pure order of allotments. A turn needs a new one for each step, so urgent turns overtake between steps.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;

/// The waiting time that is worth one level of priority.
const LEVEL: Duration = Duration::from_secs(10);

/// The choice among the servers of a model, and among the places for tools.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Allocation {
    /// The first one that has room.
    #[default]
    FirstFit,
    /// The one with the least room.
    BestFit,
    /// The one with the most room.
    Spread,
}

/// The rank of a request, and its serial number.
pub(crate) type Ticket = (Duration, u64);

/// The amounts of four resources.
pub(crate) type Amounts = [u32; 4];

/// The requests for places. An agent has at most 16, so `active_max` bounds their number.
pub struct Schedule<W> {
    /// The free amounts of each place. One is negative after an allotment has used more than it asked for.
    free: Vec<[i64; 4]>,
    /// The time until which each place is taken only if no other has room.
    avoided: Vec<Duration>,
    /// The time of the last request.
    now: Duration,
    allocation: Allocation,
    waiting: BTreeMap<Ticket, (Amounts, W)>,
    granted: BTreeMap<Ticket, (Amounts, usize)>,
    serial: u64,
}

impl<W> Schedule<W> {
    /// Creates a schedule for places with these capacities.
    pub fn new(capacities: &[Amounts], allocation: Allocation) -> Self {
        let free = capacities.iter().map(|it| it.map(i64::from)).collect();
        let (avoided, now) = (vec![Duration::ZERO; capacities.len()], Duration::ZERO);
        let (waiting, granted) = (BTreeMap::new(), BTreeMap::new());
        Self { free, avoided, now, allocation, waiting, granted, serial: 0 }
    }

    /// Adds a request that fits some place. All requests age equally fast, so their ranks never change.
    pub fn request(&mut self, now: Duration, priority: u8, wanted: (Amounts, W)) -> Ticket {
        (self.serial, self.now) = (self.serial + 1, now);
        let ticket = (now + LEVEL * u32::from(u8::MAX - priority), self.serial);
        self.waiting.insert(ticket, wanted);
        ticket
    }

    /// Withdraws a request, or ends its allotment.
    pub fn release(&mut self, ticket: Ticket) {
        self.resize(ticket, [0; 4]);
        self.waiting.remove(&ticket);
        self.granted.remove(&ticket);
    }

    /// Grants the first request if there is room, and returns it with its place.
    ///
    /// No smaller request overtakes it, because a large one would then starve.
    pub fn grant(&mut self) -> Option<(Ticket, W, usize)> {
        let wanted = self.waiting.first_key_value()?.1.0;
        // The room of a place, in thousandths of the request, by its scarcest resource.
        let room = |at: &usize| {
            let shares = self.free[*at].iter().zip(wanted);
            shares.filter_map(|(free, it)| (1000 * free).checked_div(it.into())).min()
        };
        let places = (0..self.free.len()).filter(|at| room(at).is_none_or(|it| it >= 1000));
        // If all are avoided, they take turns. Otherwise a dead server would get all calls for being the first.
        let welcome_at = |at: usize| self.avoided[at].max(self.now);
        let earliest = places.clone().map(welcome_at).min()?;
        let mut places = places.filter(|at| welcome_at(*at) == earliest);
        let place = match self.allocation {
            Allocation::FirstFit => places.next(),
            Allocation::BestFit => places.min_by_key(room),
            Allocation::Spread => places.max_by_key(room),
        }?;
        let (ticket, (_, waiter)) = self.waiting.pop_first()?;
        self.granted.insert(ticket, ([0; 4], place));
        self.resize(ticket, wanted);
        Some((ticket, waiter, place))
    }

    /// Changes the amounts that an allotment holds.
    pub(crate) fn resize(&mut self, ticket: Ticket, amounts: Amounts) {
        let Some((held, place)) = self.granted.get_mut(&ticket) else { return };
        for (at, free) in self.free[*place].iter_mut().enumerate() {
            *free += i64::from(held[at]) - i64::from(amounts[at]);
        }
        *held = amounts;
    }

    pub(crate) fn avoid(&mut self, place: usize, until: Duration) {
        self.avoided[place] = until;
    }

    pub(crate) fn avoids_all(&self, now: Duration) -> bool {
        self.avoided.iter().all(|it| *it > now)
    }

    pub(crate) fn waiting(&self) -> usize {
        self.waiting.len()
    }
}
