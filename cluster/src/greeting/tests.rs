use umbel_actors::codec::CODEC_ID;
use umbel_actors::wire::MESSAGE_COSTS_BYTES;

use super::*;
use crate::context::PROTOCOL;
use crate::frozen::assert_frozen;
use crate::protocol::{CodecId, Identity, Incarnation, Over, Side, VersionRange};

fn node(name: &str, incarnation: u64) -> NodeId {
    NodeId { name: name.parse().unwrap(), incarnation: Incarnation(incarnation) }
}

/// Checks the first part of the handshake. If these bytes change, older nodes cannot even read which
/// versions a node supports.
#[test]
fn the_encoding_of_the_first_part_never_changes() {
    let terms = Terms {
        protocol: VersionRange { min: 1, max: 2 },
        codec: CodecId(1),
        cluster: "shop".parse().unwrap(),
        node: node("a", 300),
        listen: Some("127.0.0.1:7401".parse().unwrap()),
    };
    let side = Side { linked: 4, first: "a".parse().unwrap() };
    let held = Held { lost: Some(LinkId(6)), over: Some(Over { life: Incarnation(7), side }) };
    let client = Terms { listen: None, ..terms.clone() };
    let hello = |lane| encode(&client.hello(lane, LinkId(5), Held::default()));
    let welcome = Welcome {
        protocol: 2,
        codec: CodecId(1),
        node: node("b", 1),
        listen: Some(terms.listen.clone().unwrap()),
    };
    assert_frozen(&[
        ("hello", encode(&terms.hello(Lane::Data, LinkId(5), held)), HELLO),
        (
            "hello, control",
            hello(Lane::Control),
            r"\x01\x02\x01\x04shop\x01a\xfb,\x01\x00\x00\x05\x00\x00",
        ),
        (
            "hello, data",
            hello(Lane::Data),
            r"\x01\x02\x01\x04shop\x01a\xfb,\x01\x00\x01\x05\x00\x00",
        ),
        (
            "hello, rider",
            hello(Lane::Rider),
            r"\x01\x02\x01\x04shop\x01a\xfb,\x01\x00\x02\x05\x00\x00",
        ),
        (
            "hello, bulk",
            hello(Lane::Bulk),
            r"\x01\x02\x01\x04shop\x01a\xfb,\x01\x00\x03\x05\x00\x00",
        ),
        ("welcome", encode(&Answer::Welcome(welcome)), WELCOME),
    ]);
}

const HELLO: &str =
    r"\x01\x02\x01\x04shop\x01a\xfb,\x01\x01\x0e127.0.0.1:7401\x01\x05\x01\x06\x01\x07\x04\x01a";
const WELCOME: &str = r"\x00\x02\x01\x01b\x01\x01\x0e127.0.0.1:7401";

#[test]
fn the_encoding_of_refusals_never_changes() {
    let refused = |why| encode(&Answer::Refused(why));
    let identity = |node: &str| Identity::new("shop".parse().unwrap(), node.parse().unwrap());
    let version = |version| VersionRange { min: version, max: version };
    let (known, side) = (Incarnation(7), Side { linked: 4, first: "a".parse().unwrap() });
    let wrong_cluster =
        Refusal::WrongCluster { ours: "shop".parse().unwrap(), yours: "bank".parse().unwrap() };
    let stolen = Refusal::NotYourCertificate { claimed: identity("a"), certified: identity("b") };
    let wrong_node =
        Refusal::WrongNode { expected: "a".parse().unwrap(), found: "b".parse().unwrap() };
    assert_frozen(&[
        ("wrong cluster", refused(wrong_cluster), r"\x01\x00\x04shop\x04bank"),
        ("not your certificate", refused(stolen), r"\x01\x01\x04shop\x01a\x04shop\x01b"),
        (
            "protocol",
            refused(Refusal::Protocol { ours: version(1), yours: version(9) }),
            r"\x01\x02\x01\x01\t\t",
        ),
        (
            "codec",
            refused(Refusal::Codec { ours: CodecId(1), yours: CodecId(2) }),
            r"\x01\x03\x01\x02",
        ),
        ("same node", refused(Refusal::SameNode), r"\x01\x04"),
        ("name taken", refused(Refusal::NameTaken { by: known }), r"\x01\x05\x07"),
        ("fenced", refused(Refusal::Fenced { known }), r"\x01\x06\x07"),
        ("over", refused(Refusal::Over(Over { life: known, side })), r"\x01\x07\x07\x04\x01a"),
        ("renewing", refused(Refusal::Renewing), r"\x01\x08"),
        ("crossed", refused(Refusal::Crossed), r"\x01\t"),
        ("already linked", refused(Refusal::AlreadyLinked { link: LinkId(5) }), r"\x01\n\x05"),
        ("link taken", refused(Refusal::LinkTaken), r"\x01\x0b"),
        ("too many peers", refused(Refusal::TooManyPeers { peers_max: 300 }), r"\x01\x0c\xfb,\x01"),
        ("busy", refused(Refusal::Busy), r"\x01\r"),
        ("unknown link", refused(Refusal::UnknownLink), r"\x01\x0e"),
        ("wrong node", refused(wrong_node), r"\x01\x0f\x01a\x01b"),
        ("leaving", refused(Refusal::Leaving), r"\x01\x10"),
        ("no rider", refused(Refusal::NoRider), r"\x01\x11"),
    ]);
}

/// Checks the constants that linked nodes must share. If one of them changes, links to older nodes
/// would open and fail later. In that case raise `PROTOCOL`, and keep the old value for links with
/// an older version.
#[test]
fn each_protocol_version_has_its_constants() {
    let limits = Limits::default();
    let shared = (MESSAGE_COSTS_BYTES, limits.depth_max, limits.empty_elements_max, CODEC_ID);
    assert_eq!((PROTOCOL.min, PROTOCOL.max, shared), (5, 5, (1280, 64, 65_536, 1)));
}

/// Exchanges the second part with a peer that sends `theirs`. Also returns the
/// bytes that this end sent.
async fn introduced(theirs: &[u8]) -> (Result<(), GreetingError>, Vec<u8>) {
    let (near, mut far) = tokio::io::duplex(1 << 20);
    far.write_all(theirs).await.unwrap();
    let mut near: Box<dyn ByteStream> = Box::new(near);
    let result = introduce(&mut near).await;
    drop(near);
    let mut ours = Vec::new();
    far.read_to_end(&mut ours).await.unwrap();
    (result, ours)
}

#[tokio::test]
async fn an_unknown_field_is_skipped_unless_it_is_mandatory() {
    let (result, ours) = introduced(b"umbl\x05\0\0\0\x55\x03new").await;
    assert!(result.is_ok(), "{result:?}");
    assert_eq!(ours, b"umbl\0\0\0\0");
    let (result, _) = introduced(b"umbl\x05\0\0\0\xd5\x03new").await;
    let why = result.unwrap_err().to_string();
    assert!(why.contains("mandatory header field 0xd5"), "{why}");
    let (result, _) = introduced(b"umbl\x01\0\x01\0").await;
    assert!(matches!(result, Err(GreetingError::TooLarge { .. })), "{result:?}");
}
