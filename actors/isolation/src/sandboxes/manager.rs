//! The entry point, and the state that all its sandboxes share.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Once};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use umbel_actors::{Backoff, ChildSpec, Strategy, Supervisor, SupervisorRef, System};

use crate::confine::Host;
use crate::sandboxes::audit::Audit;
use crate::sandboxes::error::require;
use crate::sandboxes::store::Store;
use crate::sandboxes::table::{Entry, Table};
use crate::sandboxes::{
    AuditQuery, AuditRecord, Create, HostSupport, PoolOptions, PoolView, SandboxError, SandboxRef,
    SandboxView, SandboxesOptions, Template, Templates, init, pool, template,
};

/// The sandboxes of a system. Cheap to clone.
///
/// They run until [`Sandboxes::shutdown`], the shutdown of the system, or the end of the process.
#[derive(Clone)]
pub struct Sandboxes {
    pub(crate) shared: Arc<Shared>,
    by: Arc<str>,
}

/// The name of the supervisor that has the sandboxes as its children.
pub(crate) const ALL: &str = "all";

/// The state that the handles and all actors have in common.
pub(crate) struct Shared {
    pub(crate) system: System,
    pub(crate) options: SandboxesOptions,
    pub(crate) host: Host,
    pub(crate) support: HostSupport,
    pub(crate) audit: Audit,
    pub(crate) store: Option<Arc<Store>>,
    pub(crate) supervisor: SupervisorRef,
    pub(crate) table: Mutex<Table>,
    pub(crate) templates: Mutex<BTreeMap<String, Template>>,
    /// The templates whose tools were found.
    pub(crate) has_tools: Mutex<BTreeSet<String>>,
    pub(crate) cores: usize,
    pub(crate) cpu_warning: Once,
    /// The permits to start a sandbox, for each level.
    pub(crate) starts: [Semaphore; 3],
    /// Held for reading by each hibernation of the shutdown, and for writing by a second attempt.
    pub(crate) closing: tokio::sync::RwLock<()>,
    /// Wakes the actor that fills the pools.
    pub(crate) refill: Notify,
    /// Wakes the callers that wait for a pool to fill.
    pub(crate) filled: Notify,
}

impl Shared {
    pub(crate) fn templates(&self) -> Templates<'_> {
        Templates(self)
    }
}

impl Sandboxes {
    /// Finds the host's levels, removes the leftovers of dead applications, and opens the audit log.
    ///
    /// Loads the templates and the hibernated sandboxes of the
    /// [state directory](SandboxesOptions::state_directory). [`Sandboxes::problems`] names the damaged ones.
    ///
    /// # Errors
    /// Returns an error if the host lacks Landlock or seccomp, the audit log cannot be opened, a template is
    /// refused, or the state directory is unusable or in use.
    pub async fn start(system: &System, options: SandboxesOptions) -> Result<Self, SandboxError> {
        Self::starting(system, options).await
    }

