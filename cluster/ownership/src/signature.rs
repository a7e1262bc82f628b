//! The check that all nodes declare a name with the same types.

mod shape;

use std::time::Duration;

use futures_util::future::BoxFuture;
use serde::de::DeserializeOwned;
use tokio::time::timeout;
use umbel_actors::Message;
use umbel_grants::__private::Offer;
use umbel_grants::{Command, CommandV2, Kind, Refusal, SessionId, Signature};

use crate::error::{NotOffered, OwnershipError};
use crate::format;
use crate::holding::shared::{Shared, State};
use crate::table::replicated::AnyCommand;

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
                let format = self.format();
                let offered = self.offer_in(format, session, kind, own).await;
                let is_repeated = match &offered {
                    // If the session goes on, the cause is a raise, or a rival that the next attempt finds.
                    Err(NotOffered::Refused(Refusal::Outdated)) => {
                        self.refresh().await?;
                        self.state.lock().session() == Some(session)
                    }
                    // Labels take the room of kinds.
                    Err(NotOffered::Refused(Refusal::Full)) if format == 1 => {
                        self.refresh().await?;
                        format::raise_if_new(self).await
                    }
                    _ => false,
                };
                if !is_repeated {
                    return offered;
                }
            }
        })
    }

    /// Makes one attempt, with the commands of a format.
    async fn offer_in(
        &self,
        format: u8,
        session: SessionId,
        kind: &Kind,
        own: &Offer,
    ) -> Result<u64, NotOffered> {
        // This also keeps the node from publishing a wrong label, which cannot be withdrawn.
        self.agree(kind, &own.signature).await?;
        let stored = Signature::from(own.clone());
        let offer = if format == 1 {
            let labelling = self.state.lock().table.labelling(session, kind, &stored);
            if let Some(labelling) = labelling {
                self.catch_up(self.links.decide(labelling).await?).await;
                self.agree(kind, &own.signature).await?;
            }
            AnyCommand::V1(Command::Offer { session, kind: kind.clone() })
        } else {
            AnyCommand::V2(CommandV2::Declare(session, kind.clone(), stored))
        };
        if let Some(database) = self.database(kind) {
            database.check(self, session, kind).await?;
        }
        Ok(self.links.decide(offer).await?)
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
