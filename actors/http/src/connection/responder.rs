//! The handlers of one connection's requests.
//!
//! hyper drops a request's future when its client leaves. A request that may write then goes on in a task of its own,
//! and keeps its part of the limits.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use axum::extract::{ConnectInfo, FromRequestParts};
use axum::http::request::Parts;
use axum::http::{Request, Response};
use futures_util::future::BoxFuture;
use hyper::body::Incoming;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, watch};

use super::{Connection, Io, REQUESTS_MAX, ServerContext, Stage};
use crate::phase::Phases;
use crate::request_body::RequestBody;
use crate::stream::ConnectionSlot;
use crate::tracker::TrackedBody;

/// Answers the requests of one connection.
pub(super) struct Responder {
    server: Arc<ServerContext>,
    peer: SocketAddr,
    is_over_limit: bool,
    stage: watch::Receiver<Stage>,
    slot: Weak<ConnectionSlot>,
    /// The permits of running writes. HTTP/2 itself does not count a stream that was reset.
    writes: Arc<Semaphore>,
}

impl Responder {
    pub(super) fn new(connection: &Connection, io: &Io) -> Self {
        Self {
            server: connection.server.clone(),
            peer: connection.peer,
            is_over_limit: connection.is_over_limit,
            stage: connection.stage.clone(),
            slot: io.slot(),
            writes: Arc::new(Semaphore::new(REQUESTS_MAX as usize)),
        }
    }

    /// Returns the response to a request. Dropping the future drops the handler only if the method is safe, as GET is.
    pub(super) async fn answer(
        &self,
        request: Request<Incoming>,
        phases: Arc<Phases>,
    ) -> Response<TrackedBody> {
        let mut request = RequestBody::wrap(request, &phases);
        request.extensions_mut().insert(ConnectInfo(self.peer));
        let is_over_limit = self.is_over_limit;
        if request.method().is_safe() {
            return self.server.dispatch.answer(request, phases, is_over_limit).await;
        }
        let permit = self.writes.clone().acquire_owned().await.expect("it is never closed");
        let (dispatch, slot) = (self.server.dispatch.clone(), self.slot.upgrade());
        let cancellable = Cancellable::default();
        request.extensions_mut().insert(cancellable.clone());
        let handler = Box::pin(async move {
            let _limits = (permit, slot);
            dispatch.answer(request, phases, is_over_limit).await
        });
        let mut write = Write { responder: self, handler: Some(handler), cancellable };
        let response = write.handler.as_mut().expect("it was just set").await;
        write.handler = None;
        response
    }
}

/// A request that may write. Dropping it moves its handler to a task.
struct Write<'a> {
    responder: &'a Responder,
    /// `None` after its end.
    handler: Option<BoxFuture<'static, Response<TrackedBody>>>,
    cancellable: Cancellable,
}

impl Drop for Write<'_> {
    fn drop(&mut self) {
        let Some(handler) = self.handler.take() else { return };
        // The connection counts the requests that a shutdown closes with it.
        let is_cut_off = *self.responder.stage.borrow() == Stage::Closing;
        if is_cut_off || self.cancellable.0.load(Ordering::Relaxed) || std::thread::panicking() {
            return;
        }
        let Ok(runtime) = Handle::try_current() else { return };
        let (server, mut stage) = (self.responder.server.clone(), self.responder.stage.clone());
        server.running.fetch_add(1, Ordering::SeqCst);
        // A shutdown waits for `stage`, which is dropped after the handler.
        runtime.spawn(async move {
            tokio::select! {
                biased;
                _ = stage.wait_for(|now| *now == Stage::Closing) => {
                    server.interrupted.fetch_add(1, Ordering::SeqCst);
                }
                _ = handler => {}
            }
            server.running.fetch_sub(1, Ordering::SeqCst);
        });
    }
}

/// An extension of a request that may write. It is true if the handler takes [`CancelAtHangUp`].
#[derive(Clone, Default)]
struct Cancellable(Arc<AtomicBool>);

/// An extractor by which a handler is dropped when its client leaves, whatever the request's method is.
#[derive(Debug)]
pub struct CancelAtHangUp;

impl<S: Sync> FromRequestParts<S> for CancelAtHangUp {
    type Rejection = Infallible;

    async fn from_request_parts(request: &mut Parts, _: &S) -> Result<Self, Infallible> {
        if let Some(Cancellable(is_so)) = request.extensions.get() {
            is_so.store(true, Ordering::Relaxed);
        }
        Ok(Self)
    }
}
