//! Changes of the configuration, whose sections must belong to known modules.

use super::shared::Shared;
use crate::config::RuntimeConfig;
use crate::error::LoadError;

impl Shared {
    /// Reads the configuration's file and the environment again, for a new instance of `module`.
    pub(super) async fn read_settings(&self, module: &str) -> Result<(), LoadError> {
        self.resources
            .settings
            .read_again(module, |config| self.check_sections(config, module))
            .await
    }

    /// Replaces the configuration for instances that are created from now on.
    pub(super) fn reconfigure(&self, config: RuntimeConfig) -> Result<(), LoadError> {
        self.check_sections(&config, "")?;
        self.resources.settings.set(config);
        Ok(())
    }

    /// Checks that each section belongs to a known module, or to the one that is being loaded.
    fn check_sections(&self, config: &RuntimeConfig, loading: &str) -> Result<(), LoadError> {
        let known = self.known.lock();
        let is_known = |name: &str| {
            name == loading
                || known.contains_key(name)
                || self.elsewhere.contains(name)
                || config.elsewhere.contains(name)
        };
        match config.modules.keys().find(|name| !is_known(name)) {
            None => Ok(()),
            Some(module) => Err(LoadError::Section {
                module: module.clone(),
                known: known.keys().chain(&self.elsewhere).cloned().collect(),
            }),
        }
    }
}
