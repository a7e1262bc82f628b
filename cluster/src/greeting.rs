//! The handshake on each connection, after TLS.
//!
//! It has two parts. The first part is a [`Hello`] and its [`Answer`]. Their encoding never
//! changes, so any two versions can read each other's range of protocol versions. Both ends then
//! use the highest common version. Each end sends a second part: its length, and fields that a
//! receiver skips if it does not know them. Future additions to the handshake belong in that part.

use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, timeout};
use umbel_actors::codec::{self, DecodeError, Limits};

use self::fallback::SMALL_PACKET_BYTES;
use crate::context::NodeContext;
use crate::lane::{FrameError, next_field, skip_field};
use crate::protocol::{
    Endpoint, Held, Hello, Lane, LinkId, NodeId, NodeName, Reason, Refusal, Terms, Welcome,
};
use crate::transport::{
    ByteStream, Connection, DialOptions, Proof, Sensor, Step, Transport, TransportError,
};

mod fallback;

/// The first bytes of each connection, in both directions. They identify the protocol.
const MAGIC: [u8; 4] = *b"umbl";

/// The maximum size of a hello, welcome or refusal, in bytes. They contain only names and an
/// endpoint, whose lengths are limited.
pub(crate) const GREETING_BYTES_MAX: usize = 2048;

/// The maximum size of the second part, in bytes. It leaves room for fields of later versions.
const INTRODUCTION_BYTES_MAX: usize = 64 << 10;

/// The response to a hello.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Answer {
    Welcome(Welcome),
    Refused(Refusal),
    /// A refusal for a reason that [`Refusal`] does not contain.
    Declined(Reason),
}

/// A connection that both ends have accepted.
pub(crate) struct Admitted {
    pub(crate) stream: Box<dyn ByteStream>,
    pub(crate) proof: Option<Proof>,
    pub(crate) path: Path,
    /// The start of its handshake.
    pub(crate) began: Instant,
}

/// The facts about the network below a connection.
#[derive(Default)]
pub(crate) struct Path {
    pub(crate) sensor: Sensor,
    /// The address from which the peer dialled, if it did.
    pub(crate) origin: Option<String>,
    /// Number of the lane's connections in a row, up to this one, that opened only with small
    /// packets.
    pub(crate) fallbacks: u32,
}

/// A link that was opened by a dial.
pub(crate) struct Dialled {
    pub(crate) welcome: Welcome,
    /// The endpoint at which the peer was reached.
    pub(crate) endpoint: Endpoint,
    pub(crate) control: Admitted,
    pub(crate) data: Admitted,
}

