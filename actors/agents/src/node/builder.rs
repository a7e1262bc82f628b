//! The definitions of agents, and their checks.

pub(crate) mod start;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use schemars::JsonSchema;
use umbel_actors::System;
use umbel_actors::storage::Storage;
use umbel_services::{Method, Service, ServiceHost, ServiceManager};

use crate::definition::agent::Bind;
use crate::definition::kind::{Kind, Provider, tools_of};
use crate::definition::sealing::Sealing;
use crate::model::pool::Pool;
use crate::runtime::router::Router;
use crate::text::matches;
use crate::tool::MethodTool;
use crate::tool::builtin::{self, MORE, NOTE};
use crate::trail::Anchor;
use crate::trail::SharedTrail;
use crate::{
    Action, Agent, Agents, AgentsConfig, Budget, Labels, Model, Policy, PolicyError, Recall,
    Resources, Rules, SessionStore, StartError, ToolSource,
};

type Hosting = BoxFuture<'static, Result<(), String>>;

/// The parts of [`Agents`].
#[must_use]
pub struct AgentsBuilder {
    system: System,
    services: ServiceManager,
    config: AgentsConfig,
    storage: Option<Arc<dyn Storage>>,
    /// The folder that becomes the storage, unless one is set.
    folder: Option<PathBuf>,
    shared_trail: Option<SharedTrail>,
    /// The starts of the services that the builder was given.
    hosts: Vec<Box<dyn FnOnce(ServiceManager) -> Hosting + Send + Sync>>,
    store: Option<Arc<dyn SessionStore>>,
    memory: Option<Arc<dyn Recall>>,
    router: Option<Arc<dyn Router>>,
    sealing: Option<Sealing>,
    policy: Arc<dyn Policy>,
    labels: Option<Labels>,
    models: BTreeMap<String, Vec<Arc<dyn Model>>>,
    sources: Vec<Arc<dyn ToolSource>>,
    /// The methods that kinds select by name, each with its service.
    methods: Vec<(&'static str, (String, Bind))>,
    #[cfg(all(feature = "sandboxes", target_os = "linux"))]
    sandboxes: Option<umbel_isolation::sandboxes::Sandboxes>,
    places: Vec<(String, Resources)>,
    anchors: Vec<Arc<dyn Anchor>>,
    agents: Vec<Agent>,
}

impl Agents {
    /// Returns a builder. It needs a storage, a model and a kind.
    pub fn builder(system: &System, services: &ServiceManager) -> AgentsBuilder {
        AgentsBuilder::new(system, services)
    }

    /// Returns a builder for a program that has only agents. It needs a model and a kind.
    ///
    /// The agents get a [system](Self::system) of their own, and keep their data in the folder. Until
    /// [`AgentsBuilder::policy`] replaces it, the policy allows each call of a tool that a kind offers.
    pub fn in_folder(folder: impl Into<PathBuf>) -> AgentsBuilder {
        let system = System::new("agents");
        let builder = AgentsBuilder::new(&system, &ServiceManager::new(&system));
        AgentsBuilder { folder: Some(folder.into()), ..builder }
            .policy(Rules::new().allow_named(Action::Call, "*"))
    }

    /// Returns the system in which the agents run, for its shutdown.
    pub fn system(&self) -> &System {
        &self.0.system
    }
}

impl AgentsBuilder {
    fn new(system: &System, services: &ServiceManager) -> Self {
        let policy = Arc::new(Err::<Rules, _>(PolicyError(
            "no policy is set; call `AgentsBuilder::policy`".into(),
        )));
        Self {
            system: system.clone(),
            services: services.clone(),
            config: AgentsConfig::default(),
            storage: None,
            folder: None,
            shared_trail: None,
            hosts: Vec::new(),
            store: None,
            memory: None,
            router: None,
            sealing: None,
            policy,
            labels: None,
            models: BTreeMap::new(),
            sources: Vec::new(),
            methods: Vec::new(),
            #[cfg(all(feature = "sandboxes", target_os = "linux"))]
            sandboxes: None,
            places: Vec::new(),
            anchors: Vec::new(),
            agents: Vec::new(),
        }
    }

    /// Sets the storage for the trail and the sessions. The start fails while other `Agents` use it.
    pub fn storage(self, storage: Arc<dyn Storage>) -> Self {
        Self { storage: Some(storage), ..self }
    }

    /// Keeps the sessions elsewhere, such as in a database.
    pub fn sessions(self, store: impl SessionStore) -> Self {
        Self { store: Some(Arc::new(store)), ..self }
    }

    /// Sets the long-term memory.
    pub fn memory(self, memory: impl Recall) -> Self {
        Self { memory: Some(Arc::new(memory)), ..self }
    }

    /// Sets the policy, in place of an earlier one. Without one, every action is denied.
    pub fn policy(self, policy: impl Policy) -> Self {
        Self { policy: Arc::new(policy), ..self }
    }

