//! Delivery of large messages that are completely received.

use std::sync::Arc;

use tokio::time::Instant;
use umbel_actors::wire::{self, Charge, Unanswered, Wire};

use super::super::asks::BadAsk;
use super::super::data::DataLane;
use super::super::delivery;
use super::super::frame::{Ask, Asks, Frame};
use super::super::host::Publication;

/// Returns `Ok` if the message with this head can be delivered, or else the reason. This is checked
/// before the payload arrives, and again with each chunk.
pub(super) fn is_wanted(lane: &DataLane, head: &[u8]) -> Result<(), Unanswered> {
    match Frame::read(head) {
        Ok(Frame::Message { actor, .. }) if lane.host.actor(actor).is_none() => {
            Err(Unanswered::NoSuchActor)
        }
        Ok(Frame::Message { asks, .. }) if asks.are_late() => Err(Unanswered::Expired),
        Ok(Frame::Answer { correlation, .. }) if !lane.own_asks.is_open(correlation) => {
            Err(Unanswered::Dropped)
        }
        _ => Ok(()),
    }
}

/// Delivers a large message with the code of the data lane, as if it had arrived in one frame. The
/// deadlines of its asks count from `started`.
pub(super) fn deliver(
    lane: &DataLane,
    wire: &Arc<dyn Wire>,
    head: &[u8],
    payload: &[u8],
    started: Instant,
    charge: Charge,
) -> Result<(), Unanswered> {
    let frame = Frame::read(head).ok().and_then(|frame| frame.with_payload(payload));
    let until = |ask: &Ask| ask.deadline_from(started);
    let frame = frame.expect("the head was validated before");
    wire::scope(wire, || match frame {
        Frame::Message { actor, schema, asks, trace, stamp, payload } => {
            let receiver = lane.host.actor(actor).ok_or(Unanswered::NoSuchActor)?;
            let (mut waits, now) = (asks, Instant::now());
            if !asks.is_empty() && waits.all(|ask| until(&ask).is_some_and(|until| until <= now)) {
                return Err(Unanswered::Expired);
            }
            open_asks(lane, asks, until)?;
            let trace = delivery::trace_of(lane, trace);
            lane.held_by_bulk.begin(asks.map(|ask| ask.correlation));
            let undelivered =
                delivery::fenced(stamp.map(|stamp| (lane.host.clone(), stamp)), || {
                    receiver.deliver(&[payload], schema, lane.limits, charge, trace)
                });
            if !undelivered.is_empty() {
                // The sender receives the reason over this lane and fails the asks itself.
                for ask in asks {
                    lane.peers_asks.close(ask.correlation);
                }
            }
            lane.held_by_bulk.end(|ask, why| lane.send_refusal(ask, &why));
            undelivered.into_iter().next().map_or(Ok(()), Err)
        }
        Frame::Answer { correlation, asks, payload, .. } => {
            open_asks(lane, asks, until)?;
            delivery::complete_ask(lane, correlation, asks, payload);
            drop(charge);
            Ok(())
        }
        Frame::Publication { topic, schema, trace, place, payload } => {
            let (from, limits) = (&lane.peer, lane.limits);
            let publication = Publication { from, place, topic, schema, payload, limits };
            let hand_out = || lane.host.publication(&publication, charge);
            delivery::published(delivery::trace_of(lane, trace), hand_out);
            Ok(())
        }
        _ => unreachable!("no other frame has a payload"),
    })
}

/// Registers the asks of a received message. Fails if the slot of one of them already holds a later
/// ask, because the peer has then cancelled this one.
fn open_asks(
    lane: &DataLane,
    asks: Asks<'_>,
    until: impl Fn(&Ask) -> Option<Instant>,
) -> Result<(), Unanswered> {
    for (place, ask) in asks.enumerate() {
        let opened = lane.peers_asks.open(ask.correlation, until(&ask));
        if let Err(BadAsk::Slot | BadAsk::InUse | BadAsk::Stale) = opened {
            for opened in asks.take(place) {
                lane.peers_asks.close(opened.correlation);
            }
            return Err(Unanswered::Dropped);
        }
    }
    Ok(())
}

/// Reports that a large message was dropped: as a dead letter if it was for an actor, or to the ask
/// that it answers.
pub(super) fn report_undeliverable(lane: &DataLane, head: &[u8], why: &Unanswered) {
    match Frame::read(head) {
        Ok(Frame::Message { actor, .. }) => {
            delivery::report_undeliverable(lane, actor, why.clone())
        }
        Ok(Frame::Answer { correlation, .. }) => {
            if let Some(pending) = lane.own_asks.close(correlation) {
                pending.fail(Unanswered::Unencodable(why.to_string()));
            }
        }
        _ => {}
    }
}
