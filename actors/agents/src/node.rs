//! The agents of one node as a whole: their start, reload and shutdown, their upkeep, and what operators see of them.

pub(crate) mod agents;
pub(crate) mod builder;
pub(crate) mod console;
pub(crate) mod control;
pub(crate) mod health;
pub(crate) mod maintenance;
pub(crate) mod shutdown;
