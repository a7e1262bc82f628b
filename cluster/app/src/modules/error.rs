//! Errors of planning a start, and of starting, stopping and replacing modules.

use thiserror::Error;
use umbel_actors::supervision::{ChildError, StartError};
use umbel_derive::DebugAsDisplay;
use umbel_services::Failure;

use crate::modules::order::OrderError;

/// The error of modules that do not fit together, or do not fit the configuration. No module was started.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum BuildError {
    /// The requirements of the modules contradict each other.
    #[error(transparent)]
    Order(#[from] OrderError),
    /// The factory of a module failed.
    #[error("failed to create a module: {0}")]
    Make(Failure),
    /// A module needs a database, and this program was built without the feature `database`.
    #[error("module '{module}' needs a database: enable the feature `database` of umbel")]
    NoDatabase {
        /// The module.
        module: String,
    },
    /// The configuration has a section for a module that is neither registered nor listed in
    /// `elsewhere`. Its name may be misspelled.
    #[error(
        "the configuration has a section for module '{module}', which is not registered; known modules: {}",
        listed(known)
    )]
    Section {
        /// The module.
        module: String,
        /// The modules that may have a section: registered here, or running elsewhere.
        known: Vec<String>,
    },
    /// The configuration lists a module in `run` that is not registered.
    #[error(
        "`run` lists module '{module}', which is not registered; registered modules: {}",
        listed(known)
    )]
    Unknown {
        /// The module.
        module: String,
        /// The modules that are registered.
        known: Vec<String>,
    },
}

/// The error of loading a module. Everything that had been started of it was stopped again.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum LoadError {
    /// The factory of the module failed.
    #[error("failed to create module '{module}': {why}")]
    Make {
        /// The module.
        module: String,
        /// The reason.
        why: Failure,
    },
    /// No module of this name has been registered.
    #[error("there is no module '{module}'; known modules: {}", listed(known))]
    Unknown {
        /// The name that was given.
        module: String,
        /// The known modules, loaded or not.
        known: Vec<String>,
    },
    /// A module of this name is already loaded. Reload or upgrade it instead.
    #[error("module '{module}' is already loaded: reload or upgrade it")]
    Loaded {
        /// The module.
        module: String,
    },
    /// The module requires another one that is not loaded.
    #[error("module '{module}' requires '{requires}', which is not loaded")]
    Missing {
        /// The module.
        module: String,
        /// The required module.
        requires: String,
    },
    /// The configuration was read again and is now invalid. The runtime keeps the previous one.
    #[error("failed to read the configuration again: {0}")]
    Config(#[from] umbel_services::ConfigError),
    /// The configuration was read again and now has a section for a module that is neither
    /// registered nor listed in `elsewhere`. The runtime keeps the previous configuration.
    #[error(
        "the configuration now has a section for module '{module}', which is not registered; known modules: {}",
        listed(known)
    )]
    Section {
        /// The module.
        module: String,
        /// The modules that may have a section.
        known: Vec<String>,
    },
    /// The configuration now has an unusable admin token. The runtime keeps the previous
    /// configuration, and its token.
    #[error("invalid `http.admin.token`, so the previous one stays valid: {0}")]
    AdminToken(#[source] umbel_http::BearerError),
    /// The module needs a database, but the runtime was started without one.
    #[error("module '{module}' needs a database, but the runtime was started without one")]
    NoDatabase {
        /// The module.
        module: String,
    },
    /// The module's `on_register` failed, or something that it registered is invalid.
    #[error("module '{module}' failed to register: {why}")]
    Register {
        /// The module.
        module: String,
        /// The reason.
        why: Failure,
    },
    /// The module or one of its children failed to start.
    #[error("module '{module}' failed to start: {why}")]
    Start {
        /// The module.
        module: String,
        /// The reason, as text.
        why: String,
        /// The child that failed to start. `None` if the start took too long.
        source: Option<ChildError>,
    },
    /// The module failed and was restarted while this change was in progress. Try again.
    #[error("module '{module}' failed during the change: try again")]
    Overtaken {
        /// The module.
        module: String,
    },
    /// A service of the module could not be registered in the directory.
    #[error("failed to register service '{service}' of module '{module}' in the directory: {why}")]
    Unlisted {
        /// The module.
        module: String,
        /// The service.
        service: String,
        /// The reason.
        why: String,
    },
    /// The module's routes could not be mounted.
    #[error("module '{module}': {why}")]
    Mount {
        /// The module.
        module: String,
        /// The reason.
        #[source]
        why: umbel_http::MountError,
    },
    /// The module's database migrations failed.
    #[cfg(feature = "database")]
    #[error(transparent)]
    Migrate(#[from] umbel_database::MigrateError),
    /// The runtime is shutting down or has failed.
    #[error("the runtime has stopped")]
    Stopped,
}

/// The error of reloading or upgrading a module. The old instance keeps serving.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum ReplaceError {
    /// The module is not loaded.
    #[error("module '{module}' is not loaded")]
    NotLoaded {
        /// The module.
        module: String,
    },
    /// The new instance has another name than the module that it would replace.
    #[error("module '{module}' cannot become '{becomes}': a module keeps its name")]
    Name {
        /// The module.
        module: String,
        /// The name of the new instance.
        becomes: String,
    },
    /// The new instance requires a module that was started after the old instance, and that would
    /// therefore be stopped before the new one.
    #[error(
        "module '{module}' now requires '{requires}', which was started after it: unload '{module}' \
         and load it again"
    )]
    Order {
        /// The module.
        module: String,
        /// The required module.
        requires: String,
    },
    /// The new instance could not be loaded.
    #[error(transparent)]
    Load(#[from] LoadError),
    /// The new instance did not become healthy in time, and was stopped.
    #[error("the new instance of module '{module}' is unhealthy: {why}")]
    Unhealthy {
        /// The module.
        module: String,
        /// The result of its last health check.
        why: Failure,
    },
    /// The module is being restarted after a failure. Try again.
    #[error("module '{module}' is being restarted: try again")]
    Restarting {
        /// The module.
        module: String,
    },
}

