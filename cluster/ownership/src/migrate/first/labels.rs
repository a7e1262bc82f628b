//! The facts about a node in format 1. Each is a *label*: a kind with a reserved name, of which no row exists.

use std::collections::BTreeMap;

use crate::grants::{Kind, Name, Offer, Session, Signature, is_reserved};

/// The label of a session whose node compares its databases with those of other nodes.
const DATABASES: &str = "$umbel/note/marks/1";

/// The beginning of a label with the types of a kind. The kind's digest and the signature follow.
const TYPES: &str = "$umbel/type/1/";

pub(super) fn checks_databases(session: &Session) -> bool {
    session.kinds.contains(&Kind::Actor(Name::cut(DATABASES)))
}

/// Removes all labels, and returns the terms of the offered kinds that have any.
pub(super) fn take(session: &mut Session) -> BTreeMap<Kind, Vec<Offer>> {
    let terms = session.kinds.iter().map(|kind| (kind.clone(), offers(session, kind)));
    let terms = terms.filter(|(_, offers)| !offers.is_empty()).collect();
    session.kinds.retain(|kind| !is_reserved(kind.name()));
    terms
}

/// Returns the terms in the labels of a kind. A node has left several if it has tried again after a refusal.
fn offers(session: &Session, kind: &Kind) -> Vec<Offer> {
    let prefix = format!("{TYPES}{}/", kind.digest());
    let labels = session.kinds.range(Kind::Actor(Name::cut(prefix.as_str()))..);
    labels
        .map_while(|it| it.name().as_str().strip_prefix(prefix.as_str()))
        .filter_map(signature)
        .map(Offer::from)
        .collect()
}

fn signature(text: &str) -> Option<Signature> {
    let (fingerprint, text) = text.split_once('/')?;
    let (shape, message) = text.split_once('/')?;
    let fingerprint = u32::from_str_radix(fingerprint, 16).ok()?;
    Some(Signature { message: message.to_owned(), fingerprint, shape: shape.to_owned() })
}
