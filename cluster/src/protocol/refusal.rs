//! The reasons for which a node refuses a connection.

use serde::{Deserialize, Serialize};
use thiserror::Error;
use umbel_derive::DebugAsDisplay;

use crate::protocol::{
    ClusterName, CodecId, Identity, Incarnation, LinkId, NodeId, NodeName, Over, VersionRange,
};

/// The reason why a handshake was refused. It is sent to the refused node before the connection is
/// closed, so both nodes can log it. In its fields, `ours` belongs to the refusing node and `yours`
/// to the refused one.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Serialize, Deserialize, Error)]
pub enum Refusal {
    /// The certificate is valid, but for another cluster.
    #[error(
        "the refusing node is in cluster {ours}, the refused one in {yours}: \
         join a node of the same cluster, or issue a certificate for {ours}"
    )]
    WrongCluster {
        /// The cluster of the refusing node.
        ours: ClusterName,
        /// The cluster of the refused node.
        yours: ClusterName,
    },
    /// A node claims an identity that differs from its certificate.
    #[error(
        "the refused node calls itself {claimed}, but its certificate is for {certified}: \
         give it the configuration that belongs to its certificate"
    )]
    NotYourCertificate {
        /// The identity that the node claims.
        claimed: Identity,
        /// The identity in its certificate.
        certified: Identity,
    },
    /// The nodes have no protocol version in common.
    #[error(
        "no common protocol version: the refusing node supports {ours}, the refused one {yours}: \
         stop all old nodes, then start the new ones"
    )]
    Protocol {
        /// The versions that the refusing node supports.
        ours: VersionRange,
        /// The versions that the refused node supports.
        yours: VersionRange,
    },
    /// The nodes use different codecs.
    #[error(
        "the refusing node uses codec {ours}, the refused one {yours}: configure the same one for both"
    )]
    Codec {
        /// The codec of the refusing node.
        ours: CodecId,
        /// The codec of the refused node.
        yours: CodecId,
    },
    /// The node dialled itself.
    #[error("the node dialled itself")]
    SameNode,
    /// Another process with this name is running, and started earlier.
    #[error(
        "the refusing node has the same name, in incarnation {by}: \
         stop one of the two, or give each a name and a certificate of its own"
    )]
    NameTaken {
        /// The incarnation of the refusing node.
        by: Incarnation,
    },
    /// The refusing node knows a later incarnation of the refused node, or knows that this
    /// incarnation has left the cluster. After a clock was set back, the refusal can end by itself.
    #[error(
        "incarnation {known} of that node is later, or has left the cluster: if that persists, restart the node"
    )]
    Fenced {
        /// The latest incarnation that the refusing node knows.
        known: Incarnation,
    },
    /// The members declared this incarnation of the refused node down while it was unreachable. The
    /// node continues as a new incarnation.
    #[error("incarnation {} of that node was declared down: it continues as a new one", .0.life)]
    Over(Over),
    /// The refusing node has just learned that it was declared down, and continues as a new
    /// incarnation.
    #[error("the refusing node was declared down and continues as a new incarnation: dial again")]
    Renewing,
    /// Both nodes dialled each other at the same time. The dial of the node with the smaller name
    /// has priority.
    #[error("both nodes dialled each other, and the refusing one has priority: wait for its dial")]
    Crossed,
    /// The refusing node already has a link with the refused one.
    #[error("link {link} already connects these nodes: if it is lost, name it in the next hello")]
    AlreadyLinked {
        /// The link that the refusing node has.
        link: LinkId,
    },
    /// Another link already uses this id.
    #[error("another link already uses this id: dial again with a new one")]
    LinkTaken,
    /// The refusing node has reached its limit of peers.
    #[error("the refusing node knows {peers_max} peers, its limit: raise `peers_max` there")]
    TooManyPeers {
        /// The limit.
        peers_max: usize,
    },
    /// The refusing node has reached its limit of concurrent handshakes.
    #[error("too many handshakes are in progress: dial again later")]
    Busy,
    /// A connection for a lane arrived before the lanes that must precede it, or for a link that is
    /// closed.
    #[error("the refusing node has no such link with the refused one: dial a new link")]
    UnknownLink,
    /// Another node than the expected one answered the dial.
    #[error("dialled {expected}, but {found} answered")]
    WrongNode {
        /// The name of the expected node.
        expected: NodeName,
        /// The name of the node that answered, from its certificate.
        found: NodeName,
    },
    /// The refusing node is leaving the cluster.
    #[error("the refusing node is leaving the cluster: dial another node")]
    Leaving,
    /// The refusing node has no rider, so it cannot use the rider lane.
    #[error("the refusing node has no rider: enable one there, or disable it here")]
    NoRider,
}

impl Refusal {
    /// Returns the refusal with which `ours` answers a node that has the same name.
    pub(crate) fn namesake(ours: &NodeId, theirs: &NodeId) -> Self {
        match theirs.incarnation.cmp(&ours.incarnation) {
            std::cmp::Ordering::Equal => Self::SameNode,
            std::cmp::Ordering::Greater => Self::NameTaken { by: ours.incarnation },
            std::cmp::Ordering::Less => Self::Fenced { known: ours.incarnation },
        }
    }

    /// Returns a short identifier of the cause, for metrics and for logging each cause once.
    #[must_use]
    pub fn cause(&self) -> &'static str {
        match self {
            Self::WrongCluster { .. } => "wrong-cluster",
            Self::NotYourCertificate { .. } => "not-your-certificate",
            Self::Protocol { .. } => "protocol",
            Self::Codec { .. } => "codec",
            Self::SameNode => "same-node",
            Self::NameTaken { .. } => "name-taken",
            Self::Fenced { .. } => "fenced",
            Self::Over(_) => "over",
            Self::Renewing => "renewing",
            Self::Crossed => "crossed",
            Self::AlreadyLinked { .. } => "already-linked",
            Self::LinkTaken => "link-taken",
            Self::TooManyPeers { .. } => "too-many-peers",
            Self::Busy => "busy",
            Self::UnknownLink => "unknown-link",
            Self::WrongNode { .. } => "wrong-node",
            Self::Leaving => "leaving",
            Self::NoRider => "no-rider",
        }
    }
}
