//! An ask whose caller also gets the place of the answer among the actor's events.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout_at};
use umbel_actors::__private::{FAR_OFF, after};
use umbel_actors::live::Position;

use super::{Client, Draft, PAUSES};
use crate::DurableError::{self, Unavailable};
use crate::feeds::End;
use crate::requests::request::margin;

const NEVER_QUIET: &str = "the holder reports no position, and the actor has not been without new events: \
                           upgrade that node, or check its database";

impl Client {
    /// Returns the answer of a method that only reads, as JSON, and its position.
    ///
    /// If the holder reports none, an answer counts only if the actor has the same last event before and after it.
    pub(crate) async fn ask_with_position(
        &self,
        key: &str,
        message: Result<Arc<str>, String>,
        within: Duration,
    ) -> Result<(Arc<str>, Position), DurableError> {
        let until = after(within.min(FAR_OFF));
        let (mut before, mut tries) = (None::<End>, 0);
        loop {
            let reported = OnceLock::new();
            let draft = Draft {
                key,
                id: None,
                message: message.clone(),
                is_tell: false,
                is_pure_read: true,
                position: Some(&reported),
            };
            let answer = self.call(draft, until - Instant::now()).await?;
            if let Some(position) = reported.into_inner() {
                return Ok((answer, position));
            }
            if let Some(before) = &before
                && self.end(key, until).await?.last == before.last
            {
                return Ok((answer, before.position.clone()));
            }
            tries += 1;
            let pause = PAUSES.ceiling(tries);
            if Instant::now() + pause + 2 * margin(within) >= until {
                return Err(Unavailable(NEVER_QUIET.into()));
            }
            sleep(pause).await;
            before = Some(self.end(key, until).await?);
        }
    }

    async fn end(&self, key: &str, until: Instant) -> Result<End, DurableError> {
        match timeout_at(until, self.shared.feeds.end(self.kind, key)).await {
            Ok(end) => end.map_err(|why| Unavailable(format!("cannot read the position: {why}"))),
            Err(_) => Err(Unavailable("the database has not shown the position in time".into())),
        }
    }
}
