//! The agents of an application under faults.

use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::routing::post;
use umbel::App;
use umbel::agents::{Agent, Answer, ChatMessage, Prompt, Script};
use umbel::app::AppBuilder;
use umbel::http::Problem;
use umbel_sims::{Host, check};

async fn ask(app: State<App>, id: String) -> Result<String, Problem> {
    Ok(app.agent("desk", "ada")?.ask(Prompt::new("count").id(id)).await?.text)
}

/// Returns an application whose agent answers with the number of prompts in its conversation.
fn desk() -> AppBuilder {
    App::builder("desk").routes(Router::new().route("/", post(ask))).agents(|agents| {
        let model = Script::new().delay(Duration::from_millis(500)).then(|request| {
            let prompts = request.messages.iter().filter(|it| matches!(it, ChatMessage::User(_)));
            Ok(Answer::text(prompts.count().to_string()))
        });
        agents.model(model).agent(Agent::new("desk"))
    })
}

/// Sends each prompt until two requests have its answer.
async fn talk(host: Host) -> reqwest::Result<()> {
    let client = reqwest::Client::builder()
        .no_proxy()
        .tls_certs_only([])
        .timeout(Duration::from_secs(5))
        .build()?;
    let mut answers = 0;
    for machine in (0..3).cycle() {
        let id = (answers / 2 + 1).to_string();
        let request = client.post(format!("http://n{machine}:8080")).body(id.clone());
        if let Ok(count) = async { request.send().await?.error_for_status()?.text().await }.await {
            assert_eq!(count, id);
            answers += 1;
            if host.faults_are_over() {
                break;
            }
        }
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
    Ok(())
}

#[test]
fn under_faults_three_applications_keep_one_conversation_with_each_prompt_once() {
    check(|world| {
        world.apps(3, desk).workload(|host, _| talk(host)).seeds(umbel_testkit::size(1, 3))
    });
}
