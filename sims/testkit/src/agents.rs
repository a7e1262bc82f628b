//! A shop with agents, on real files.

pub mod bench;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use umbel_actors::System;
use umbel_actors::storage::DirStorage;
use umbel_agents::*;
use umbel_services::{
    CallContext, Failure, Handle, Method, Methods, Service, ServiceHost, ServiceManager,
    ServiceOptions,
};

pub const MINUTE: Duration = Duration::from_secs(60);

/// Pays money.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct Pay {
    #[serde(alias = "amount")]
    pub cents: u64,
}

impl Method for Pay {
    const NAME: &'static str = "pay";
    type Answer = String;
}

/// Repeats a text.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct Echo {
    text: String,
    times: usize,
}

impl Method for Echo {
    const NAME: &'static str = "echo";
    const IDEMPOTENT: bool = true;
    type Answer = String;
}

pub fn echo(text: &str, times: usize) -> Echo {
    Echo { text: text.into(), times }
}

#[derive(Clone, Default)]
pub struct Shop {
    pub paid: Arc<Mutex<Vec<u64>>>,
    /// A test holds this to delay the answers of payments.
    pub receipts: Arc<tokio::sync::Mutex<()>>,
}

impl Service for Shop {
    fn methods(methods: Methods<Self>) -> Methods<Self> {
        methods.on::<Pay>().on::<Echo>()
    }
}

impl Handle<Pay> for Shop {
    async fn handle(&self, Pay { cents }: Pay, _: &CallContext) -> Result<String, Failure> {
        self.paid.lock().push(cents);
        drop(self.receipts.lock().await);
        Ok(format!("paid {cents}"))
    }
}

impl Handle<Echo> for Shop {
    async fn handle(&self, Echo { text, times }: Echo, _: &CallContext) -> Result<String, Failure> {
        match &*text {
            "fail" => Err(Failure::new("sold out")),
            "panic" => panic!("a test"),
            _ => Ok(text.repeat(times)),
        }
    }
}

impl Shop {
    pub async fn serve(&self, deadline: Duration) -> ServiceManager {
        let options = ServiceOptions { deadline, ..ServiceOptions::default() };
        let (services, shop) = (
            ServiceManager::builder(&System::new("shop")).default_options(options).build(),
            self.clone(),
        );
        services.start(ServiceHost::new("shop", move || shop.clone())).await.unwrap();
        services
    }
}

/// The agents have a system of their own, so the shop survives their restart.
pub struct Place {
    pub system: System,
    pub services: ServiceManager,
    pub shop: Shop,
    pub storage: Arc<DirStorage>,
    pub folder: TempDir,
}

impl Place {
    pub async fn new() -> Self {
        // Most tests need no real syncs.
        Self::at(TempDir::new_in("/dev/shm").or_else(|_| TempDir::new()).unwrap()).await
    }

    pub async fn at(folder: TempDir) -> Self {
        let (shop, storage) =
            (Shop::default(), Arc::new(DirStorage::open(folder.path()).await.unwrap()));
        Self {
            system: System::new("agents"),
            services: shop.serve(MINUTE).await,
            shop,
            storage,
            folder,
        }
    }

    pub fn builder(&self, model: impl Model) -> AgentsBuilder {
        Agents::builder(&self.system, &self.services)
            .storage(self.storage.clone())
            .model(model)
            .policy(lenient())
    }

    pub async fn restart(&mut self) {
        self.system.shutdown(MINUTE).await;
        self.system = System::new("agents");
    }

    pub fn database_url(&self) -> String {
        format!("sqlite:{}", self.path("agents.db").display())
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn paid(&self) -> Vec<u64> {
        self.shop.paid.lock().clone()
    }
}

pub fn desk() -> Agent {
    Agent::new("desk").tool::<Pay>("shop").tool::<Echo>("shop")
}

pub fn lenient() -> Rules {
    allowing(Action::ALL)
}

pub fn allowing(actions: &[Action]) -> Rules {
    let all = actions.iter().fold(Rules::new(), |rules, it| rules.allow_named(*it, "*"));
    all.require_approval_if(|pay: &Pay| pay.cents > 2_500)
}

/// Returns a model that takes a prompt `TOOL ARGUMENTS`, and answers with the tool's result.
pub fn obedient() -> Script {
    let call = |request: &ModelRequest| {
        let text = request.messages.last().unwrap().text();
        Ok(text
            .split_once(' ')
            .map_or(Answer::text(text), |(tool, arguments)| Answer::call(tool, arguments)))
    };
    Script::new().then(call).echoes()
}

/// Returns a model that calls `echo` with new arguments for ever.
pub fn endless() -> Script {
    Script::new()
        .then(|it| Ok(Answer::call("echo", serde_json::json!(echo("x", it.messages.len())))))
}

pub async fn start(builder: AgentsBuilder, agent: Agent) -> (Agents, AgentRef) {
    let agents = builder.agent(agent).start().await.unwrap();
    (agents.clone(), agents.get("desk", "ada").unwrap())
}

pub async fn say(agent: &AgentRef, prompt: impl Into<Prompt>) -> String {
    let outcome = tokio::time::timeout(2 * MINUTE, agent.ask(prompt)).await.unwrap().unwrap();
    assert_eq!(outcome.end, End::Answered, "{outcome:?}");
    outcome.text
}

pub async fn approval(turn: &mut Turn) -> Approval {
    loop {
        if let Event::ApprovalRequested(approval) =
            tokio::time::timeout(MINUTE, turn.next()).await.unwrap().unwrap()
        {
            return approval;
        }
    }
}

#[track_caller]
pub fn has(text: impl ToString, part: &str) {
    assert!(text.to_string().contains(part), "{part:?} is not in {:.2000}", text.to_string());
}

pub async fn until(holds: impl AsyncFnMut() -> bool) {
    crate::until(MINUTE, "the condition holds", holds).await;
}

/// Returns the contents of all files below a path.
pub fn contents(path: &Path) -> Vec<u8> {
    match path.read_dir() {
        Ok(entries) => entries.flat_map(|it| contents(&it.unwrap().path())).collect(),
        Err(_) => std::fs::read(path).unwrap_or_default(),
    }
}

/// Returns the size of a test, which a variable can override for a longer run.
pub fn size(variable: &str, default: usize) -> usize {
    std::env::var(variable).map_or(default, |it| it.parse().unwrap())
}

/// Returns a variable that names something a test needs, or reports that the test is skipped. The need of `TEST_MODEL`
/// is `model`.
pub fn needed(variable: &str) -> Option<String> {
    let need = variable.trim_start_matches("TEST_").to_lowercase();
    std::env::var(variable).inspect_err(|_| crate::skip(&need, &format!("set {variable}"))).ok()
}

/// Runs a script with the packages in a folder, and fails if the script does. It gets no keys and no proxy.
pub async fn python(packages: &str, script: &str, arguments: &[&str]) {
    let mut command = tokio::process::Command::new("python3");
    command.args(["-c", script]).args(arguments).kill_on_drop(true).env_clear();
    command.env("PYTHONPATH", packages).envs(std::env::var_os("PATH").map(|it| ("PATH", it)));
    let output = tokio::time::timeout(4 * MINUTE, command.output()).await.unwrap().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Returns a command that runs the current test in another process, with `TEST_CHILD` set.
pub fn child(folder: &Path) -> tokio::process::Command {
    let mut command = tokio::process::Command::from(crate::this_test());
    command.arg("--nocapture").env("TEST_CHILD", folder);
    command.stdout(std::process::Stdio::null()).kill_on_drop(true);
    command
}
