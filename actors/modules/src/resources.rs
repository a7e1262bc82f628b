//! The parts of a runtime that its modules use.

use std::sync::Arc;
#[cfg(feature = "database")]
use std::sync::OnceLock;

use umbel_actors::System;
use umbel_services::ServiceManager;

use crate::events::EventBus;
use crate::offers::OfferTable;
use crate::options::RuntimeOptions;
use crate::settings::Settings;

/// The parts of a runtime that its modules use. A module cannot reach the runtime itself through them.
pub(crate) struct Resources {
    pub(crate) system: System,
    pub(crate) services: ServiceManager,
    pub(crate) bus: Arc<dyn EventBus>,
    pub(crate) settings: Settings,
    pub(crate) options: RuntimeOptions,
    pub(crate) offers: Arc<OfferTable>,
    #[cfg(feature = "database")]
    pub(crate) database: OnceLock<umbel_database::Database>,
}
