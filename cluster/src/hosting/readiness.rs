//! The reasons why a node should get no requests, for the probes and for the `/readyz` of an application.

use crate::Node;

/// The state of a node, as its probes report it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Readiness {
    #[default]
    Starting,
    Alone,
    OutsideQuorum,
    GivesWay(&'static str),
    Ready,
    Leaving,
}

impl Readiness {
    /// Judges a node whose program has started. Returns `None` if the node does not answer.
    pub(crate) async fn of(node: &Node) -> Option<Self> {
        let has_seeds = !node.peers().await.ok()?.seeds.is_empty();
        Some(if node.observer().is_some_and(|observer| observer.is_asked_to_leave()) {
            Self::Leaving
        } else if node.owner().is_none() && has_seeds && node.linked().is_empty() {
            Self::Alone
        } else {
            Self::to_serve(node)
        })
    }

    /// Judges whether the node can serve. Both `/readyz` routes report these reasons.
    fn to_serve(node: &Node) -> Self {
        match node.owner() {
            Some(owner) if !owner.is_ready() => {
                owner.gives_way().map_or(Self::OutsideQuorum, Self::GivesWay)
            }
            _ => Self::Ready,
        }
    }

    /// Returns the reason as an error, unless the node is ready.
    pub(crate) fn check(self) -> Result<(), &'static str> {
        match self {
            Self::Ready => Ok(()),
            Self::Starting => Err("the program is starting"),
            Self::Alone => Err("not linked with any node; see `umbel status`"),
            Self::OutsideQuorum => {
                Err("no lease, or not able to vote yet; see `umbel status` and `umbel voters`")
            }
            Self::GivesWay(why) => Err(why),
            Self::Leaving => Err("leaving"),
        }
    }
}

/// Checks the part `node` of an application's `/readyz`. Other parts report its start and its end.
pub fn check_node(node: &Node) -> Result<(), &'static str> {
    let readiness = match node.owner() {
        Some(_) => Readiness::to_serve(node),
        // Unlike a plain node, an application cannot serve without its ownership.
        None => Readiness::OutsideQuorum,
    };
    match readiness {
        // An application often has no voters.
        Readiness::OutsideQuorum => Err("no lease, or not able to vote yet; see `umbel status`"),
        other => other.check(),
    }
}
