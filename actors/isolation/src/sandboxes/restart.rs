//! The way of sandboxes and templates from the table to the state directory, and back after a restart.

use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};
use umbel_actors::SupervisorRef;

use crate::sandboxes::instance::{Image, Plan};
use crate::sandboxes::manager::Shared;
use crate::sandboxes::sandbox::actor::Sandbox;
use crate::sandboxes::store::{Content, Record, Store};
use crate::sandboxes::table::Entry;
use crate::sandboxes::{Bandwidth, Keep, SandboxError, SandboxView, State, Template, pool};

/// The pause between two looks for the next incarnation of the sandboxes' supervisor.
const LOOK_INTERVAL: Duration = Duration::from_millis(10);

/// One moment on both clocks. Only Unix times mean the same after a restart.
#[derive(Clone, Copy)]
struct Now(Instant, Duration);

impl Now {
    fn unix_us(self, of: Instant) -> u64 {
        self.1.saturating_sub(self.0 - of).as_micros() as u64
    }

    /// Returns the instant of a Unix time. A time in the future counts as the present.
    fn instant(self, unix_us: u64) -> Instant {
        self.0.checked_sub(self.1.saturating_sub(Duration::from_micros(unix_us))).unwrap_or(self.0)
    }
}

impl Shared {
    fn now(&self) -> Now {
        Now(Instant::now(), self.system.clock().now())
    }

    /// Returns the record of a sandbox that an agent has, without the facts of its image.
    pub(crate) fn describe(&self, plan: &Plan) -> Option<Record> {
        let (table, now) = (self.table.lock(), self.now());
        let entry = table.entries.get(&plan.id)?;
        Some(Record {
            id: plan.id.clone(),
            agent_id: entry.view.agent_id.clone()?,
            hostname: plan.hostname.clone(),
            created_at: entry.view.created_at.clone(),
            template_name: plan.template_name.clone(),
            template: Template { bandwidth: Bandwidth::default(), ..plan.template.clone() },
            bandwidth: plan.template.bandwidth,
            settings: entry.settings.clone(),
            assigned_at_us: now.unix_us(entry.assigned?),
            hibernated_at_us: now.unix_us(now.0),
            archive_bytes: 0,
            memory_of: None,
            notice: entry.notice.clone(),
        })
    }

    /// Adds the templates and sandboxes of an earlier application, also beyond the limits of this one.
    pub(crate) async fn load(self: &Arc<Self>, store: &Store, content: Content) {
        let now = self.now();
        for (record, path) in content.sandboxes {
            if let Err(why) = self.load_sandbox(store, (record, path.clone()), now).await {
                store.skip(&path, why);
            }
        }
        for (name, template) in content.templates {
            let size = template.pool;
            if let Err(why) = pool::check_size(size) {
                store.skip(&store.template_path(&name), why);
                continue;
            }
            self.templates.lock().insert(name.clone(), template);
            if size > 0 {
                pool::resize(self, &name, size);
            }
        }
    }

    /// Adds the hibernated sandboxes again after each restart of their supervisor, which forgets its children.
    pub(crate) async fn load_after_restarts(self: &Arc<Self>, store: &Arc<Store>) -> Infallible {
        let mut children = self.next_children(None).await;
        loop {
            children.ended().await;
            children = self.next_children(Some(&children)).await;
            let reading = store.clone();
            let read = spawn_blocking(move || reading.read_sandboxes()).await;
            match read.unwrap_or_else(|why| Err(why.into())) {
                Ok(mut sandboxes) => {
                    sandboxes.retain(|(it, _)| !self.table.lock().entries.contains_key(&it.id));
                    self.load(store, Content { sandboxes, ..Content::default() }).await;
                }
                Err(why) => store.report(format!("cannot load the hibernated sandboxes: {why}")),
            }
        }
    }

    /// Waits until the sandboxes have another supervisor than the `former` one.
    async fn next_children(&self, former: Option<&SupervisorRef>) -> SupervisorRef {
        loop {
            match self.children().await {
                Some(next) if former.is_none_or(|it| it.cell() != next.cell()) => return next,
                _ => sleep(LOOK_INTERVAL).await,
            }
        }
    }

    async fn load_sandbox(
        self: &Arc<Self>,
        store: &Store,
        (record, path): (Record, PathBuf),
        now: Now,
    ) -> Result<(), SandboxError> {
        // The memory contains the init process, which only understands its own binary.
        let (keep, notice) = match &record.memory_of {
            Some(binary) if *binary == store.binary => (Keep::Memory, None),
            Some(_) => (Keep::Files, Some(without_memory("the application's binary has changed"))),
            None => (Keep::Files, record.notice.clone()),
        };
        let image = Arc::new(Image::kept(path, keep, &record));
        let Record { id, hostname, template_name, template, .. } = record;
        let plan = self.plan(id, (template_name, template), hostname)?;
        let used = now.instant(record.hibernated_at_us);
        plan.guard.set_idle_since(used);
        let view = SandboxView {
            agent_id: Some(record.agent_id),
            status: State::Hibernated,
            // A sandbox whose level is missing still has its files. Its resume names the reason.
            isolation_layers: self.support.check(&plan.template).unwrap_or_default(),
            created_at: record.created_at,
            reason: notice.clone(),
            ..self.first_view(&plan)
        };
        let for_actor = plan.clone();
        let child = self.system.supervised(format!("sandbox-{}", plan.id), move || {
            Sandbox::kept(for_actor.clone(), image.clone(), used)
        });
        let mut entry = Entry::new(view, &plan, child.handle().clone());
        entry.assigned = Some(now.instant(record.assigned_at_us));
        (entry.settings, entry.notice) = (record.settings, notice);
        self.table.lock().entries.insert(plan.id.clone(), entry);
        self.supervise(&plan.id, child).await
    }
}

/// Returns the notice of a sandbox that has lost its processes.
pub(crate) fn without_memory(why: impl std::fmt::Display) -> String {
    format!("the sandbox has lost its processes, and has kept only its files: {why}")
}
