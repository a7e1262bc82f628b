//! The kernel on a platform on which no world runs.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::{Builder, Handle};

use crate::network::Place;
use crate::shared::Shared;

pub(crate) struct Kernel;

pub(crate) enum Caller {}

impl Kernel {
    pub(crate) fn prepare(_: &mut Builder) {}

    pub(crate) fn new(_: Arc<Shared>, _: Place, _: Handle) -> Arc<Self> {
        Arc::new(Self)
    }

    pub(crate) fn enter(self: &Arc<Self>) {}

    pub(crate) async fn run(&self) -> Duration {
        tokio::task::yield_now().await;
        Duration::ZERO
    }

    pub(crate) fn has_woken_thread(&self) -> bool {
        false
    }

    pub(crate) fn has_had_threads(&self) -> bool {
        false
    }

    pub(crate) fn stop(&self) {}

    pub(crate) fn end_threads(&self) -> usize {
        0
    }
}
