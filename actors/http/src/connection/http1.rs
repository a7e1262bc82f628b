//! A connection that uses HTTP/1.

use std::convert::Infallible;
use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::task::Poll;

use axum::http::{Request, StatusCode};
use futures_util::FutureExt;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::time::sleep;

use super::detached::Detached;
use super::responder::Responder;
use super::upgrade::{Upgrade, UpgradeEnd};
use super::{Connection, GRACE, Io, Stage};
use crate::phase::Phase;
use crate::readers::Admitted;
use crate::stream::ConnectionSlot;

/// The use of a connection after hyper has sent its last headers.
struct Handover {
    upgrade: Mutex<Option<Upgrade>>,
    feed: Mutex<Option<Box<Detached>>>,
    slot: Weak<ConnectionSlot>,
}

impl Connection {
    pub(super) async fn serve_http1(&self, io: Io) {
        let handover =
            Handover { upgrade: Mutex::default(), feed: Mutex::default(), slot: io.slot() };
        {
            let mut answering = pin!(self.answer_requests(io, &handover));
            poll_fn(|context| match answering.as_mut().poll(context) {
                Poll::Pending if !self.detach(&handover) => Poll::Pending,
                _ => Poll::Ready(()),
            })
            .await;
        }
        if let Some(upgrade) = handover.upgrade.into_inner()
            && !upgrade.finish(&self.socket, self.until(Stage::Closing)).await
            && *self.stage.borrow() != Stage::Serving
        {
            self.count_interrupted(1);
        }
    }

    /// Passes the socket to the task of a feed, if hyper has sent the headers of one. hyper begins
    /// to write them in the poll in which it gets them, so a flushed socket means that they are sent.
    fn detach(&self, handover: &Handover) -> bool {
        let mut feed = handover.feed.lock();
        if feed.is_some()
            && let Some(slot) = handover.slot.upgrade()
            && let Some(stream) = self.socket.take_if_flushed()
            && let Some(feed) = feed.take()
        {
            feed.spawn(stream, slot, self.stage.clone());
            return true;
        }
        false
    }

    /// Waits until this connection is idle, and another one needs its slot.
    ///
    /// Only hyper's connection changes the phase. The caller polls that first, so this needs no waker,
    /// and a request that has arrived keeps the connection open.
    async fn until_idle_and_wanted(&self) {
        let ready_if = |is_so: bool| if is_so { Poll::Ready(()) } else { Poll::Pending };
        loop {
            poll_fn(|_| ready_if(self.phases.now() == Phase::Idle)).await;
            let idle = self.phases.word();
            tokio::select! {
                biased;
                () = poll_fn(|_| ready_if(self.phases.word() != idle)) => {}
                () = self.server.slots.until_wanted() => return,
            }
        }
    }

    async fn answer_requests(&self, io: Io, handover: &Handover) {
        let responder = &Responder::new(self, &io);
        let service = service_fn(|request: Request<_>| async move {
            let version = request.version();
            let mut response = responder.answer(request, self.phases.clone()).await;
            if let Some(reader) = Admitted::take(&mut response) {
                let stall = self.server.options.stall;
                self.socket.expect_acknowledgements(stall);
                if response.status() == StatusCode::OK {
                    *handover.feed.lock() =
                        Some(Detached::new(&mut response, version, reader, stall));
                } else if let Some(slot) = handover.slot.upgrade() {
                    slot.exchange(reader.permit);
                    let end = || UpgradeEnd::new(Box::pin(self.draining()), Box::pin(pending()));
                    response.extensions_mut().get_or_insert_with(end).leave_to(reader.signals);
                }
            }
            if let Some(begun) = Upgrade::begin(&response, &self.socket) {
                *handover.upgrade.lock() = Some(begun);
            }
            Ok::<_, Infallible>(response)
        });
        let connection = Builder::new()
            .max_header_size(self.server.options.head_bytes_max)
            .max_buf_size(self.server.options.head_bytes_max)
            // `Stream` has its own timeouts. They distinguish slow headers from an idle client.
            .header_read_timeout(None)
            .serve_connection(TokioIo::new(io), service)
            .with_upgrades();
        let mut connection = pin!(connection);
        let mut wanted = pin!(self.until_idle_and_wanted().fuse());
        loop {
            tokio::select! {
                biased;
                outcome = connection.as_mut() => return self.log_outcome(outcome),
                () = self.until(Stage::Draining) => break,
                () = &mut wanted => connection.as_mut().graceful_shutdown(),
            }
        }
        // hyper closes an idle connection at once, although a request may be on its way. After an
        // announcement there is a proxy to wait for, and the next response closes the connection.
        if !self.server.dispatch.is_shutting_down.load(Ordering::Relaxed) {
            connection.as_mut().graceful_shutdown();
        }
        loop {
            let before = self.phases.word();
            tokio::select! {
                biased;
                outcome = connection.as_mut() => return self.log_outcome(outcome),
                () = self.until(Stage::Closing) => {
                    return self.count_interrupted(self.phases.now().is_active().into());
                }
                () = sleep(GRACE) => {}
            }
            if self.phases.word() == before && !self.phases.now().is_active() {
                return;
            }
        }
    }
}
