use std::future::poll_fn;
use std::task::Poll;

use tokio::io::AsyncWriteExt;
use umbel_actors::codec::{self, Limits};
use umbel_actors::wire::Unanswered;

use super::super::data::tests::{
    ACTOR, SCHEMA, TestLane, UNKNOWN_ACTOR, message, open_default, raw,
};
use super::super::driver::{LaneEnd, READ_AT_ONCE_BYTES, READ_BYTES};
use super::super::frame::{self, Frame, FrameError};
use super::*;

/// Returns the indices of the received messages that carry a charge.
fn charged(bench: &TestLane) -> Vec<usize> {
    let stored = bench.host.actor.0.lock();
    let charged = stored.iter().enumerate().filter(|(_, stored)| stored.charge.is_some());
    charged.map(|(place, _)| place).collect()
}

#[tokio::test(start_paused = true)]
async fn the_last_message_of_a_batch_carries_its_charge() {
    let mut bench = open_default();
    let small = message(ACTOR, 1, &[]);
    bench.send(&[small.repeat(10), message(UNKNOWN_ACTOR, 1, &[]), small.repeat(3)].concat()).await;
    assert_eq!(charged(&bench), [9, 12]);
}

#[tokio::test(start_paused = true)]
async fn a_batch_ends_when_its_charge_is_large_enough() {
    let mut bench = open_default();
    let small = message(ACTOR, 1, &[]);
    bench.send(&small.repeat(120)).await;
    let each = small.len() as u64 + MESSAGE_COSTS_BYTES;
    let most = CHARGED_BYTES.div_ceil(each) as usize;
    assert_eq!(charged(&bench), [most - 1, 2 * most - 1, 119]);
}

#[tokio::test(start_paused = true)]
async fn messages_with_and_without_asks_arrive_in_order() {
    let mut bench = open_default();
    let lengths = [1, 2, 3, 4, 5];
    let frames = lengths.map(|length| message(ACTOR, length, &[length as u64][..length % 2]));
    bench.send(&frames.concat()).await;
    assert_eq!(bench.host.actor.lengths(), lengths);
    assert_eq!(bench.lane.asks_in_flight(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_message_with_another_schema_ends_a_batch() {
    let mut bench = open_default();
    let good = message(ACTOR, 1, &[]);
    let mut other = Vec::new();
    frame::message(&mut other, ACTOR, SCHEMA + 1, frame::Header::default(), &[0, 0]);
    bench.send(&[&good[..], &other, &good, &good].concat()).await;
    assert_eq!(bench.host.actor.lengths(), [1, 1, 1]);
    let body = bench.reply().await.unwrap();
    assert!(matches!(Frame::read(&body), Ok(Frame::Undelivered { actor: ACTOR, .. })));
    assert_eq!(bench.reply().await, None);
}

#[tokio::test(start_paused = true)]
async fn each_undelivered_message_of_a_batch_is_reported() {
    let mut bench = open_default();
    let good = message(ACTOR, 1, &[]);
    let bad = raw(&good[4..good.len() - 1]);
    let nobody = message(UNKNOWN_ACTOR, 1, &[]);
    let batch = [&good, &bad, &good, &bad, &nobody, &nobody, &good].map(Vec::as_slice).concat();
    bench.send(&batch).await;
    assert_eq!(bench.host.actor.bytes(), 3);
    for undelivered in [ACTOR, ACTOR, UNKNOWN_ACTOR, UNKNOWN_ACTOR] {
        let body = bench.reply().await.unwrap();
        let Ok(Frame::Undelivered { actor, why }) = Frame::read(&body) else { panic!("{body:?}") };
        assert_eq!(actor, undelivered);
        let why = codec::decode(why, Limits::default()).unwrap();
        match actor {
            ACTOR => assert!(matches!(why, Unanswered::Undecodable(_)), "{why:?}"),
            _ => assert_eq!(why, Unanswered::NoSuchActor),
        }
    }
    assert_eq!(bench.reply().await, None);
    assert_eq!(bench.host.dead_letters.lock().len(), 4);
}

#[tokio::test(start_paused = true)]
async fn messages_before_an_invalid_frame_are_delivered() {
    let mut bench = open_default();
    let bytes = [message(ACTOR, 10, &[]), message(ACTOR, 20, &[]), raw(&[99])].concat();
    bench.send(&bytes).await;
    assert_eq!(bench.host.actor.bytes(), 30);
    assert!(matches!(bench.end().await, LaneEnd::Malformed(FrameError::UnknownKind(99))));
}

#[tokio::test]
async fn a_lane_with_much_data_to_read_yields_to_other_tasks() {
    let mut bench = open_default();
    let (message, actor) = (message(ACTOR, 10_000, &[]), bench.host.actor.clone());
    let all = 90 * 10_000;
    let mut seen = vec![0];
    // This task and the lane's task take turns.
    let turns = tokio::spawn(poll_fn(move |cx| {
        seen.push(actor.bytes());
        assert!(seen.len() < 10_000, "the lane does not finish");
        if seen.last() == Some(&all) {
            return Poll::Ready(std::mem::take(&mut seen));
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }));
    bench.writing.write_all(&message.repeat(90)).await.expect("there is room for all");
    let seen = turns.await.unwrap();
    let most = seen.windows(2).map(|turn| turn[1] - turn[0]).max();
    assert!(most <= Some(READ_AT_ONCE_BYTES + READ_BYTES), "{most:?}");
}
