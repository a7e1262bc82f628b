//! The facts that the table keeps beside its grants, and the ways to read them in every format.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use umbel_protocol::NodeName;

use crate::grants::Grants;
use crate::row::Kind;
use crate::session::SessionId;
use crate::signature::Signature;

/// The newest format of the table that this release has.
pub const FORMAT_MAX: u8 = 2;

/// The part of the table that format 2 has added.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Facts {
    pub(crate) settings: Settings,
    /// The types of each offered kind. Only a raise leaves several, because labels do not show which one counts.
    pub(crate) signatures: BTreeMap<SessionId, BTreeMap<Kind, Vec<Signature>>>,
    pub(crate) database_checkers: BTreeSet<SessionId>,
}

/// The decisions of operators about the whole cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Settings {
    /// True while no move for balance begins.
    pub is_balancing_paused: bool,
    /// The nodes that must not vote.
    pub removed: BTreeSet<NodeName>,
    /// The spares that get the next free seats.
    pub preferred: BTreeSet<NodeName>,
    /// The index to which the last recovery has raised the table, or 0 if there was none.
    pub floor: u64,
}

/// A new value for one of the [`Settings`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Setting {
    /// Whether balancing is paused.
    BalancingPaused(bool),
    /// Whether this node is removed.
    Removed(NodeName, bool),
    /// Whether this node is preferred.
    Preferred(NodeName, bool),
    /// The floor of a recovery.
    Floor(u64),
}

impl Settings {
    /// Returns whether a setting has this value already.
    #[must_use]
    pub fn has(&self, setting: &Setting) -> bool {
        match setting {
            Setting::BalancingPaused(is_paused) => self.is_balancing_paused == *is_paused,
            Setting::Removed(node, is_in) => self.removed.contains(node) == *is_in,
            Setting::Preferred(node, is_in) => self.preferred.contains(node) == *is_in,
            Setting::Floor(floor) => self.floor == *floor,
        }
    }

    pub(crate) fn set(&mut self, setting: Setting) {
        match setting {
            Setting::BalancingPaused(is_paused) => self.is_balancing_paused = is_paused,
            Setting::Removed(node, true) => _ = self.removed.insert(node),
            Setting::Removed(node, false) => _ = self.removed.remove(&node),
            Setting::Preferred(node, true) => _ = self.preferred.insert(node),
            Setting::Preferred(node, false) => _ = self.preferred.remove(&node),
            Setting::Floor(floor) => self.floor = floor,
        }
    }
}

impl Grants {
    /// Returns the format of the table. An empty table has format 1.
    #[must_use]
    pub fn format(&self) -> u8 {
        if self.facts.is_some() { 2 } else { 1 }
    }

    /// Returns the second part of a snapshot, or `None` in format 1.
    #[must_use]
    pub fn facts(&self) -> Option<&Facts> {
        self.facts.as_ref()
    }

    /// Joins the two parts of a snapshot of format 2.
    #[must_use]
    pub fn with_facts(mut self, facts: Facts) -> Self {
        self.facts = Some(facts);
        self
    }

    /// Returns the decisions of operators.
    #[must_use]
    pub fn settings(&self) -> Cow<'_, Settings> {
        match &self.facts {
            Some(facts) => Cow::Borrowed(&facts.settings),
            None => Cow::Owned(self.noted_settings()),
        }
    }

    /// Returns whether an operator has paused the moves for balance.
    #[must_use]
    pub fn is_balancing_paused(&self) -> bool {
        self.settings().is_balancing_paused
    }

    /// Returns the sessions that declare a kind with types that do not match `own`, and those types.
    #[must_use]
    pub fn rivals(&self, kind: &Kind, own: &Signature) -> Vec<(SessionId, Signature)> {
        let Some(facts) = &self.facts else { return self.labelled_rivals(kind, own) };
        let declared =
            facts.signatures.iter().filter_map(|(id, kinds)| Some((*id, kinds.get(kind)?)));
        declared
            .filter(|(_, theirs)| !theirs.iter().any(|it| it.matches(own)))
            .filter_map(|(id, theirs)| Some((id, theirs.last()?.clone())))
            .collect()
    }

    /// Returns the node of each session that compares its databases with those of other nodes.
    pub fn database_checkers(&self) -> impl Iterator<Item = &NodeName> {
        let checkers = self.sessions.iter().filter(|(id, session)| match &self.facts {
            Some(facts) => facts.database_checkers.contains(id),
            None => session.has_database_label(),
        });
        checkers.map(|(_, session)| &session.enrolment.node.name)
    }
}

#[cfg(test)]
mod tests;
