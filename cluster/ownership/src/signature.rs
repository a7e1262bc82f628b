//! The check that all nodes declare a name with the same types.

mod shape;

use std::time::Duration;

use futures_util::future::BoxFuture;
use serde::de::DeserializeOwned;
use tokio::time::timeout;
use umbel_actors::Message;

use crate::error::{NotOffered, OwnershipError};
use crate::grants::{Command, Kind, Offer, Refusal, SessionId, Signature};
use crate::holding::shared::{Shared, State};

/// Time beyond a lease within which the session of a dead node expires, also after an election.
const EXPIRY: Duration = Duration::from_secs(3);

/// Returns the signature of a kind with the messages `M`. `K` is its key, or its arguments.
pub(crate) fn of<K: DeserializeOwned, M: Message>() -> Signature {
    Signature { message: M::NAME.to_owned(), fingerprint: M::FINGERPRINT, shape: shape::of::<K>() }
}

impl Shared {
    /// Offers a kind in a session, unless another node has it with other types or another database.
    /// Returns the index of the offer.
    pub(crate) fn offer<'a>(
        &'a self,
        session: SessionId,
        kind: &'a Kind,
        own: &'a Signature,
    ) -> BoxFuture<'a, Result<u64, NotOffered>> {
        Box::pin(async move {
            let is_revocable = self.database(kind).is_some_and(|it| it.marks.is_revocable());
            let own = &Offer { signature: own.clone(), is_revocable };
            loop {
                let declared = self.declare(session, kind, own).await;
                if !matches!(declared, Err(NotOffered::Refused(Refusal::Outdated))) {
                    return declared;
                }
                // If the session goes on, the cause is a rival, which the next attempt finds.
                self.refresh().await?;
                if self.state.lock().session() != Some(session) {
                    return declared;
                }
            }
        })
    }

    /// Makes one attempt.
    async fn declare(
        &self,
        session: SessionId,
        kind: &Kind,
        own: &Offer,
    ) -> Result<u64, NotOffered> {
        self.agree(kind, &own.signature).await?;
        if let Some(database) = self.database(kind) {
            database.check(self, session, kind).await?;
        }
        let (kind, signature) = (kind.clone(), Signature::from(own.clone()));
        Ok(self.links.decide(Command::Declare { session, kind, signature }).await?)
    }

    /// Checks that no node declares a kind with other types. A node that is not linked may have been
    /// killed for a deployment, so this waits for the end of its session.
    pub(crate) async fn agree(&self, kind: &Kind, own: &Signature) -> Result<(), OwnershipError> {
        let rivals = |state: &State| {
            let named = |(id, theirs)| (state.table.sessions()[&id].enrolment.node.clone(), theirs);
            state.table.rivals(kind, own).into_iter().map(named).collect::<Vec<_>>()
        };
        let verdict = self.until(|state| {
            let rivals = rivals(state);
            if rivals.is_empty() {
                return Some(None);
            }
            let (linked, me) = (self.node.linked(), self.node.id());
            rivals.into_iter().find(|(node, _)| linked.contains(node) || *node == me).map(Some)
        });
        let rival = timeout(self.lease + EXPIRY, verdict).await;
        let Some((node, theirs)) = rival.unwrap_or_else(|_| rivals(&self.state.lock()).pop())
        else {
            return Ok(());
        };
        Err(OwnershipError::Mismatch {
            name: kind.name().to_string(),
            node: node.name.to_string(),
            theirs: theirs.to_string(),
            own: own.to_string(),
        })
    }
}
