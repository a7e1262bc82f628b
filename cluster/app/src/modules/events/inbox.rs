//! The queued, running and lost events of one handler.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker, ready};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::coop::consume_budget;
use umbel_actors::__private::task;

use super::EventSource;
use super::reader::{Reader, Traced};

/// Maximum number of events that are read only to be counted, since a source may never be empty.
const COUNTED_MAX: usize = 1 << 18;

/// The number of events that a module that is down loses between two lines of the log.
const LOGGED_EVERY: u64 = 100;

/// The events of one handler.
pub(crate) struct Inbox {
    pub(super) topic: String,
    capacity: usize,
    module: OnceLock<String>,
    state: Mutex<State>,
    progress: Arc<Progress>,
}

/// The progress of all handlers of a runtime.
#[derive(Default)]
pub(super) struct Progress {
    /// Rises before a handler can be seen without the event that it has ended.
    pub(super) steps: AtomicU64,
    pub(super) changed: Notify,
}

#[derive(Default)]
struct State {
    reader: Reader,
    /// Events that come before those of the reader.
    first: VecDeque<Traced>,
    running: u64,
    /// The number of [`Attendance`]s.
    attendants: usize,
    /// Wakes the task that makes room. `None` unless the module is optional.
    making_room: Option<Waker>,
    is_closed: bool,
    /// The latest result of [`EventSource::lost`].
    lost_by_source: u64,
    lost: Counts,
    logged: Counts,
    reported: Counts,
}

/// A number of events for each [`Loss`].
type Counts = [u64; Loss::ALL.len()];

#[derive(Clone, Copy)]
enum Loss {
    Dropped,
    Left,
    CutOff,
    Late,
    Down,
}

/// An event that a handler has taken. It counts as cut off unless [`Self::finish`] is called.
pub(crate) struct Running {
    inbox: Arc<Inbox>,
    is_finished: bool,
}

/// Marks an inbox as read by a running handler, until it is dropped.
pub(crate) struct Attendance(Arc<Inbox>);

impl Inbox {
    /// Creates an inbox that begins with the events `first`, and lacks `dropped` others.
    pub(super) fn new(
        topic: &str,
        capacity: usize,
        source: Box<dyn EventSource>,
        first: VecDeque<Traced>,
        dropped: u64,
        progress: Arc<Progress>,
    ) -> Self {
        let mut state = State { reader: Reader::new(source), first, ..State::default() };
        state.lost[Loss::Dropped as usize] = dropped;
        Self {
            topic: topic.to_owned(),
            capacity,
            module: OnceLock::new(),
            state: state.into(),
            progress,
        }
    }

    /// Names the handler's module in logs, metrics and reports.
    pub(crate) fn set_module(&self, module: &str) {
        self.module.get_or_init(|| module.to_owned());
    }

    fn module(&self) -> &str {
        self.module.get().map_or("", String::as_str)
    }

    /// Waits for the next event. Returns `None` when there will be no more. Cancel safe.
    pub(crate) async fn next(self: &Arc<Self>) -> Option<(Traced, Running)> {
        poll_fn(|cx| {
            let mut state = self.state.lock();
            let event = match state.first.pop_front() {
                None => ready!(state.reader.poll_next(cx)),
                first => first,
            };
            Poll::Ready(event.map(|event| (event, self.begin(&mut state))))
        })
        .await
    }

    pub(crate) fn try_next(self: &Arc<Self>) -> Option<(Traced, Running)> {
        let mut state = self.state.lock();
        let event = state.first.pop_front().or_else(|| state.reader.try_next())?;
        Some((event, self.begin(&mut state)))
    }

    fn begin(self: &Arc<Self>, state: &mut State) -> Running {
        state.running += 1;
        Running { inbox: self.clone(), is_finished: false }
    }

    pub(crate) fn attend(self: &Arc<Self>) -> Attendance {
        self.state.lock().attendants += 1;
        Attendance(self.clone())
    }

    /// Makes the full queue drop its oldest event while no handler attends it, so that a module that
    /// stays down blocks no publisher. A task does that until the inbox is closed.
    pub(crate) fn make_optional(self: &Arc<Self>) {
        let mut state = self.state.lock();
        if state.making_room.is_some() {
            return;
        }
        state.making_room = Some(Waker::noop().clone());
        drop(state);
        let inbox = self.clone();
        task::spawn(Box::pin(async move {
            let mut dropped = 0_u64;
            while let Some(has_dropped) = poll_fn(|cx| inbox.poll_unattended(cx)).await {
                dropped += u64::from(has_dropped);
                if dropped % LOGGED_EVERY == 1 {
                    inbox.record_losses();
                }
                consume_budget().await;
            }
        }));
    }

    /// Takes one event from the source. Returns whether it replaced one, or `None` at the end.
    fn poll_unattended(&self, cx: &mut Context<'_>) -> Poll<Option<bool>> {
        let mut state = self.state.lock();
        state.making_room = Some(cx.waker().clone());
        if state.attendants > 0 {
            return Poll::Pending;
        }
        Poll::Ready(ready!(state.reader.poll_next(cx)).map(|event| {
            state.first.push_back(event);
            let is_full = state.first.len() > self.capacity;
            if is_full {
                state.first.pop_front();
                state.lost[Loss::Down as usize] += 1;
            }
            is_full
        }))
    }

