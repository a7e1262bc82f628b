//! Entry points for the parsers of untrusted bytes. The fuzz targets in `cluster/fuzz` and the
//! tests of their corpus use them.
//!
//! These functions must neither panic nor hang for any input. Other tests check their results.

use std::any::Any;
use std::future::Future;
use std::io::Cursor;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use umbel_actors::codec::{self, Limits};
use umbel_actors::wire::{
    ActorPath, Charge, Deliver, Encode, Imported, Pending, Unanswered, Wire, WireError,
};
use umbel_actors::{DeadLetter, Exit, Reply, TraceContext, Watch};

use crate::certs::CertificateView;
use crate::certs::CertifiedName;
use crate::config::NodeConfig;
use crate::context::PROTOCOL;
use crate::greeting;
use crate::lane::{ControlLane, ControlMessage, DataLane, FRAME_BYTES_MAX, LaneHost, Publication};
use crate::protocol::{
    CodecId, Control, Held, Hello, Identity, Incarnation, Lane, LinkId, NodeId, Peers, PeersConfig,
    PeersInput, Registry, RegistryInput, ReplicaLimits, Terms,
};
use crate::topics::Audience;
use crate::transport::ByteStream;

/// The maximum number of polls before a reader counts as hanging. Its input is always ready, and
/// each poll consumes at least some bytes.
const POLLS_MAX: usize = 100_000;

/// An entry point, named after its fuzz target.
pub type Door = fn(&[u8]);

/// All entry points.
pub const DOORS: [(&str, Door); 6] = [
    ("greeting", greeting),
    ("control", control),
    ("frames", frames),
    ("lane", lane),
    ("codec", codec),
    ("certificate", certificate),
];

/// Parses and checks the first bytes of a connection, both as the accepting and as the dialling
/// end.
pub fn greeting(bytes: &[u8]) {
    let terms = Terms {
        protocol: PROTOCOL,
        codec: CodecId(codec::CODEC_ID),
        cluster: name("shop"),
        node: node("here"),
        listen: None,
    };
    let hello = finished(async { greeting::receive_hello(&mut stream(bytes)).await });
    if let Ok(hello) = hello {
        let certified = Identity::new(name("shop"), hello.node.name.clone());
        if terms.judge_hello(&hello, &certified).is_ok() {
            let mut peers = peers();
            peers.step(Duration::ZERO, 1, PeersInput::HelloReceived { token: 0, hello });
        }
    }
    let answer = finished(async { greeting::receive(&mut stream(bytes)).await });
    if let Ok(greeting::Answer::Welcome(welcome)) = answer {
        let certified = Identity::new(name("shop"), welcome.node.name.clone());
        let _ = terms.judge_welcome(&welcome, &certified, None);
    }
}

/// Reads the messages of a control lane to the end, and applies them to the state of a node.
pub fn control(bytes: &[u8]) {
    let (mut reader, _) = ControlLane::new(stream(bytes)).split();
    let (mut peers, from, link) = (peers(), node("b"), LinkId(1));
    let limits = ReplicaLimits::default();
    let mut registry = Registry::new(node("here"), limits);
    let mut audience = Audience::new(0);
    let hello = |lane| Hello {
        protocol: PROTOCOL,
        codec: CodecId(codec::CODEC_ID),
        cluster: name("shop"),
        node: from.clone(),
        listen: None,
        lane,
        link,
        held: Held::default(),
    };
    for lane in [Lane::Control, Lane::Data] {
        let hello = PeersInput::HelloReceived { token: 0, hello: hello(lane) };
        peers.step(Duration::ZERO, 1, hello);
    }
    peers.step(Duration::ZERO, 1, PeersInput::LinkUp { link, peer: from.clone(), listen: None });
    let _ = registry.step(RegistryInput::PeerUp { peer: from.clone() });
    audience.link_up(&from.name);
    finished(async {
        while let Ok(message) = reader.next().await {
            let from = from.clone();
            let goes_on = match message {
                ControlMessage::Core(Control::Swim(packet)) => {
                    peers.step(Duration::ZERO, 1, PeersInput::Swim { link, packet });
                    true
                }
                ControlMessage::Core(Control::Registry(message)) => {
                    registry.step(RegistryInput::Received { from, message }).is_ok()
                }
                ControlMessage::Subscriptions(announcement) => announcement
                    .changes
                    .into_iter()
                    .all(|(topic, it)| audience.update(&from.name, &topic, it).is_ok()),
                _ => true,
            };
            if !goes_on {
                return;
            }
        }
    });
}

fn name<T: std::str::FromStr<Err: std::fmt::Debug>>(text: &str) -> T {
    text.parse().expect("a name that is allowed")
}

/// Returns a node id. The corpus refers to the incarnation of node `b`.
fn node(text: &str) -> NodeId {
    NodeId { name: name(text), incarnation: Incarnation(1_700_000_000_000_000) }
}

fn peers() -> Peers {
    Peers::new(PeersConfig::default(), node("here")).expect("the defaults work together")
}

/// Parses consecutive frames of a data lane.
pub fn frames(bytes: &[u8]) {
    let _ = crate::lane::read_frames(bytes, FRAME_BYTES_MAX);
}

