//! Access to an event source while a task waits for its next event.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker, ready};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::task::coop::unconstrained;
use umbel_actors::TraceContext;

use super::{EventSource, Occurrence};

/// An event source whose wait can be interrupted. The default has no source, and no events.
#[derive(Default)]
pub(super) struct Reader {
    /// `None` while `wait` owns the source.
    source: Option<Box<dyn EventSource>>,
    wait: Option<(Wait, Waker)>,
    is_interrupted: Arc<AtomicBool>,
}

/// Returns the source with the result of its `next`, or with `None` after an interruption.
type Wait = BoxFuture<'static, (Box<dyn EventSource>, Option<Occurrence>)>;

/// An event with the trace of its publisher.
#[derive(Clone)]
pub(crate) struct Traced {
    pub(crate) event: Occurrence,
    pub(crate) trace: Option<TraceContext>,
}

impl Reader {
    pub(super) fn new(source: Box<dyn EventSource>) -> Self {
        Self { source: Some(source), ..Self::default() }
    }

    pub(super) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Traced>> {
        // The wait is taken out, so that it is not polled again after a panic of the source.
        let mut wait = match (self.wait.take(), self.source.take()) {
            (Some((wait, _)), _) => wait,
            (None, Some(source)) => self.begin_wait(source),
            (None, None) => return Poll::Ready(None),
        };
        let polled = wait.poll_unpin(cx);
        if polled.is_pending() {
            self.wait = Some((wait, cx.waker().clone()));
        }
        let (source, event) = ready!(polled);
        let source = self.source.insert(source);
        Poll::Ready(event.map(|event| Traced { event, trace: source.take_trace() }))
    }

    pub(super) fn try_next(&mut self) -> Option<Traced> {
        let source = self.source()?;
        let event = unconstrained(source.next()).now_or_never()??;
        Some(Traced { event, trace: source.take_trace() })
    }

    /// Returns the source. A task that waits for it is woken, and begins its wait again.
    pub(super) fn source(&mut self) -> Option<&mut Box<dyn EventSource>> {
        if let Some((wait, waker)) = self.wait.take() {
            self.is_interrupted.store(true, Ordering::Relaxed);
            self.source = wait.now_or_never().map(|(source, _)| source);
            self.is_interrupted.store(false, Ordering::Relaxed);
            waker.wake();
        }
        self.source.as_mut()
    }

    fn begin_wait(&self, mut source: Box<dyn EventSource>) -> Wait {
        let is_interrupted = self.is_interrupted.clone();
        Box::pin(async move {
            let mut next = source.next();
            let event = poll_fn(move |cx| {
                if is_interrupted.load(Ordering::Relaxed) {
                    Poll::Ready(None)
                } else {
                    next.poll_unpin(cx)
                }
            })
            .await;
            (source, event)
        })
    }
}
