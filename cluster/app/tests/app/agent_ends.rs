//! The end of a node's agents, while another node keeps asking them. `sims/apps` has the other cases.

use std::path::Path;

use futures_util::future::{BoxFuture, join_all};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use umbel::App;
use umbel::agents::{
    About, Agent, AgentRef, Answer, Model, ModelError, ModelRequest, TextSink, Turn,
};
use umbel_testkit::agents::{lenient, say};

use crate::fixture::{self, PATIENCE, stop};

/// Enough agents for some to live on each node.
const AGENTS: usize = 20;

/// A model that answers with the name of its node. For the prompt `slow`, it waits for the test, and delegates.
#[derive(Clone)]
struct Named(&'static str, watch::Receiver<bool>);

impl Model for Named {
    fn call<'a>(
        &'a self,
        request: &'a ModelRequest,
        _: TextSink<'a>,
    ) -> BoxFuture<'a, Result<Answer, ModelError>> {
        Box::pin(async move {
            Ok(match request.messages.last().unwrap().text() {
                "slow" => {
                    self.1.clone().wait_for(|may_answer| *may_answer).await.unwrap();
                    Answer::call("ask_expert", r#"{"task":"where"}"#)
                }
                "where" => Answer::text(self.0),
                result => Answer::text(result),
            })
        })
    }

    fn about(&self) -> About {
        About::default()
    }
}

async fn start(folder: &Path, model: Named) -> App {
    let app = fixture::app("shop", folder, "").agents(move |it| {
        let it = it.model(model.clone()).policy(lenient());
        it.agent(Agent::new("desk").delegates_to("expert")).agent(Agent::new("expert"))
    });
    app.start().await.unwrap()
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

#[tokio::test(flavor = "multi_thread")]
async fn at_a_shutdown_running_turns_finish_and_new_ones_run_on_the_next_node() {
    let (folder, may_answer) = (tempfile::tempdir().unwrap(), watch::Sender::new(false));
    let leaving = start(folder.path(), Named("leaving", may_answer.subscribe())).await;
    let staying = start(folder.path(), Named("staying", may_answer.subscribe())).await;
    let mut running = Vec::new();
    for key in 0..AGENTS {
        running.push(desk(&staying, "old", key).begin("slow").await.unwrap().outcome());
    }
    let begun = Instant::now();
    let load = async {
        let deferred = timeout(PATIENCE, deferred_turn(&staying)).await;
        let deferred = deferred.expect("the node keeps beginning turns");
        // The end may be waiting for a caller on its own node.
        for key in 0..AGENTS {
            say(&desk(&leaving, "own", key), "where").await;
        }
        may_answer.send_replace(true);
        let answers =
            Vec::from_iter(join_all(running).await.into_iter().map(|it| it.unwrap().text));
        assert!(answers.iter().any(|it| it.contains("leaving")), "{answers:?}");
        // A busy machine can stall the end for 2 s, after which turns begin again.
        let node = deferred.outcome().await.unwrap().text;
        assert!(node == "staying" || begun.elapsed().as_secs() >= 2, "{node}");
    };
    tokio::join!(stop(&leaving), load);
    stop(&leaving).await;
    stop(&staying).await;
}