/// The reason why a dial opened no link.
#[derive(Debug, Error)]
pub(crate) enum DialError {
    /// The connection failed, or a certificate was refused.
    #[error(transparent)]
    Transport(#[from] TransportError),
    /// Either node refused the other.
    #[error("no link between {by} and this node: {refusal}")]
    Refused { by: NodeName, refusal: Refusal },
    /// Either node refused the other, with a reason in text form.
    #[error("the handshake was refused: {why}")]
    Declined { by: NodeName, why: Reason },
    /// The other end does not follow the protocol of nodes.
    #[error("{address} is not a node, or uses an unknown protocol: {why}")]
    Strange { address: String, why: GreetingError },
    /// The dial timed out.
    #[error("the {lane} lane to {endpoint} was not open within {within:?}: {}", step.stalled())]
    TimedOut { endpoint: Endpoint, within: Duration, lane: Lane, step: Step },
}

/// The reason why a greeting is invalid.
#[derive(Debug, Error)]
pub(crate) enum GreetingError {
    #[error("the connection failed: {0}")]
    Broken(#[source] std::io::Error),
    #[error("it does not begin with `umbl`")]
    Magic,
    #[error("a greeting of {bytes} bytes exceeds the limit of {bytes_max} bytes")]
    TooLarge { bytes: usize, bytes_max: usize },
    #[error("the greeting cannot be decoded: {0}")]
    Undecodable(#[source] DecodeError),
    #[error("the second part of the greeting cannot be read: {0}")]
    Introduction(#[from] FrameError),
}

/// Opens the two lanes that every link needs.
pub(crate) async fn dial(
    transport: &dyn Transport,
    context: &NodeContext,
    link: LinkId,
    endpoint: &Endpoint,
    expect: Option<&NodeName>,
    held: &Held,
) -> Result<Dialled, DialError> {
    let (terms, within) = (context.terms(), context.config.handshake_deadline);
    let (call, began) = (Call { transport, terms, link, endpoint, expect, held }, Instant::now());
    let sensor = Sensor::default();
    let control = timeout(within, call.open(Lane::Control, &sensor)).await;
    let (welcome, control) =
        control.map_err(|_| call.timed_out(Lane::Control, &sensor, within))??;
    if let Some(why) = clock_ahead(context, &welcome.node) {
        return Err(DialError::Declined { by: welcome.node.name, why });
    }
    // On a slow path or a busy machine, the data lane takes about as long as the control lane.
    let (sensor, patience) = (Sensor::default(), (within / 4).max(began.elapsed() * 2));
    let data = async {
        context.simulate_delay("cluster.dial.between-lanes").await;
        call.open_either(Lane::Data, &sensor, patience).await
    };
    let data = timeout(within.saturating_sub(began.elapsed()), data).await;
    let (second, data) = data.map_err(|_| call.timed_out(Lane::Data, &sensor, within))??;
    if second.node != welcome.node {
        // The node was restarted between the two dials.
        return Err(DialError::Refused { by: second.node.name, refusal: Refusal::UnknownLink });
    }
    Ok(Dialled { welcome, endpoint: endpoint.clone(), control, data })
}

/// Opens another connection for a lane of an existing link. `held` states whether it replaces the
/// lane's current connection.
pub(crate) async fn dial_lane(
    transport: &dyn Transport,
    context: &NodeContext,
    lane: Lane,
    link: LinkId,
    endpoint: &Endpoint,
    peer: &NodeId,
    held: &Held,
) -> Result<Admitted, DialError> {
    let (terms, within) = (context.terms(), context.config.handshake_deadline);
    let call = Call { transport, terms, link, endpoint, expect: Some(&peer.name), held };
    let sensor = Sensor::default();
    let opened = match (lane, held.lost == Some(link)) {
        (Lane::Control, _) => timeout(within, call.open(lane, &sensor)).await,
        (_, true) => timeout(within, call.open_either(lane, &sensor, within / 4)).await,
        // The peer would accept two first connections of these lanes, so they must not race.
        (_, false) => match timeout(within, call.open(lane, &sensor)).await {
            Err(_) if sensor.step().may_be_connected() => {
                timeout(within, call.fall_back(lane)).await
            }
            opened => opened,
        },
    };
    let (welcome, admitted) = opened.map_err(|_| call.timed_out(lane, &sensor, within))??;
    if welcome.node != *peer {
        // A later incarnation of the peer does not know the link.
        return Err(DialError::Refused { by: welcome.node.name, refusal: Refusal::UnknownLink });
    }
    Ok(admitted)
}

/// Everything needed to open the connections of one link.
struct Call<'a> {
    transport: &'a dyn Transport,
    terms: Terms,
    link: LinkId,
    endpoint: &'a Endpoint,
    expect: Option<&'a NodeName>,
    held: &'a Held,
}

type Opened = Result<(Welcome, Admitted), DialError>;

impl Call<'_> {
    /// Opens a connection. That of the control lane has small packets, so that a long control
    /// message cannot end the link on a path that drops large packets.
    async fn open(&self, lane: Lane, sensor: &Sensor) -> Opened {
        let packet_bytes_max = (lane == Lane::Control).then_some(SMALL_PACKET_BYTES);
        self.open_with(lane, DialOptions { packet_bytes_max, sensor: sensor.clone() }).await
    }

    /// Opens a connection with small packets, in place of one that has stalled.
    async fn fall_back(&self, lane: Lane) -> Opened {
        let (packet_bytes_max, sensor) = (Some(SMALL_PACKET_BYTES), Sensor::default());
        let (welcome, mut admitted) =
            self.open_with(lane, DialOptions { packet_bytes_max, sensor }).await?;
        admitted.path.fallbacks = 1;
        Ok((welcome, admitted))
    }

    /// Opens a connection, with small packets if the handshake stalls without them.
    async fn open_either(&self, lane: Lane, sensor: &Sensor, patience: Duration) -> Opened {
        fallback::race((self.open(lane, sensor), sensor), self.fall_back(lane), patience).await
    }

    async fn open_with(&self, lane: Lane, options: DialOptions) -> Opened {
        let Self { transport, terms, link, endpoint, expect, held } = self;
        let sensor = options.sensor.clone();
        let began = Instant::now();
        let Connection { mut stream, peer, address, proof } =
            transport.dial_with(endpoint.as_str(), options).await?;
        sensor.begin(Step::Greeting);
        let invalid = |why: GreetingError| match why {
            // With TLS 1.3, the dialling side only learns now that its certificate was refused.
            GreetingError::Broken(why) => {
                DialError::Transport(TransportError::from_io(&address, why))
            }
            why => DialError::Strange { address: address.clone(), why },
        };
        // If sending fails, the peer has closed the connection. Its last message, read below, gives
        // the reason.
        let _ = send(&mut stream, &terms.hello(lane, *link, Held::clone(held))).await;
        let refused = |refusal| DialError::Refused { by: peer.node.clone(), refusal };
        match receive::<Answer>(&mut stream).await.map_err(invalid)? {
            Answer::Refused(refusal) => Err(refused(refusal)),
            Answer::Declined(why) => Err(DialError::Declined { by: peer.node.clone(), why }),
            Answer::Welcome(welcome) => {
                terms.judge_welcome(&welcome, &peer, *expect).map_err(refused)?;
                let path = Path { sensor, ..Path::default() };
                introduce(&mut stream).await.map_err(invalid)?;
                Ok((welcome, Admitted { stream, proof, path, began }))
            }
        }
    }

    fn timed_out(&self, lane: Lane, sensor: &Sensor, within: Duration) -> DialError {
        DialError::TimedOut { endpoint: self.endpoint.clone(), within, lane, step: sensor.step() }
    }
}

/// Returns a reason to refuse a node whose incarnation is far ahead of this node's clock. A node
/// with an existing link is not refused: this node's clock was then set back later, and the link
/// still needs connections.
pub(crate) fn clock_ahead(context: &NodeContext, node: &NodeId) -> Option<Reason> {
    let ahead = node.incarnation.too_far_ahead(context.system.clock().now())?;
    if context.is_linked(node) {
        return None;
    }
    let hours = ahead.as_secs() / 3600;
    Some(Reason::cut(format!(
        "the clock of {} was {hours} hours ahead of the clock of {} when it started: set the one that is \
         wrong, and start that node again",
        node.name, context.identity.node
    )))
}

/// Receives the hello of a dialling node.
pub(crate) async fn receive_hello(
    stream: &mut Box<dyn ByteStream>,
) -> Result<Hello, GreetingError> {
    receive(stream).await
}

/// Exchanges the second part of the greeting.
pub(crate) async fn introduce(stream: &mut Box<dyn ByteStream>) -> Result<(), GreetingError> {
    // This version has no fields to send.
    write(stream, Vec::new()).await?;
    let theirs = read(stream, INTRODUCTION_BYTES_MAX).await?;
    let mut fields = &theirs[..];
    while let Some((tag, _)) = next_field(&mut fields)? {
        skip_field(tag)?;
    }
    Ok(())
}

/// Sends a greeting.
pub(crate) async fn send<T: Serialize>(
    stream: &mut Box<dyn ByteStream>,
    what: &T,
) -> Result<(), GreetingError> {
    write(stream, encode(what)).await
}

fn encode<T: Serialize>(what: &T) -> Vec<u8> {
    let mut bytes = Vec::new();
    codec::encode(what, &mut bytes, GREETING_BYTES_MAX)
        .expect("a greeting never exceeds the limit");
    bytes
}

/// Receives a greeting.
pub(crate) async fn receive<T: DeserializeOwned>(
    stream: &mut Box<dyn ByteStream>,
) -> Result<T, GreetingError> {
    let bytes = read(stream, GREETING_BYTES_MAX).await?;
    codec::decode(&bytes, Limits::default()).map_err(GreetingError::Undecodable)
}

/// Writes the magic bytes, the length of `body`, and `body`.
async fn write(stream: &mut Box<dyn ByteStream>, body: Vec<u8>) -> Result<(), GreetingError> {
    let length = (body.len() as u32).to_le_bytes();
    let bytes = [&MAGIC[..], &length, &body].concat();
    stream.write_all(&bytes).await.map_err(GreetingError::Broken)?;
    stream.flush().await.map_err(GreetingError::Broken)
}

/// Reads a body that [`write`] has written, with at most `bytes_max` bytes.
async fn read(
    stream: &mut Box<dyn ByteStream>,
    bytes_max: usize,
) -> Result<Vec<u8>, GreetingError> {
    let mut head = [0; 8];
    stream.read_exact(&mut head).await.map_err(GreetingError::Broken)?;
    let [m, a, g, i, length @ ..] = head;
    if [m, a, g, i] != MAGIC {
        return Err(GreetingError::Magic);
    }
    let length = u32::from_le_bytes(length) as usize;
    if length > bytes_max {
        return Err(GreetingError::TooLarge { bytes: length, bytes_max });
    }
    let mut bytes = vec![0; length];
    stream.read_exact(&mut bytes).await.map_err(GreetingError::Broken)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests;
