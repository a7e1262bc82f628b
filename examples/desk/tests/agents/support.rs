//! A shop with agents, on real files.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::time::{Instant, sleep};
use umbel_actors::System;
use umbel_actors::storage::DirStorage;
use umbel_agents::*;
use umbel_database::Database;
use umbel_services::{
    Context, Failure, Handle, Method, Methods, Service, ServiceHost, ServiceManager, ServiceOptions,
};

pub(crate) const MINUTE: Duration = Duration::from_secs(60);

/// Pays money.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Pay {
    #[serde(alias = "amount")]
    pub(crate) cents: u64,
}

impl Method for Pay {
    const NAME: &'static str = "pay";
    type Answer = String;
}

/// Repeats a text.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Echo {
    text: String,
    times: usize,
}

impl Method for Echo {
    const NAME: &'static str = "echo";
    const IDEMPOTENT: bool = true;
    type Answer = String;
}

pub(crate) fn echo(text: &str, times: usize) -> Echo {
    Echo { text: text.into(), times }
}

#[derive(Clone, Default)]
pub(crate) struct Shop {
    pub(crate) paid: Arc<Mutex<Vec<u64>>>,
    /// A test holds this to delay the answers of payments.
    pub(crate) receipts: Arc<tokio::sync::Mutex<()>>,
}

impl Service for Shop {
    fn methods(methods: Methods<Self>) -> Methods<Self> {
        methods.on::<Pay>().on::<Echo>()
    }
}

impl Handle<Pay> for Shop {
    async fn handle(&self, Pay { cents }: Pay, _: &Context) -> Result<String, Failure> {
        self.paid.lock().push(cents);
        drop(self.receipts.lock().await);
        Ok(format!("paid {cents}"))
    }
}

impl Handle<Echo> for Shop {
    async fn handle(&self, Echo { text, times }: Echo, _: &Context) -> Result<String, Failure> {
        match &*text {
            "fail" => Err(Failure::new("sold out")),
            "panic" => panic!("a test"),
            _ => Ok(text.repeat(times)),
        }
    }
}

impl Shop {
    pub(crate) async fn serve(&self, deadline: Duration) -> ServiceManager {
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
pub(crate) struct Place {
    pub(crate) system: System,
    pub(crate) services: ServiceManager,
    pub(crate) shop: Shop,
    pub(crate) storage: Arc<DirStorage>,
    pub(crate) folder: TempDir,
}

impl Place {
    pub(crate) async fn new() -> Self {
        // Most tests need no real syncs.
        Self::at(TempDir::new_in("/dev/shm").or_else(|_| TempDir::new()).unwrap()).await
    }

    pub(crate) async fn at(folder: TempDir) -> Self {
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

    pub(crate) fn builder(&self, model: impl Model) -> AgentsBuilder {
        Agents::builder(&self.system, &self.services)
            .storage(self.storage.clone())
            .model(model)
            .policy(lenient())
    }

    pub(crate) async fn restart(&mut self) {
        self.system.shutdown(MINUTE).await;
        self.system = System::new("agents");
    }

    pub(crate) async fn database(&self) -> Database {
        Database::open(&format!("sqlite:{}", self.path("agents.db").display())).await.unwrap()
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(crate) fn paid(&self) -> Vec<u64> {
        self.shop.paid.lock().clone()
    }
}

pub(crate) fn desk() -> Agent {
    Agent::new("desk").tool::<Pay>("shop").tool::<Echo>("shop")
}

pub(crate) fn lenient() -> Rules {
    allowing(Action::ALL)
}

pub(crate) fn allowing(actions: &[Action]) -> Rules {
    let all = actions.iter().fold(Rules::new(), |rules, it| rules.allow_named(*it, "*"));
    all.require_approval_if(|pay: &Pay| pay.cents > 2_500)
}

/// Returns a model that takes a prompt `TOOL ARGUMENTS`, and answers with the tool's result.
pub(crate) fn obedient() -> Script {
    let call = |request: &ModelRequest| {
        let text = request.messages.last().unwrap().text();
        Ok(text
            .split_once(' ')
            .map_or(Answer::text(text), |(tool, arguments)| Answer::call(tool, arguments)))
    };
    Script::new().then(call).echoes()
}

/// Returns a model that calls `echo` with new arguments for ever.
pub(crate) fn endless() -> Script {
    Script::new()
        .then(|it| Ok(Answer::call("echo", serde_json::json!(echo("x", it.messages.len())))))
}

pub(crate) async fn start(builder: AgentsBuilder, agent: Agent) -> (Agents, AgentRef) {
    let agents = builder.agent(agent).start().await.unwrap();
    (agents.clone(), agents.get("desk", "ada").unwrap())
}

pub(crate) async fn say(agent: &AgentRef, prompt: impl Into<Prompt>) -> String {
    let outcome = tokio::time::timeout(2 * MINUTE, agent.ask(prompt)).await.unwrap().unwrap();
    assert_eq!(outcome.end, End::Answered, "{outcome:?}");
    outcome.text
}

pub(crate) async fn approval(turn: &mut Turn) -> Approval {
    loop {
        if let Event::ApprovalRequested(approval) =
            tokio::time::timeout(MINUTE, turn.next()).await.unwrap().unwrap()
        {
            return approval;
        }
    }
}

#[track_caller]
pub(crate) fn has(text: impl ToString, part: &str) {
    assert!(text.to_string().contains(part), "{part:?} is not in {:.2000}", text.to_string());
}

pub(crate) async fn until(mut holds: impl AsyncFnMut() -> bool) {
    let since = Instant::now();
    while !holds().await {
        assert!(since.elapsed() < MINUTE, "the condition does not hold within a minute");
        sleep(Duration::from_millis(2)).await;
    }
}

/// Returns the median, which one stall of the machine does not change.
pub(crate) fn median(mut times: Vec<Duration>) -> Duration {
    times.sort();
    times[times.len() / 2]
}

/// Returns the contents of all files below a path.
pub(crate) fn contents(path: &Path) -> Vec<u8> {
    match path.read_dir() {
        Ok(entries) => entries.flat_map(|it| contents(&it.unwrap().path())).collect(),
        Err(_) => std::fs::read(path).unwrap_or_default(),
    }
}

pub(crate) fn size(variable: &str, default: usize) -> usize {
    std::env::var(variable).map_or(default, |it| it.parse().unwrap())
}

/// Returns a figure of this process's memory in KiB, such as `VmRSS`.
pub(crate) fn memory_kib(name: &str) -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    status.split_once(name).unwrap().1.split_whitespace().nth(1).unwrap().parse().unwrap()
}

/// Returns a variable that names something a test needs, or prints that the test is skipped.
pub(crate) fn needed(variable: &str) -> Option<String> {
    use std::io::Write;
    std::env::var(variable)
        .inspect_err(|_| _ = writeln!(std::io::stderr(), "SKIPPED: {variable} is not set"))
        .ok()
}

/// Returns a command that runs the current test in another process, with `TEST_CHILD` set.
pub(crate) fn child(folder: &Path) -> tokio::process::Command {
    let mut command = tokio::process::Command::new(std::env::current_exe().unwrap());
    command
        .args([std::thread::current().name().unwrap(), "--exact", "--nocapture"])
        .env("TEST_CHILD", folder);
    command.stdout(std::process::Stdio::null()).kill_on_drop(true);
    command
}