/// The error of unloading a module. The module keeps running.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum UnloadError {
    /// The module is not loaded.
    #[error("{}", not_loaded(module, known))]
    NotLoaded {
        /// The module.
        module: String,
        /// The known modules, loaded or not.
        known: Vec<String>,
    },
    /// The module is required by other loaded modules.
    #[error(
        "module '{module}' is required by {}: unload them first, or cascade",
        listed(dependents)
    )]
    Required {
        /// The module.
        module: String,
        /// The modules that require it, in the order in which they can be unloaded.
        dependents: Vec<String>,
    },
    /// The caller is a handler of the module, or of one that would be unloaded with it. The unload
    /// would wait for that handler, and the handler for the unload.
    #[error("module '{module}' cannot wait until it is unloaded itself: unload it in a new task")]
    Caller {
        /// The module of the caller.
        module: String,
    },
    /// The runtime is shutting down or has failed.
    #[error("the runtime has stopped")]
    Stopped,
}

/// The error of starting a runtime. The modules that had already started were stopped again, in
/// reverse order.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum StartRuntimeError {
    /// A module could not be loaded.
    #[error(transparent)]
    Load(#[from] LoadError),
    /// The runtime's supervisor failed to start.
    #[error(transparent)]
    Supervisor(#[from] StartError),
    /// An HTTP server could not be started.
    #[error(transparent)]
    Http(#[from] umbel_http::StartError),
    /// The token of the admin API is invalid.
    #[error("invalid token for the admin API: {0}")]
    Token(#[from] umbel_http::BearerError),
}

/// Returns the text of an error about a module that is not loaded. It lists the known modules only
/// if none has this name, which may be misspelled.
fn not_loaded(module: &String, known: &[String]) -> String {
    if known.contains(module) {
        format!("module '{module}' is not loaded")
    } else {
        format!("there is no module '{module}'; known modules: {}", listed(known))
    }
}

fn listed(names: &[String]) -> String {
    match names {
        [] => "none".to_owned(),
        names => format!("'{}'", names.join("', '")),
    }
}
