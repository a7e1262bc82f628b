//! The running agents of a module, with the storage and the sessions that fit the deployment.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::Instant;
use umbel_actors::storage::{DirStorage, Storage, StorageError};
use umbel_agents::__private::Control;
use umbel_agents::AgentsBuilder;
#[cfg(feature = "cluster-agents")]
use {
    umbel_agents::__private::with_shared_trail, umbel_agents::memory::__private::trail_segments,
    umbel_agents::trail::__private::SharedTrail, umbel_bridges::agents::__private::Membership,
};

use crate::app::App;
use crate::modules::Failure;
use crate::settings::Deployment;

const NEEDS_FEATURE: &str = "agents on several nodes need the feature `cluster-agents`; without it, each node would have its own conversations";

pub(super) struct Running {
    pub(super) control: Control,
    pub(super) routers: super::routes::Routers,
    #[cfg(feature = "cluster-agents")]
    membership: Option<Membership>,
}

/// The storage of each module. It outlasts an unload, because a reference to an agent keeps its folder locked.
#[derive(Default)]
struct Storages(Mutex<BTreeMap<String, Arc<dyn Storage>>>);

impl Running {
    fn new(control: Control) -> Self {
        Self {
            control,
            routers: super::routes::Routers::default(),
            #[cfg(feature = "cluster-agents")]
            membership: None,
        }
    }

    #[cfg(not(feature = "cluster-agents"))]
    pub(super) async fn start(
        app: &App,
        module: &str,
        mut builder: AgentsBuilder,
    ) -> Result<Self, Failure> {
        if app.is_clustered() {
            return Err(Failure::new(NEEDS_FEATURE));
        }
        if builder.own_storage().is_none() {
            builder = builder.storage(storage(app, module).await?);
        } else if !app.is_alone() {
            // The lock of the folder refuses a second development node.
            storage(app, module).await?;
        }
        // Sessions in the trail's own folder would be lost with it.
        let has_sessions = builder.has_sessions();
        let control = builder.launch(Some(module)).await?;
        if has_sessions {
            control.anchor_in_sessions(&format!("{}/{module}", app.0.settings.node_name(1)));
        }
        Ok(Self::new(control))
    }

    #[cfg(feature = "cluster-agents")]
    pub(super) async fn start(
        app: &App,
        module: &str,
        mut builder: AgentsBuilder,
    ) -> Result<Self, Failure> {
        let secret = app.0.settings.cluster.secret.as_ref();
        let storage = match (builder.own_storage(), secret) {
            (Some(own), _) => Some(own),
            // A replica may have no disk.
            (None, Some(_)) if !folder_of(app, module).join("trail").exists() => None,
            (None, Some(_)) => {
                let folder = folder_of(app, module);
                tracing::warn!(target: "umbel::agent", folder = %folder.display(), "this replica continues the audit trail in its folder, whose loss no other replica would notice; archive that folder, so that the replica writes the trail in the database");
                Some(storage(app, module).await?)
            }
            (None, None) => Some(storage(app, module).await?),
        };
        if !builder.has_sessions() {
            app.require_database()?;
            if let Some(storage) = &storage {
                refuse_sessions_in(&**storage).await?;
            }
            builder = builder
                .sessions(umbel_agents::memory::DatabaseSessions::open(app.database()).await?);
        }
        builder = match (storage, secret) {
            (Some(storage), _) => builder.storage(storage),
            (None, secrets) => {
                let name = format!("{}/{module}", app.name());
                let secrets = secrets.iter().flat_map(|it| it.expose().split(','));
                let secrets = secrets.map(|it| it.trim().into()).collect();
                let segments = trail_segments(app.database(), &name).await?;
                with_shared_trail(builder, SharedTrail { name, segments, secrets })
            }
        };
        let running = if app.is_alone() {
            Self::new(builder.launch(Some(module)).await?)
        } else {
            let (control, membership) =
                Membership::start(app.node(), app.ownership(), builder, Some(module)).await?;
            Self { membership: Some(membership), ..Self::new(control) }
        };
        // A replica has another name after each start.
        if secret.is_none() {
            running.control.anchor_in_sessions(&format!("{}/{module}", app.node().id().name));
        }
        Ok(running)
    }

    /// Lets references reach other nodes after the stop. Returns `false` if there can be none.
    #[cfg(feature = "cluster-agents")]
    pub(super) fn keep_routing(&self) -> bool {
        let Some(membership) = &self.membership else { return false };
        membership.keep_routing();
        true
    }

    pub(super) async fn stop(&self, until: Instant) -> Vec<String> {
        #[cfg(feature = "cluster-agents")]
        if let Some(membership) = &self.membership {
            // No conversation of this node goes on until its seat has moved, so the moves get most of the time.
            // A leave has its own time for them.
            let (turns, saves) = if membership.is_leaving() { (6, 7) } else { (2, 5) };
            let now = Instant::now();
            let eighths = |count| now + until.saturating_duration_since(now) / 8 * count;
            let losses = self.control.stop(eighths(turns), eighths(saves)).await;
            return [losses, membership.end(until).await].concat();
        }
        self.control.stop(until, until).await
    }
}

#[cfg(feature = "cluster-agents")]
async fn refuse_sessions_in(storage: &dyn Storage) -> Result<(), Failure> {
    let files = storage.list(&"sessions".parse()?).await.unwrap_or_default();
    if files.iter().any(|it| !it.is_directory) {
        return Err(Failure::new(
            "its storage has sessions, but the feature `cluster-agents` keeps them in the database; \
             call `sessions`, or remove the folder `sessions` to begin anew",
        ));
    }
    Ok(())
}

async fn storage(app: &App, module: &str) -> Result<Arc<dyn Storage>, Failure> {
    let storages = app.state::<Storages>();
    if let Some(known) = storages.0.lock().get(module) {
        return Ok(known.clone());
    }
    let storage = open(app, module).await?;
    storages.0.lock().insert(module.into(), storage.clone());
    Ok(storage)
}

async fn open(app: &App, module: &str) -> Result<Arc<dyn Storage>, Failure> {
    #[cfg(feature = "ownership")]
    if let Some(disk) = app.node().simulation().and_then(|it| it.storage()) {
        return Ok(Arc::new(
            super::subfolder::Subfolder::open(disk, &format!("agents-{module}")).await?,
        ));
    }
    match DirStorage::open(folder_of(app, module)).await {
        Err(why @ StorageError::InUse { .. }) if !cfg!(feature = "cluster-agents") => {
            Err(Failure::new(format!("{why}; {NEEDS_FEATURE}")))
        }
        opened => Ok(Arc::new(opened?)),
    }
}

fn folder_of(app: &App, module: &str) -> PathBuf {
    folder(app).join("agents").join(module)
}

/// Returns the folder of this node. Development nodes that cannot share sessions compete for that of the first.
fn folder(app: &App) -> PathBuf {
    let settings = &app.0.settings;
    if settings.deployment == Deployment::Development && !cfg!(feature = "cluster-agents") {
        return settings.folder_of(&settings.node_name(1));
    }
    app.folder().into()
}