    /// Declares the labels that prompts and notes bring, which may be none. Those of tools are known already.
    ///
    /// The start and [`Agents::reload_policy`] then refuse a restriction for any other label, and a tool's label that
    /// only resembles a restricted one. Without this call, they [report](crate::Health::doubtful_labels) such labels.
    pub fn labels<'a>(mut self, labels: impl IntoIterator<Item = &'a str>) -> Self {
        self.labels.get_or_insert_default().extend(labels.into_iter().map(String::from));
        self
    }

    /// Sets the operator's settings.
    pub fn config(self, config: AgentsConfig) -> Self {
        Self { config, ..self }
    }

    /// Adds a server of the default model. Several servers share the calls, at the prices of the first.
    pub fn model(self, model: impl Model) -> Self {
        self.named_model("", model)
    }

    /// Adds a server of a model that kinds select by [`Agent::model`].
    pub fn named_model(mut self, name: &str, model: impl Model) -> Self {
        self.models.entry(name.into()).or_default().push(Arc::new(model));
        self
    }

    /// Starts a service with the agents, so that kinds can offer its methods by [`Agent::tool`].
    pub fn service(mut self, host: ServiceHost<impl Service>) -> Self {
        self.hosts.push(Box::new(|services| {
            Box::pin(
                async move { services.start(host).await.map(drop).map_err(|why| why.to_string()) },
            )
        }));
        self
    }

    /// Adds tools that kinds select by [`Agent::tools`].
    pub fn tools(mut self, source: impl ToolSource) -> Self {
        #[cfg(all(feature = "sandboxes", target_os = "linux"))]
        if let Some(commands) = (&source as &dyn std::any::Any).downcast_ref::<crate::Commands>() {
            self.sandboxes.get_or_insert_with(|| commands.sandboxes.clone());
        }
        self.sources.push(Arc::new(source));
        self
    }

    /// Adds a method of a service that kinds select by its name: by [`Agent::tools`], or in the
    /// [configuration](AgentsConfig).
    pub fn tool<M: Method + JsonSchema>(mut self, service: &str) -> Self {
        self.methods.push((M::NAME, (service.into(), MethodTool::<M>::source)));
        self
    }

    /// Adds a place for the tools that have [needs](Agent::needs), such as this machine or a host of sandboxes.
    ///
    /// Each node schedules by itself, so give it only its own share.
    pub fn place(mut self, name: &str, capacity: Resources) -> Self {
        self.places.retain(|it| it.0 != name);
        self.places.push((name.into(), capacity));
        self
    }

    /// Adds an anchor for the trail. The one that always exists is in the same storage, so it is weak.
    pub fn anchor(mut self, anchor: impl Anchor) -> Self {
        self.anchors.push(Arc::new(anchor));
        self
    }

    /// Adds a kind.
    pub fn agent(mut self, agent: Agent) -> Self {
        self.agents.push(agent);
        self
    }

    /// Signs and encrypts all that the agents of a cluster exchange. Without a cluster, no message leaves the process.
    pub fn sealed(self, sealing: Sealing) -> Self {
        Self { sealing: Some(sealing), ..self }
    }

    /// Returns the setting of [`Self::sealed`], for the cluster.
    #[doc(hidden)]
    pub fn sealing(&self) -> Option<&Sealing> {
        self.sealing.as_ref()
    }

    /// Leaves it to a cluster to deliver messages and to continue turns.
    #[doc(hidden)]
    pub fn router(self, router: Arc<dyn Router>) -> Self {
        Self { router: Some(router), ..self }
    }

    /// Starts the runtime, and continues all unfinished turns. Start the services of the tools first.
    ///
    /// # Errors
    /// Returns [`StartError::Invalid`] if a part is missing, the parts contradict each other, or the policy
    /// restricts a name that does not exist. It is also returned if the service of a tool has no instance
    /// after 5 s. Returns [`StartError::Store`] if the sessions cannot be opened, and [`StartError::Trail`]
    /// if the trail cannot.
    pub async fn start(self) -> Result<Agents, StartError> {
        self.launch(None).await.map(|it| it.detach())
    }

    /// Returns the kinds of the program, and those that only the configuration defines.
    fn definitions(&self) -> Vec<Agent> {
        let defined =
            self.config.kinds.iter().filter(|it| it.1.is_definition() && !self.has_kind(it.0));
        self.agents.iter().cloned().chain(defined.map(|it| Agent::new(it.0))).collect()
    }

    /// Adds the kinds that only the configuration defines. The log names each, because its name may be misspelt.
    fn define(&mut self) {
        let all = self.definitions();
        for agent in &all[self.agents.len()..] {
            tracing::info!(target: "umbel::agent", kind = agent.name, "the configuration defines a kind that the program lacks");
        }
        self.agents = all;
    }

