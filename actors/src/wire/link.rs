//! One link, for work that outlasts a message.

use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::sync::{Semaphore, watch};

use crate::system::System;

/// A link and its node, as a feed needs them.
#[derive(Debug)]
pub struct Link {
    pub(crate) system: System,
    /// The runtime for code of the user.
    pub(crate) runtime: Handle,
    is_lost: watch::Receiver<bool>,
    /// The size up to which a message can be lost only together with the link.
    pub(crate) small_bytes_max: usize,
    /// One permit for each further feed that the peer may read.
    pub(crate) feeds: Arc<Semaphore>,
}

impl Link {
    /// Maximum number of feeds that one node reads from another.
    pub const FEEDS_MAX: usize = 1 << 15;

    /// Describes a link. It is also lost when the sender of `is_lost` is dropped.
    #[must_use]
    pub fn new(
        system: System,
        runtime: Handle,
        is_lost: watch::Receiver<bool>,
        small_bytes_max: usize,
        feeds: Arc<Semaphore>,
    ) -> Self {
        Self { system, runtime, is_lost, small_bytes_max, feeds }
    }

    /// Runs `work`. Returns `None` as soon as the link is lost.
    pub(crate) async fn unless_lost<R>(
        &self,
        work: &mut (impl Future<Output = R> + Unpin),
    ) -> Option<R> {
        let mut is_lost = self.is_lost.clone();
        tokio::select! {
            biased;
            _ = is_lost.wait_for(|is_lost| *is_lost) => None,
            output = work => Some(output),
        }
    }
}
