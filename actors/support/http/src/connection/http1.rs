//! A connection that uses HTTP/1.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::atomic::Ordering;

use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::time::sleep;

use super::upgrade::Upgrade;
use super::{Connection, GRACE, Io, Stage};

impl Connection {
    pub(super) async fn serve_http1(&self, io: Io) {
        let upgrade = Mutex::new(None);
        self.answer_requests(io, &upgrade).await;
        if let Some(upgrade) = upgrade.into_inner()
            && !upgrade.finish(&self.socket, self.until(Stage::Closing)).await
            && *self.stage.borrow() != Stage::Serving
        {
            self.count_interrupted(1);
        }
    }

    async fn answer_requests(&self, io: Io, upgrade: &Mutex<Option<Upgrade>>) {
        let service = service_fn(|request| async move {
            let response = self.server.answer(request, self.peer, self.phases.clone()).await;
            if let Some(begun) = Upgrade::begin(&response, &self.socket) {
                *upgrade.lock() = Some(begun);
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
        tokio::select! {
            biased;
            outcome = connection.as_mut() => return self.log_outcome(outcome),
            () = self.until(Stage::Draining) => {}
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
