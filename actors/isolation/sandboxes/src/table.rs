//! The table of all sandboxes and pools. It is behind a lock, so that `acquire` waits for no actor.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::Instant;
use umbel_actors::Restart;

use crate::create::Settings;
use crate::instance::{Instance, Plan};
use crate::network::{Guard, Policy};
use crate::pool::Pool;
use crate::sandbox::actor::Sandbox;
use crate::sandboxes::Shared;
use crate::{AuditRecord, Create, SandboxError, SandboxRef, SandboxView, State, audit, template};

/// The time for which the id of a terminated sandbox is remembered, and the number of such ids.
const REMEMBERED_FOR: Duration = Duration::from_secs(600);
const REMEMBERED_MAX: usize = 10_000;

#[derive(Default)]
pub(crate) struct Table {
    pub(crate) entries: BTreeMap<String, Entry>,
    pub(crate) pools: BTreeMap<String, Pool>,
    terminated: VecDeque<(Instant, String)>,
}

pub(crate) struct Entry {
    pub(crate) sandbox: SandboxRef,
    pub(crate) view: SandboxView,
    pub(crate) instance: Weak<Instance>,
    guard: Arc<Guard>,
    /// The time at which an agent got the sandbox.
    pub(crate) assigned: Option<Instant>,
    pub(crate) settings: Settings,
    /// Whether the sandbox has failed and holds nothing.
    pub(crate) is_lost: bool,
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
                unwanted.address.stop();
            }
        });
        answered.await.map_err(SandboxError::failed)?
    }

    async fn add(
        self: &Arc<Self>,
        create: Create,
        by: Arc<str>,
    ) -> Result<SandboxRef, SandboxError> {
        let plan = Arc::new(self.plan(&create)?);
        let (id, guard) = (plan.id.clone(), plan.guard.clone());
        let view = SandboxView {
            id: id.clone(),
            agent_id: Some(create.agent_id).filter(|id| !id.is_empty()),
            template_name: create.template,
            isolation_level: plan.template.isolation,
            hostname: plan.hostname.clone(),
            status: State::Creating,
            isolation_layers: self.support.check(&plan.template)?,
            resources: plan.template.resources,
            created_at: audit::timestamp(self.system.clock().now()),
            reason: None,
            memory_bytes: 0,
            throttled_seconds: 0.0,
            refused: BTreeMap::new(),
        };
        let creator = by.clone();
        let child = self.system.supervised(format!("sandbox-{id}"), move || {
            Sandbox::new(plan.clone(), creator.clone())
        });
        let sandbox = SandboxRef { id: id.as_str().into(), by, address: child.handle().clone() };
        let assigned = view.agent_id.is_some().then(Instant::now);
        let entry = Entry {
            sandbox: sandbox.clone(),
            view,
            instance: Weak::new(),
            guard,
            assigned,
            settings: create.settings,
            is_lost: false,
        };
        self.table.lock().insert(entry, self.options.sandboxes_max)?;
        // A restart would be of no use, because the state was in the sandbox's processes.
        if let Err(why) = self.children.start_child(child.restart(Restart::Temporary)).await {
            self.remove(&id);
            return Err(SandboxError::Failed(format!("cannot start a sandbox: {why}")));
        }
        Ok(sandbox)
    }

    fn plan(self: &Arc<Self>, create: &Create) -> Result<Plan, SandboxError> {
        let mut template = create.adapt(self.templates().get(&create.template)?)?;
        if template.resources.cpu > self.cores as f64 {
            self.cpu_warning.call_once(|| {
                tracing::warn!(
                    template = create.template,
                    self.cores,
                    "resources.cpu is capped at the host's cores"
                )
            });
            template.resources.cpu = self.cores as f64;
        }
        let id = format!("{:016x}", self.system.random());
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
        let hostname = template::hostname(&create.template, self.system.random());
        Ok(Plan {
            shared: self.clone(),
            id,
            hostname,
            template_name: create.template.clone(),
            template,
            guard: Arc::new(guard),
        })
    }

    pub(crate) fn remove(&self, id: &str) {
        let mut table = self.table.lock();
        let Some(entry) = table.entries.remove(id) else { return };
        if let Some(pool) = table.pools.get_mut(&entry.view.template_name) {
            pool.ready.retain(|ready| ready != id);
        }
        if table.terminated.len() >= REMEMBERED_MAX {
            table.terminated.pop_front();
        }
        table.terminated.push_back((Instant::now(), entry.view.id));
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

    /// Returns the record of a successful operation on a sandbox.
    pub(crate) fn record(&self, id: &str, operation: &str, by: &str) -> AuditRecord {
        let agent_id =
            self.table.lock().entries.get(id).and_then(|entry| entry.view.agent_id.clone());
        AuditRecord { agent_id, ..AuditRecord::new(id, operation, by) }
    }
}
