//! The end of a node whose agents are in turns that outlast its deadline.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;
use umbel::App;
use umbel::agents::{Agent, AgentError, Answer, Budget, Prompt, Script};
use umbel::app::AppBuilder;
use umbel::http::Bearer;
use umbel_testkit::agents::{Pay, has, lenient};

use crate::machine::{Machine, on_machines, stop};

const AGENTS: u64 = 12;
const PAYMENTS: u64 = 10;
const SECOND: Duration = Duration::from_secs(1);

/// The payments that have begun on any machine.
#[derive(Default)]
struct Paid(Vec<u64>);

/// Returns an application whose agents pay ten times, with this time for each payment.
fn shop(machine: &Machine, takes: Duration) -> AppBuilder {
    let host = machine.host().clone();
    let app = App::builder("shop").agents(move |agents| {
        let model = Script::new().delay(SECOND / 10).then(|request| {
            let key: u64 = request.messages.iter().find_map(|it| it.text().parse().ok()).unwrap();
            let paid =
                request.messages.iter().filter(|it| it.text().starts_with("paid")).count() as u64;
            let pay = format!(r#"{{"cents":{}}}"#, key * PAYMENTS + paid);
            Ok(if paid < PAYMENTS { Answer::call("pay", pay) } else { Answer::text("done") })
        });
        let host = host.clone();
        let desk =
            Agent::new("desk").budget(Budget::UNLIMITED).function("pay", move |Pay { cents }| {
                host.oracle::<Paid>().lock().0.push(cents);
                async move {
                    sleep(takes).await;
                    Ok::<_, String>(format!("paid {cents}"))
                }
            });
        agents.model(model).policy(lenient()).agent(desk)
    });
    app.agent_routes("/api", |agents| agents.routes(Bearer::new("sesame".into()).unwrap()))
}

fn prompt(key: u64) -> Prompt {
    Prompt::new(key.to_string()).id("all")
}

#[test]
fn a_shutdown_stops_turns_between_two_steps_and_the_next_node_pays_the_rest_once() {
    on_machines(2, |machine| async move {
        let app = machine.start(shop(&machine, 3 * SECOND)).await;
        let desk = |key: u64| app.agent("desk", &key.to_string()).unwrap();
        if machine.number() == 0 {
            // A client in another process waits for each turn, also for those of the other node.
            let streams = join_all((0..AGENTS).map(|key| async move {
                sleep(SECOND / 4 * key as u32).await;
                let request =
                    reqwest::Client::new().post(format!("http://n0:8080/api/agents/desk/{key}"));
                let talk = serde_json::json!({ "text": key.to_string(), "id": "all" });
                request
                    .bearer_auth("sesame")
                    .json(&talk)
                    .send()
                    .await
                    .unwrap()
                    .text()
                    .await
                    .unwrap()
            }));
            let end = async {
                sleep(5 * SECOND).await;
                app.shutdown(12 * SECOND).await
            };
            let (streams, report) = tokio::join!(streams, end);
            assert!(report.is_clean(), "{report}");
            streams.iter().for_each(|it| has(it, "event: interrupted"));
            return machine.reach("left");
        }
        machine.wait_for("left").await;
        for key in 0..AGENTS {
            let outcome = desk(key).ask(prompt(key)).await.unwrap();
            assert_eq!((&*outcome.text, &*outcome.warnings), ("done", &[][..]));
        }
        let mut paid = machine.host().oracle::<Paid>().lock().0.clone();
        paid.sort_unstable();
        assert_eq!(paid, Vec::from_iter(0..AGENTS * PAYMENTS));
        stop(&app).await;
    });
}

#[test]
fn the_last_node_interrupts_the_callers_of_stopped_turns_and_ends_cleanly() {
    on_machines(1, |machine| async move {
        let app = machine.start(shop(&machine, 3 * SECOND)).await;
        let turn = app.agent("desk", "0").unwrap().begin(prompt(0)).await.unwrap();
        let (outcome, report) = tokio::join!(turn.outcome(), app.shutdown(12 * SECOND));
        assert!(
            matches!(outcome, Err(AgentError::Interrupted(_))) && report.is_clean(),
            "{outcome:?}; {report}"
        );
        // No step has begun after 35 % of the time.
        assert_eq!(machine.host().oracle::<Paid>().lock().0, [0, 1]);
    });
}

#[test]
fn a_tool_that_outlasts_the_shutdown_is_reported() {
    on_machines(1, |machine| async move {
        let app = machine.start(shop(&machine, 30 * SECOND)).await;
        app.agent("desk", "0").unwrap().begin(prompt(0)).await.unwrap().detach();
        has(
            app.shutdown(12 * SECOND).await,
            "agents/shop/desk (turns that were cut off, and continue later: 1)",
        );
    });
}
