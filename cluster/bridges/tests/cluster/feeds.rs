//! The events of one actor as a feed, in one process and on nodes.

mod faults;
mod positions;
mod site;
mod suite;
