//! The requests of a node to the leader.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};
use umbel_grants::{Command, Refusal};

use crate::clean_up::on_drop;
use crate::links::Links;
use crate::packet::{Answer, Packet, Request};
use crate::quorum::format::encode;

/// Time after which an answer counts as lost. The leader gives up earlier.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The requests that wait for an answer.
pub(crate) struct Requests {
    next: AtomicU64,
    waiting: Mutex<BTreeMap<u64, oneshot::Sender<Answer>>>,
}

impl Requests {
    /// Creates the list. `first` is random, so that no answer to an earlier process fits.
    pub(crate) fn new(first: u64) -> Self {
        Self { next: AtomicU64::new(first), waiting: Mutex::default() }
    }

    pub(crate) fn complete(&self, id: u64, answer: Answer) {
        if let Some(caller) = self.waiting.lock().remove(&id) {
            let _ = caller.send(answer);
        }
    }
}

impl Links {
    /// Sends one request to the current leader.
    pub(crate) async fn ask(&self, request: Request) -> Answer {
        let mut leaders = self.leader.subscribe();
        let Some((leader, reign)) = leaders.borrow_and_update().clone() else {
            return Answer::NotExecuted;
        };
        let id = self.requests.next.fetch_add(1, Ordering::Relaxed);
        let (caller, answer) = oneshot::channel();
        self.requests.waiting.lock().insert(id, caller);
        let _waiting = on_drop(|| drop(self.requests.waiting.lock().remove(&id)));
        if self.send(&leader, Packet::Request { group: reign.group, id, request }).is_err() {
            return Answer::NotExecuted;
        }
        tokio::select! {
            biased;
            Ok(answer) = answer => answer,
            _ = leaders.changed() => Answer::Unknown,
            () = sleep(ANSWER_TIMEOUT) => Answer::Unknown,
        }
    }

    /// Repeats a request until a leader decides it. Returns the index. The caller limits the time.
    pub(crate) async fn insist(&self, request: impl Fn() -> Request) -> Result<u64, Refusal> {
        loop {
            let _ = self.leader.subscribe().wait_for(Option::is_some).await;
            match self.ask(request()).await {
                Answer::Done(index) => return Ok(index),
                Answer::Refused(why) => return Err(why),
                Answer::NotExecuted | Answer::Unknown => sleep(RETRY_INTERVAL).await,
            }
        }
    }

    /// Repeats a command until a leader decides it.
    pub(crate) async fn decide(&self, command: Command) -> Result<u64, Refusal> {
        self.insist(|| Request::Propose(encode(&command))).await
    }

    /// Proposes a command that must not be executed twice. Begins no attempt after `until`.
    pub(crate) async fn decide_once(&self, command: Command, until: Instant) -> Answer {
        loop {
            match self.ask(Request::Propose(encode(&command))).await {
                Answer::NotExecuted if Instant::now() < until => sleep(RETRY_INTERVAL).await,
                answer => return answer,
            }
        }
    }
}
