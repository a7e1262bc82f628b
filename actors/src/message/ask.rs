//! Both ends of a request: the reply handle, and the callers that wait for it.

pub(crate) mod pending_asks;
pub(crate) mod reply;

use crate::runtime::sync;
