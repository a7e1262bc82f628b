//! Publications of other nodes that wait for their delivery.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::oneshot;
use umbel_supervision::__private::contained;

use super::fanout::{Fanout, Mode, Post, STEP_SUBSCRIBERS_MAX, requeue};
use super::{Shared, Topic};
use crate::lifecycle::current::published_trace;
use crate::mailbox::envelope::Charge;

/// Maximum number of posts that a subscriber gets in a row.
const BATCH_MAX: usize = 16;

/// The waiting posts of a topic, or `None` if no future delivers any. They hold credit, which bounds them.
pub(super) type Backlog<T> = Option<VecDeque<Batch<T>>>;

pub(super) struct Batch<T> {
    posts: Vec<Post<T>>,
    fanout: Fanout<T>,
    /// Maximum wait for full subscribers.
    deadline: Duration,
    /// Dropped when the batch is delivered.
    watchers: Vec<oneshot::Sender<()>>,
}

/// The delivery of a backlog. If it is dropped early, the subscribers count the waiting posts as lost.
struct Drain<T: Clone + Send + 'static> {
    topic: Arc<Shared<T>>,
    current: Option<Batch<T>>,
    is_finished: bool,
}

impl<T: Clone + Send + 'static> Topic<T> {
    /// Publishes a message that came over a link: at once if that is brief, and otherwise from the
    /// backlog. If a backlog begins, returns the future that delivers it. `deadline` limits the
    /// wait for a full subscriber. For cluster crates.
    #[doc(hidden)]
    #[must_use]
    pub fn receive(
        &self,
        message: T,
        charge: Charge,
        deadline: Duration,
    ) -> Option<BoxFuture<'static, ()>> {
        let post =
            Post { charge: Some(Arc::new(charge)), trace: published_trace(), ..self.post(message) };
        let mut fanout = Fanout::new();
        if self.subscribers() <= STEP_SUBSCRIBERS_MAX && self.shared.backlog.lock().is_none() {
            fanout.step(&self.shared, std::slice::from_ref(&post), Mode::Patient);
            if fanout.is_complete() {
                contained::discard(post);
                return None;
            }
        }
        let mut backlog = self.shared.backlog.lock();
        let begins = backlog.is_none();
        let batches = backlog.get_or_insert_default();
        match batches.back_mut().filter(|last| !last.fanout.has_begun && !fanout.has_begun) {
            Some(last) if last.posts.len() < BATCH_MAX => {
                last.posts.push(post);
                last.deadline = last.deadline.min(deadline);
            }
            _ => batches.push_back(Batch {
                posts: vec![post],
                fanout,
                deadline,
                watchers: Vec::new(),
            }),
        }
        begins.then(|| {
            Box::pin(Drain { topic: self.shared.clone(), current: None, is_finished: false }.run())
                as _
        })
    }

    /// Returns a receiver that closes when the current backlog is delivered. For cluster crates.
    #[doc(hidden)]
    pub fn after_backlog(&self) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        if let Some(batches) = &mut *self.shared.backlog.lock() {
            match batches.back_mut() {
                Some(last) => last.watchers.push(sender),
                None => batches.push_back(Batch {
                    posts: Vec::new(),
                    fanout: Fanout::new(),
                    deadline: Duration::MAX,
                    watchers: vec![sender],
                }),
            }
        }
        receiver
    }
}

impl<T: Clone + Send + 'static> Drain<T> {
    async fn run(mut self) {
        self.advance();
        while let Some(Batch { posts, fanout, deadline, .. }) = &mut self.current {
            fanout.run(&self.topic, posts, *deadline).await;
            self.advance();
            if !self.is_finished {
                requeue().await;
            }
        }
    }

    fn advance(&mut self) {
        self.current.take().into_iter().flat_map(|it| it.posts).for_each(contained::discard);
        let mut backlog = self.topic.backlog.lock();
        backlog.take_if(|batches| batches.is_empty());
        self.current = backlog.as_mut().and_then(VecDeque::pop_front);
        self.is_finished = self.current.is_none();
    }
}

impl<T: Clone + Send + 'static> Drop for Drain<T> {
    fn drop(&mut self) {
        if self.is_finished {
            return;
        }
        let waiting = self.topic.backlog.lock().take().unwrap_or_default();
        let mut lost = 0;
        for Batch { posts, mut fanout, .. } in self.current.take().into_iter().chain(waiting) {
            if fanout.has_begun {
                fanout.step(&self.topic, &posts, Mode::Whole);
            } else {
                lost += posts.len() as u64;
            }
            posts.into_iter().for_each(contained::discard);
        }
        let state = self.topic.state.lock();
        for receiver in state.subscribers.entries.iter().filter_map(|it| it.receiver.as_ref()) {
            receiver.lost().add(lost);
        }
    }
}
