//! Whether a starting node can have peers, for which it then has to listen.

use umbel_cluster::Node;

use super::slot::{Neighbours, Slot};
use crate::settings::Settings;

/// The nodes that could link with this one.
#[derive(Clone)]
pub(crate) enum Peers {
    None,
    /// Only the development nodes of the folder, which alone has this node's port.
    InFolder(Neighbours),
    Any,
}

impl Peers {
    /// `ways` counts the ways in which the node can meet others. The folder of a `slot` is one of them.
    pub(super) fn of(node: &Node, ways: usize, slot: Option<&Slot>, settings: &Settings) -> Self {
        match (slot, ways) {
            (None, 0) if node.address().is_none() => Self::None,
            (Some(slot), 1) => Self::InFolder(Neighbours::of(&slot.name, settings)),
            _ => Self::Any,
        }
    }

    /// Returns whether none of them runs now.
    pub(super) fn are_absent(&self) -> bool {
        match self {
            Self::None => true,
            Self::InFolder(neighbours) => neighbours.are_absent(),
            Self::Any => false,
        }
    }
}

#[cfg(test)]
mod tests;
