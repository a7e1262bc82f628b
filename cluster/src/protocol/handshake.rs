//! The handshake that begins each connection, and the checks that both ends make.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::protocol::{
    ClusterName, Endpoint, Identity, Incarnation, NodeId, NodeName, Refusal, Side,
};

/// A node's terms for a handshake: its identity, and the protocol versions and codec that it
/// supports. Both ends check the other one against their terms: the acceptor with
/// [`Terms::judge_hello`], the dialler with [`Terms::judge_welcome`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms {
    /// The protocol versions that this node supports.
    pub protocol: VersionRange,
    /// The codec that this node uses.
    pub codec: CodecId,
    /// The cluster that this node belongs to.
    pub cluster: ClusterName,
    /// The name and incarnation of this node.
    pub node: NodeId,
    /// The endpoint at which other nodes can dial this one, if there is one.
    pub listen: Option<Endpoint>,
}

impl Terms {
    /// Returns the hello that opens a connection for `lane` of `link`. Take `held` from
    /// [`PeersOutput::Dial`](crate::protocol::PeersOutput::Dial).
    #[must_use]
    pub fn hello(&self, lane: Lane, link: LinkId, held: Held) -> Hello {
        Hello {
            protocol: self.protocol,
            codec: self.codec,
            cluster: self.cluster.clone(),
            node: self.node.clone(),
            listen: self.listen.clone(),
            lane,
            link,
            held,
        }
    }

    /// Checks a dialler's `hello`, for the acceptor. It must match the certificate of its
    /// connection, this node's cluster, and the protocol versions and codec of this node.
    ///
    /// Afterwards [`Peers`](crate::protocol::Peers) decides about existing links and about simultaneous
    /// dials.
    ///
    /// # Errors
    /// The [`Refusal`] to send to the dialler before closing the connection.
    pub fn judge_hello(&self, hello: &Hello, certified: &Identity) -> Result<Welcome, Refusal> {
        let claimed = Identity::new(hello.cluster.clone(), hello.node.name.clone());
        self.judge_identity(claimed, certified)?;
        let Some(protocol) = self.protocol.highest_common(hello.protocol) else {
            return Err(Refusal::Protocol { ours: self.protocol, yours: hello.protocol });
        };
        self.judge_codec(hello.codec)?;
        self.judge_name(&hello.node)?;
        Ok(Welcome {
            protocol,
            codec: self.codec,
            node: self.node.clone(),
            listen: self.listen.clone(),
        })
    }

    /// Checks an acceptor's `welcome`, for the dialler. It must match the acceptor's certificate,
    /// this node's cluster, and the protocol versions and codec of this node. The name must be
    /// `expected`, which is `None` for a seed, since its name is not known in advance.
    ///
    /// # Errors
    /// The [`Refusal`] to report as [`PeersInput::DialRefused`](crate::protocol::PeersInput::DialRefused).
    pub fn judge_welcome(
        &self,
        welcome: &Welcome,
        certified: &Identity,
        expected: Option<&NodeName>,
    ) -> Result<(), Refusal> {
        // A welcome contains no cluster name: the acceptor has already checked that ours is its
        // own.
        let claimed = Identity::new(certified.cluster.clone(), welcome.node.name.clone());
        self.judge_identity(claimed, certified)?;
        if !self.protocol.contains(welcome.protocol) {
            let yours = VersionRange { min: welcome.protocol, max: welcome.protocol };
            return Err(Refusal::Protocol { ours: self.protocol, yours });
        }
        self.judge_codec(welcome.codec)?;
        self.judge_name(&welcome.node)?;
        match expected {
            Some(expected) if *expected != certified.node => Err(Refusal::WrongNode {
                expected: expected.clone(),
                found: certified.node.clone(),
            }),
            _ => Ok(()),
        }
    }

    fn judge_identity(&self, claimed: Identity, certified: &Identity) -> Result<(), Refusal> {
        if claimed != *certified {
            return Err(Refusal::NotYourCertificate { claimed, certified: certified.clone() });
        }
        if claimed.cluster != self.cluster {
            let (ours, yours) = (self.cluster.clone(), claimed.cluster);
            return Err(Refusal::WrongCluster { ours, yours });
        }
        Ok(())
    }

    fn judge_codec(&self, codec: CodecId) -> Result<(), Refusal> {
        if codec == self.codec {
            return Ok(());
        }
        Err(Refusal::Codec { ours: self.codec, yours: codec })
    }

