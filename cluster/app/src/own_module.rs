//! The module with the parts that a program registers on its application directly.

use std::sync::Arc;

use crate::modules::{Failure, Module, Needs, Registration};

type Step = Arc<dyn Fn(&mut Registration) -> Result<(), Failure> + Send + Sync>;

/// The first module. It has the application's name.
#[derive(Clone, Default)]
pub(crate) struct OwnModule {
    pub(crate) name: String,
    pub(crate) steps: Vec<Step>,
    #[cfg(feature = "database")]
    pub(crate) migrations: Vec<umbel_database::Migration>,
    pub(crate) needs: Needs,
}

impl OwnModule {
    pub(crate) fn is_empty(&self) -> bool {
        #[cfg(feature = "database")]
        if !self.migrations.is_empty() {
            return false;
        }
        self.steps.is_empty()
    }
}

impl Module for OwnModule {
    fn name(&self) -> &str {
        &self.name
    }

    fn needs(&self) -> Needs {
        self.needs
    }

    #[cfg(feature = "database")]
    fn migrations(&self) -> &[umbel_database::Migration] {
        &self.migrations
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        self.steps.iter().try_for_each(|step| step(module))
    }
}
