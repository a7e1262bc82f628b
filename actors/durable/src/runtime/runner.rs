//! One turn, from the stored state and message to the effects. Only [`attempt`] and [`run`] depend on the actor's type.

use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use metrics::Histogram;
use tokio::time::{Instant, timeout};
use tracing::{Instrument, Span};
use umbel_actors::__private::inspect::Label;

use crate::DurableError::{Failed, Undecodable, Unreadable};
use crate::data::hot::Hot;
use crate::data::json::{self, Decoded, Unknown};
use crate::data::limits::reason;
use crate::durable::Durable;
use crate::durable::state::{AnyState, change, decode_state};
use crate::durable::turn::{Record, Setting, Turn};
use crate::engine::{Change, Ending, Start};
use crate::feeds::End;
use crate::runtime::variants;
use crate::store::State;

/// The share of the reading turns whose state is compared, which takes two encodings. It serves only a warning.
const WATCH_ONE_IN: u64 = if cfg!(debug_assertions) { 1 } else { 256 };

/// Maximum time for which a turn keeps its actor waiting to read its position.
const POSITION_WITHIN: Duration = Duration::from_secs(1);

/// A function that creates a turn.
pub(crate) type Runner = fn(Arc<Setting>, Start) -> Attempt;

/// A turn that has not ended.
pub(crate) struct Attempt(BoxFuture<'static, Ending>);

/// A guard that records the duration of a turn, also of one that is cancelled.
struct Timer<'a> {
    seconds: &'a Histogram,
    began: Instant,
}

/// Creates a turn that ends with its position, if its caller wants that and the store shows it in time.
///
/// The actor has no uncommitted turn and begins no other one, so its stored events are those of its state. The check
/// of the stamp follows the turn, and rules out another holder and a restore.
pub(crate) fn create(runner: Runner, setting: Arc<Setting>, start: Start) -> Attempt {
    if !start.wants_position {
        return runner(setting, start);
    }
    let key = start.key.clone();
    let turn = runner(setting.clone(), start);
    Attempt(Box::pin(async move {
        let ending = turn.0.await;
        let Some(answer) = ending.answer_of_read().cloned() else { return ending };
        let within = POSITION_WITHIN.min(setting.options.turn_within / 2);
        match timeout(within, End::read(&*setting.store, setting.kind, &key)).await {
            Ok(Some(end)) => Ending::Positioned(answer, end.position),
            _ => ending,
        }
    }))
}

/// Creates a turn of `A`.
pub(crate) fn attempt<A: Durable>(setting: Arc<Setting>, start: Start) -> Attempt {
    Attempt(Box::pin(async move {
        let _timer = Timer { seconds: &setting.turn_seconds, began: Instant::now() };
        let label = || Label::new(&setting.system, setting.kind, variants::of::<A::Message>());
        let label = setting.label.get_or_init(label);
        let method = variants::position(label.methods(), &start.message);
        let span = span(&setting, &start, label.methods().get(method).copied());
        label.run(method, pin!(run::<A>(setting.clone(), start))).instrument(span).await
    }))
}

/// Returns the span of a turn. It continues the trace of its message, and mail without one begins its own.
fn span(setting: &Setting, start: &Start, method: Option<&str>) -> Span {
    let Start { key, attempt, is_mail, .. } = start;
    let kind = setting.kind;
    let traced = setting.system.traces().map(|it| (it, start.trace.as_ref()));
    let Some((traces, context)) = traced.filter(|(_, context)| *is_mail || context.is_some())
    else {
        return tracing::debug_span!(
            target: "umbel::durable", parent: None, "turn", kind, key = &**key, attempt, is_stored = is_mail,
        );
    };
    let span = tracing::info_span!(
        target: "umbel::durable", parent: None, "turn",
        otel.name = %format_args!("turn {kind}.{}", method.unwrap_or("handle")),
        kind, key = &**key, attempt, is_stored = is_mail, reminder = start.reminder.as_deref(),
    );
    if let Some(context) = context {
        traces.go_on(&span, context);
    }
    span
}

impl Drop for Timer<'_> {
    fn drop(&mut self) {
        self.seconds.record(self.began.elapsed());
    }
}

