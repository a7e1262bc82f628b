//! Warm pools: running sandboxes that wait for an agent. None returns to a pool after its use.

mod fill;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use serde::Serialize;
use tokio::time::Instant;
use umbel_actors::Message;
use umbel_actors::simple::{Actor, ActorResult, Context};

pub(crate) use self::fill::Pool;
use crate::sandboxes::manager::Shared;
use crate::sandboxes::sandbox::SandboxMessage;
use crate::sandboxes::sandbox::actor::Event;
use crate::sandboxes::table::Table;
use crate::sandboxes::{AuditRecord, Create, SandboxError, SandboxRef, Template};

const SIZE_MAX: usize = 200;
/// The head start of an acquired sandbox's first command over the start of its replacement.
const REFILL_AFTER: Duration = Duration::from_millis(50);

/// The options of a warm pool.
#[derive(Clone, Copy, Debug)]
pub struct PoolOptions {
    pub(crate) size: usize,
}

impl PoolOptions {
    /// Returns the options of a pool that keeps `size` sandboxes ready, at most 200.
    #[must_use]
    pub fn min(size: usize) -> Self {
        Self { size }
    }
}

/// The status of a warm pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct PoolView {
    /// The number of sandboxes that it keeps.
    pub size: usize,
    /// The number of sandboxes that are ready.
    pub ready: usize,
    /// The number of sandboxes that are starting.
    pub starting: usize,
    /// The error of the last start, if it has failed.
    pub reason: Option<String>,
}

pub(crate) fn check(shared: &Shared, template: &Template, size: usize) -> Result<(), SandboxError> {
    check_size(size)?;
    shared.support.check(template).map(drop)
}

pub(crate) fn check_size(size: usize) -> Result<(), SandboxError> {
    if size > SIZE_MAX { Err(SandboxError::full("sandboxes in a pool", SIZE_MAX)) } else { Ok(()) }
}

/// Ends the pool of a template that was replaced, including the sandboxes that are still starting.
pub(crate) fn outdate(shared: &Shared, template: &str) {
    if shared.table.lock().pools.get_mut(template).map(Pool::outdate).is_some() {
        resize(shared, template, 0);
    }
}

pub(crate) fn resize(shared: &Shared, template: &str, size: usize) {
    let Table { pools, entries, .. } = &mut *shared.table.lock();
    for entry in pools
        .entry(template.into())
        .or_default()
        .resize(size)
        .iter()
        .filter_map(|id| entries.get(id))
    {
        entry.sandbox.address.stop();
    }
    shared.refill.notify_one();
    shared.filled.notify_waiters();
}

pub(crate) async fn filled(shared: &Shared, template: &str) -> Result<(), SandboxError> {
    loop {
        let changed = shared.filled.notified();
        if let Some(outcome) = shared.table.lock().pools.get(template).and_then(Pool::outcome) {
            return outcome;
        }
        changed.await;
    }
}

/// The wait until a sandbox from a pool has accepted its settings.
type Assigning = BoxFuture<'static, Result<(), SandboxError>>;

/// Hands the oldest ready sandbox to an agent, if there is one of the wanted level and network.
pub(crate) fn take(
    shared: &Shared,
    create: &Create,
    by: &Arc<str>,
) -> Result<Option<(SandboxRef, Assigning)>, SandboxError> {
    let Table { pools, entries, .. } = &mut *shared.table.lock();
    let Some(pool) = pools.get_mut(&create.template) else { return Ok(None) };
    let alive = pool.ready.iter().enumerate().find_map(|(index, id)| {
        let instance = entries.get(id)?.instance.upgrade()?;
        instance.is_alive().then_some((index, instance))
    });
    let Some((index, instance)) = alive.filter(|_| create.allow.is_empty()) else {
        return Ok(None);
    };
    let entry = entries.get_mut(&pool.ready[index]).expect("a live sandbox has an entry");
    let runtime = entry.template.container_runtime();
    if create.level.is_some_and(|level| level != entry.view.isolation_level)
        || create.runtime.is_some_and(|wanted| Some(wanted) != runtime)
    {
        return Ok(None);
    }
    if !entry.template.bandwidth.is_within(create.bandwidth) {
        return Ok(None);
    }
    let agent_id = Some(create.agent_id.clone());
    shared.audit.queue(AuditRecord {
        agent_id: agent_id.clone(),
        runtime,
        ..AuditRecord::new(&entry.view.id, "acquire", by)
    })?;
    pool.ready.remove(index);
    (entry.view.agent_id, entry.assigned) = (agent_id, Some(Instant::now()));
    entry.settings = create.settings.clone();
    if entry.settings.lifetime.is_some() {
        // The mailbox has room, because no caller has had its address.
        let _ = entry.sandbox.address.try_tell(SandboxMessage::Event(Event::Assigned));
    }
    shared.refill.notify_one();
    let sandbox = SandboxRef { by: by.clone(), ..entry.sandbox.clone() };
    Ok(Some((sandbox, Box::pin(instance.assign(&entry.settings)))))
}

/// The actor that fills all pools. They are in the table, and survive its restart.
pub(crate) struct Filler(pub(crate) Arc<Shared>);

#[derive(Message)]
pub(crate) enum Fill {
    Woken,
    Retry,
    /// A start has ended, for a template in the given generation of its pool.
    Started(String, u64, Result<SandboxRef, SandboxError>),
}

impl Actor for Filler {
    type Message = Fill;

    async fn started(&mut self, context: &mut Context<Self>) -> ActorResult {
        self.0.table.lock().pools.values_mut().for_each(Pool::restart);
        self.handle(Fill::Woken, context).await
    }

    async fn handle(&mut self, message: Fill, context: &mut Context<Self>) -> ActorResult {
        let Table { pools, entries, .. } = &mut *self.0.table.lock();
        match message {
            Fill::Woken => {
                let shared = self.0.clone();
                let woken = async move {
                    shared.refill.notified().await;
                    tokio::time::sleep(REFILL_AFTER).await;
                };
                context.pipe_in_background(woken, |()| Fill::Woken);
            }
            Fill::Retry => {}
            Fill::Started(template, generation, Ok(sandbox)) => {
                // A sandbox that has died meanwhile has no entry.
                let id = Some(sandbox.id().to_owned()).filter(|id| entries.contains_key(id));
                let pool = pools.entry(template).or_default();
                if !pool.succeed(id.filter(|_| generation == pool.generation)) {
                    sandbox.address.stop();
                }
            }
            Fill::Started(template, _, Err(why)) => {
                if let Some(delay) =
                    pools.entry(template.clone()).or_default().fail(Instant::now(), why.clone())
                {
                    tracing::warn!(template, %why, ?delay, "a pool cannot start sandboxes");
                    context.send_after(delay, Fill::Retry);
                }
            }
        }
        for (template, pool) in pools {
            while pool.begin(Instant::now(), self.0.cores) {
                let (shared, template) = (self.0.clone(), template.clone());
                let (create, generation) = (Create::new("").template(&template), pool.generation);
                context.pipe_in_background(
                    async move { shared.start_sandbox(create, "pool".into()).await },
                    move |started| Fill::Started(template, generation, started),
                );
            }
        }
        self.0.filled.notify_waiters();
        Ok(())
    }
}
