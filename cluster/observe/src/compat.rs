//! The facts that other nodes report only in texts, because earlier releases know no field for them.

use umbel_protocol::{Lane, LinkEnd};

use crate::schema::Finding;

/// Returns the words in the reason for a link's end that name its stalled lane.
#[must_use]
pub fn stall_of(lane: Lane) -> String {
    format!("the {lane} lane stalled")
}

/// Returns the lane whose stall has ended a link, here or on the peer.
pub(crate) fn stalled_lane(why: &LinkEnd) -> Option<Lane> {
    let text = why.to_string();
    [Lane::Data, Lane::Bulk, Lane::Rider].into_iter().find(|it| text.contains(&stall_of(*it)))
}

/// Returns whether the peer has ended a link because it no longer trusts this node.
pub(crate) fn is_distrust(why: &LinkEnd) -> bool {
    matches!(why, LinkEnd::Parted(why) if why.as_str().contains("certificate"))
}

/// Returns whether the last error of a peer is only that it was declared down.
pub(crate) fn is_down(last_error: &str) -> bool {
    last_error == LinkEnd::Down.to_string()
}

/// Returns whether a finding without the field of this name suspects the database.
pub(crate) fn is_database_suspected(finding: &Finding) -> bool {
    finding.rule == "no_quorum" && finding.cause.contains("database")
}

/// Returns the number of unlisted cases of a finding without the field of this name.
pub(crate) fn unlisted(finding: &Finding) -> Option<u64> {
    finding.cause.strip_suffix(" more such cases, not listed.")?.rsplit(' ').next()?.parse().ok()
}

/// Returns the kind, if this is the name of the row for its mail in a database that it does not use.
pub(crate) fn misplaced_kind(name: &str) -> Option<&str> {
    name.strip_suffix(" (other database)")
}
