//! The search for records that the store of a shared trail has lost, and the report of them.

use std::future::pending;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::Trail;
use crate::trail::segment::Segments;
use crate::trail::shared::{Comparison, Loss, compare};
use crate::trail::{Entry, TrailError};

const COMPARE_EVERY: Duration = Duration::from_secs(30);

/// Time for the answer of the store. The stop of agents waits for it, and has 5 s.
const COMPARE_WITHIN: Duration = Duration::from_secs(2);

impl Trail {
    /// Compares a shared trail from time to time, because an idle node has no write that does so.
    pub(super) async fn keep_comparing(&self) {
        if !self.is_shared() {
            return pending().await;
        }
        loop {
            sleep(COMPARE_EVERY).await;
            if let Err(why) = self.compare().await {
                tracing::warn!(target: "umbel::trail", %why, "the trail was not checked for lost records");
            }
        }
    }

    /// Looks for the last checkpoint of a shared trail in its store, and then takes the end there as the last one.
    pub(super) async fn compare(&self) -> Result<(), TrailError> {
        let Segments::Shared(segments) = self.reader().segments else { return Ok(()) };
        let own = self.status().durable;
        let silent = |_| TrailError::Unavailable("its database does not answer".into());
        match timeout(COMPARE_WITHIN, compare(&segments, &own)).await.map_err(silent)?? {
            Comparison::Whole(end) => self.0.status.send_modify(|status| {
                if status.durable == own {
                    status.durable = end;
                }
            }),
            Comparison::Lost { why, .. } => {
                self.report(Loss { checkpoint: own, why });
                self.sync().await?;
            }
        }
        Ok(())
    }

    /// Reports a loss once. The place of its record keeps the evidence for later nodes.
    pub(super) fn report(&self, loss: Loss) {
        let why = loss.why.clone();
        {
            let mut last = self.0.loss.lock();
            if last.as_ref().is_some_and(|it| it.checkpoint == loss.checkpoint) {
                return;
            }
            *last = Some(loss);
        }
        tracing::error!(target: "umbel::trail", %why, "the audit trail in the database has lost records");
        // If the queue is full, its first record takes that place.
        let _ = self.append(Entry { reason: why.to_string(), ..Entry::new("loss", "", "found") });
        self.0.status.send_modify(|status| status.anchor_error = Some(why));
    }

    /// Returns the last loss that this node has found.
    pub(super) fn loss(&self) -> Option<TrailError> {
        self.0.loss.lock().as_ref().map(|it| it.why.clone())
    }
}
