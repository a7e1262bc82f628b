use std::time::Duration;

use crate::protocol::{
    Ended, Entry, EntryKey, Health, Incarnation, Lane, LinkEnd, LinkId, Load, NodeId, Reason,
    RegistryMessage, Topic,
};

use super::*;
use crate::extension::PACKET_BYTES_MAX;
use crate::frozen::assert_frozen;

/// Returns what the reader decodes from these messages. Each is a body without its length.
async fn read(bodies: &[&[u8]]) -> Result<ControlMessage, ControlEnd> {
    let frames =
        bodies.iter().flat_map(|body| [&(body.len() as u32).to_le_bytes(), *body].concat());
    let stream =
        tokio::io::join(std::io::Cursor::new(frames.collect::<Vec<u8>>()), tokio::io::sink());
    ControlLane::new(Box::new(stream)).split().0.next().await
}

#[tokio::test]
async fn an_unknown_message_is_skipped_unless_its_tag_is_mandatory() {
    let pong = [1, 7];
    let read_on = read(&[&[TAGGED, 0x55, 1, 2, 3], &pong]).await;
    assert_eq!(read_on.unwrap(), ControlMessage::Core(Control::Pong { token: 7 }));
    let ended = read(&[&[TAGGED, 0xd5, 1, 2, 3], &pong]).await;
    assert!(ended.unwrap_err().is_violation());
}

/// Returns the bytes that a lane sends for a message.
fn sent(message: &ControlMessage) -> Vec<u8> {
    let (lane, mut bytes) = (ControlSender::new(Arc::default()), Vec::new());
    ControlSender::send_to_all([&lane], message);
    lane.outbox.take(&mut bytes, std::task::Waker::noop());
    bytes
}

#[test]
fn control_messages_have_the_bytes_of_their_protocol_version() {
    let core = |message| sent(&ControlMessage::Core(message));
    let origin = || NodeId { name: "a".parse().unwrap(), incarnation: Incarnation(300) };
    let key = || EntryKey { name: "orders".try_into().unwrap(), actor: 7 };
    let entry = Entry::new("Order".try_into().unwrap()).tag("eu".try_into().unwrap()).unwrap();
    let entry = entry.detail("rack".try_into().unwrap(), "4".try_into().unwrap()).unwrap();
    let entry = |health| entry.clone().in_health(health).under_load(Load::of(5));
    let entries = [Health::Starting, Health::Healthy, Health::Unhealthy, Health::Draining];
    let entries = entries.map(|health| (key(), entry(health))).to_vec();
    let snapshot =
        RegistryMessage::Snapshot { origin: origin(), version: 9, part: 1, last: true, entries };
    let topic = || Topic::new("news").unwrap();
    let ended = |why| core(Control::Ended { token: 7, why });
    let parting = |why| core(Control::Parting(why));
    let subscribed = crate::topics::Subscribed { token: 5, schema: 6, waits: true };
    let changes = vec![(topic(), Some(subscribed)), (topic(), None)];
    assert_frozen(&[
        (
            "subscriptions",
            sent(&ControlMessage::Subscriptions(Announcement { changes, completes: true })),
            r"\x13\x00\x00\x00\x7f\x07\x02\x04news\x01\x05\x06\x01\x04news\x00\x01",
        ),
        ("ping", core(Control::Ping { token: 300 }), r"\x04\x00\x00\x00\x00\xfb,\x01"),
        ("pong", core(Control::Pong { token: 300 }), r"\x04\x00\x00\x00\x01\xfb,\x01"),
        ("swim", core(Control::Swim(b"packet".to_vec())), r"\x08\x00\x00\x00\x02\x06packet"),
        (
            "registry",
            core(Control::Registry(snapshot)),
            r"\x7f\x00\x00\x00\x03\x00\x01a\xfb,\x01\t\x01\x01\x04\x06orders\x07\x05Order\x01\x02eu\x01\x04rack\x014\x00\x00\x03\x06orders\x07\x05Order\x01\x02eu\x01\x04rack\x014\x01\x00\x03\x06orders\x07\x05Order\x01\x02eu\x01\x04rack\x014\x02\x00\x03\x06orders\x07\x05Order\x01\x02eu\x01\x04rack\x014\x03\x00\x03",
        ),
        (
            "watch",
            core(Control::Watch { actor: 300, token: 7 }),
            r"\x05\x00\x00\x00\x04\xfb,\x01\x07",
        ),
        ("unwatch", core(Control::Unwatch { token: 7 }), r"\x02\x00\x00\x00\x05\x07"),
        ("ended, stopped", ended(Ended::Stopped), r"\x03\x00\x00\x00\x06\x07\x00"),
        (
            "ended, failed",
            ended(Ended::Failed(Reason::cut("why"))),
            r"\x07\x00\x00\x00\x06\x07\x01\x03why",
        ),
        ("ended, killed", ended(Ended::Killed), r"\x03\x00\x00\x00\x06\x07\x02"),
        ("ended, no such actor", ended(Ended::NoSuchActor), r"\x03\x00\x00\x00\x06\x07\x03"),
        ("ended, too many watches", ended(Ended::TooManyWatches), r"\x03\x00\x00\x00\x06\x07\x04"),
        ("goodbye", core(Control::Goodbye), r"\x01\x00\x00\x00\x07"),
        ("renew", core(Control::Renew(Lane::Data)), r"\x02\x00\x00\x00\x08\x01"),
        (
            "parting, untrusted",
            parting(LinkEnd::Untrusted(Reason::cut("why"))),
            r"\x06\x00\x00\x00\t\x04\x03why",
        ),
        ("parting, aged", parting(LinkEnd::Aged), r"\x02\x00\x00\x00\t\x05"),
        (
            "parting, stalled",
            parting(LinkEnd::Stalled { lane: Lane::Data, time: Duration::from_secs(4) }),
            r"\x05\x00\x00\x00\t\x06\x01\x04\x00",
        ),
        (
            "parting, replaced",
            parting(LinkEnd::Replaced { by: LinkId(5) }),
            r"\x03\x00\x00\x00\t\t\x05",
        ),
        ("blocked", sent(&ControlMessage::Blocked(Vec::new())), r"\x03\x00\x00\x00\x7f\x06\x00"),
        ("holding", sent(&ControlMessage::Holding), r"\x02\x00\x00\x00\x7f\x05"),
        (
            "packet",
            sent(&ControlMessage::Packet(name("votes"), b"packet".to_vec())),
            r"\x0f\x00\x00\x00\x7f\x02\x05votes\x06packet",
        ),
        (
            "sent",
            sent(&ControlMessage::Sent(SentBytes { data: Some(300), bulk: None, rider: Some(7) })),
            r"\t\x00\x00\x00\x7f\x03\x01\xfb,\x01\x00\x01\x07",
        ),
    ]);
}

