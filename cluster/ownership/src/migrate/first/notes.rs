//! The settings of format 1. Each is a *note*: a row with a reserved name, which no node holds.
//!
//! A short session of its own has spawned that row, with the value as its arguments.

use std::collections::{BTreeMap, BTreeSet};

use umbel_cluster::protocol::{Incarnation, NodeName};

use crate::grants::{Key, Name, Purpose, RESERVED_PAUSE, Row, Session, Settings};

/// The name of the node in a session that writes a note.
const WRITER: &str = "umbel-clerk";

/// The prefix of the empty note of each node that must not vote.
const REMOVED: &str = "$umbel/voter/removed/";

/// The prefix of the empty note of each spare that gets the next free seat.
const PREFERRED: &str = "$umbel/voter/preferred/";

/// The note with the floor of the last recovery.
const FLOOR: &str = "$umbel/voter/floor";

/// The version of a floor, and the codec's mark for a number of eight bytes. Each floor is at least 2^32.
const FLOOR_HEADER: [u8; 2] = [1, 253];

/// Returns whether a session writes a note, and is not that of a node.
pub(super) fn is_writer(session: &Session) -> bool {
    let node = &session.enrolment.node;
    node.name.as_str() == WRITER && node.incarnation == Incarnation(0)
}

/// Returns the settings that the notes stand for.
pub(super) fn read(rows: &BTreeMap<Key, Row>) -> Settings {
    let floor = value(rows, FLOOR).and_then(|it| it.strip_prefix(&FLOOR_HEADER)?.try_into().ok());
    Settings {
        is_balancing_paused: value(rows, RESERVED_PAUSE).is_some(),
        removed: nodes(rows, REMOVED),
        preferred: nodes(rows, PREFERRED),
        floor: floor.map_or(0, u64::from_le_bytes),
    }
}

/// Removes the notes, and returns the settings that they stood for.
pub(super) fn take(rows: &mut BTreeMap<Key, Row>) -> Settings {
    let settings = read(rows);
    let is_note = |name: &str| {
        [RESERVED_PAUSE, FLOOR].contains(&name)
            || name.starts_with(REMOVED)
            || name.starts_with(PREFERRED)
    };
    rows.retain(|key, _| !is_note(key.name.as_str()));
    settings
}

fn value<'a>(rows: &'a BTreeMap<Key, Row>, name: &str) -> Option<&'a [u8]> {
    match &rows.get(&Key::from(Name::cut(name)))?.purpose {
        Purpose::Placed { arguments, .. } => Some(arguments),
        Purpose::Claimed { .. } => None,
    }
}

/// Returns the nodes that have a note with this prefix.
fn nodes(rows: &BTreeMap<Key, Row>, prefix: &str) -> BTreeSet<NodeName> {
    let rows = rows.range(Key::from(Name::cut(prefix))..);
    let names = rows.map_while(|(key, _)| key.name.as_str().strip_prefix(prefix));
    names.filter_map(|name| name.parse().ok()).collect()
}
