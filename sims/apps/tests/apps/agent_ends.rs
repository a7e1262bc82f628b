//! The end of a node's agents, while another node keeps asking them.

use futures_util::future::{BoxFuture, join_all};
use tokio::time::timeout;
use umbel::App;
use umbel::agents::{
    About, Agent, AgentRef, Answer, Model, ModelError, ModelRequest, TextSink, Turn,
};
use umbel::modules::Dependents;
use umbel_testkit::agents::{Echo, MINUTE, lenient, say};

use crate::machine::{Machine, on_machines, stop};

/// Enough agents for some to live on each node.
const AGENTS: usize = 20;

/// The names of the nodes, by their machines.
const NODES: [&str; 2] = ["leaving", "staying"];

/// A model that answers with the name of its node. For the prompt `slow`, it waits for the test, and delegates.
/// For `stall`, it calls a tool that waits for the test.
#[derive(Clone)]
struct Named(Machine);

impl Model for Named {
    fn call<'a>(
        &'a self,
        request: &'a ModelRequest,
        _: TextSink<'a>,
    ) -> BoxFuture<'a, Result<Answer, ModelError>> {
        Box::pin(async move {
            Ok(match request.messages.last().unwrap().text() {
                "slow" => {
                    self.0.wait_for("may answer").await;
                    Answer::call("ask_expert", r#"{"task":"where"}"#)
                }
                "stall" => Answer::call("wait", r#"{"text":"","times":0}"#),
                "where" => Answer::text(NODES[self.0.number()]),
                result => Answer::text(result),
            })
        })
    }

    fn about(&self) -> About {
        About::default()
    }
}

async fn start(machine: &Machine) -> App {
    let model = Named(machine.clone());
    let app = App::builder("shop").agents(move |it| {
        let machine = model.0.clone();
        let desk = Agent::new("desk").function("wait", move |_: Echo| {
            let machine = machine.clone();
            async move {
                machine.wait_for("may answer").await;
                Ok::<_, String>("waited")
            }
        });
        let it = it.model(model.clone()).policy(lenient());
        it.agent(desk.delegates_to("expert")).agent(Agent::new("expert"))
    });
    machine.start(app).await
}

fn desk(app: &App, group: &str, key: usize) -> AgentRef {
    app.agent("desk", &format!("{group}-{key}")).unwrap()
}

/// Asks agents until one stores the prompt without beginning its turn.
async fn deferred_turn(app: &App) -> Turn {
    let mut key = 0;
    loop {
        let agent = desk(app, "new", key);
        let turn = agent.begin("where").await.unwrap();
        let status = agent.status().await.unwrap();
        if status.open_turns == 1 && status.waits_for.is_empty() {
            return turn;
        }
        turn.outcome().await.unwrap();
        key = (key + 1) % AGENTS;
    }
}

/// Begins a turn of each agent in a group.
async fn begin_all(app: &App, group: &str, prompt: &str) -> Vec<Turn> {
    let mut turns = Vec::new();
    for key in 0..AGENTS {
        turns.push(desk(app, group, key).begin(prompt).await.unwrap());
    }
    turns
}

async fn answers(turns: Vec<Turn>) -> Vec<String> {
    let outcomes = join_all(turns.into_iter().map(Turn::outcome)).await;
    outcomes.into_iter().map(|it| it.unwrap().text).collect()
}

#[derive(Clone, Copy, PartialEq)]
enum End {
    Shutdown,
    Unload,
    ShutdownWithStalledTool,
}

async fn end_under_load(machine: Machine, end: End) {
    let app = start(&machine).await;
    match machine.number() {
        0 => leave(&machine, &app, end).await,
        _ => stay(&machine, &app, end).await,
    }
    stop(&app).await;
    machine.reach("stopped");
}

async fn leave(machine: &Machine, app: &App, end: End) {
    machine.wait_for("turns run").await;
    let ending = async {
        match end {
            End::Unload => _ = app.runtime().unload("shop", Dependents::Refuse).await.unwrap(),
            _ => stop(app).await,
        }
    };
    let load = async {
        machine.wait_for("a turn is deferred").await;
        if end == End::ShutdownWithStalledTool {
            answers(begin_all(app, "own", "stall").await).await;
        } else {
            // The end may be waiting for a caller on its own node.
            for key in 0..AGENTS {
                say(&desk(app, "own", key), "where").await;
            }
            machine.reach("may answer");
        }
    };
    tokio::join!(ending, load);
    machine.wait_for("answered").await;
}

async fn stay(machine: &Machine, app: &App, end: End) {
    let running = begin_all(app, "old", "slow").await;
    machine.reach("turns run");
    let deferred = timeout(MINUTE, deferred_turn(app)).await;
    let deferred = deferred.expect("the node keeps beginning turns");
    machine.reach("a turn is deferred");
    let outcome = timeout(MINUTE, deferred.outcome()).await.expect("the turn did not begin");
    if end == End::ShutdownWithStalledTool {
        assert_eq!(outcome.unwrap().text, "leaving");
        machine.reach("may answer");
    } else {
        assert_eq!(outcome.unwrap().text, "staying");
    }
    let answers = answers(running).await;
    assert!(answers.iter().any(|it| it.contains("leaving")), "{answers:?}");
    machine.reach("answered");
    machine.wait_for("stopped").await;
}

#[test]
fn at_a_shutdown_running_turns_finish_and_new_ones_run_on_the_next_node() {
    on_machines(2, |machine| end_under_load(machine, End::Shutdown));
}

#[test]
fn at_an_unload_running_turns_finish_and_new_ones_run_on_the_next_node() {
    on_machines(2, |machine| end_under_load(machine, End::Unload));
}

/// The tool may be waiting for the deferred turn through another node.
#[test]
fn when_a_tool_stalls_during_a_shutdown_the_leaving_node_runs_deferred_turns() {
    on_machines(2, |machine| end_under_load(machine, End::ShutdownWithStalledTool));
}
