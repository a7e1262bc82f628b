//! The engine's calls, as the store takes them.

use std::time::Duration;

use crate::engine::{Call, RESERVED_WAIT_MAX, Reply};
use crate::shared::Shared;
use crate::store::StoreError;

pub(super) async fn perform(
    shared: &Shared,
    kind: &'static str,
    call: Call,
) -> Result<Reply, StoreError> {
    let store = &shared.store;
    let missing = || StoreError::Unavailable("its migration has not finished".into());
    let queues = || store.queues().ok_or_else(missing);
    match call {
        Call::Claim { shards, stamp } => {
            store.claim(kind, &shards, stamp).await.map(Reply::Claimed)
        }
        Call::Read(read, share) => match store.queues() {
            Some(queues) => queues.read_queues(&read, share).await.map(Reply::Heads),
            None if share.in_order => Err(missing()),
            None => store.read(&read).await.map(Reply::Read),
        },
        Call::Commit(commit) => store.commit(&commit).await.map(|_| Reply::Done),
        Call::Mark(errors) => match store.queues() {
            Some(queues) => queues.set_errors(kind, &errors).await.map(|()| Reply::Done),
            None => Ok(Reply::Done),
        },
        Call::Erase(step) => queues()?.erase(&step).await.map(Reply::Erased),
        Call::Reserve { starts, interval } => {
            // A new rate does not wait for the time that an old one has reserved.
            let name = format!("{kind}/{}", micros(interval));
            let (now, span) = (micros(shared.system.clock().now()), micros(interval * starts));
            let wait = queues()?.reserve(&name, now, span, micros(RESERVED_WAIT_MAX)).await?;
            Ok(Reply::Reserved(Duration::from_micros(wait.max(0).unsigned_abs())))
        }
    }
}

/// Publishes a kind's `keep_answers` for the callers that store their tells themselves.
pub(super) async fn publish(shared: &Shared, kind: &'static str, keep_answers: i64) {
    shared.keep_answers.lock().insert(kind, keep_answers);
    loop {
        if let Some(queues) = shared.store.queues()
            && queues.set_keep_answers(kind, keep_answers).await.is_ok()
        {
            return;
        }
        tokio::time::sleep(Duration::from_secs(5)).await;
    }
}

fn micros(time: Duration) -> i64 {
    i64::try_from(time.as_micros()).unwrap_or(i64::MAX)
}
