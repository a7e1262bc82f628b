use std::time::Duration;

use proptest::prelude::*;
use umbel_actors::TraceContext;

use super::header::{ASKS, DEADLINES, FIELDS};
use super::*;
use crate::frozen::assert_frozen;

fn body(bytes: &[u8]) -> &[u8] {
    let length = first_length(bytes, usize::MAX).unwrap().unwrap();
    assert_eq!(bytes.len(), LENGTH_BYTES + length);
    &bytes[LENGTH_BYTES..]
}

proptest! {
    #[test]
    fn a_message_frame_round_trips(
        actor: u64,
        schema: u32,
        asks in prop::collection::vec((any::<u64>(), any::<Option<u32>>()), 0..5),
        payload: Vec<u8>,
    ) {
        let (ids, remaining): (Vec<_>, Vec<_>) = asks.iter().copied().unzip();
        let remaining = remaining.iter().map(|left| left.map(|left| {
            Duration::from_micros(u64::from(left))
        }));
        let (mut bytes, mut fields) = (Vec::new(), Vec::new());
        put_deadlines(&mut fields, remaining.clone());
        let header = Header { asks: &ids, fields: &fields };
        let length = message(&mut bytes, actor, schema, header, &payload);
        prop_assert!(length <= LENGTH_BYTES + header.bytes_max() + payload.len());
        let Frame::Message { actor: a, schema: s, asks: read, trace: None, stamp: None, payload: p } =
            Frame::read(body(&bytes)).unwrap() else { panic!() };
        let written: Vec<_> = ids.into_iter().zip(remaining)
            .map(|(correlation, remaining)| Ask { correlation, remaining })
            .collect();
        prop_assert_eq!((a, s, read.collect::<Vec<_>>(), p), (actor, schema, written, &payload[..]));
    }

    #[test]
    fn parsing_arbitrary_bytes_never_panics(bytes: Vec<u8>) {
        if let Ok(Frame::Message { asks, .. }) = Frame::read(&bytes) {
            prop_assert!(asks.count() <= ASKS_PER_MESSAGE_MAX);
        }
    }
}

#[test]
fn the_other_frames_round_trip() {
    let mut bytes = Vec::new();
    answer(&mut bytes, 300, &[1, 2], b"yes");
    let Ok(Frame::Answer { correlation: 300, asks, payload: b"yes" }) = Frame::read(body(&bytes))
    else {
        panic!()
    };
    assert_eq!(asks.map(|ask| ask.correlation).collect::<Vec<_>>(), [1, 2]);
    bytes.clear();
    refusal(&mut bytes, 1, b"no");
    assert_eq!(Frame::read(body(&bytes)), Ok(Frame::Refusal { correlation: 1, why: b"no" }));
    bytes.clear();
    credit(&mut bytes, u64::MAX);
    assert_eq!(Frame::read(body(&bytes)), Ok(Frame::Credit { granted: u64::MAX }));
    bytes.clear();
    cancel(&mut bytes, 7);
    assert_eq!(Frame::read(body(&bytes)), Ok(Frame::Cancel { correlation: 7 }));
    bytes.clear();
    publication(&mut bytes, "news", 5, &[], b"hear");
    let heard =
        Frame::Publication { topic: "news", schema: 5, trace: None, place: None, payload: b"hear" };
    assert_eq!(Frame::read(body(&bytes)), Ok(heard));
    bytes.clear();
    undelivered(&mut bytes, 9, b"gone");
    assert_eq!(Frame::read(body(&bytes)), Ok(Frame::Undelivered { actor: 9, why: b"gone" }));
    bytes.clear();
    pause(&mut bytes, 9);
    assert_eq!(Frame::read(body(&bytes)), Ok(Frame::Pause { actor: 9 }));
    bytes.clear();
    resume(&mut bytes, 9);
    assert_eq!(Frame::read(body(&bytes)), Ok(Frame::Resume { actor: 9 }));
    bytes.clear();
    bulk_wanted(&mut bytes);
    assert_eq!(Frame::read(body(&bytes)), Ok(Frame::BulkWanted));
    bytes.clear();
    ended(&mut bytes, 9, b"why");
    assert_eq!(Frame::read(body(&bytes)), Ok(Frame::Ended { token: 9, why: b"why" }));
}

