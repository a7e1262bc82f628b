//! Questions and answers between the observers of linked nodes.
//!
//! They travel on the control lane, so a full data lane does not hide its own cause. A packet is a
//! tag, the number of the question in eight bytes, and JSON.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use crate::observe::observer::Observer;
use crate::observe::schema::{ANSWER_BYTES_MAX, Data, Request};
use crate::protocol::NodeId;

const QUESTION: u8 = 1;
const PART: u8 = 2;
const LAST_PART: u8 = 3;

const PART_BYTES_MAX: usize = 31 << 10;

/// Number of questions that wait, and also of those that are being answered.
const QUESTIONS_MAX: usize = 32;

type Question = (NodeId, u64, Vec<u8>);

pub(crate) struct Exchange {
    questions: mpsc::Sender<Question>,
    next: AtomicU64,
    awaited: Mutex<BTreeMap<u64, Awaited>>,
}

struct Awaited {
    from: NodeId,
    text: Vec<u8>,
    done: oneshot::Sender<Vec<u8>>,
}

/// Forgets a question when its caller stops waiting.
struct Asking<'a>(&'a Exchange, u64);

impl Drop for Asking<'_> {
    fn drop(&mut self) {
        self.0.awaited.lock().remove(&self.1);
    }
}

fn packet(tag: u8, number: u64, body: &[u8]) -> Vec<u8> {
    [&[tag][..], &number.to_le_bytes(), body].concat()
}

fn split(packet: &[u8]) -> Option<(u8, u64, &[u8])> {
    let (tag, rest) = packet.split_first()?;
    let (number, body) = rest.split_first_chunk()?;
    (body.len() <= PART_BYTES_MAX).then_some((*tag, u64::from_le_bytes(*number), body))
}

fn refusal(number: u64, why: &str) -> Vec<u8> {
    packet(LAST_PART, number, Data::refusal(why).pack().as_bytes())
}

impl Exchange {
    pub(crate) fn new() -> (Self, mpsc::Receiver<Question>) {
        let (questions, receiver) = mpsc::channel(QUESTIONS_MAX);
        (Self { questions, next: AtomicU64::new(0), awaited: Mutex::default() }, receiver)
    }

    pub(crate) fn link_ended(&self, peer: &NodeId) {
        self.awaited.lock().retain(|_, awaited| awaited.from != *peer);
    }
}

impl Observer {
    /// Returns the answer of a node without an observer, if the packet needs one.
    #[must_use]
    pub(crate) fn refusal(packet: &[u8]) -> Option<Vec<u8>> {
        let (tag, number, _) = split(packet)?;
        (tag == QUESTION).then(|| refusal(number, "its observer is switched off"))
    }

    /// Receives a packet of another observer. Never blocks.
    pub(crate) fn heard(&self, from: &NodeId, packet: &[u8]) {
        let Some((tag, number, body)) = split(packet) else { return };
        if tag == QUESTION
            && self.exchange.questions.try_send((from.clone(), number, body.to_vec())).is_err()
        {
            let _ = self.node.send(from, refusal(number, "too many questions at once"));
        }
        let mut all = self.exchange.awaited.lock();
        if let (PART | LAST_PART, Some(awaited)) = (tag, all.get_mut(&number))
            && awaited.from == *from
        {
            awaited.text.extend_from_slice(body);
            if (tag == LAST_PART || awaited.text.len() > ANSWER_BYTES_MAX)
                && let Some(awaited) = all.remove(&number)
            {
                let _ = awaited.done.send(awaited.text);
            }
        }
    }

    /// Returns a peer's part of an answer, or a refusal with the reason why there is none.
    pub(crate) async fn ask_peer(
        &self,
        peer: &NodeId,
        request: &Request,
        within: Duration,
    ) -> Data {
        let number = self.exchange.next.fetch_add(1, Ordering::Relaxed);
        let ((done, answer), _asking) = (oneshot::channel(), Asking(&self.exchange, number));
        self.exchange
            .awaited
            .lock()
            .insert(number, Awaited { from: peer.clone(), text: Vec::new(), done });
        let mut request = request.clone();
        request.after.retain(|node, _| node == peer.name.as_str());
        if let Err(why) =
            self.node.send(peer, packet(QUESTION, number, request.to_line().as_bytes()))
        {
            return Data::refusal(why);
        }
        match tokio::time::timeout(within, answer).await {
            Ok(Ok(text)) => Data::unpack(peer.name.as_str(), &text),
            Ok(Err(_)) => Data::refusal("its link ended before it answered"),
            Err(_) => {
                let why = format!("no answer within {} s", within.as_secs());
                Data { has_timed_out: true, ..Data::refusal(why) }
            }
        }
    }

    pub(crate) async fn answer_peers(self: &Arc<Self>, mut questions: mpsc::Receiver<Question>) {
        let mut answering = JoinSet::new();
        while let Some((from, number, line)) = questions.recv().await {
            while answering.try_join_next().is_some() {}
            if answering.len() == QUESTIONS_MAX {
                answering.join_next().await;
            }
            let observer = self.clone();
            answering.spawn(self.task(Box::pin(async move {
                let text = match Request::parse(&line) {
                    Ok(request) => observer.local(&request).await.pack(),
                    Err(_) => Data::refusal("older version").pack(),
                };
                let mut parts = text.as_bytes().chunks(PART_BYTES_MAX).peekable();
                while let Some(part) = parts.next() {
                    let tag = if parts.peek().is_some() { PART } else { LAST_PART };
                    if observer.node.send(&from, packet(tag, number, part)).is_err() {
                        break;
                    }
                }
            })));
        }
    }
}
