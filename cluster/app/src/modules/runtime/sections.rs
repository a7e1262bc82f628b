//! Changes of the configuration, whose sections must belong to known modules.

use std::collections::BTreeSet;

use super::admin_token::AdminToken;
use super::shared::Shared;
use crate::modules::config::RuntimeConfig;
use crate::modules::error::LoadError;

impl Shared {
    /// Reads the configuration's file and the environment again, for a new instance of `module`.
    pub(super) async fn read_settings(&self, module: &str) -> Result<(), LoadError> {
        let accept = |config: &mut RuntimeConfig| {
            self.check_sections(config, module)?;
            if let Some(token) = self.http.admin_token.get() {
                token.reload(config).map_err(LoadError::AdminToken)?;
            }
            Ok(())
        };
        self.resources.settings.read_again(module, accept).await?;
        self.warn_of_restart();
        Ok(())
    }

    /// Replaces the configuration for instances that are created from now on.
    pub(super) fn reconfigure(&self, mut config: RuntimeConfig) -> Result<(), LoadError> {
        self.check_sections(&mut config, "")?;
        if let Some(token) = self.http.admin_token.get() {
            let old = self.resources.settings.latest();
            token.reconfigure(&old, &config).map_err(LoadError::AdminToken)?;
        }
        self.resources.settings.set(config);
        self.warn_of_restart();
        Ok(())
    }

    /// Returns the keys that have changed since the start, and whose new values are not in force.
    pub(super) fn needs_restart(&self) -> BTreeSet<String> {
        let settings = &self.resources.settings;
        let changed = settings.changed_keys();
        if self.http.admin_token.get().is_some_and(|it| it.is_written_in(&settings.latest())) {
            return changed.into_iter().filter(|key| key != AdminToken::KEY).collect();
        }
        changed
    }

    fn warn_of_restart(&self) {
        let keys = self.needs_restart();
        if !keys.is_empty() {
            tracing::warn!(
                target: "umbel::module", runtime = %self.name, ?keys,
                "changed settings are not in force: restart the process to apply them"
            );
        }
    }

    /// Matches each section with a known module, or with the one that is being loaded.
    fn check_sections(&self, config: &mut RuntimeConfig, loading: &str) -> Result<(), LoadError> {
        let known = self.known.lock();
        let mut names = config.elsewhere.clone();
        names.extend(known.keys().chain(&self.elsewhere).cloned());
        names.insert(loading.to_owned());
        config.match_sections(names.iter());
        match config.modules.keys().find(|name| !names.contains(*name)) {
            None => Ok(()),
            Some(module) => Err(LoadError::Section {
                module: module.clone(),
                known: known.keys().chain(&self.elsewhere).cloned().collect(),
            }),
        }
    }
}