async fn run<A: Durable>(setting: Arc<Setting>, start: Start) -> Ending {
    let message = match json::decode_message(&start.message) {
        Ok(message) => message,
        Err(why) => return Ending::Failed(Undecodable(reason(&why))),
    };
    let only_reads = A::only_reads(&message);
    let mut hot = take_hot(&setting, &start, only_reads);
    let kept = hot.value.take().and_then(|it| it.into_inner().downcast::<Decoded<A>>().ok());
    let mut state = match kept.map(|it| Ok(*it)).or_else(|| start.state.as_ref().map(decode_state))
    {
        Some(Ok(decoded)) => decoded,
        Some(Err(why)) => return Ending::Failed(Unreadable(reason(&why))),
        None => Decoded::unstored(A::default()),
    };
    let is_watched = only_reads && start.turn.is_multiple_of(WATCH_ONE_IN);
    let seen = if is_watched { state.value.encode(&state.unknown).ok() } else { None };
    let mut turn = Turn::new(setting, start);
    let answer = umbel_actors::__simulated!(
        About {
            stored: Some(turn.record.start.turn),
            ..About::of::<A>(
                format!("{}/{:?}", turn.record.setting.kind, turn.record.start.key),
                A::KIND
            )
        },
        state.value.handle(message, &mut turn),
    );
    let answer = match answer.await {
        // A method has read its answer back already.
        Ok(answer) if turn.record.start.is_mail || turn.record.is_method => {
            json::encode("answer", &answer)
        }
        Ok(answer) => json::encode("answer", &answer)
            .and_then(|it| json::check_answer::<A::Answer>(&it).map(|()| it)),
        Err(why)
            if !turn.record.start.is_mail
                && let Some(why) = why.for_caller() =>
        {
            return Ending::Failed(why);
        }
        Err(why) => match why.delay.filter(|_| turn.record.start.is_mail) {
            Some(delay) => return Ending::Postponed(delay),
            None => Err(why.to_string()),
        },
    };
    if seen.is_some() && seen != state.value.encode(&state.unknown).ok() {
        warn_of_lost_change(&turn.record.setting, A::KIND);
    }
    if let Some(backdating) = turn.record.backdating() {
        backdating.await;
    }
    if A::SHARES_STATE && only_reads && answer.is_ok() {
        share(&turn.record, state.into_hot(), &hot);
        return conclude(turn.record, answer, None, &Unknown::default(), &hot);
    }
    conclude(turn.record, answer, (!only_reads).then_some(&state.value as _), &state.unknown, &hot)
}

/// Takes the results of earlier work on the text with which a turn begins.
fn take_hot(setting: &Setting, start: &Start, only_reads: bool) -> Hot {
    let is_same = |one: &State, other: &State| {
        one.format == other.format
            && (Arc::ptr_eq(&one.json, &other.json) || one.json == other.json)
    };
    let mut hot = start.hot.take(&start.key, |kept| {
        start.state.as_ref().is_some_and(|it| is_same(it, kept)) || !start.checks_text
    });
    if hot.value.is_some() && setting.system.buggify("durable.state.cold") {
        return Hot::default();
    }
    // A read may have changed its value without notice, and that must never be stored.
    if hot.was_read && !only_reads {
        hot.value = None;
    }
    hot
}

/// Leaves the value of a read to the next read, if its turn has succeeded with it.
fn share(record: &Record, hot: Hot, earlier: &Hot) {
    let Record { start, is_deleted: false, refusal: None, mistake: None, .. } = record else {
        return;
    };
    if let Some(state) = &start.state {
        let hot =
            Hot { was_read: true, is_complete: earlier.is_complete, since: earlier.since, ..hot };
        start.hot.put(start.key.clone(), state.clone(), hot);
    }
}

impl Attempt {
    /// Runs the turn as far as it needs no waiting, and catches a panic.
    pub(crate) fn try_finish(&mut self) -> Option<Ending> {
        Some(AssertUnwindSafe(&mut self.0).catch_unwind().now_or_never()?.unwrap_or_else(panicked))
    }

    /// Runs the turn within a deadline, and catches a panic.
    pub(crate) async fn finish(self, within: Duration) -> Ending {
        let late = |_| failed(&format!("the handler has not finished within {within:?}"));
        // A handler that misses its deadline is dropped in this block, which may panic, too.
        let turn = async { timeout(within, self.0).await.unwrap_or_else(late) };
        AssertUnwindSafe(turn).catch_unwind().await.unwrap_or_else(panicked)
    }
}

/// Returns the ending of a turn whose handler has returned. It has no `actor` if it only reads.
fn conclude(
    record: Record,
    answer: Result<Arc<str>, String>,
    actor: Option<&dyn AnyState>,
    unknown: &Unknown,
    earlier: &Hot,
) -> Ending {
    let has_read_id = record.has_read_id.into_inner();
    let answer = match (answer, record.refusal, record.mistake) {
        (Ok(answer), Some(why), _) => {
            return Ending::Refused { answer, why: reason(&why), has_read_id };
        }
        (Err(why), ..) | (.., Some(why)) => return failed(&why),
        (Ok(answer), None, None) => answer,
    };
    let change = match actor {
        _ if record.is_deleted => Ok(Change::Deleted),
        None => Ok(Change::None),
        Some(actor) => change(actor, unknown, record.start, earlier),
    };
    match change {
        Ok(change) => Ending::Done { answer, change, effects: record.effects, has_read_id },
        Err(why) => failed(&why),
    }
}

fn warn_of_lost_change(setting: &Setting, kind: &str) {
    if !setting.has_warned.swap(true, Ordering::Relaxed) {
        tracing::warn!(
            target: "umbel", kind,
            "a method with `&self` has changed the state of a durable actor, for example in a `Mutex`, and \
             that change is not stored: take `&mut self`"
        );
    }
}

fn panicked(panic: Box<dyn Any + Send>) -> Ending {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or(panic.downcast_ref().copied()).unwrap_or("without a text");
    failed(&format!("the handler has panicked: {text}"))
}

fn failed(why: &str) -> Ending {
    Ending::Failed(Failed(reason(why)))
}
