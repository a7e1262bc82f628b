//! The running turns of a kind, for which its shards wait, and the requests that reach it meanwhile.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};
use umbel_actors::AskError;
use umbel_actors::codec::{self, Limits};
use umbel_durable::__private::{Caller, Inbox, Outcome, Request};
use umbel_durable::DurableError;
use umbel_ownership::__private::{Jobs, MovingHolder};

pub(crate) struct Turns(pub(crate) Arc<Inbox>);

impl Jobs for Turns {
    fn drain(&self) -> BoxFuture<'static, ()> {
        Box::pin(self.0.drain())
    }

    fn release(&self, shard: u16, until: Instant) -> BoxFuture<'_, bool> {
        Box::pin(self.0.release(shard as u8, until))
    }

    fn answer(&self, request: &[u8], within: Duration) -> BoxFuture<'static, Option<Vec<u8>>> {
        let (caller, outcome) = oneshot::channel();
        match codec::decode(request, Limits::default()) {
            Ok(request) => self.0.submit(request, within, Caller::Local(caller)),
            Err(why) => {
                _ = caller.send(Outcome::Failed(DurableError::Undecodable(why.to_string())))
            }
        }
        Box::pin(async move {
            let outcome = timeout(within, outcome).await.ok()?.ok()?;
            let mut bytes = Vec::new();
            codec::encode(&outcome, &mut bytes, usize::MAX).ok()?;
            Some(bytes)
        })
    }
}

/// Sends a request to a shard that moves.
pub(crate) async fn ask(
    holder: MovingHolder,
    request: &Request,
    within: Duration,
) -> Result<Outcome, AskError> {
    let mut bytes = Vec::new();
    codec::encode(request, &mut bytes, usize::MAX)
        .map_err(|why| AskError::Unencodable(why.to_string()))?;
    codec::decode(&holder.ask(bytes, within).await?, Limits::default())
        .map_err(|why| AskError::Undecodable(why.to_string()))
}
