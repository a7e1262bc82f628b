//! The holders that were lost with a request. A turn that ends its process must not reach all nodes, one after the other.

use super::Client;
use crate::DurableError::Unknown;
use crate::node::home::Holder;
use crate::requests::request::{Outcome, Request};

/// The holders that have not answered the tries of one request.
#[derive(Default)]
pub(super) struct Losses {
    last: Option<Holder>,
}

impl Losses {
    /// Counts a lost holder, and returns the outcome of that try. It is final if the previous one is dead, too.
    pub(super) fn add(&mut self, client: &Client, request: &Request, holder: Holder) -> Outcome {
        // A holder that is heard again was only slow, or has lost only its link.
        let is_heard = |it| client.shared.cluster.as_ref().is_some_and(|nodes| nodes.hears(it));
        let previous = self.last.replace(holder.clone());
        let dead = previous.as_ref().filter(|it| **it != holder && !is_heard(*it));
        let second = holder.node;
        // A tell is only stored, so it runs no code of the program.
        let Some(Holder { node: first, .. }) = dead.filter(|_| !request.is_tell) else {
            return Outcome::Failed(Unknown(format!("its holder {second} was lost")));
        };
        tracing::error!(
            target: "umbel", kind = client.kind, key = &*request.key, %first, %second,
            "a call has lost two holders, and goes to no third: check whether its turn ends the process"
        );
        Outcome::Inconclusive(format!(
            "its holders {first} and {second} were both lost with the call, which may end their processes"
        ))
    }
}
