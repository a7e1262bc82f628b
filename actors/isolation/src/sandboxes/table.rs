//! The table of all sandboxes and pools. It is behind a lock, so that `acquire` waits for no actor.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::Instant;
use umbel_actors::{Address, ChildSpec, Restart, Shutdown, SupervisorRef};

use crate::sandboxes::create::Settings;
use crate::sandboxes::instance::{Instance, Plan};
use crate::sandboxes::manager::{ALL, Shared};
use crate::sandboxes::network::{Guard, Policy};
use crate::sandboxes::pool::Pool;
use crate::sandboxes::sandbox::SandboxMessage;
use crate::sandboxes::sandbox::actor::Sandbox;
use crate::sandboxes::store::Slot;
use crate::sandboxes::{
    AuditRecord, Create, SandboxError, SandboxRef, SandboxView, State, Template, audit, template,
};

/// The time for which the id of a terminated sandbox is remembered, and the number of such ids.
const REMEMBERED_FOR: Duration = Duration::from_secs(600);
const REMEMBERED_MAX: usize = 10_000;
/// The time that a shutdown has for all hibernations, which take turns.
const HIBERNATE_ALL: Shutdown = Shutdown::Timeout(Duration::from_secs(3_600));

#[derive(Default)]
pub(crate) struct Table {
    pub(crate) entries: BTreeMap<String, Entry>,
    pub(crate) pools: BTreeMap<String, Pool>,
    terminated: VecDeque<(Instant, String)>,
}

pub(crate) struct Entry {
    pub(crate) sandbox: SandboxRef,
    pub(crate) view: SandboxView,
    pub(crate) template: Template,
    pub(crate) instance: Weak<Instance>,
    guard: Arc<Guard>,
    /// The time at which an agent got the sandbox.
    pub(crate) assigned: Option<Instant>,
    pub(crate) settings: Settings,
    /// A loss or a failure that no caller got as an error. The view shows it as the reason.
    pub(crate) notice: Option<String>,
    /// Whether the sandbox has failed and holds nothing.
    pub(crate) is_lost: bool,
}

impl Entry {
    pub(crate) fn new(view: SandboxView, plan: &Plan, address: Address<SandboxMessage>) -> Self {
        let id = plan.id.as_str().into();
        Self {
            sandbox: SandboxRef { id, by: "umbel".into(), address, lasts: Arc::default() },
            assigned: view.agent_id.is_some().then(Instant::now),
            view,
            template: plan.template.clone(),
            instance: Weak::new(),
            guard: plan.guard.clone(),
            settings: Settings::default(),
            notice: None,
            is_lost: false,
        }
    }
}

impl Table {
    pub(crate) fn was_terminated(&self, id: &str) -> bool {
        self.terminated.iter().any(|(at, known)| known == id && at.elapsed() < REMEMBERED_FOR)
    }

    fn insert(&mut self, entry: Entry, max: usize) -> Result<(), SandboxError> {
        if self.entries.len() >= max {
            // A failed sandbox gives way to a new one.
            let lost = self.entries.extract_if(.., |_, entry| entry.is_lost).next();
            lost.ok_or(SandboxError::full("sandboxes", max))?.1.sandbox.address.stop();
        }
        self.entries.insert(entry.view.id.clone(), entry);
        Ok(())
    }
}

impl Shared {
    /// Starts a sandbox. One with an empty agent id is for a pool.
    pub(crate) async fn start_sandbox(
        self: &Arc<Self>,
        create: Create,
        by: Arc<str>,
    ) -> Result<SandboxRef, SandboxError> {
        let (shared, (answer, answered)) = (self.clone(), tokio::sync::oneshot::channel());
        // A task of its own ends the sandbox if the caller stops waiting.
        tokio::spawn(async move {
            let started = async {
                let sandbox = shared.add(create, by).await?;
                let running = sandbox.resume().await;
                if running.is_err() {
                    sandbox.terminate().await?;
                }
                running.map(|()| sandbox)
            };
            if let Err(Ok(unwanted)) = answer.send(started.await) {
                let _ = unwanted.terminate().await;
            }
        });
        answered.await.map_err(SandboxError::failed)?
    }

    async fn add(
        self: &Arc<Self>,
        create: Create,
        by: Arc<str>,
    ) -> Result<SandboxRef, SandboxError> {
        let template = create.adapt(self.templates().get(&create.template)?)?;
        let id = self.new_id();
        let hostname = template::hostname(&create.template, self.system.random());
        let plan = self.plan(id, (create.template, template), hostname)?;
        let view = SandboxView {
            agent_id: Some(create.agent_id).filter(|id| !id.is_empty()),
            isolation_layers: self.support.check(&plan.template)?,
            ..self.first_view(&plan)
        };
        let (for_actor, creator) = (plan.clone(), by.clone());
        let child = self.system.supervised(format!("sandbox-{}", plan.id), move || {
            Sandbox::new(for_actor.clone(), creator.clone())
        });
        let mut entry = Entry::new(view, &plan, child.handle().clone());
        entry.settings = create.settings;
        let sandbox = SandboxRef { by, ..entry.sandbox.clone() };
        self.table.lock().insert(entry, self.options.sandboxes_max)?;
        self.supervise(&plan.id, child).await.map(|()| sandbox)
    }