    /// Returns the start in a box, so that it is compiled here and not in each program that awaits it.
    fn starting(
        system: &System,
        options: SandboxesOptions,
    ) -> BoxFuture<'_, Result<Self, SandboxError>> {
        Box::pin(async move {
            require(
                (1..=100_000).contains(&options.sandboxes_max),
                "sandboxes_max must be from 1 to 100,000",
            )?;
            let (store, content) = match &options.state_directory {
                Some(root) => Some(Store::open(root).await?),
                None => None,
            }
            .unzip();
            let host = Host::open(init::TASK, options.host.clone()).await?;
            let support = HostSupport::find(&host, &options).await;
            let (audit, writer) = Audit::open(system, options.audit.clone()).await?;
            // Children stop in reverse order, so the log records the end of each sandbox.
            let tree = Supervisor::new("sandboxes", Strategy::OneForOne)
                .child(restarted_always(writer))
                .child(restarted_always(ChildSpec::supervisor(ALL, || Supervisor::dynamic(ALL))));
            let supervisor = system.supervise(tree).await.map_err(SandboxError::failed)?;
            let cores = std::thread::available_parallelism().map_or(1, usize::from);
            let shared = Arc::new(Shared {
                system: system.clone(),
                options,
                host,
                support,
                audit,
                store: store.clone(),
                supervisor: supervisor.clone(),
                table: Mutex::default(),
                templates: Mutex::new(template::built_in()),
                has_tools: Mutex::default(),
                cores,
                cpu_warning: Once::new(),
                closing: tokio::sync::RwLock::new(()),
                starts: [cores; 3].map(Semaphore::new),
                refill: Notify::new(),
                filled: Notify::new(),
            });
            if let Err(why) = shared.check_directory() {
                tracing::warn!("{why}");
            }
            if let Some((store, content)) = store.zip(content) {
                shared.load(&store, content).await;
                let shared = shared.clone();
                // The shutdown of the system frees the directory, too.
                tokio::spawn(async move {
                    tokio::select! {
                        biased;
                        () = shared.supervisor.ended() => {}
                        never = shared.load_after_restarts(&store) => match never {},
                    }
                    store.close().await;
                });
            }
            let for_pools = shared.clone();
            let pools = system.supervised("sandbox-pools", move || pool::Filler(for_pools.clone()));
            supervisor.start_child(restarted_always(pools)).await.map_err(SandboxError::failed)?;
            let sandboxes = Self { shared, by: "program".into() };
            for (name, template) in &sandboxes.shared.options.templates {
                if let Err(why) = sandboxes.templates().register(name, template.clone()) {
                    sandboxes.shutdown().await;
                    return Err(why);
                }
            }
            Ok(sandboxes)
        })
    }

    /// Returns a running sandbox for an agent: from the template's pool if one is ready, or else a new one.
    ///
    /// # Errors
    /// Returns [`SandboxError::Unsupported`] if the host lacks the level. No weaker one is used.
    /// Returns [`SandboxError::Invalid`] for an invalid setting, or a directory that cannot be created.
    pub async fn create(&self, create: Create) -> Result<SandboxRef, SandboxError> {
        create.check()?;
        let Some((sandbox, assigned)) = pool::take(&self.shared, &create, &self.by)? else {
            return self.shared.start_sandbox(create, self.by.clone()).await;
        };
        if let Err(why) = assigned.await {
            sandbox.terminate().await?;
            return Err(why);
        }
        Ok(sandbox)
    }

    /// Returns a sandbox of a template, as [`Sandboxes::create`] does. With a warm pool, it never waits.
    pub async fn acquire(
        &self,
        template: &str,
        agent_id: &str,
    ) -> Result<SandboxRef, SandboxError> {
        self.create(Create::new(agent_id).template(template)).await
    }

    /// Sets the size of a template's warm pool, and waits until it has started that many sandboxes.
    ///
    /// # Errors
    /// Returns the error of a failed start. The pool keeps trying, until its size is set to 0.
    pub async fn pool(&self, template: &str, options: PoolOptions) -> Result<(), SandboxError> {
        pool::check(&self.shared, &self.templates().get(template)?, options.size)?;
        pool::resize(&self.shared, template, options.size);
        tokio::select! {
            filled = pool::filled(&self.shared, template) => filled,
            () = self.shared.supervisor.ended() => Err(SandboxError::failed("the sandboxes were shut down")),
        }
    }

    /// Returns the status of each pool, by template.
    #[must_use]
    pub fn pools(&self) -> BTreeMap<String, PoolView> {
        self.shared
            .table
            .lock()
            .pools
            .iter()
            .map(|(name, pool)| (name.clone(), pool.view()))
            .collect()
    }

    /// Returns the sandbox with an id, unless it is terminated or in a pool.
    #[must_use]
    pub fn get(&self, id: &str) -> Option<SandboxRef> {
        self.shared
            .table
            .lock()
            .entries
            .get(id)
            .filter(|entry| entry.assigned.is_some())
            .map(|entry| self.reference(entry))
    }

    /// Returns the template of a sandbox as it was at its creation, with the sandbox's own level and addresses.
    #[must_use]
    pub fn template_of(&self, id: &str) -> Option<Template> {
        self.shared.table.lock().entries.get(id).map(|entry| entry.template.clone())
    }

    /// Returns whether a sandbox is among the last 10,000 that were terminated within ten minutes.
    #[must_use]
    pub fn was_terminated(&self, id: &str) -> bool {
        self.shared.table.lock().was_terminated(id)
    }

    /// Returns the newest sandbox of an agent.
    #[must_use]
    pub fn of_agent(&self, agent_id: &str) -> Option<SandboxRef> {
        let table = self.shared.table.lock();
        let entries =
            table.entries.values().filter(|entry| entry.view.agent_id.as_deref() == Some(agent_id));
        entries.max_by_key(|entry| entry.assigned).map(|entry| self.reference(entry))
    }

    /// Returns the status of all sandboxes that agents have.
    #[must_use]
    pub fn list(&self) -> Vec<SandboxView> {
        let ids: Vec<_> = self.shared.table.lock().entries.keys().cloned().collect();
        ids.iter()
            .filter_map(|id| self.shared.view(id))
            .filter(|view| view.agent_id.is_some())
            .collect()
    }

    /// Returns the templates.
    #[must_use]
    pub fn templates(&self) -> Templates<'_> {
        self.shared.templates()
    }

    /// Returns the levels that the host has.
    #[must_use]
    pub fn host_support(&self) -> &HostSupport {
        &self.shared.support
    }

    /// Reads the audit log, from older to newer records.
    pub async fn audit(&self, query: AuditQuery) -> Result<Vec<AuditRecord>, SandboxError> {
        self.shared.audit.read(query).await
    }

    /// Returns a handle whose operations, and those on its sandboxes, are audited under a caller's name.
    #[must_use]
    pub fn by(&self, caller: &str) -> Self {
        Self { by: caller.into(), ..self.clone() }
    }

    /// Returns the problems of the state directory, at most 10,000. Each is also in the log.
    ///
    /// They are the records that the start has skipped, and the sandboxes that the shutdown has lost.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        self.shared.store.as_ref().map(|store| store.problems.lock().clone()).unwrap_or_default()
    }

    /// Kills all sandboxes, removes their images, and closes the audit log.
    ///
    /// With a [state directory](SandboxesOptions::state_directory), it hibernates the sandboxes of
    /// agents instead, and keeps their images. It does not wait for their commands.
    pub async fn shutdown(&self) {
        self.shared.supervisor.stop().await;
        if let Some(store) = self.shared.store.clone() {
            store.close().await;
        }
    }

    fn reference(&self, entry: &Entry) -> SandboxRef {
        SandboxRef { by: self.by.clone(), ..entry.sandbox.clone() }
    }
}

