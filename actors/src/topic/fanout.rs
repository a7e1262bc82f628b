//! The delivery of publications to all subscribers of a topic, in steps.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};
use umbel_supervision::__private::contained;

use super::patience::TICK;
use super::queue::{Pushed, Queue};
use super::subscribers::{Forward, Forwarded, Mapped, Receiver, Subscriber};
use super::{Delivered, Shared};
use crate::lifecycle::current::published;
use crate::mailbox::envelope::Charge;
use crate::message::trace::TraceContext;

/// Maximum number of subscribers in a step. Each one that is woken runs before any task that is
/// woken later.
pub(super) const STEP_SUBSCRIBERS_MAX: usize = 256;

/// The time after which a step ends.
const STEP_TIME: Duration = Duration::from_micros(250);

/// The number of deliveries between two readings of the clock.
const CLOCK_STRIDE: usize = 64;

/// The number of times that a publisher yields to a full subscriber before it begins to sleep.
const YIELDS: u32 = 2;

/// A published message.
pub(super) struct Post<T> {
    pub(super) message: T,
    /// The id of the first subscriber that came too late for it.
    pub(super) end: u64,
    /// The credit of the link over which it came.
    pub(super) charge: Option<Arc<Charge>>,
    pub(super) trace: Option<TraceContext>,
}

/// The length of a step, and its treatment of a full subscriber whose policy drops messages.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// The step is brief, and leaves such a subscriber for later if it has kept up so far.
    Patient,
    /// The step is brief, and applies the policy.
    Brief,
    /// The step completes the delivery, and applies the policy.
    Whole,
}

/// The progress of a delivery. Each subscriber gets all its posts in a row, which costs one wake-up.
pub(super) struct Fanout<T> {
    pub(super) has_begun: bool,
    /// The id of the next subscriber, or `None` when all were visited.
    next: Option<u64>,
    blocked: VecDeque<Blocked>,
    /// The number of blocked subscribers that are still to be tried again in this round.
    due: usize,
    pub(super) delivered: Delivered,
    /// The subscribers with `Overflow::Wait` that have no room, each with its message.
    pub(super) full: Vec<(Arc<Queue<T>>, T)>,
}

/// A subscriber that had no room for a post.
struct Blocked {
    id: u64,
    post: usize,
    mapped: Option<Mapped>,
}

/// The work of a step that waits until the topic is unlocked, because `Drop` can run a user's code.
struct Leftovers<T> {
    messages: Vec<T>,
    mapped: Vec<Mapped>,
    gone: Vec<u64>,
    lost: u64,
}

enum Outcome {
    Taken,
    /// The subscriber has the message, and has lost an older one.
    Replaced,
    Lost,
    Gone,
    Blocked(Option<Mapped>),
    /// The subscriber is in [`Fanout::full`].
    Waits,
}

