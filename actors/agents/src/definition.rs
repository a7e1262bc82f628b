//! What a program and its operators declare: the kinds of agents, their topics and their settings. `setup` holds all
//! of that for one node, and a reload replaces it as a whole.

pub(crate) mod agent;
pub(crate) mod bus;
pub(crate) mod config;
pub(crate) mod kind;
pub(crate) mod restrictions;
pub(crate) mod sealing;
pub(crate) mod setup;