/// Exempts a child from the restart limit, because no other supervisor would start the tree again.
fn restarted_always<H>(child: ChildSpec<H>) -> ChildSpec<H> {
    let backoff = Backoff::exponential(Duration::from_millis(10), Duration::from_secs(5));
    child.backoff(backoff).uncounted_if(|| true)
}

/// Returns whether a sandbox exists and has its files. One that has failed may still have them in an image.
pub fn has_files(sandboxes: &Sandboxes, id: &str) -> bool {
    sandboxes.shared.table.lock().entries.get(id).is_some_and(|it| !it.is_lost)
}

/// Returns whether hibernated sandboxes survive a restart.
#[must_use]
pub fn has_state_directory(sandboxes: &Sandboxes) -> bool {
    sandboxes.shared.store.is_some()
}

/// Waits until the supervisor of the sandboxes has ended.
pub async fn ended(sandboxes: &Sandboxes) {
    sandboxes.shared.supervisor.ended().await;
}

/// Registers the new templates of other options.
///
/// # Errors
/// Returns [`SandboxError::Invalid`] if the options change a setting or a template, which needs a new start.
pub fn adopt_options(sandboxes: &Sandboxes, new: &SandboxesOptions) -> Result<(), SandboxError> {
    let old = &sandboxes.shared.options;
    let changes = [
        ("host", old.host != new.host),
        ("sandboxes_max", old.sandboxes_max != new.sandboxes_max),
        ("schedule", old.schedule != new.schedule),
        ("tools", old.tools != new.tools),
        ("audit", old.audit.is_some() != new.audit.is_some()),
        ("state_directory", old.state_directory != new.state_directory),
        ("vm_files", old.vm_files != new.vm_files),
        ("vm_uses_kvm", old.vm_uses_kvm != new.vm_uses_kvm),
    ];
    if let Some((setting, _)) = changes.iter().find(|it| it.1) {
        return Err(SandboxError::Invalid(format!("running sandboxes cannot change `{setting}`")));
    }
    for (name, template) in &new.templates {
        if sandboxes.templates().get(name).as_ref() != Ok(template) {
            sandboxes.templates().register(name, template.clone())?;
        }
    }
    Ok(())
}

impl fmt::Debug for Sandboxes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sandboxes").field("by", &self.by).finish_non_exhaustive()
    }
}
