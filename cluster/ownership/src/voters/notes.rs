//! The notes of the table that concern the voters.

use std::collections::BTreeSet;

use umbel_grants::Grants;
use umbel_protocol::NodeName;

use crate::quorum::format::decode;

/// The prefix of the empty note of each node that must not vote.
pub(super) const REMOVED: &str = "voter/removed/";

/// The prefix of the empty note of each spare that gets the next free seat.
pub(super) const PREFERRED: &str = "voter/preferred/";

/// The note with the index to which the last recovery has raised the table.
pub(super) const FLOOR: &str = "voter/floor";

pub(crate) fn removed(table: &Grants) -> BTreeSet<NodeName> {
    nodes(table, REMOVED)
}

pub(crate) fn preferred(table: &Grants) -> BTreeSet<NodeName> {
    nodes(table, PREFERRED)
}

/// Returns the floor of the last recovery, or 0 if there was none.
pub(crate) fn floor(table: &Grants) -> u64 {
    table.note(FLOOR).and_then(|value| decode(value).ok()).unwrap_or(0)
}

fn nodes(table: &Grants, prefix: &str) -> BTreeSet<NodeName> {
    table.notes(prefix).filter_map(|(node, _)| node.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_notes_of_format_1_are_read() {
        let mut table = Grants::default();
        table.put_note("voter/floor", &[1, 253, 0, 0, 0, 0, 0, 0, 8, 0]).unwrap();
        table.put_note("voter/removed/b", &[]).unwrap();
        table.put_note("voter/preferred/d", &[]).unwrap();
        assert_eq!(floor(&table), 1 << 51);
        assert_eq!(removed(&table), ["b".parse().unwrap()].into());
        assert_eq!(preferred(&table), ["d".parse().unwrap()].into());
    }
}
