//! The events of one actor as a feed, in one process and on nodes.

mod faults;
mod site;
mod suite;
