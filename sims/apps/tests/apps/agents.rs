//! Agents during the reloads and the unload of their module, and the shutdown of their node.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::Barrier;
use tokio::time::timeout;
use umbel::App;
use umbel::agents::{Agent, AgentError, Prompt, Script};
use umbel::app::Register;
use umbel::modules::{Dependents, Failure, Module, ModuleContext, Registration};
use umbel::ownership::{EntityContext, EntityOptions};
use umbel::services::ServiceHost;
use umbel_testkit::agents::{MINUTE, Pay, Shop, approval, lenient, say};
use umbel_testkit::holds_within;

use crate::machine::{Machine, on_machines, stop};

#[derive(Clone, Default)]
struct Support(Shop);

impl Module for Support {
    fn name(&self) -> &str {
        "support"
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        let (shop, version) = (self.0.clone(), module.generation());
        module.service(ServiceHost::new("shop", move || shop.clone())).agents(move |agents| {
            let pay = |cents| Script::new().calls(Pay { cents }).echoes();
            let model = Script::new().says(format!("version {version}"));
            let model = model.when("pay", pay(1)).when("much", pay(9000));
            agents.model(model).policy(lenient()).agent(Agent::new("desk").tool::<Pay>("shop"))
        });
        Ok(())
    }
}

async fn end(app: &App) {
    app.agents("support").unwrap().trail().verify().await.unwrap();
    stop(app).await;
}

#[test]
fn during_20_reloads_no_ask_fails_and_no_session_is_lost() {
    on_machines(1, |machine| async move {
        let shop = Shop::default();
        let paid = shop.paid.clone();
        let app = machine.start(App::builder("shop").module(move || Support(shop.clone()))).await;
        let agents = ["0", "1", "2"].map(|key| app.agent("desk", key).unwrap());
        for round in 0..20 {
            let asks = join_all(agents.iter().map(|it| say(it, "pay")));
            let reload = async {
                assert!(holds_within(MINUTE, || paid.lock().len() >= 3 * round + round % 2).await);
                app.runtime().reload("support").await.unwrap();
            };
            assert_eq!(tokio::join!(asks, reload).0, ["paid 1"; 3]);
            assert_eq!(say(&agents[0], "hello").await, format!("version {}", round + 2));
        }
        assert_eq!(paid.lock().len(), 60);
        let messages = agents[1].messages().await.unwrap();
        assert_eq!(messages.iter().filter(|it| it.text() == "pay").count(), 20);
        end(&app).await;
    });
}

#[test]
fn an_open_approval_outlasts_an_unload_and_a_restart() {
    on_machines(1, |machine| async move {
        let start = || machine.start(App::builder("shop").module(Support::default));
        let app = start().await;
        let former = app.agent("desk", "ada").unwrap();
        approval(&mut former.begin(Prompt::new("much").id("1")).await.unwrap()).await;
        app.runtime().unload("support", Dependents::Refuse).await.unwrap();
        assert_eq!(former.ask("hello").await, Err(AgentError::Stopped));
        app.runtime().load_known("support").await.unwrap();
        let is_open = || app.agents("support").unwrap().approvals().len() == 1;
        assert!(holds_within(MINUTE, is_open).await);
        drop(former);
        end(&app).await;

        let next = start().await;
        let mut turn = next.agent("desk", "ada").unwrap().join("1").await.unwrap();
        approval(&mut turn).await.grant("eve").await.unwrap();
        assert_eq!(turn.outcome().await.unwrap().text, "paid 9000");
        end(&next).await;
    });
}

#[derive(Default)]
struct Ticket;

#[umbel::actor(entity(key = u8, resources = App))]
impl Ticket {
    pub async fn greet(&mut self, context: &mut EntityContext<'_, Self>) -> Result<String, String> {
        greet(context.resources(), *context.key()).await.map_err(|why| why.to_string())
    }
}

async fn greet(app: &App, key: u8) -> Result<String, AgentError> {
    Ok(app.agent("desk", &key.to_string())?.ask("hello").await?.text)
}

/// A module that stops after the agents, and then meets the test twice.
#[derive(Clone)]
struct Front(Arc<Barrier>);

impl Module for Front {
    fn name(&self) -> &str {
        "front"
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        let options = EntityOptions::<Ticket>::with_resources(App::of(module.context())?);
        module.entities_with("tickets", options.shards(4));
        Ok(())
    }

    async fn on_shutdown(&self, _: &ModuleContext) -> Result<(), Failure> {
        self.0.wait().await;
        self.0.wait().await;
        Ok(())
    }
}

impl Front {
    async fn start(machine: &Machine) -> (Self, App) {
        let front = Self(Arc::new(Barrier::new(2)));
        let module = front.clone();
        let app = App::builder("shop").module(move || module.clone()).module(Support::default);
        (front, machine.start(app).await)
    }

    /// Ends a node, and runs `work` between the stop of its agents and its leave.
    async fn end_around(&self, app: &App, work: impl Future<Output = ()>) {
        let between = async {
            self.0.wait().await;
            work.await;
            self.0.wait().await;
        };
        tokio::join!(end(app), timeout(MINUTE, between)).1.unwrap();
    }
}

#[test]
fn the_entities_of_a_node_that_ends_reach_agents_while_another_node_runs_them() {
    async fn leave_first(machine: &Machine) {
        let (front, app) = Front::start(machine).await;
        let kept = app.agent("desk", "0").unwrap();
        let served = async {
            machine.reach("the agents have stopped");
            machine.wait_for("greeted").await;
            assert_eq!(kept.messages().await.unwrap().len(), 2);
        };
        front.end_around(&app, served).await;
        assert_eq!(kept.ask("hello").await, Err(AgentError::Stopped));
        machine.reach("left");
    }

    async fn leave_last(machine: &Machine) {
        let (front, app) = Front::start(machine).await;
        let tickets = app.entities::<Ticket>("tickets").await.unwrap();
        machine.wait_for("the agents have stopped").await;
        for key in 0..16 {
            let answer = TicketRef::entity(&tickets, key).greet().within(MINUTE).await;
            assert_eq!(answer.unwrap(), "version 1");
        }
        machine.reach("greeted");
        machine.wait_for("left").await;
        let refused = async { assert_eq!(greet(&app, 0).await, Err(AgentError::Stopped)) };
        front.end_around(&app, refused).await;
    }

    on_machines(2, |machine| async move {
        match machine.number() {
            0 => leave_first(&machine).await,
            _ => leave_last(&machine).await,
        }
    });
}

#[test]
fn nodes_that_end_together_do_not_wait_for_the_agents_of_each_other() {
    on_machines(2, |machine| async move {
        let (front, app) = Front::start(&machine).await;
        let refused = async {
            machine.meet("the agents have stopped").await;
            greet(&app, 0).await.unwrap_err();
            machine.meet("refused").await;
        };
        front.end_around(&app, refused).await;
    });
}

#[test]
fn a_call_of_a_model_that_outlasts_the_shutdown_is_no_loss() {
    on_machines(1, |machine| async move {
        let model = || Script::new().echoes().delay(60 * MINUTE);
        let app =
            App::builder("shop").agents(move |it| it.model(model()).agent(Agent::new("desk")));
        let app = machine.start(app).await;
        app.agent("desk", "ada").unwrap().begin("hello").await.unwrap().detach();
        let report = app.shutdown(Duration::from_secs(1)).await;
        assert!(report.is_clean(), "{report}");
    });
}
