//! The steps between the states of a sandbox. They run beside its actor, which stays responsive.

use std::sync::Arc;

use tokio::time::timeout;

use super::lifecycle::Work;
use crate::sandboxes::instance::{Image, Instance, Plan};
use crate::sandboxes::restart::without_memory;
use crate::sandboxes::template::tools;
use crate::sandboxes::{AuditRecord, SandboxError, State, Tools};

/// The resources of a sandbox.
#[derive(Clone, Default)]
pub(crate) enum Body {
    #[default]
    Nothing,
    Live(Arc<Instance>),
    Stored(Arc<Image>),
}

impl Body {
    pub(crate) fn instance(&self) -> Option<&Arc<Instance>> {
        if let Self::Live(instance) = self { Some(instance) } else { None }
    }

    pub(crate) fn image(&self) -> Option<&Arc<Image>> {
        if let Self::Stored(image) = self { Some(image) } else { None }
    }
}

impl Work {
    /// Returns the name of the operation in the audit log.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::Pause => "pause",
            Self::Thaw | Self::Restore => "resume",
            Self::Hibernate(_) => "hibernate",
            Self::Terminate => "terminate",
        }
    }

    /// Carries out the step, and returns the resources after it.
    pub(super) async fn perform(
        self,
        plan: Arc<Plan>,
        body: Body,
        record: AuditRecord,
    ) -> Result<Body, SandboxError> {
        let was_paused = record.from == Some(State::Paused);
        if self.target() == State::Running {
            plan.shared.audit.write(AuditRecord { outcome: "begun".into(), ..record }).await?;
        }
        match (self, &body) {
            (Self::Create, _) => start(&plan, None).await,
            (Self::Restore, Body::Stored(image)) => restore(&plan, image).await,
            (Self::Pause, Body::Live(instance)) => instance.pause().await.map(|()| body),
            (Self::Thaw, Body::Live(instance)) => instance.thaw().await.map(|()| body),
            (Self::Hibernate(keep), Body::Live(instance)) => {
                plan.shared.check_directory()?;
                if was_paused {
                    instance.thaw().await?;
                }
                instance.lift_disk_limit();
                let image = instance.hibernate(&plan, keep).await;
                if image.is_err() && instance.limit_disk(&plan.template).is_err() {
                    // The sandbox must not continue without its limit.
                    instance.kill().await;
                }
                if image.is_err() && was_paused {
                    let _ = instance.pause().await;
                }
                Ok(Body::Stored(Arc::new(image?)))
            }
            (Self::Terminate, body) => {
                let closed = match &plan.slot {
                    Some(slot) => slot.close().await,
                    None => Ok(()),
                };
                if let Some(instance) = body.instance() {
                    instance.terminate().await;
                }
                closed.map(|()| Body::Nothing)
            }
            _ => unreachable!("the lifecycle begins work only in a state that has its resources"),
        }
    }
}

/// Starts a sandbox from its image: with its memory if that can be restored, or else with its files.
async fn restore(plan: &Plan, image: &Image) -> Result<Body, SandboxError> {
    plan.shared.support.check(&plan.template)?;
    plan.shared.check_directory()?;
    let body = match (start(plan, Some(image)).await, image.without_memory()) {
        (Err(why), Some(files)) => {
            let body = start(plan, Some(&files)).await?;
            plan.shared.set_notice(&plan.id, Some(without_memory(why)));
            body
        }
        (started, _) => started?,
    };
    if let Some(slot) = &plan.slot {
        slot.empty().await?;
    }
    Ok(body)
}

async fn start(plan: &Plan, image: Option<&Image>) -> Result<Body, SandboxError> {
    let shared = &plan.shared;
    // Slow levels have their own permits, so that they do not delay processes.
    let _permit = shared.starts[plan.template.isolation as usize].acquire().await;
    let within = plan.template.isolation.start_within();
    let started = timeout(within, async {
        let instance = Instance::start(plan, image).await?;
        if shared.options.tools == Tools::Required
            && image.is_none()
            && !shared.has_tools.lock().contains(&plan.template_name)
        {
            let run = |command| instance.run(command, None);
            tools::check(&plan.template.tools, run).await?;
            for warning in tools::warnings(&plan.template.tools, run).await? {
                tracing::warn!(template = %plan.template_name, "{warning}");
            }
            shared.has_tools.lock().insert(plan.template_name.clone());
        }
        Ok::<_, SandboxError>(Arc::new(instance))
    });
    let instance = started.await.map_err(|_| {
        SandboxError::Failed(format!("the sandbox did not start within {} s", within.as_secs()))
    })??;
    if let Some(image) = image {
        instance.load(image).await?;
    }
    instance.limit_disk(&plan.template)?;
    match instance.assign(&shared.settings(&plan.id)).await {
        // A file in the way of the working directory must not lock the other files in their image.
        Err(SandboxError::Invalid(_)) if image.is_some() => Ok(Body::Live(instance)),
        assigned => assigned.map(|()| Body::Live(instance)),
    }
}