    fn judge_name(&self, node: &NodeId) -> Result<(), Refusal> {
        if node.name == self.node.name { Err(Refusal::namesake(&self.node, node)) } else { Ok(()) }
    }
}

/// The first message of the dialler on each connection, after the TLS handshake.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The protocol versions that the dialler supports.
    pub protocol: VersionRange,
    /// The codec that the dialler uses.
    pub codec: CodecId,
    /// The cluster that the dialler belongs to. It must match the dialler's certificate.
    pub cluster: ClusterName,
    /// The name and incarnation of the dialler. The name must match its certificate.
    pub node: NodeId,
    /// The endpoint at which the dialler can be dialled, if there is one.
    pub listen: Option<Endpoint>,
    /// The lane that this connection carries.
    pub lane: Lane,
    /// The link that this connection belongs to. It is the same for all lanes of the link.
    pub link: LinkId,
    /// The dialler's knowledge of the acceptor.
    pub held: Held,
}

/// A dialler's knowledge of the node that it dials.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Held {
    /// An earlier link with the acceptor that the dialler has lost. If the acceptor still holds
    /// that link, it replaces it with the new one. Without this field, it would refuse the new link
    /// until it had noticed the loss itself.
    ///
    /// If this is the id of the hello's own link, the link is up, and the new connection replaces
    /// the one that carries its lane.
    pub lost: Option<LinkId>,
    /// Set if the dialler knows the acceptor's incarnation as down. The two can then link only once
    /// one of them has begun a new incarnation.
    pub over: Option<Over>,
}

/// A claim, sent to a node, that its incarnation is down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Over {
    /// The latest incarnation of the node that is down.
    pub life: Incarnation,
    /// The side of a possible partition that makes the claim. The smaller side yields.
    pub side: Side,
}

impl Hello {
    /// Returns whether this connection replaces one that already carries a lane of the link.
    ///
    /// The caller of [`Peers`](crate::protocol::Peers) must handle such a hello itself. `Peers` would refuse
    /// it, since the link is already up.
    #[must_use]
    pub fn renews(&self) -> bool {
        self.held.lost == Some(self.link)
    }
}

/// The answer of an acceptor that accepts a connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Welcome {
    /// The protocol version for this connection: the highest that both nodes support.
    pub protocol: u16,
    /// The codec for this connection.
    pub codec: CodecId,
    /// The name and incarnation of the acceptor. The name must match its certificate.
    pub node: NodeId,
    /// The endpoint at which other nodes can dial the acceptor, if there is one.
    pub listen: Option<Endpoint>,
}

/// The purpose of one connection of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Lane {
    /// Membership, registry, subscriptions, watches and heartbeats. Opened first.
    Control,
    /// Messages between actors. Opened once the control lane is accepted.
    Data,
    /// The protocol of another library (a *rider*). Opened when the link is up, by the node that
    /// dialled it, and only if both nodes have a rider.
    Rider,
    /// Large messages between actors. Opened when the first one is sent, by the node that dialled
    /// the link.
    Bulk,
}

impl fmt::Display for Lane {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Control => "control",
            Self::Data => "data",
            Self::Rider => "rider",
            Self::Bulk => "bulk",
        })
    }
}

/// The id of one link between two nodes, chosen at random by the dialler. It connects the lanes of
/// a link and distinguishes new links from old ones. It need not be secret: certificates protect
/// the links.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct LinkId(pub u64);

impl fmt::Display for LinkId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The id of a frame encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct CodecId(pub u16);

impl fmt::Display for CodecId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// An inclusive range of protocol versions that a node supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct VersionRange {
    /// The oldest version.
    pub min: u16,
    /// The newest version.
    pub max: u16,
}

impl VersionRange {
    /// Returns the newest version in both ranges, if there is one. A range with `min > max`
    /// contains no version.
    #[must_use]
    pub fn highest_common(self, other: Self) -> Option<u16> {
        let highest = self.max.min(other.max);
        (self.contains(highest) && other.contains(highest)).then_some(highest)
    }

    /// Returns whether the range contains `version`.
    #[must_use]
    pub fn contains(self, version: u16) -> bool {
        (self.min..=self.max).contains(&version)
    }
}

impl fmt::Display for VersionRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.min == self.max {
            write!(f, "{}", self.min)
        } else {
            write!(f, "{} to {}", self.min, self.max)
        }
    }
}

#[cfg(test)]
mod tests;
