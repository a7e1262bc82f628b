//! The parts of a runtime that its modules use.

use std::any::Any;
use std::sync::Arc;
#[cfg(feature = "database")]
use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;

use umbel_actors::System;
use umbel_services::ServiceManager;

use crate::modules::events::RuntimeBus;
use crate::modules::losses::Losses;
use crate::modules::offers::OfferTable;
use crate::modules::options::RuntimeOptions;
use crate::modules::settings::Settings;

/// The parts of a runtime that its modules use. A module cannot reach the runtime itself through them.
pub(crate) struct Resources {
    pub(crate) system: System,
    pub(crate) services: ServiceManager,
    pub(crate) bus: Arc<RuntimeBus>,
    /// The application that the runtime belongs to.
    pub(crate) extension: Option<Arc<dyn Any + Send + Sync>>,
    /// True while an application starts. Its routes answer 503 until all modules run.
    pub(crate) holds_routes: Arc<AtomicBool>,
    pub(crate) losses: Losses,
    pub(crate) settings: Settings,
    pub(crate) options: RuntimeOptions,
    pub(crate) offers: Arc<OfferTable>,
    #[cfg(feature = "database")]
    pub(crate) database: OnceLock<umbel_database::Database>,
}
