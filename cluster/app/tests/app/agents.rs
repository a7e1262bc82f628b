//! Agents that a module owns.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use futures_util::future::join_all;
use tokio::time::timeout;
use umbel::App;
use umbel::agents::{Agent, AgentError, AgentRef, Event, Prompt, Rules, Script};
use umbel::app::Register;
use umbel::http::Bearer;
use umbel::http::axum::Router;
use umbel::modules::{Dependents, Failure, Module, Registration};
use umbel::services::ServiceHost;
use umbel_testkit::agents::{Pay, Shop, approval, has, lenient, say, until};
use umbel_testkit::log::Warnings;
use umbel_testkit::size;

use crate::fixture::{self, PATIENCE, stop};

/// The version whose policy allows nothing, and which has the kind `extra`.
const STRICT: u64 = 100;

/// The version whose tool has no service.
const BROKEN: u64 = 101;

const MODES: [&str; 2] = ["production", "development"];

#[derive(Clone, Default)]
struct Support {
    shop: Shop,
    version: Arc<AtomicU64>,
}

impl Module for Support {
    fn name(&self) -> &str {
        "support"
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        let (shop, version) = (self.shop.clone(), self.version.load(SeqCst));
        module.service(ServiceHost::new("shop", move || shop.clone())).agents(move |agents| {
            let pay = |cents| Script::new().calls(Pay { cents }).echoes();
            let model = Script::new()
                .says(format!("version {version}"))
                .when("pay", pay(1))
                .when("much", pay(9000));
            let desk =
                Agent::new("desk").tool::<Pay>(if version == BROKEN { "none" } else { "shop" });
            let agents = agents.model(model).agent(desk);
            match version {
                STRICT => agents.policy(Rules::new()).agent(Agent::new("extra")),
                _ => agents.policy(lenient()),
            }
        });
        Ok(())
    }
}

impl Support {
    async fn start(&self, folder: &Path, mode: &str) -> App {
        let module = self.clone();
        let app = fixture::app("shop", folder, &format!("app.mode = '{mode}'"));
        app.module(move || module.clone()).start().await.unwrap()
    }

    async fn reload(&self, app: &App, version: u64) -> Result<(), String> {
        self.version.store(version, SeqCst);
        app.runtime().reload("support").await.map(drop).map_err(|why| why.to_string())
    }

    fn payments(&self) -> usize {
        self.shop.paid.lock().len()
    }
}

fn desk(app: &App, key: impl ToString) -> AgentRef {
    app.agent("desk", &key.to_string()).unwrap()
}

