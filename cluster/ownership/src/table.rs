//! The second layer: the encoding of the table, and the ways in which a node reaches its leader and its log.

pub(crate) mod client;
pub(crate) mod encoding;
pub(crate) mod evidence;
pub(crate) mod links;
pub(crate) mod packet;
pub(crate) mod replicated;
pub(crate) mod requests;
pub(crate) mod roster;
pub(crate) mod seeker;
