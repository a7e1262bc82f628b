//! The engine's calls, as the store takes them.

use std::future::{pending, poll_fn};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use crate::engine::{Call, RESERVED_WAIT_MAX, Reply};
use crate::node::shared::Shared;
use crate::store::{Commit, StoreError, Stored};

/// Time after which a call of the store counts as unanswered. A store should give up earlier by itself.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The length from which a commit has a task of its own, so that the worker does not wait for its encoding.
const LARGE_BYTES: usize = 64 << 10;

/// The few calls in progress, with their ids.
#[derive(Default)]
pub(super) struct Calls(Vec<(u64, Stored<'static, Reply>)>);

impl Calls {
    pub(super) fn start(
        &mut self,
        shared: Arc<Shared>,
        kind: &'static str,
        id: u64,
        call: Call,
        is_poll: bool,
    ) {
        let is_large = matches!(&call, Call::Commit(commit) if bytes(commit) >= LARGE_BYTES);
        let call: Stored<'static, Reply> =
            Box::pin(async move { in_time(perform(&shared, kind, call, is_poll)).await });
        self.0.push((id, if is_large { Box::pin(on_task(call)) } else { call }));
    }

    /// Waits for the next result, or for ever if there is no call.
    pub(super) fn next(&mut self) -> impl Future<Output = (u64, Result<Reply, StoreError>)> {
        poll_fn(|cx| {
            for at in 0..self.0.len() {
                if let Poll::Ready(result) = self.0[at].1.as_mut().poll(cx) {
                    return Poll::Ready((self.0.remove(at).0, result));
                }
            }
            Poll::Pending
        })
    }
}

pub(super) async fn in_time<T>(
    call: impl Future<Output = Result<T, StoreError>>,
) -> Result<T, StoreError> {
    let late = |_| Err(StoreError::Unknown(format!("no answer within {CALL_TIMEOUT:?}")));
    timeout(CALL_TIMEOUT, call).await.unwrap_or_else(late)
}

/// Makes a call on a task of its own. A panic of the store still restarts the worker.
async fn on_task(call: Stored<'static, Reply>) -> Result<Reply, StoreError> {
    match AbortOnDropHandle::new(tokio::spawn(call)).await {
        Ok(result) => result,
        Err(why) if why.is_panic() => std::panic::resume_unwind(why.into_panic()),
        // The runtime stops.
        Err(_) => pending().await,
    }
}

fn bytes(commit: &Commit) -> usize {
    let states = commit.states.iter().map(|(_, state)| &state.json);
    let mail = commit.mail.iter().map(|it| &it.mail.message);
    let answers = commit.receipts.iter().map(|it| &it.receipt.answer);
    let events = commit.events.iter().map(|it| &it.json);
    states.chain(mail).chain(answers).chain(events).map(|it| it.len()).sum()
}

async fn perform(
    shared: &Shared,
    kind: &'static str,
    call: Call,
    is_poll: bool,
) -> Result<Reply, StoreError> {
    let store = &shared.store;
    match call {
        Call::Claim { shards, stamp } => {
            store.claim(kind, &shards, stamp).await.map(Reply::Claimed)
        }
        Call::Read(read, share) if is_poll => store.poll(&read, share).await.map(Reply::Heads),
        Call::Read(read, share) => store.read_queues(&read, share).await.map(Reply::Heads),
        Call::Commit(commit) => store.commit(&commit).await.map(|_| Reply::Done),
        Call::Mark(counts) => store.set_crashes(kind, &counts).await.map(|()| Reply::Done),
        Call::Erase(step) => store.erase(&step).await.map(Reply::Erased),
        Call::Reserve { starts, interval } => {
            // A new rate does not wait for the time that an old one has reserved.
            let name = format!("{kind}/{}", micros(interval));
            let (now, span) = (micros(shared.system.clock().now()), micros(interval * starts));
            let wait = store.reserve(&name, now, span, micros(RESERVED_WAIT_MAX)).await?;
            Ok(Reply::Reserved(Duration::from_micros(wait.max(0).unsigned_abs())))
        }
    }
}

/// Publishes a kind's `keep_answers` for the callers that store their tells themselves.
pub(super) async fn publish(shared: &Shared, kind: &'static str, keep_answers: i64) {
    shared.keep_answers.lock().insert(kind, keep_answers);
    while shared.store.set_keep_answers(kind, keep_answers).await.is_err() {
        tokio::time::sleep(Duration::from_secs(5)).await;
    }
}

fn micros(time: Duration) -> i64 {
    i64::try_from(time.as_micros()).unwrap_or(i64::MAX)
}
