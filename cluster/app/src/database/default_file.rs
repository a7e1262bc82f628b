//! The warning of a production process that keeps its data in the default file.

use std::sync::{Arc, OnceLock};

use umbel_actors::__private::inspect::{Trouble, View, ViewRow};

use crate::app::App;
use crate::settings::{Deployment, Place};

/// The fact that the log and `umbel status` report. It is set by the first part that stores data.
#[derive(Default)]
struct DefaultFile(OnceLock<String>);

/// Warns once if this is a production process whose settings name no database.
pub(super) fn warn(app: &App) {
    let settings = &app.0.settings;
    if settings.place != Place::Process
        || settings.deployment != Deployment::Alone
        || settings.config.database.is_some()
    {
        return;
    }
    let url = app.database().url();
    let fact =
        format!("DATABASE_URL is not set, so the data is in {url}, in the working directory");
    let view = app.state::<DefaultFile>();
    if view.0.set(fact.clone()).is_ok() {
        tracing::warn!(target: "umbel", "{fact}; a deploy to a fresh disk loses all of it");
        app.system().publish_view("cluster", Arc::<DefaultFile>::downgrade(&view));
    }
}

impl View for DefaultFile {
    fn rows(&self, _: &mut dyn FnMut(ViewRow)) {}

    fn troubles(&self) -> Vec<Trouble> {
        Vec::from_iter(self.0.get().map(|fact| Trouble {
            rule: "default_database",
            is_database_suspected: true,
            title: "A production process keeps its data in the default file.".to_owned(),
            cause: "Its settings name no database.",
            evidence: format!("{fact}."),
            consequence: "A deploy to a fresh disk loses all data.",
            next: "Set DATABASE_URL to PostgreSQL, or to a file on a lasting disk. If this disk lasts, name this file.",
        }))
    }
}
