//! Delivery of the messages that arrive over a link.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use umbel_actors::__private::owned::Stamp;
use umbel_actors::codec;
use umbel_actors::wire::{self, Unanswered};
use umbel_actors::{DeadLetter, DeadLetterReason, TraceContext};

use super::data::DataLane;
use super::frame::Asks;
use super::host::LaneHost;

/// Returns the trace that a received message continues.
pub(super) fn trace_of(lane: &DataLane, trace: Option<&[u8]>) -> Option<TraceContext> {
    // An invalid trace is ignored, as W3C Trace Context requires.
    trace.filter(|_| lane.traces.is_some()).and_then(|trace| TraceContext::read(trace).ok())
}

/// Runs `hand_out`, which delivers a publication, within the trace if there is one.
pub(super) fn published<R>(trace: Option<TraceContext>, hand_out: impl FnOnce() -> R) -> R {
    match trace {
        None => hand_out(),
        Some(trace) => wire::published(trace, hand_out),
    }
}

/// Reports a dead letter for a message that could not be delivered to an actor. Expired messages
/// are only counted.
pub(super) fn report_undeliverable(lane: &DataLane, actor: u64, why: Unanswered) {
    if why == Unanswered::Expired {
        metrics::counter!("umbel_questions_skipped_total", "peer" => lane.host.label_of(&lane.peer))
            .increment(1);
        return;
    }
    let why = DeadLetterReason::Undeliverable(why);
    lane.host.dead_letter(DeadLetter::new(format!("actor {actor}"), "?", 1, why));
}

/// Delivers one message, unless it has a stamp and the node has heard from a later holder.
pub(super) fn fenced(
    fence: Option<(Arc<dyn LaneHost>, Stamp)>,
    deliver: impl FnOnce() -> Vec<Unanswered>,
) -> Vec<Unanswered> {
    match fence.as_ref().and_then(|(host, stamp)| Some((host.fences()?, *stamp))) {
        None => deliver(),
        Some((fences, stamp)) => {
            fences.pass(stamp, deliver).unwrap_or_else(|| vec![Unanswered::Fenced])
        }
    }
}

/// Passes an answer to the ask that is waiting for it.
pub(super) fn complete_ask(lane: &DataLane, correlation: u64, asks: Asks<'_>, payload: &[u8]) {
    match lane.own_asks.close(correlation) {
        Some(pending) => {
            let answer = AssertUnwindSafe(|| pending.answer(payload, lane.limits));
            if catch_unwind(answer).is_err() {
                pending.fail(Unanswered::panicked());
            }
        }
        None => asks.for_each(|ask| lane.send_refusal(ask.correlation, &Unanswered::Dropped)),
    }
}

pub(super) fn refusal(bytes: &[u8], lane: &DataLane) -> Unanswered {
    codec::decode(bytes, lane.limits)
        .unwrap_or_else(|why| Unanswered::Undecodable(format!("the refusal itself: {why}")))
}
