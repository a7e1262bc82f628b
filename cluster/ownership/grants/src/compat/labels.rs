//! The facts about a node in format 1, above all the types of its kinds.
//!
//! A node publishes each as a *label*: a kind with a reserved name, of which no row exists. Every
//! release keeps it in the node's session, and it ends with that session.
//!
//! A node first offers its label, then looks for a [rival](Grants::rivals), and offers the kind only if
//! there is none. Of two nodes with different types, the later one therefore sees the earlier one.

use std::collections::BTreeMap;

use super::{RESERVED, is_reserved};
use crate::command::Command;
use crate::grants::Grants;
use crate::row::{Kind, Name, SessionId};
use crate::session::Session;
use crate::signature::Signature;

/// Number of kinds and labels from which a session gets no more labels. The rest is for kinds.
const LABELLED_MAX: usize = 256;

/// The label of a session whose node compares its databases with those of other nodes.
const DATABASE: &str = "$umbel/note/marks/1";

impl Kind {
    /// Returns whether this is a fact about the node, and no constructor.
    #[must_use]
    pub fn is_label(&self) -> bool {
        is_reserved(self.name())
    }
}

impl Command {
    /// Returns the form of [`CheckDatabases`](crate::CommandV2::CheckDatabases) in format 1.
    #[must_use]
    pub fn check_databases(session: SessionId) -> Self {
        Self::Offer { session, kind: Kind::Actor(Name::cut(DATABASE)) }
    }
}

impl Session {
    pub(crate) fn has_database_label(&self) -> bool {
        self.kinds.contains(&Kind::Actor(Name::cut(DATABASE)))
    }

    pub(crate) fn labelled_types(&self, kind: &Kind) -> Vec<Signature> {
        signatures(self, &prefix(kind)).collect()
    }

    /// Removes all labels, and returns the types of the offered kinds.
    pub(super) fn take_labels(&mut self) -> BTreeMap<Kind, Vec<Signature>> {
        let types = |kind: &Kind| (kind.clone(), self.labelled_types(kind));
        let labelled = self.kinds.iter().map(types).filter(|(_, it)| !it.is_empty()).collect();
        self.kinds.retain(|kind| !kind.is_label());
        labelled
    }
}

impl Signature {
    fn label(&self, kind: &Kind) -> Kind {
        let Self { message, fingerprint, shape } = self;
        Kind::Actor(Name::cut(format!("{}{fingerprint:08x}/{shape}/{message}", prefix(kind))))
    }

    fn parse(text: &str) -> Option<Self> {
        let (fingerprint, text) = text.split_once('/')?;
        let (shape, message) = text.split_once('/')?;
        let fingerprint = u32::from_str_radix(fingerprint, 16).ok()?;
        Some(Self { message: message.to_owned(), fingerprint, shape: shape.to_owned() })
    }
}

impl Grants {
    /// Returns the command that publishes a signature, unless the session has it or is too full.
    #[must_use]
    pub fn labelling(&self, session: SessionId, kind: &Kind, own: &Signature) -> Option<Command> {
        let (kinds, label) = (&self.sessions().get(&session)?.kinds, own.label(kind));
        (kinds.len() < LABELLED_MAX && !kinds.contains(&label))
            .then_some(Command::Offer { session, kind: label })
    }

    /// Returns the sessions that declare a kind with types that do not match `own`, and those types.
    ///
    /// A session that has the label and not the kind is still declaring it, or was refused. It counts
    /// only while no session has both. A session without a label is of an earlier release.
    pub(crate) fn labelled_rivals(
        &self,
        kind: &Kind,
        own: &Signature,
    ) -> Vec<(SessionId, Signature)> {
        let prefix = prefix(kind);
        let labelled = self.sessions().iter().filter_map(|(id, session)| {
            // A session has several labels if it has tried again after a refusal.
            let theirs = signatures(session, &prefix).max_by_key(|theirs| theirs.matches(own))?;
            Some((*id, session.kinds.contains(kind), theirs))
        });
        let labelled: Vec<_> = labelled.collect();
        let is_offered = labelled.iter().any(|(_, offers, _)| *offers);
        let is_rival = |(_, offers, theirs): &(_, bool, Signature)| {
            *offers == is_offered && !theirs.matches(own)
        };
        labelled.into_iter().filter(is_rival).map(|(id, _, theirs)| (id, theirs)).collect()
    }
}

fn signatures(session: &Session, prefix: &str) -> impl Iterator<Item = Signature> {
    let labels = session.kinds.range(Kind::Actor(Name::cut(prefix))..);
    labels.map_while(move |it| it.name().as_str().strip_prefix(prefix)).filter_map(Signature::parse)
}

/// Returns the beginning of the labels of a kind: the version of their format, and the kind's digest.
fn prefix(kind: &Kind) -> String {
    format!("{RESERVED}type/1/{}/", kind.digest())
}

#[cfg(test)]
mod tests;