async fn end(app: &App) {
    app.agents("support").unwrap().trail().verify().await.unwrap();
    stop(app).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn during_reloads_no_ask_fails_and_no_session_is_lost() {
    let reloads = size(4, 20);
    for mode in MODES {
        let (folder, support) = (tempfile::tempdir().unwrap(), Support::default());
        let app = support.start(folder.path(), mode).await;
        let agents = [0, 1, 2].map(|key| desk(&app, key));
        for version in 1..=reloads {
            let asks = join_all(agents.iter().map(|it| say(it, "pay")));
            let (answers, reloaded) = tokio::join!(asks, async {
                until(async || support.payments() as u64 >= 3 * (version - 1) + version % 2).await;
                support.reload(&app, version).await
            });
            reloaded.unwrap();
            assert_eq!(answers, ["paid 1"; 3]);
            assert_eq!(say(&agents[0], "hello").await, format!("version {version}"));
        }
        assert_eq!(support.payments() as u64, 3 * reloads);
        let messages = agents[1].messages().await.unwrap();
        assert_eq!(messages.iter().filter(|it| it.text() == "pay").count() as u64, reloads);
        end(&app).await;
    }
}

#[tokio::test]
async fn a_reload_replaces_the_policy_and_the_kinds_and_a_refused_one_changes_nothing() {
    let (folder, support) = (tempfile::tempdir().unwrap(), Support::default());
    let app = support.start(folder.path(), "production").await;
    support.reload(&app, STRICT).await.unwrap();
    has(support.reload(&app, BROKEN).await.unwrap_err(), "no service \"none\"");
    has(say(&desk(&app, "ada"), "pay").await, "denied");
    let extra = app.agent("extra", "ada").unwrap();
    assert_eq!(say(&extra, "hello").await, "version 100");
    support.reload(&app, 1).await.unwrap();
    assert!(matches!(app.agent("extra", "ada"), Err(AgentError::NoSuchKind { .. })));
    assert!(extra.ask("hello").await.is_err());
    end(&app).await;
}

#[tokio::test]
async fn an_open_approval_outlasts_an_unload_and_a_restart() {
    let (folder, support) = (tempfile::tempdir().unwrap(), Support::default());
    let app = support.start(folder.path(), "production").await;
    let former = desk(&app, "ada");
    approval(&mut former.begin(Prompt::new("much").id("1")).await.unwrap()).await;
    app.runtime().unload("support", Dependents::Refuse).await.unwrap();
    assert_eq!(former.ask("hello").await, Err(AgentError::Stopped));
    app.runtime().load_known("support").await.unwrap();
    until(async || app.agents("support").unwrap().approvals().len() == 1).await;
    drop(former);
    end(&app).await;

    let next = support.start(folder.path(), "production").await;
    let mut turn = desk(&next, "ada").join("1").await.unwrap();
    approval(&mut turn).await.grant("eve").await.unwrap();
    assert_eq!(timeout(PATIENCE, turn.outcome()).await.unwrap().unwrap().text, "paid 9000");
    end(&next).await;
}

#[tokio::test]
async fn a_shutdown_finishes_a_running_turn() {
    for mode in MODES {
        let (folder, support) = (tempfile::tempdir().unwrap(), Support::default());
        let app = support.start(folder.path(), mode).await;
        let (ada, receipts) = (desk(&app, "ada"), support.shop.receipts.lock().await);
        let ending = async {
            until(async || support.payments() == 1).await;
            end(&app).await;
        };
        let (answer, (), ()) = tokio::join!(say(&ada, "pay"), ending, async {
            until(async || app.system().is_ending()).await;
            drop(receipts);
        });
        assert_eq!(answer, "paid 1");
    }
}

#[tokio::test]
async fn on_the_only_node_a_shutdown_finishes_the_waiting_turns_too() {
    for mode in MODES {
        let (folder, support) = (tempfile::tempdir().unwrap(), Support::default());
        let app = support.start(folder.path(), mode).await;
        let receipts = support.shop.receipts.lock().await;
        for _ in 0..3 {
            desk(&app, "ada").begin("pay").await.unwrap().detach();
        }
        until(async || support.payments() == 1).await;
        tokio::join!(end(&app), async {
            until(async || app.system().is_ending()).await;
            drop(receipts);
        });
        assert_eq!(support.payments(), 3, "{mode}");
    }
}

#[tokio::test]
async fn two_modules_can_have_agents_but_not_the_same_kind() {
    let folder = tempfile::tempdir().unwrap();
    let start = |kind| {
        let app = fixture::app("shop", &folder.path().join(kind), "")
            .agents(move |it| it.model(Script::new().echoes()).agent(Agent::new(kind)));
        app.module(Support::default).start()
    };
    has(start("desk").await.unwrap_err(), "already has the agent kind \"desk\"");
    let app = start("echo").await.unwrap();
    assert_eq!(say(&app.agent("echo", "ada").unwrap(), "hello").await, "hello");
    assert_eq!(say(&desk(&app, "ada"), "hello").await, "version 0");
    end(&app).await;
}

#[tokio::test]
async fn when_the_tree_of_the_agents_is_killed_their_module_starts_them_again() {
    for mode in MODES {
        let (folder, support) = (tempfile::tempdir().unwrap(), Support::default());
        let app = support.start(folder.path(), mode).await;
        say(&desk(&app, "ada"), Prompt::new("pay").id("1")).await;
        let tree = app
            .system()
            .trees(1000)
            .0
            .into_iter()
            .find(|it| it.name() == "agents/support")
            .unwrap();
        tree.cell().kill();
        tree.ended().await;
        let ask = async || app.agent("desk", "bob")?.ask("hello").await;
        until(async || ask().await.is_ok()).await;
        assert_eq!(say(&desk(&app, "ada"), Prompt::new("pay").id("1")).await, "paid 1");
        assert_eq!(support.payments(), 1);
        end(&app).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn two_nodes_share_each_conversation_and_run_a_repeated_prompt_once() {
    let (folder, support) = (tempfile::tempdir().unwrap(), Support::default());
    let apps = [
        support.start(folder.path(), "development").await,
        support.start(folder.path(), "development").await,
    ];
    for key in 0..8 {
        let both = apps.each_ref().map(|app| desk(app, key));
        let answers = join_all(both.iter().map(|it| say(it, Prompt::new("pay").id("job")))).await;
        assert_eq!(answers, ["paid 1"; 2]);
        for agent in &both {
            let (mut turn, mut text) = (agent.begin("hello").await.unwrap(), String::new());
            while let Some(event) = timeout(PATIENCE, turn.next()).await.unwrap() {
                match event {
                    Event::Text(piece) => text += &piece,
                    Event::Retry => text.clear(),
                    _ => {}
                }
            }
            assert_eq!(text, "version 0");
            // The drop of this turn cancels it.
            approval(&mut agent.begin("much").await.unwrap()).await;
            until(async || agent.status().await.unwrap().open_turns == 0).await;
        }
    }
    apps[0].runtime().unload("support", Dependents::Refuse).await.unwrap();
    for key in 0..8 {
        let messages = desk(&apps[1], key).messages().await.unwrap();
        assert_eq!(messages.iter().filter(|it| it.text() == "hello").count(), 2);
    }
    apps[0].runtime().load_known("support").await.unwrap();
    end(&apps[1]).await;
    for key in 0..8 {
        assert_eq!(say(&desk(&apps[0], key), Prompt::new("pay").id("job")).await, "paid 1");
    }
    assert_eq!(support.payments(), 8);
    end(&apps[0]).await;
}

/// Remembers whether it found an agent when it was made.
struct Early(bool);

#[umbel::actor(remote)]
impl Early {
    pub fn has_found(&self) -> bool {
        self.0
    }
}

#[tokio::test]
async fn an_actor_that_is_registered_before_the_agents_finds_them_at_its_start() {
    let folder = tempfile::tempdir().unwrap();
    let app = fixture::app("support", folder.path(), "").register(|module| {
        let app = App::of(module.context())?;
        module.singleton("early", move || Early(app.agent("desk", "0").is_ok()));
        Support::default().on_register(module)
    });
    let app = app.start().await.unwrap();
    let early = EarlyRef::of(app.singleton("early").await.unwrap());
    assert!(early.has_found().within(PATIENCE).await.unwrap());
    end(&app).await;
}

#[tokio::test]
async fn after_a_reload_or_a_restart_the_routes_reach_the_agents_with_the_current_token() {
    let (folder, support) = (tempfile::tempdir().unwrap(), Support::default());
    let own = support.clone();
    let staff = Bearer::new("token-of-staff".into()).unwrap();
    let app = fixture::app("support", folder.path(), "app.mode = 'production'")
        .register(move |module| {
            let chat = Bearer::new(format!("chat-token-{}", own.version.load(SeqCst)).into());
            let chat = chat.unwrap();
            module.agent_routes("/api", move |agents| agents.routes(chat.clone()));
            own.on_register(module)
        })
        .agent_routes("/staff", move |agents| agents.approval_routes(staff.clone()));
    let app = app.start().await.unwrap();
    let client = reqwest::Client::builder().no_proxy().timeout(PATIENCE).build().unwrap();
    let status = async |path: &str, token: &str| {
        let request = client.get(format!("http://{}{path}", app.http_addresses()[0]));
        request.bearer_auth(token).send().await.unwrap().status().as_u16()
    };
    let ada = "/api/agents/desk/ada";
    assert_eq!(status(ada, "chat-token-0").await, 200);
    assert_eq!(status("/staff/approvals", "token-of-staff").await, 200);
    assert_eq!(status("/staff/approvals", "chat-token-0").await, 401);

    support.reload(&app, 1).await.unwrap();
    assert_eq!(status(ada, "chat-token-0").await, 401);
    assert_eq!(status(ada, "chat-token-1").await, 200);

    let tree = app.system().trees(1000).0.into_iter().find(|it| it.name() == "agents/support");
    let tree = tree.unwrap();
    tree.cell().kill();
    tree.ended().await;
    until(async || status(ada, "chat-token-1").await == 200).await;
    end(&app).await;
}

#[tokio::test]
async fn with_one_token_for_chats_and_approvals_the_start_logs_a_warning() {
    let (folder, support) = (tempfile::tempdir().unwrap(), Support::default());
    let warnings = Warnings::record();
    let chat = Bearer::new("token-of-everyone".into()).unwrap();
    let staff = chat.clone();
    let app = fixture::app("support", folder.path(), "app.mode = 'production'")
        .register(move |module| support.on_register(module))
        .agent_routes("/api", move |agents| agents.routes(chat.clone()))
        .agent_routes("/staff", move |agents| agents.approval_routes(staff.clone()));
    let app = app.start().await.unwrap();
    assert!(warnings.text().contains("have the same token"), "{}", warnings.text());
    end(&app).await;
}

#[tokio::test]
async fn routes_of_agents_without_a_fixed_prefix_fail_the_start() {
    for prefix in ["/", "api", "/{tenant}"] {
        let folder = tempfile::tempdir().unwrap();
        let app = fixture::app("shop", folder.path(), "").agent_routes(prefix, |_| Router::new());
        has(app.start().await.unwrap_err(), "need a fixed prefix");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_route_of_each_node_lists_the_approvals_of_all() {
    let (folder, support) = (tempfile::tempdir().unwrap(), Support::default());
    let apps = [
        support.start(folder.path(), MODES[1]).await,
        support.start(folder.path(), MODES[1]).await,
    ];
    let local = |app: &App| app.agents("support").unwrap().approvals().len();
    let mut count = 0;
    while apps.iter().any(|it| local(it) == 0) {
        approval(&mut desk(&apps[0], count).begin(Prompt::new("much").id("1")).await.unwrap())
            .await;
        count += 1;
    }
    for app in &apps {
        let routes =
            app.agents("support").unwrap().approval_routes(Bearer::new("sesame".into()).unwrap());
        let url = umbel_testkit::http::serve(routes).await + "/approvals";
        let answer = reqwest::Client::new().get(url).bearer_auth("sesame").send().await.unwrap();
        assert!(!answer.headers().contains_key("umbel-unanswered-agents"));
        assert_eq!(answer.json::<Vec<serde_json::Value>>().await.unwrap().len(), count);
    }
    join_all(apps.iter().map(end)).await;
}