fn name(name: &str) -> ExtensionName {
    ExtensionName::new(name).unwrap()
}

#[tokio::test]
async fn a_packet_of_an_extension_arrives_as_it_was_sent() {
    let packet = ControlMessage::Packet(name("votes"), vec![7; PACKET_BYTES_MAX]);
    assert_eq!(read(&[&sent(&packet)[4..]]).await.unwrap(), packet);
}

#[test]
fn packets_are_refused_while_too_much_is_queued_and_heartbeats_are_not() {
    let lane = ControlSender::new(Arc::default());
    let send = || lane.send_packet(name("votes"), vec![0; PACKET_BYTES_MAX]);
    let refused = std::iter::repeat_with(send).find_map(Result::err);
    assert_eq!(refused, Some(PacketError::Full));
    let queued = lane.bytes();
    assert!(queued <= PACKETS_BYTES_MAX + PACKET_BYTES_MAX + 64, "{queued}");
    lane.send(&Control::Ping { token: 1 });
    assert!(lane.bytes() > queued);
    lane.outbox.take(&mut Vec::new(), std::task::Waker::noop());
    assert_eq!(send(), Ok(()));
}

#[test]
fn a_lane_that_closes_sends_the_frames_that_wait_and_then_its_goodbye() {
    let (lane, mut bytes) = (ControlSender::new(Arc::default()), Vec::new());
    for token in 0..1000 {
        lane.send(&Control::Unwatch { token });
    }
    lane.outbox.take(&mut Vec::new(), std::task::Waker::noop());
    assert!(!lane.is_idle());
    lane.send(&Control::Goodbye);
    lane.close();
    lane.outbox.take(&mut bytes, std::task::Waker::noop());
    let last = [Control::Unwatch { token: 999 }, Control::Goodbye];
    assert!(bytes.ends_with(&last.map(|it| sent(&ControlMessage::Core(it))).concat()));
}

#[test]
fn few_pings_for_signals_are_unanswered_and_none_covers_a_signal_that_waits() {
    let (mut window, first) = (Window::default(), crate::lane::signals::FIRST_TOKEN);
    assert_eq!((1..=100).filter_map(|sent| window.ping_signals(sent)).count(), 4);
    window.push(vec![0], 100);
    window.ponged(first + 1);
    assert_eq!(window.ping_signals(101), Some(Control::Ping { token: first + 100 }));
}
