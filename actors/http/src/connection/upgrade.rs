//! Upgraded connections that count as work of their router and of the server.

use std::future::pending;
use std::sync::Arc;

use axum::http::header::UPGRADE;
use axum::http::{Response, StatusCode};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};

use crate::readers::Signals;
use crate::routes::Generation;
use crate::socket::SocketControl;
use crate::tracker::TrackedBody;

/// An extension of a response with status 101. The connection then counts as a request in progress
/// until its handler drops it.
#[derive(Clone, Debug)]
pub struct UpgradeEnd {
    close: Shared<BoxFuture<'static, ()>>,
    cut_off: Shared<BoxFuture<'static, ()>>,
}

impl UpgradeEnd {
    /// Creates the extension. After `close`, a WebSocket's handler reads a close frame. After
    /// `cut_off`, the connection is closed.
    pub fn new(close: BoxFuture<'static, ()>, cut_off: BoxFuture<'static, ()>) -> Self {
        Self { close: close.shared(), cut_off: cut_off.shared() }
    }

    /// Lets a reader's WebSocket close itself, because it could answer nothing after a close frame.
    pub(super) fn leave_to(&mut self, reader: Arc<Signals>) {
        let close = self.close.clone().then(move |()| {
            reader.stop.notify_one();
            pending()
        });
        self.close = close.boxed().shared();
    }
}

/// An upgraded connection whose response had an [`UpgradeEnd`].
pub(super) struct Upgrade {
    end: UpgradeEnd,
    /// Keeps the router in use.
    _generation: Option<Arc<Generation>>,
}

impl Upgrade {
    /// Returns the upgrade that a response begins, if it has one that counts as work.
    pub(super) fn begin(response: &Response<TrackedBody>, socket: &SocketControl) -> Option<Self> {
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            return None;
        }
        let end = response.extensions().get::<UpgradeEnd>()?.clone();
        let protocol = response.headers().get(UPGRADE);
        if protocol.is_some_and(|name| name.as_bytes().eq_ignore_ascii_case(b"websocket")) {
            socket.begin_websocket();
        }
        Some(Self { end, _generation: response.body().generation() })
    }

    /// Waits until the handler has dropped the socket. Returns `false` if it was cut off before,
    /// which `closing` also causes.
    pub(super) async fn finish(self, socket: &SocketControl, closing: impl Future) -> bool {
        let close = async {
            self.end.close.await;
            socket.end_websocket();
            pending().await
        };
        tokio::select! {
            biased;
            () = socket.dropped() => return true,
            () = self.end.cut_off => {}
            _ = closing => {}
            () = close => {}
        }
        socket.cut_off();
        metrics::counter!("umbel_http_upgrades_cut_off_total").increment(1);
        false
    }
}
