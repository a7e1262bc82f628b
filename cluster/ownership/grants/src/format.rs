//! The format of the table, and the ways to read its facts in every format.

use std::borrow::Cow;

use umbel_protocol::NodeName;

use crate::facts::{Facts, Settings};
use crate::grants::Grants;
use crate::row::{Kind, SessionId};
use crate::signature::Signature;

/// The newest format of the table that this release has.
pub const FORMAT_MAX: u8 = 2;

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
        let declared = facts.offers.iter().filter_map(|(id, kinds)| Some((*id, kinds.get(kind)?)));
        declared
            .filter(|(_, theirs)| !theirs.iter().any(|it| it.signature.matches(own)))
            .filter_map(|(id, theirs)| Some((id, theirs.last()?.signature.clone())))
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
