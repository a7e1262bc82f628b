//! The configuration, which may change while modules run.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use arc_swap::ArcSwap;
use serde_json::Value;
use umbel_config::Tree;
use umbel_services::ConfigError;

use crate::modules::config::RuntimeConfig;
use crate::modules::error::LoadError;

/// The configuration as it was last read. Each instance of a module keeps the one with which it was
/// created.
pub(crate) struct Settings {
    /// The settings as they were written when the runtime started.
    first: Option<Arc<Tree>>,
    latest: ArcSwap<RuntimeConfig>,
    /// Sections that the program has set itself. They are kept when the file is read again.
    by_program: ArcSwap<BTreeMap<String, Value>>,
}

impl Settings {
    pub(crate) fn new(config: RuntimeConfig) -> Self {
        let by_program = ArcSwap::from_pointee(set_by_program(&config));
        Self { first: config.tree.clone(), latest: ArcSwap::from_pointee(config), by_program }
    }

    pub(crate) fn latest(&self) -> Arc<RuntimeConfig> {
        self.latest.load_full()
    }

    /// Returns the keys outside the modules' sections that were added, removed or changed since the start.
    pub(crate) fn changed_keys(&self) -> BTreeSet<String> {
        let latest = self.latest();
        // A configuration that the program has built has no written keys to compare.
        let Some(latest) = latest.tree.as_deref() else { return BTreeSet::new() };
        changed_keys(&[], [self.first.as_deref(), Some(latest)])
    }

    /// Replaces the configuration, including the sections that the program has set.
    pub(crate) fn set(&self, config: RuntimeConfig) {
        self.by_program.store(Arc::new(set_by_program(&config)));
        self.latest.store(Arc::new(config));
    }

    /// Reads the configuration's file and the environment again, for a new instance of `module`. The
    /// result is kept only if it passes `check`.
    pub(crate) async fn read_again(
        &self,
        module: &str,
        check: impl FnOnce(&mut RuntimeConfig) -> Result<(), LoadError>,
    ) -> Result<(), LoadError> {
        let latest = self.latest();
        let read = if latest.is_from_file() {
            let reading = tokio::task::spawn_blocking(move || latest.read_again());
            // A blocking task is cancelled only when the tokio runtime shuts down.
            reading.await.map_err(|_| LoadError::Stopped)?
        } else {
            // Read on this thread, because our simulated scenarios allow no others.
            latest.read_again()
        };
        let mut config = match read {
            // A file that was removed after the start does not invalidate its settings.
            Err(ConfigError::Read { file, why }) if why.kind() == io::ErrorKind::NotFound => {
                tracing::warn!(
                    target: "umbel::module", %file,
                    "the configuration file no longer exists; {module} keeps its section"
                );
                return Ok(());
            }
            read => read?,
        };
        for (module, section) in &**self.by_program.load() {
            config.modules.insert(module.clone(), section.clone());
        }
        check(&mut config)?;
        self.latest.store(Arc::new(config));
        Ok(())
    }
}

/// Returns the sections that differ from the file and the environment.
fn set_by_program(config: &RuntimeConfig) -> BTreeMap<String, Value> {
    let changed = config.modules.iter().filter(|(module, _)| config.written(module).is_none());
    changed.map(|(module, section)| (module.clone(), section.clone())).collect()
}

/// Returns the keys at or below `path` in which two trees differ.
fn changed_keys(path: &[&str], trees: [Option<&Tree>; 2]) -> BTreeSet<String> {
    if path == ["modules"] {
        return BTreeSet::new();
    }
    let keys: BTreeSet<_> = trees.into_iter().flatten().flat_map(Tree::keys).collect();
    let below = |key| changed_keys(&[path, &[key]].concat(), trees.map(|tree| tree?.get(key)));
    let mut changed: BTreeSet<_> = keys.into_iter().flat_map(below).collect();
    let [old, new] = trees.map(|tree| tree.filter(|it| !it.is_table())?.read::<Value>().ok());
    if old != new {
        // The tree has the long form of `services.NAME`.
        let short = if path.starts_with(&["services", "services"]) { &path[1..] } else { path };
        changed.insert(short.join("."));
    }
    changed
}