    /// Returns whether no event is running, or queued for a handler that will take it.
    pub(super) fn is_quiet(&self) -> bool {
        let mut state = self.state.lock();
        let is_down = state.making_room.is_some() && state.attendants == 0;
        state.running == 0 && (is_down || state.read_ahead(1) == 0)
    }

    /// Logs and counts the new losses. Returns the number of all lost events.
    pub(crate) fn record_losses(&self) -> u64 {
        let mut state = self.state.lock();
        let lost = state.lost();
        let logged = std::mem::replace(&mut state.logged, lost);
        drop(state);
        for (loss, more) in rises(logged, lost) {
            let (module, topic) = (self.module(), self.topic.as_str());
            tracing::warn!(target: "umbel::module", module, topic, more, "events were lost because {}", loss.reason());
            let labels = [("module", module.to_owned()), ("topic", topic.to_owned())];
            metrics::counter!("umbel_module_events_lost_total", &labels).increment(more);
        }
        lost.into_iter().fold(0, u64::saturating_add)
    }

    /// Takes no new events of other nodes, and leaves the losses so far out of the report.
    pub(super) fn stop_receiving(&self) {
        let mut state = self.state.lock();
        if let Some(source) = state.reader.source() {
            source.stop_receiving();
        }
        state.reported = state.lost();
    }

    /// Counts an event that was just published as lost, if the handler has stopped.
    pub(super) fn note_published(&self) {
        let mut state = self.state.lock();
        state.lost[Loss::Late as usize] += u64::from(state.is_closed);
    }

    /// Unsubscribes, and counts the queued events as lost.
    pub(super) fn close(&self) {
        let mut state = self.state.lock();
        let left = state.read_ahead(COUNTED_MAX);
        state.lost = state.lost();
        state.lost[Loss::Left as usize] += left;
        state.is_closed = true;
        let _unread = (std::mem::take(&mut state.reader), std::mem::take(&mut state.first));
        drop(state);
        self.progress.changed.notify_waiters();
    }

    /// Describes the losses that were not reported yet. Queued and running events count as lost.
    pub(super) fn take_losses(&self) -> Vec<String> {
        self.record_losses();
        let mut state = self.state.lock();
        let mut lost = state.lost();
        lost[Loss::Left as usize] += state.read_ahead(COUNTED_MAX);
        lost[Loss::CutOff as usize] += state.running;
        let reported = std::mem::replace(&mut state.reported, lost);
        let (module, topic) = (self.module(), &self.topic);
        let line = |(loss, count): (Loss, u64)| {
            let reason = loss.reason();
            format!("module '{module}' lost {count} of the events of topic '{topic}': {reason}")
        };
        // A full queue drops events by its options or with an error, and not because of the shutdown.
        rises(reported, lost).filter(|(loss, _)| !matches!(loss, Loss::Dropped)).map(line).collect()
    }
}

impl State {
    /// Fills `first` up to `events` from the reader. Returns its length.
    fn read_ahead(&mut self, events: usize) -> u64 {
        while self.first.len() < events
            && let Some(event) = self.reader.try_next()
        {
            self.first.push_back(event);
        }
        self.first.len() as u64
    }

    fn lost(&mut self) -> Counts {
        if let Some(source) = self.reader.source() {
            let more = source.lost().saturating_sub(self.lost_by_source);
            self.lost_by_source += more;
            let dropped = &mut self.lost[Loss::Dropped as usize];
            *dropped = dropped.saturating_add(more);
        }
        self.lost
    }
}

/// Returns each kind of loss whose count has risen, with the difference.
fn rises(before: Counts, now: Counts) -> impl Iterator<Item = (Loss, u64)> {
    let all = Loss::ALL.map(|it| (it, now[it as usize].saturating_sub(before[it as usize])));
    all.into_iter().filter(|(_, more)| *more > 0)
}

impl Loss {
    const ALL: [Self; 5] = [Self::Dropped, Self::Left, Self::CutOff, Self::Late, Self::Down];

    fn reason(self) -> &'static str {
        match self {
            Self::Dropped => "their handler is too slow, or a link has failed",
            Self::Down => "their module is down",
            Self::Left => "they were left in the queue",
            Self::CutOff => "their handler was cut off",
            Self::Late => "they were published after their handler had stopped",
        }
    }
}

impl Drop for Attendance {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.attendants -= 1;
        if let Some(task) = &state.making_room {
            task.wake_by_ref();
        }
        drop(state);
        self.0.progress.changed.notify_waiters();
    }
}

impl Running {
    /// Records that the handler has ended by itself.
    pub(crate) fn finish(mut self) {
        self.is_finished = true;
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.inbox.progress.steps.fetch_add(1, Ordering::SeqCst);
        let mut state = self.inbox.state.lock();
        state.running -= 1;
        state.lost[Loss::CutOff as usize] += u64::from(!self.is_finished);
        drop(state);
        self.inbox.progress.changed.notify_waiters();
        if !self.is_finished {
            self.inbox.record_losses();
        }
    }
}
