//! A request between its caller and the worker of its kind: its form, its ids, and the inbox at which it arrives.

pub(crate) mod ids;
pub(crate) mod inbox;
pub(crate) mod recent;
pub(crate) mod request;
mod tells;