    /// Returns an unused id. A system with a fixed seed draws the ids of its earlier run again.
    fn new_id(&self) -> String {
        loop {
            let id = format!("{:016x}", self.system.random());
            let is_stored = self.store.as_ref().is_some_and(|it| it.sandbox_path(&id).exists());
            if !is_stored && !self.table.lock().entries.contains_key(&id) {
                return id;
            }
        }
    }

    /// Returns the view of a sandbox that is being created, without its agent and its layers.
    pub(crate) fn first_view(&self, plan: &Plan) -> SandboxView {
        SandboxView {
            id: plan.id.clone(),
            agent_id: None,
            template_name: plan.template_name.clone(),
            isolation_level: plan.template.isolation,
            hostname: plan.hostname.clone(),
            status: State::Creating,
            isolation_layers: Vec::new(),
            resources: plan.template.resources,
            created_at: audit::timestamp(self.system.clock().now()),
            reason: None,
            memory_bytes: 0,
            throttled_seconds: 0.0,
            refused: BTreeMap::new(),
        }
    }

    /// Starts the actor of a sandbox that has an entry. Removes the entry after an error.
    pub(crate) async fn supervise(
        &self,
        id: &str,
        child: ChildSpec<Address<SandboxMessage>>,
    ) -> Result<(), SandboxError> {
        let shutdown = self.store.as_ref().map_or(Shutdown::DEFAULT, |_| HIBERNATE_ALL);
        // A restart would be of no use, because the state was in the sandbox's processes.
        let child = child.restart(Restart::Temporary).shutdown(shutdown);
        let started = match self.children().await {
            Some(children) => children.start_child(child).await.map_err(|why| why.to_string()),
            None => Err("the supervisor of the sandboxes is not running".to_owned()),
        };
        started.map(drop).map_err(|why| {
            self.remove(id);
            SandboxError::Failed(format!("cannot start a sandbox: {why}"))
        })
    }

    /// Returns the current incarnation of the sandboxes' supervisor, if it runs.
    pub(crate) async fn children(&self) -> Option<SupervisorRef> {
        self.supervisor.supervisor(ALL).await.ok().flatten()
    }

    pub(crate) fn plan(
        self: &Arc<Self>,
        id: String,
        (template_name, mut template): (String, Template),
        hostname: String,
    ) -> Result<Arc<Plan>, SandboxError> {
        if template.resources.cpu > self.cores as f64 {
            self.cpu_warning.call_once(|| {
                tracing::warn!(
                    template = template_name,
                    self.cores,
                    "resources.cpu is capped at the host's cores"
                )
            });
            template.resources.cpu = self.cores as f64;
        }
        let (shared, sandbox) = (Arc::downgrade(self), id.clone());
        let guard = Guard::new(Policy::of(&template)?, move |address| {
            if let Some(shared) = shared.upgrade() {
                let record = shared.record(&sandbox, "connect", "sandbox");
                shared.audit.note(AuditRecord {
                    outcome: "refused".into(),
                    reason: Some(address.into()),
                    ..record
                });
            }
        });
        let slot = self.store.as_ref().map(|store| Slot::new(store, &id));
        let (shared, guard) = (self.clone(), Arc::new(guard));
        Ok(Arc::new(Plan { shared, id, hostname, template_name, template, guard, slot }))
    }

    pub(crate) fn remove(&self, id: &str) {
        let mut table = self.table.lock();
        let Some(entry) = table.entries.remove(id) else { return };
        if let Some(pool) = table.pools.get_mut(&entry.view.template_name) {
            pool.ready.retain(|ready| ready != id);
        }
        if !entry.sandbox.is_lasting() {
            if table.terminated.len() >= REMEMBERED_MAX {
                table.terminated.pop_front();
            }
            table.terminated.push_back((Instant::now(), entry.view.id));
        }
        self.refill.notify_one();
    }

    pub(crate) fn view(&self, id: &str) -> Option<SandboxView> {
        let parts = |entry: &Entry| {
            (entry.view.clone(), entry.instance.upgrade(), entry.guard.refused.lock().clone())
        };
        let (view, instance, refused) = self.table.lock().entries.get(id).map(parts)?;
        let usage = instance.map(|instance| instance.usage()).unwrap_or_default();
        Some(SandboxView {
            memory_bytes: usage.memory_bytes,
            throttled_seconds: usage.throttled.as_secs_f64(),
            refused,
            ..view
        })
    }

    pub(crate) fn settings(&self, id: &str) -> Settings {
        self.table.lock().entries.get(id).map(|entry| entry.settings.clone()).unwrap_or_default()
    }

    pub(crate) fn notice(&self, id: &str) -> Option<String> {
        self.table.lock().entries.get(id)?.notice.clone()
    }

    pub(crate) fn set_notice(&self, id: &str, notice: Option<String>) {
        if let Some(notice) = &notice {
            tracing::warn!(sandbox = id, "{notice}");
        }
        if let Some(entry) = self.table.lock().entries.get_mut(id) {
            entry.notice = notice;
        }
    }

    /// Returns the record of a successful operation on a sandbox.
    pub(crate) fn record(&self, id: &str, operation: &str, by: &str) -> AuditRecord {
        let table = self.table.lock();
        let entry = table.entries.get(id);
        let agent_id = entry.and_then(|entry| entry.view.agent_id.clone());
        let runtime = entry.and_then(|entry| entry.template.container_runtime());
        AuditRecord { agent_id, runtime, ..AuditRecord::new(id, operation, by) }
    }
}