#[test]
fn the_encoding_of_frames_never_changes() {
    let bytes = |write: &dyn Fn(&mut Vec<u8>) -> usize| {
        let mut bytes = Vec::new();
        write(&mut bytes);
        bytes
    };
    let mut fields = Vec::new();
    put_deadlines(&mut fields, [Some(Duration::from_micros(299)), None].into_iter());
    let trace = TraceContext::new(1 << 64 | 2, 3, 1).unwrap().with_state("a=b").unwrap();
    put_trace(&mut fields, &trace);
    let header = Header { asks: &[5, 6], fields: &fields };
    let tally = Tally { subscription: 1, series: 2, base: 3, is_hurried: true };
    let place = Place { series: 7, number: 300, skipped: 9, tally }.field();
    assert_frozen(&[
        (
            "notice",
            Place { series: 0, number: 0, skipped: 0, tally }.field(),
            r"\x03\r\x00\x00\x00\x01\x00\x00\x00\x02\x00\x00\x00\x03\x01",
        ),
        (
            "message",
            bytes(&|into| message(into, 300, 0x0403_0201, &[5], b"x")),
            r"\x0b\x00\x00\x00\x01\x01\xac\x02\x01\x02\x03\x04\x01\x05x",
        ),
        (
            "message with fields",
            bytes(&|into| message(into, 1, 0, header, b"x")),
            r"/\x00\x00\x00\x01\x03\x01\x00\x00\x00\x00\x02\x05\x06#\x01\x03\xac\x02\x00\x02\x1c\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x03\x01a=bx",
        ),
        (
            "answer",
            bytes(&|into| answer(into, 300, &[], b"yes")),
            r"\x07\x00\x00\x00\x02\x00\xac\x02yes",
        ),
        ("refusal", bytes(&|into| refusal(into, 300, b"no")), r"\x05\x00\x00\x00\x03\xac\x02no"),
        (
            "credit",
            bytes(&|into| credit(into, 1 << 22)),
            r"\t\x00\x00\x00\x04\x00\x00@\x00\x00\x00\x00\x00",
        ),
        ("cancel", bytes(&|into| cancel(into, 300)), r"\x03\x00\x00\x00\x05\xac\x02"),
        (
            "publication",
            bytes(&|into| publication(into, "news", 5, &[], b"hear")),
            r"\x0f\x00\x00\x00\x06\x00\x04news\x05\x00\x00\x00hear",
        ),
        (
            "publication with a place",
            bytes(&|into| publication(into, "news", 5, &place, b"x")),
            r"\x1d\x00\x00\x00\x06\x02\x04news\x05\x00\x00\x00\x10\x03\x0e\x07\xac\x02\t\x01\x00\x00\x00\x02\x00\x00\x00\x03\x01x",
        ),
        (
            "undelivered",
            bytes(&|into| undelivered(into, 300, b"gone")),
            r"\x07\x00\x00\x00\x07\xac\x02gone",
        ),
        ("pause", bytes(&|into| pause(into, 300)), r"\x03\x00\x00\x00\x08\xac\x02"),
        ("resume", bytes(&|into| resume(into, 300)), r"\x03\x00\x00\x00\t\xac\x02"),
        ("bulk wanted", bytes(&|into| bulk_wanted(into)), r"\x01\x00\x00\x00\n"),
        ("ended", bytes(&|into| ended(into, 300, b"why")), r"\x06\x00\x00\x00\x0b\xac\x02why"),
    ]);
}

