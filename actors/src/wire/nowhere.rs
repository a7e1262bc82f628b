//! A link for messages that are not sent.

use std::sync::Arc;

use super::{ActorPath, Answers, Deliver, Encode, Imported, Pending, Unanswered, Wire, WireError};

/// A link that encodes and decodes all addresses and replies, and registers none.
pub(crate) struct Nowhere;

impl Wire for Nowhere {
    fn export(&self, _: Arc<dyn Deliver>) -> ActorPath {
        ActorPath { node: "".into(), incarnation: 0, actor: 0 }
    }

    fn import(&self, _: &ActorPath) -> Result<Imported, WireError> {
        Ok(Imported::Gone)
    }

    fn expect_answer(&self, _: Arc<dyn Pending>) -> Result<u64, WireError> {
        Ok(0)
    }

    fn answers(&self, _: u64) -> Result<Arc<dyn Answers>, WireError> {
        Ok(Arc::new(Self))
    }
}

impl Answers for Nowhere {
    fn answer(&self, _: u64, _: Encode<'_>) {}

    fn refuse(&self, _: u64, _: Unanswered) {}

    fn is_cancelled(&self, _: u64) -> bool {
        true
    }
}
