//! The parts of a runtime that its modules use.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};

use umbel_actors::__private::Erased;
use umbel_actors::System;
use umbel_services::ServiceManager;

use crate::app::{App, Inner};
use crate::modules::events::RuntimeBus;
use crate::modules::losses::Losses;
use crate::modules::offers::OfferTable;
use crate::modules::options::RuntimeOptions;
use crate::modules::settings::Settings;

/// The parts of a runtime that its modules use.
pub(crate) struct Resources {
    pub(crate) system: System,
    pub(crate) services: ServiceManager,
    pub(crate) bus: Arc<RuntimeBus>,
    /// The application that the runtime belongs to. It holds the runtime, so this handle is weak.
    pub(crate) app: Option<Weak<Erased<Inner>>>,
    /// True while the application starts. Its routes answer 503 until all modules run.
    pub(crate) holds_routes: Arc<AtomicBool>,
    pub(crate) losses: Losses,
    pub(crate) settings: Settings,
    pub(crate) options: RuntimeOptions,
    pub(crate) offers: Arc<OfferTable>,
    #[cfg(feature = "database")]
    pub(crate) database: Option<umbel_database::Database>,
}

impl Resources {
    /// Returns the application, unless it was dropped after its end.
    pub(crate) fn app(&self) -> Option<App> {
        self.app.as_ref()?.upgrade().map(App)
    }
}