/// Runs a data lane with one local actor and one pending ask to its end.
pub fn lane(bytes: &[u8]) {
    let host = Arc::new(FuzzHost::default());
    let lane = DataLane::new(host.clone(), "peer".into(), &NodeConfig::default().lane_bounds());
    let wire: Arc<dyn Wire> = lane.clone();
    lane.grant(1);
    let mut ask: Encode<'_> = &mut |buffer, _| {
        let id = wire.expect_answer(Arc::new(FuzzAsk)).expect("there is room for one");
        buffer.extend_from_slice(&id.to_le_bytes());
        Ok(())
    };
    lane.try_send(&wire, ACTOR, SCHEMA, &mut ask).expect("there is room for one");
    let running = lane.clone().run(stream(bytes));
    let _ = finished(running);
    drop(std::mem::take(&mut *host.actor.0.lock()));
    assert_eq!(lane.open_asks().ours, 0, "no ask is pending after the lane has ended");
}

/// Decodes an actor's message with nested, repeated and empty parts.
pub fn codec(bytes: &[u8]) {
    let _ = codec::decode_message::<Note>(bytes, Limits::default());
}

/// Parses a certificate as received by TLS, and as the content of a file.
pub fn certificate(bytes: &[u8]) {
    let _ = CertifiedName::of(&CertificateDer::from(bytes));
    let _ = CertificateView::of(&CertificateDer::from(bytes));
    if let Ok(text) = std::str::from_utf8(bytes) {
        let _ = Identity::from_uri(text);
        let _ = crate::protocol::Endpoint::new(text);
    }
    let key = PrivatePkcs8KeyDer::from(bytes.to_vec());
    let _ = crate::tls::provider().key_provider.load_private_key(key.into());
}

fn stream(bytes: &[u8]) -> Box<dyn ByteStream> {
    Box::new(tokio::io::join(Cursor::new(bytes.to_vec()), tokio::io::sink()))
}

fn finished<T>(work: impl Future<Output = T>) -> T {
    let (mut work, mut context) = (pin!(work), Context::from_waker(Waker::noop()));
    for _ in 0..POLLS_MAX {
        if let Poll::Ready(done) = work.as_mut().poll(&mut context) {
            return done;
        }
    }
    panic!("the reader hangs");
}

const SCHEMA: u32 = 7;
const ACTOR: u64 = 1;

/// The message type of the local actor.
#[derive(Serialize, Deserialize)]
#[allow(dead_code, reason = "only decoding is tested")]
enum Note {
    Bytes(Vec<u8>),
    Text(String, Option<char>),
    Nested(Box<Note>),
    Many(Vec<Note>),
    Empty(Vec<()>),
    Map(std::collections::BTreeMap<String, Vec<u64>>),
    Numbers(i128, f64, bool, [u16; 4]),
    Questions(Vec<Reply<Vec<u8>>>),
}

/// A node with one actor.
#[derive(Default)]
struct FuzzHost {
    actor: Arc<FuzzActor>,
}

impl LaneHost for FuzzHost {
    fn export(&self, actor: Arc<dyn Deliver>) -> ActorPath {
        ActorPath { node: "host".into(), incarnation: 1, actor: actor.id() }
    }

    fn import(&self, _: &ActorPath) -> Result<Imported, WireError> {
        Ok(Imported::Gone)
    }

    fn actor(&self, id: u64) -> Option<Arc<dyn Deliver>> {
        (id == ACTOR).then(|| self.actor.clone() as _)
    }

    fn publication(&self, publication: &Publication<'_>, _: Charge) {
        let _ = codec::decode_message::<Note>(publication.payload, publication.limits);
    }

    fn dead_letter(&self, _: DeadLetter) {}
}

/// An actor that answers the last ask of each message at once. It keeps the rest of up to about 64
/// messages.
#[derive(Default)]
struct FuzzActor(Mutex<Vec<(Note, Option<Charge>)>>);

impl Deliver for FuzzActor {
    fn id(&self) -> u64 {
        ACTOR
    }

    fn schema(&self) -> (&'static str, u32) {
        ("Note", SCHEMA)
    }

    fn deliver(
        &self,
        run: &[&[u8]],
        _: u32,
        limits: Limits,
        charge: Charge,
        _: Option<TraceContext>,
    ) -> Vec<Unanswered> {
        let mut undelivered = Vec::new();
        let mut notes = Vec::new();
        for bytes in run {
            match codec::decode(bytes, limits) {
                Ok(note) => notes.push((note, None)),
                Err(why) => undelivered.push(Unanswered::Undecodable(why.to_string())),
            }
        }
        for (note, _) in &mut notes {
            if let Note::Questions(replies) = note
                && let Some(reply) = replies.pop()
            {
                reply.send(vec![1, 2, 3]);
            }
        }
        if let Some((_, last)) = notes.last_mut() {
            *last = Some(charge);
        }
        let mut stored = self.0.lock();
        if stored.len() < 64 {
            stored.extend(notes);
        }
        undelivered
    }

    fn watch(&self) -> Watch {
        Watch::new(oneshot::channel().1, Exit::Killed)
    }

    fn gets_on(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }

    fn depth(&self) -> u64 {
        self.0.lock().len() as u64
    }

    fn kill(&self) -> bool {
        false
    }

    fn on_gone(&self, _: Box<dyn FnOnce() + Send>) {}

    fn as_any(self: Arc<Self>) -> Arc<dyn Any + Send + Sync> {
        self
    }
}

/// The pending ask of the lane.
struct FuzzAsk;

impl Pending for FuzzAsk {
    fn answer(&self, bytes: &[u8], limits: Limits) {
        let _ = codec::decode_message::<Note>(bytes, limits);
    }

    fn fail(&self, _: Unanswered) {}

    fn on_cancel(&self, _: Box<dyn FnOnce() + Send>) {}
}
