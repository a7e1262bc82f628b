//! Applications on the real clock, whose lease and deadlines outlast the pauses of a busy machine.
//!
//! A test that waits for a deadline belongs in `sims/apps`, unless it needs a real server or process.

use std::path::Path;
use std::time::Duration;

use umbel::App;
use umbel::app::AppBuilder;
use umbel::cluster::{NodeBuilder, NodeConfig};
use umbel::database::DatabaseUrl;
use umbel::modules::{DatabaseConfig, RuntimeConfig, RuntimeOptions};
use umbel::services::ConfigFormat;

/// A guard against hanging. No test waits for it.
pub(crate) const PATIENCE: Duration = Duration::from_secs(180);

/// The longest lease that a node accepts.
pub(crate) const LEASE: Duration = Duration::from_secs(60);

/// The lease for a test that waits for its expiry, or for a part of it.
///
/// Without a leader, a node waits for a third of its lease before it claims the shared log of a killed leader.
pub(crate) const SHORT_LEASE: &str = "6s";

/// Returns an isolated application with the settings of [`config`].
pub(crate) fn app(name: &str, folder: &Path, settings: &str) -> AppBuilder {
    let options = RuntimeOptions {
        startup: PATIENCE,
        shutdown: PATIENCE,
        healthy: PATIENCE,
        health: PATIENCE,
        drain: PATIENCE,
        event: PATIENCE,
        ..RuntimeOptions::default()
    };
    let app = App::builder(name).isolated(folder).config(config(folder, settings));
    app.with_node(node).runtime_options(options)
}

/// Parses settings in TOML, and adds a long time for each deadline that they leave open.
pub(crate) fn config(folder: &Path, settings: &str) -> RuntimeConfig {
    let long = format!("'{PATIENCE:?}'");
    let host = format!("{{ deadline = {long}, health_timeout = {long}, drain = {long} }}");
    let text = format!("services.default = {{ deadline = {long}, host = {host} }}\n{settings}");
    let mut config = RuntimeConfig::parse(&text, ConfigFormat::Toml, []).unwrap();
    let app = config.app.get_or_insert_default();
    app.start_within.get_or_insert(PATIENCE);
    app.shutdown_within.get_or_insert(PATIENCE);
    let cluster = config.cluster.get_or_insert_default();
    cluster.lease.get_or_insert(LEASE);
    cluster.move_within.get_or_insert(PATIENCE / 4);
    // The default file has no settings. Voters have no such file.
    if cluster.voters.is_empty() {
        let file = DatabaseUrl::file(folder.join("shop.db"));
        config.database.get_or_insert(DatabaseConfig::new(file));
    }
    config.database = config.database.take().map(database);
    config
}

pub(crate) fn database(mut config: DatabaseConfig) -> DatabaseConfig {
    config.acquire_within.get_or_insert(PATIENCE);
    config.open_within.get_or_insert(PATIENCE);
    config.busy_within.get_or_insert(PATIENCE);
    config.operation_within.get_or_insert(PATIENCE);
    config.migrate_within.get_or_insert(PATIENCE);
    config.health_within.get_or_insert(PATIENCE);
    config
}

/// Returns the lease and the deadlines for an application that reads its environment.
#[cfg(unix)]
pub(crate) fn variables() -> [(String, String); 3] {
    [("CLUSTER__LEASE", LEASE), ("APP__START_WITHIN", PATIENCE), ("APP__SHUTDOWN_WITHIN", PATIENCE)]
        .map(|(key, time)| (format!("UMBEL_RUNTIME_{key}"), format!("{time:?}")))
}

/// Lets a node keep its links and its lease while it or a peer gets no processor time.
pub(crate) fn node(node: NodeBuilder) -> NodeBuilder {
    node.config(node_config()).hung_after(PATIENCE)
}

pub(crate) fn node_config() -> NodeConfig {
    let mut config = NodeConfig { handshake_deadline: PATIENCE, ..NodeConfig::default() };
    config.peers.handshake_max = 2 * PATIENCE;
    config.peers.silence_max = PATIENCE;
    // A single voter listens for this time before it forms its group.
    config.peers.backoff_max = Duration::from_millis(500);
    config
}

/// Shuts an application down, and asserts that it has lost nothing.
pub(crate) async fn stop(app: &App) {
    let mut letters = app.system().dead_letters();
    let report = app.shutdown(PATIENCE).await;
    let node = app.system().name();
    assert!(report.is_clean(), "{node}: {report}; {:?}", letters.try_recv());
}
