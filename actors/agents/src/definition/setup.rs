//! The definitions of a node's agents. The reload of a module replaces them as a whole.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use umbel_services::{Placement, ServiceManager};

use crate::definition::bus::Bus;
use crate::definition::kind::Kind;
use crate::model::pool::Pool;
use crate::policy::places::Places;
use crate::{AgentError, AgentsConfig, Recall, StartError, ToolSource};

/// Time for which a start waits for the services of its tools.
const SERVICES_WITHIN: Duration = Duration::from_secs(5);

pub(crate) struct Setup {
    pub(crate) services: ServiceManager,
    pub(crate) config: AgentsConfig,
    pub(crate) kinds: BTreeMap<String, Arc<Kind>>,
    pub(crate) pools: BTreeMap<String, Arc<Pool>>,
    pub(crate) places: Arc<Places>,
    pub(crate) place_names: Vec<String>,
    pub(crate) sources: Vec<Arc<dyn ToolSource>>,
    /// The sandboxes of the tool `run`, if it is among the sources.
    #[cfg(all(feature = "sandboxes", target_os = "linux"))]
    pub(crate) sandboxes: Option<umbel_isolation::sandboxes::Sandboxes>,
    pub(crate) memory: Option<Arc<dyn Recall>>,
    pub(crate) bus: Bus,
}

impl Setup {
    pub(crate) fn has_sandboxes(&self) -> bool {
        #[cfg(all(feature = "sandboxes", target_os = "linux"))]
        return self.sandboxes.is_some();
        #[cfg(not(all(feature = "sandboxes", target_os = "linux")))]
        false
    }

    pub(crate) fn kind(&self, name: &str) -> Result<&Arc<Kind>, AgentError> {
        self.kinds.get(name).ok_or_else(|| AgentError::NoSuchKind {
            kind: name.into(),
            known: self.kinds.keys().cloned().collect(),
        })
    }

    /// Returns whether a service has no instance, although the configuration does not place it on other nodes.
    pub(crate) async fn lacks(&self, service: &str) -> bool {
        let service = self.services.service(service);
        service.options().placement != Placement::Remote && service.figures().await.is_empty()
    }

    /// Waits for the services of all tools.
    pub(crate) async fn find_services(&self) -> Result<(), StartError> {
        let since = Instant::now();
        let names = BTreeSet::from_iter(self.kinds.values().flat_map(|it| it.agent.services()));
        for name in names {
            while self.lacks(name).await {
                if since.elapsed() > SERVICES_WITHIN {
                    return Err(StartError::Invalid(format!(
                        "there is no service {name:?}; start it first, or set its placement to `remote` on this node"
                    )));
                }
                sleep(SERVICES_WITHIN / 100).await;
            }
        }
        Ok(())
    }
}