#[test]
fn an_unknown_field_is_refused_if_mandatory_and_otherwise_skipped() {
    let with = |tag: u8| [MESSAGE, FIELDS, 1, 0, 0, 0, 0, 3, tag, 1, 9, b'p'];
    assert_eq!(Frame::read(&with(0x81)), Err(FrameError::UnknownField(0x81)));
    assert!(matches!(Frame::read(&with(0x7f)), Ok(Frame::Message { payload: b"p", .. })));
}

#[test]
fn a_frame_can_have_deadlines_and_a_trace_and_only_the_first_trace_counts() {
    let trace = TraceContext::new(1 << 64 | 2, 3, 1).unwrap().with_state("a=b").unwrap();
    let (mut bytes, mut fields) = (Vec::new(), Vec::new());
    put_deadlines(&mut fields, [Some(Duration::from_micros(299))].into_iter());
    put_trace(&mut fields, &trace);
    put_trace(&mut fields, &TraceContext::new(7, 7, 0).unwrap());
    message(&mut bytes, 1, 0, Header { asks: &[5], fields: &fields }, b"x");
    let Frame::Message { asks, trace: Some(read), payload: b"x", .. } =
        Frame::read(body(&bytes)).unwrap()
    else {
        panic!()
    };
    assert_eq!(TraceContext::read(read), Ok(trace.clone()));

    let mut fields = Vec::new();
    put_trace(&mut fields, &trace);
    let mut bytes = Vec::new();
    publication(&mut bytes, "news", 5, &fields, b"hear");
    let read = Frame::read(&bytes[LENGTH_BYTES..]).unwrap();
    let Frame::Publication {
        topic: "news", schema: 5, trace: Some(read), payload: b"hear", ..
    } = read
    else {
        panic!("{read:?}")
    };
    assert_eq!(TraceContext::read(read), Ok(trace));
    let remaining = Some(Duration::from_micros(299));
    assert_eq!(asks.collect::<Vec<_>>(), [Ask { correlation: 5, remaining }]);
}

#[test]
fn a_number_of_deadlines_that_differs_from_the_number_of_asks_is_refused() {
    for deadlines in [&[][..], &[1], &[1, 1, 1], &[1, 0x80]] {
        let mut frame = vec![MESSAGE, ASKS | FIELDS, 1, 0, 0, 0, 0, 2, 5, 6];
        frame.push(2 + deadlines.len() as u8);
        frame.extend([DEADLINES, deadlines.len() as u8]);
        frame.extend(deadlines);
        assert_eq!(Frame::read(&frame), Err(FrameError::Field(DEADLINES)), "{deadlines:?}");
    }
}

#[test]
fn a_message_is_late_only_if_all_its_asks_have_expired() {
    let late = |deadlines: &[u8]| {
        let numbers = vec![5; deadlines.len()];
        Asks { correlations: &numbers, deadlines }.are_late()
    };
    assert!(late(&[1]) && late(&[1, 1]));
    assert!(!late(&[]) && !late(&[0]) && !late(&[2]) && !late(&[1, 2]) && !late(&[0, 1]));
}

#[test]
fn unknown_kinds_and_flags_are_refused() {
    assert_eq!(Frame::read(&[99]), Err(FrameError::UnknownKind(99)));
    assert_eq!(Frame::read(&[MESSAGE, 4, 1, 0, 0, 0, 0]), Err(FrameError::UnknownFlags(4)));
    assert_eq!(Frame::read(&[]), Err(FrameError::Truncated));
    assert_eq!(Frame::read(&[CANCEL, 0xff]), Err(FrameError::Truncated));
    let endless = [&[CANCEL][..], &[0xff; 10]].concat();
    assert_eq!(Frame::read(&endless), Err(FrameError::Number));
}

#[test]
fn a_length_over_the_limit_is_refused() {
    let lie = u32::MAX.to_le_bytes();
    assert!(matches!(first_length(&lie, 1024), Err(FrameError::TooLarge { .. })));
    assert_eq!(first_length(&lie[..3], 1024), Ok(None));
}