impl<T: Clone + Send + 'static> Fanout<T> {
    pub(super) fn new() -> Self {
        Self {
            has_begun: false,
            next: Some(0),
            blocked: VecDeque::new(),
            due: 0,
            delivered: Delivered::default(),
            full: Vec::new(),
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.next.is_none() && self.blocked.is_empty()
    }

    /// Completes the delivery, and lets other tasks run between its steps. Waits for full
    /// subscribers as the topic's patience and `deadline` allow.
    ///
    /// The posts are borrowed mutably, because they need not be `Sync`.
    pub(super) async fn run(
        &mut self,
        topic: &Shared<T>,
        posts: &mut [Post<T>],
        deadline: Duration,
    ) {
        // Without a runtime there is no timer.
        if Handle::try_current().is_err() {
            return self.step(topic, posts, Mode::Whole);
        }
        let began = Instant::now();
        let (mut mode, mut rounds) = (Mode::Patient, 0);
        while !self.is_complete() {
            if self.next.is_none() && self.due == 0 {
                rounds += 1;
                if began.elapsed() >= deadline || !wait(topic, rounds).await {
                    mode = Mode::Brief;
                }
                self.due = self.blocked.len();
            } else if self.has_begun {
                requeue().await;
            }
            self.step(topic, posts, mode);
        }
    }

    /// Delivers the posts to the next subscribers.
    pub(super) fn step(&mut self, topic: &Shared<T>, posts: &[Post<T>], mode: Mode) {
        let mut left =
            Leftovers { messages: Vec::new(), mapped: Vec::new(), gone: Vec::new(), lost: 0 };
        let mut state = topic.state.lock();
        if !std::mem::replace(&mut self.has_begun, true) {
            state.patience.earn(posts.len() as u32);
            // The lock makes this the only writer.
            let count = topic.published.load(Ordering::Relaxed) + posts.len() as u64;
            topic.published.store(count, Ordering::Relaxed);
        }
        let list = &mut state.subscribers;
        let mut budget = Budget::default();
        let is_whole = mode == Mode::Whole || list.len() * posts.len() <= STEP_SUBSCRIBERS_MAX;
        let mut goes_on = || is_whole || budget.spend(posts.len());
        if let Some(next) = self.next.take() {
            let (Ok(first) | Err(first)) = list.position(next);
            let end = posts.iter().map(|post| post.end).max().unwrap_or(0);
            for subscriber in list.entries[first..].iter_mut().take_while(|it| it.id < end) {
                let id = subscriber.id;
                if !goes_on() {
                    self.next = Some(id);
                    break;
                }
                self.serve(
                    subscriber,
                    posts,
                    Blocked { id, post: 0, mapped: None },
                    mode,
                    &mut left,
                );
            }
        }
        if mode == Mode::Whole {
            self.due = self.blocked.len();
        }
        while self.due > 0
            && goes_on()
            && let Some(from) = self.blocked.pop_front()
        {
            self.due -= 1;
            match list.position(from.id).ok().filter(|at| list.entries[*at].receiver.is_some()) {
                Some(at) => self.serve(&mut list.entries[at], posts, from, mode, &mut left),
                None => {
                    self.delivered.subscribers_lost += 1;
                    left.mapped.extend(from.mapped);
                }
            }
        }
        let gone: Vec<_> = left.gone.iter().map(|id| list.remove(*id)).collect();
        topic.count.store(list.len(), Ordering::Relaxed);
        drop(state);
        if left.lost > 0 {
            topic.lost.fetch_add(left.lost, Ordering::Relaxed);
        }
        gone.into_iter().for_each(contained::discard);
        left.messages.into_iter().for_each(contained::discard);
        left.mapped.into_iter().for_each(contained::discard);
    }

    /// Delivers the remaining posts to one subscriber, until it has no room.
    fn serve(
        &mut self,
        subscriber: &mut Subscriber<T>,
        posts: &[Post<T>],
        from: Blocked,
        mode: Mode,
        left: &mut Leftovers<T>,
    ) {
        let Subscriber { receiver: Some(receiver), behind, .. } = subscriber else { return };
        let Blocked { id, post: first, mut mapped } = from;
        for (number, post) in posts.iter().enumerate().skip(first).filter(|(_, it)| id < it.end) {
            let is_patient = mode == Mode::Patient && *behind == 0;
            let mut offer = || self.offer(receiver, post, mapped.take(), is_patient, left);
            let outcome = match (&post.charge, &post.trace) {
                (None, _) => Ok(offer()),
                // No caller could get a panic of `Clone` here.
                (Some(_), None) => contained::run(offer),
                (Some(_), Some(trace)) => contained::run(|| published(trace.clone(), offer)),
            };
            let outcome = outcome.unwrap_or_else(|why| {
                log_panic(&why);
                receiver.lost().add(1);
                Outcome::Lost
            });
            if matches!(outcome, Outcome::Replaced | Outcome::Lost) {
                *behind = receiver.recovery();
                left.lost += 1;
            }
            match outcome {
                Outcome::Taken => {
                    self.delivered.subscribers += 1;
                    *behind = behind.saturating_sub(1);
                }
                Outcome::Replaced => self.delivered.subscribers += 1,
                Outcome::Lost => self.delivered.subscribers_lost += 1,
                Outcome::Waits => {}
                Outcome::Gone => {
                    self.delivered.subscribers_lost += 1;
                    return left.gone.push(id);
                }
                Outcome::Blocked(mapped) => {
                    return self.blocked.push_back(Blocked { id, post: number, mapped });
                }
            }
        }
    }

    fn offer(
        &mut self,
        receiver: &Receiver<T>,
        post: &Post<T>,
        mapped: Option<Mapped>,
        is_patient: bool,
        left: &mut Leftovers<T>,
    ) -> Outcome {
        match receiver {
            Receiver::Actor(forward, lost) => {
                let message =
                    mapped.map_or_else(|| Forward::New(post.message.clone()), Forward::Again);
                let outcome = match forward(message) {
                    Forwarded::Taken => return Outcome::Taken,
                    Forwarded::Full(mapped) if is_patient => return Outcome::Blocked(Some(mapped)),
                    Forwarded::Full(mapped) => {
                        left.mapped.push(mapped);
                        Outcome::Lost
                    }
                    Forwarded::Lost => Outcome::Lost,
                    Forwarded::Gone => Outcome::Gone,
                };
                lost.add(1);
                outcome
            }
            Receiver::Queue(queue) => {
                let pushed = match (queue.push(post.message.clone(), is_patient), &post.charge) {
                    (Pushed::Full(message), Some(charge)) => queue.push_charged(message, charge),
                    (pushed, _) => pushed,
                };
                let (outcome, message) = match pushed {
                    Pushed::Taken => return Outcome::Taken,
                    Pushed::Full(message) => {
                        self.full.push((queue.clone(), message));
                        return Outcome::Waits;
                    }
                    Pushed::Deferred(message) => (Outcome::Blocked(None), message),
                    Pushed::Replaced(message) => (Outcome::Replaced, message),
                    Pushed::Lost(message) => (Outcome::Lost, message),
                    Pushed::Closed(message) => (Outcome::Gone, message),
                };
                left.messages.push(message);
                outcome
            }
        }
    }
}

/// Gives full subscribers time to read. Returns `false` if the topic has no time left for that.
async fn wait<T>(topic: &Shared<T>, round: u32) -> bool {
    if round <= YIELDS {
        yield_now().await;
        return true;
    }
    let Some(tick) = topic.state.lock().patience.begin_tick() else { return false };
    sleep(TICK).await;
    topic.state.lock().patience.end_tick(tick);
    true
}

/// Continues behind the tasks that are ready. Unlike `yield_now`, this also ends the poll of a
/// `FuturesUnordered` with many deliveries.
pub(super) async fn requeue() {
    let mut has_yielded = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

#[cold]
fn log_panic(why: &str) {
    tracing::warn!(target: "umbel", "a publication panicked: {why}");
}

/// The work of a brief step so far. A step with few deliveries reads no clock.
#[derive(Default)]
struct Budget {
    subscribers: usize,
    untimed: usize,
    since: Option<Instant>,
}

impl Budget {
    /// Returns whether the step may serve one more subscriber.
    #[inline]
    fn spend(&mut self, deliveries: usize) -> bool {
        self.subscribers += 1;
        self.untimed += deliveries;
        if self.untimed >= CLOCK_STRIDE {
            let now = Instant::now();
            if now - *self.since.get_or_insert(now) >= STEP_TIME {
                return false;
            }
            self.untimed = 0;
        }
        self.subscribers <= STEP_SUBSCRIBERS_MAX
    }
}
