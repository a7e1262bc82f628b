//! Tests of ownership. Most run on a paused clock and a network in memory. Those in `processes` run on
//! real ones.

mod actors;
mod arguments;
mod cluster;
mod deadlines;
mod declarations;
mod endings;
mod entities;
mod fencing;
mod findings;
mod fleet;
mod format;
mod leaves;
mod order;
mod placed;
mod placement;
#[cfg(unix)]
mod processes;
mod resizing;
#[cfg(target_os = "linux")]
mod restarts;
mod rivals;
mod signatures;
mod steering;
mod voters;