    fn check(&self) -> Result<(), String> {
        if self.agents.is_empty() || self.config.active_max == 0 {
            return Err(
                "no agent can run; add a kind by `agent`, and keep `active_max` above 0".into()
            );
        }
        if self.router.is_some() && self.store.is_none() {
            return Err("the nodes of a cluster must share their sessions; call `sessions`".into());
        }
        if self.router.is_some() && self.agents.iter().any(|it| it.is_single_turn) {
            return Err("a cluster repeats prompts, so replace `single_turn` by `keep(0)`".into());
        }
        if let Some(name) = self.config.kinds.keys().find(|it| !self.has_kind(it)) {
            return Err(format!(
                "the configuration has the kind {name:?}, which the program does not define; give it `instructions` to define it there"
            ));
        }
        let mut abouts = self.models.values().flatten().map(|it| it.about());
        match abouts.find(|it| {
            !(it.calls_max > 0
                && ![it.calls_per_minute, it.tokens_per_minute].contains(&Some(0))
                && it.output_tokens_max > 0
                && it.bytes_per_token > 0.0
                && it.input_price >= 0.0
                && it.output_price >= 0.0)
        }) {
            Some(about) => {
                Err(format!("a model has a limit of zero or a negative price: {about:?}"))
            }
            None => Ok(()),
        }
    }

    fn has_kind(&self, name: &str) -> bool {
        self.agents.iter().any(|it| it.name == name)
    }

    fn kind(&self, mut agent: Agent, pools: &BTreeMap<String, Arc<Pool>>) -> Result<Kind, String> {
        if let Some(config) = self.config.kinds.get(&agent.name) {
            config.apply(&mut agent);
        }
        let is_name = |it: &str| {
            (1..=48).contains(&it.len())
                && it.bytes().all(|it| it.is_ascii_alphanumeric() || b"_-".contains(&it))
        };
        if let Some(name) =
            agent.reaches.iter().map(|it| &it.1).chain([&agent.name]).find(|it| !is_name(it))
        {
            return Err(format!(
                "has the invalid name {name:?}; use 1 to 48 letters, digits, `_` and `-`"
            ));
        }
        let pool = pools
            .get(&agent.model)
            .ok_or("has no model; add it by `model` or `named_model`")?
            .clone();
        let fallback = agent.fallback.as_ref().map(|name| {
            let missing =
                format!("falls back to the unknown model {name:?}; add it by `named_model`");
            pools.get(name).cloned().ok_or(missing)
        });
        let fallback = fallback.transpose()?;
        let daily = agent.daily.unwrap_or(Budget::UNLIMITED);
        if daily.is_empty() || daily.calls == 0 {
            return Err("has a daily limit of zero, so it would wait for ever".into());
        } else if agent.daily.is_some() && agent.is_single_turn {
            return Err(
                "has a daily budget, which needs a session; replace `single_turn` by `keep(0)`"
                    .into(),
            );
        } else if agent.budget.within(daily).money_micros < u64::MAX
            && pool.about().input_price + pool.about().output_price == 0.0
        {
            return Err("limits money, but its model has no prices".into());
        }
        for (name, method) in &self.methods {
            let is_own = agent.methods.iter().any(|(service, bind)| {
                bind(&self.services, service).tools().iter().any(|it| it.name == *name)
            });
            if !is_own && agent.patterns.iter().any(|it| matches(it, name)) {
                agent.methods.push(method.clone());
            }
        }
        let mut own: Vec<_> = agent
            .methods
            .iter()
            .map(|(service, bind)| bind(&self.services, service))
            .chain(agent.functions.iter().map(|it| Arc::new(it.clone()) as _))
            .flat_map(tools_of)
            .collect();
        for (action, name) in &agent.reaches {
            match action {
                Action::Recall | Action::Remember if self.memory.is_none() => {
                    return Err("needs a memory; call `memory`".into());
                }
                Action::Delegate | Action::Send if !self.has_kind(name) => {
                    return Err(format!("refers to the unknown kind {name:?}"));
                }
                Action::Delegate | Action::Send
                    if self.agents.iter().any(|it| it.name == *name && it.is_single_turn) =>
                {
                    return Err(format!(
                        "refers to {name:?}, which could work twice after a crash; replace its `single_turn` by `keep(0)`"
                    ));
                }
                Action::Recall => {}
                _ => own.push((Arc::new(builtin::tool(*action, name)), Provider::Builtin)),
            }
        }
        let mut names = BTreeSet::from([MORE.to_owned()]);
        names.extend(agent.takes_notes.then(|| NOTE.into()));
        for (tool, _) in &own {
            if !names.insert(tool.name.clone()) {
                return Err(format!("has two tools named {:?}", tool.name));
            } else if tool.schema["type"] != "object" {
                return Err(format!(
                    "has the tool {:?}, whose type must be a struct with named fields",
                    tool.name
                ));
            }
        }
        let shared = if agent.patterns.is_empty() { Vec::new() } else { self.sources.clone() };
        if shared.is_empty() && self.methods.is_empty() && !agent.patterns.is_empty() {
            return Err("selects tools by name, but there is no source; add one by `tools`".into());
        }
        let kind = Kind { agent, pool, fallback, own, shared };
        // A source with a problem may lack tools for now. The health then reports the mark.
        if kind.has_all_tools() {
            kind.check_spelling()?;
        }
        Ok(kind)
    }
}
