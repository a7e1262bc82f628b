//! The requests of a node to the leader.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep, timeout_at};

use crate::clean_up::on_drop;
use crate::grants::{Command, Refusal};
use crate::table::encoding::encode_command;
use crate::table::links::Links;
use crate::table::packet::{Answer, Packet, Path, Request};
use crate::table::seeker::ROUND;

/// Time after which an answer counts as lost. The leader gives up earlier.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Maximum number of unanswered requests for the application's calls, and of those for reports of owned actors.
/// Further ones wait on this node, so that a renewal is behind no more at the leader.
pub(crate) const UNANSWERED_MAX: usize = 256;

/// The requests that wait for an answer.
pub(crate) struct Requests<A = Answer> {
    next: AtomicU64,
    waiting: Mutex<BTreeMap<u64, oneshot::Sender<A>>>,
    /// Notified while a request is overdue.
    pub(crate) doubts: Notify,
}

impl<A> Requests<A> {
    /// Creates the list. `first` is random, so that no answer to an earlier process fits.
    pub(crate) fn new(first: u64) -> Self {
        Self { next: AtomicU64::new(first), waiting: Mutex::default(), doubts: Notify::new() }
    }

    /// Returns the id for a new request.
    pub(crate) fn next_id(&self) -> u64 {
        self.next.fetch_add(1, Ordering::Relaxed)
    }

    /// Raises a doubt after each round, until an answer counts as lost.
    async fn time_out(&self) {
        let since = Instant::now();
        while since.elapsed() < ANSWER_TIMEOUT {
            sleep(ROUND).await;
            self.doubts.notify_one();
        }
    }

    /// Sends a request under a new id, and waits for its answer. Returns `None` if `send` returns `false`.
    /// The caller limits the time.
    pub(crate) async fn call(&self, send: impl FnOnce(u64) -> bool) -> Option<A> {
        let id = self.next_id();
        let (caller, answer) = oneshot::channel();
        self.waiting.lock().insert(id, caller);
        let _waiting = on_drop(|| drop(self.waiting.lock().remove(&id)));
        if send(id) { answer.await.ok() } else { None }
    }

    pub(crate) fn complete(&self, id: u64, answer: A) {
        if let Some(caller) = self.waiting.lock().remove(&id) {
            let _ = caller.send(answer);
        }
    }
}

impl Links {
    /// Sends one request to the current leader. A change of the path does not end the wait.
    pub(crate) fn ask(
        &self,
        request: Request,
    ) -> Pin<Box<dyn Future<Output = Answer> + Send + Sync + '_>> {
        Box::pin(async move {
            let mut leaders = self.leader.subscribe();
            let Some((leader, leader_epoch)) = leaders.borrow_and_update().clone() else {
                return Answer::NotExecuted;
            };
            tokio::select! {
                biased;
                answer = self.ask_leader(&leader, leader_epoch.group, request) => answer,
                _ = leaders.wait_for(|it| it.as_ref().is_none_or(|it| it.1 != leader_epoch)) => Answer::Unknown,
            }
        })
    }

    /// Sends one request to the leader of any group.
    pub(crate) async fn ask_leader(&self, leader: &Path, group: u64, request: Request) -> Answer {
        let send = |id| self.send(leader, Packet::Request { group, id, request }).is_ok();
        tokio::select! {
            biased;
            answer = self.requests.call(send) => answer.unwrap_or(Answer::NotExecuted),
            () = self.requests.time_out() => Answer::Unknown,
        }
    }

    /// Repeats a request until a leader decides it. Returns the index. The caller limits the time.
    pub(crate) async fn retry(&self, request: impl Fn() -> Request) -> Result<u64, Refusal> {
        let mut patience = ROUND;
        loop {
            let mut leaders = self.leader.subscribe();
            let _ = leaders.wait_for(Option::is_some).await;
            // A relay that is no longer needed still answers in time, and a dead path does not.
            let path_is_left = async move {
                let _ = leaders.changed().await;
                sleep(patience).await;
            };
            let answer = tokio::select! {
                biased;
                answer = self.ask(request()) => answer,
                () = path_is_left => {
                    // The path to a slow leader changes again and again, and each repetition slows it further.
                    patience = ANSWER_TIMEOUT.min(4 * patience);
                    continue;
                }
            };
            match answer {
                Answer::Done(index) => return Ok(index),
                Answer::Refused(why) => return Err(why),
                Answer::NotExecuted | Answer::Unknown => sleep(RETRY_INTERVAL).await,
            }
        }
    }

    /// Repeats a command until a leader decides it.
    pub(crate) async fn decide(&self, command: Command) -> Result<u64, Refusal> {
        self.retry(|| Request::Propose(encode_command(&command))).await
    }

    /// Repeats the report of an owned actor until a leader decides it.
    pub(crate) async fn report(&self, command: Command) -> Result<u64, Refusal> {
        let _permit = self.reports.acquire().await;
        self.decide(command).await
    }

    /// Proposes a command that must not be executed twice. Begins no attempt after `until`.
    pub(crate) async fn decide_once(&self, command: Command, until: Instant) -> Answer {
        let Ok(_permit) = timeout_at(until, self.calls.acquire()).await else {
            return Answer::NotExecuted;
        };
        loop {
            match self.ask(Request::Propose(encode_command(&command))).await {
                Answer::NotExecuted if Instant::now() < until => sleep(RETRY_INTERVAL).await,
                answer => return answer,
            }
        }
    }
}

#[cfg(test)]
mod tests;
