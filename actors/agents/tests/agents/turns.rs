//! Turns: their ends, their bounds, and bad input.

use std::time::Duration;

use serde_json::json;
use umbel_agents::*;
use umbel_testkit::agents::*;

#[tokio::test]
async fn the_journal_of_100_calls_is_at_most_a_fifth_larger_than_their_text() {
    let (place, about) = (Place::new().await, About { window_tokens: 1 << 20, ..About::default() });
    let model = (0..100)
        .fold(Script::new(), |it, at| it.calls(echo(&format!("{at:02}"), 1000)))
        .says("done")
        .limits(about);
    let (_, ada) = start(
        place.builder(model),
        desk().budget(Budget { tokens: 1 << 30, calls: 100, ..Budget::default() }),
    )
    .await;
    assert_eq!(say(&ada, "go").await, "done");
    let bytes = contents(&place.path("sessions")).len();
    assert!((200_000..240_000).contains(&bytes), "{bytes}");
}

#[tokio::test]
async fn when_two_turns_are_kept_a_thousand_turns_leave_a_bounded_journal() {
    let mut place = Place::new().await;
    let (_, ada) = start(place.builder(obedient()), desk().keep(2)).await;
    for turn in 0..1000 {
        say(&ada, format!("{turn:0100}")).await;
        assert!(turn % 50 != 49 || contents(&place.path("sessions")).len() < 100_000);
    }
    place.restart().await;
    let messages =
        start(place.builder(obedient()), desk().keep(2)).await.1.messages().await.unwrap();
    assert_eq!(
        Vec::from_iter(messages.iter().map(|it| &it.text()[97..])),
        ["998", "998", "999", "999"]
    );
}

/// Returns a figure of this process's memory in KiB, such as `VmRSS`.
fn memory_kib(name: &str) -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    status.split_once(name).unwrap().1.split_whitespace().nth(1).unwrap().parse().unwrap()
}

#[tokio::test]
async fn a_result_of_100_mb_is_not_stored_and_the_next_turn_answers() {
    let place = Place::new().await;
    if std::env::var_os("TEST_CHILD").is_none() {
        return assert!(child(place.folder.path()).status().await.unwrap().success());
    }
    let ((_, ada), before) = (start(place.builder(obedient()), desk()).await, memory_kib("VmRSS"));
    let shown = say(&ada, r#"echo {"text": "é", "times": 50000000}"#).await;
    assert!(shown.len() < 33_000 && contents(place.folder.path()).len() < 1_200_000);
    has(shown, r#"more(id: "u00000001""#);
    has(say(&ada, r#"more {"id": "u00000001", "from": 20001}"#).await, "[bytes 20000 to");
    // The service itself remembers the outcome for a while.
    let grown = memory_kib("VmRSS") - before;
    assert!(grown < 100_000 + 40_000, "{grown} KiB");
}

#[tokio::test(start_paused = true)]
async fn each_end_of_a_turn_has_its_own_name_and_the_amounts_spent() {
    let (all, finish) = (Budget::default(), |finish| {
        Script::new().answers(Answer { finish, ..Answer::text("so") })
    });
    let cases = [
        (finish(Finish::Complete), all, End::Answered),
        (finish(Finish::Length), all, End::Truncated),
        (finish(Finish::Refused), all, End::Refused),
        (endless(), Budget { tokens: 3000, ..all }, End::OutOfBudget(Limit::Tokens)),
        (endless(), Budget { money_micros: 3000, ..all }, End::OutOfBudget(Limit::Money)),
        (endless(), Budget { calls: 7, ..all }, End::OutOfBudget(Limit::Calls)),
        (
            endless().delay(MINUTE),
            Budget { time: MINUTE / 1000, ..all },
            End::OutOfBudget(Limit::Time),
        ),
        (Script::new().calls(echo("same", 1)), all, End::Looping),
        (
            Script::new().then(|_| panic!("a test")),
            all,
            End::ModelFailed("the model's answer is unreadable: it has panicked".into()),
        ),
        (endless().delay(MINUTE), all, End::Cancelled),
    ];
    for (model, budget, end) in cases {
        let (place, about) =
            (Place::new().await, About { input_price: 2.0, output_price: 2.0, ..About::default() });
        let (_, ada) = start(place.builder(model.limits(about)), desk()).await;
        let turn = ada.begin(Prompt::new("go").budget(budget)).await.unwrap();
        if end == End::Cancelled {
            ada.cancel().await.unwrap();
        }
        let Outcome { end: found, spent, .. } = turn.outcome().await.unwrap();
        assert_eq!((found, spent.money_micros), (end, 2 * spent.tokens));
        assert!(
            (1..budget.tokens + 20).contains(&spent.tokens) && spent.calls <= budget.calls,
            "{spent:?}"
        );
        assert!(spent.money_micros.saturating_sub(40) <= budget.money_micros);
    }
}

#[tokio::test]
async fn a_missed_deadline_or_a_failure_becomes_the_result_and_the_model_continues() {
    let mut place = Place::new().await;
    has(
        say(
            &start(place.builder(obedient()), desk()).await.1,
            r#"echo {"text": "fail", "times": 1}"#,
        )
        .await,
        "failed: sold out",
    );
    place.restart().await;
    place.services = place.shop.serve(Duration::from_millis(300)).await;
    let ((_, ada), _stuck) =
        (start(place.builder(obedient()), desk()).await, place.shop.receipts.lock().await);
    let result = say(&ada, r#"pay {"cents": 1}"#).await;
    // On a loaded machine, the deadline can pass before the service begins.
    assert!(
        result.starts_with("outcome unknown")
            || (place.paid().is_empty() && result.starts_with("not executed")),
        "{result}"
    );
}

#[tokio::test]
async fn a_mistake_of_the_model_is_explained_to_it() {
    let place = Place::new().await;
    let (_, ada) = start(place.builder(obedient()), desk().keep(0)).await;
    has(say(&ada, "steal {}").await, r#"the tools are ["echo", "pay"]"#);
    has(say(&ada, r#"pay {"cents": -1}"#).await, "cents: invalid value");
    has(say(&ada, "pay {").await, "not JSON");
    has(say(&ada, format!("pay {}{}", "[".repeat(99), "]".repeat(99))).await, "nested deeper");
    has(say(&ada, r#"more {"id": "x", "from": 18446744073709551615}"#).await, "no stored result");
    assert!(place.paid().is_empty());

    let place = Place::new().await;
    let (_, ada) =
        start(place.builder(Script::new().calls(echo(&"x".repeat(70_000), 1)).echoes()), desk())
            .await;
    has(say(&ada, "go").await, "longer than 64 KiB");
}

#[tokio::test]
async fn a_message_beyond_the_budget_does_not_spoil_the_session() {
    let place = Place::new().await;
    let (_, ada) = start(
        place.builder(obedient()),
        desk().budget(Budget { tokens: 50_000, ..Budget::default() }),
    )
    .await;
    assert_eq!(ada.ask("x".repeat(1 << 20)).await.unwrap().end, End::OutOfBudget(Limit::Tokens));
    assert_eq!(ada.ask("x".repeat((1 << 20) + 1)).await, Err(AgentError::TooLarge));
    assert_eq!(say(&ada, "hello").await, "hello");
    assert_eq!(ada.ask_for::<Pay>(r#"```json{"cents":7}```"#).await.unwrap().cents, 7);
    assert!(matches!(ada.ask_for::<Pay>("no").await, Err(AgentError::Unfit { .. })));
}

#[tokio::test]
async fn sixteen_messages_wait_and_a_repeated_id_joins_its_turn() {
    let (place, mut turns) = (Place::new().await, Vec::new());
    let (_, ada) = start(place.builder(obedient()), desk()).await;
    let prompt =
        |at: u64| Prompt::new(format!("pay {}", json!({ "cents": at }))).id(at.to_string());
    ada.suspend().await.unwrap();
    for at in (0..16).chain(0..16) {
        turns.push(ada.begin(prompt(at)).await.unwrap());
    }
    assert_eq!(ada.ask(prompt(16)).await, Err(AgentError::Busy { waiting: 16 }));
    ada.resume().await.unwrap();
    for (at, turn) in turns.into_iter().enumerate() {
        assert_eq!(turn.outcome().await.unwrap().text, format!("paid {}", at % 16));
    }
    assert_eq!(say(&ada, prompt(0)).await, "paid 0");
    assert_eq!(place.paid(), Vec::from_iter(0..16));
}

#[tokio::test]
async fn sixteen_tools_run_at_once_and_a_working_agent_can_be_steered() {
    let place = Place::new().await;
    let calls =
        (0..20).flat_map(|cents| Answer::call("pay", json!({ "cents": cents })).calls).collect();
    let model = Script::new()
        .when("stop", Script::new().says("stopped"))
        .answers(Answer { calls, ..Answer::default() });
    let ((_, ada), stuck) =
        (start(place.builder(model), desk()).await, place.shop.receipts.lock().await);
    assert_eq!(ada.steer("stop").await, Err(AgentError::NoTurn));
    let turn = ada.begin("go").await.unwrap();
    until(async || !place.paid().is_empty()).await;
    assert_eq!(ada.status().await.unwrap().waits_for, ["pay"; 16]);
    ada.steer("stop").await.unwrap();
    drop(stuck);
    assert_eq!((&*turn.outcome().await.unwrap().text, place.paid().len()), ("stopped", 20));
}

#[test]
fn each_of_the_81_transitions_is_allowed_or_refused_as_in_the_table() {
    use State::*;
    let table = [
        (Created, ".x......."),
        (Initializing, "..xxx.xx."),
        (Ready, "...xx.xx."),
        (Running, "..x.xxxx."),
        (Suspended, "..xx..xx."),
        (Completed, ".......x."),
        (Failed, ".x.....x."),
        (Terminating, "........x"),
        (Terminated, "........."),
    ];
    for (from, row) in table {
        assert_eq!(
            String::from_iter(table.map(|(to, _)| if from.go(to).is_ok() { 'x' } else { '.' })),
            row,
            "{from:?}"
        );
    }
    has(Created.go(Ready).unwrap_err(), "only to [Initializing]");
}

#[tokio::test]
async fn when_the_callers_of_a_full_mailbox_repeat_their_ids_nothing_is_paid_twice() {
    let mut place = Place::new().await;
    let (_, ada) = start(place.builder(obedient()), desk()).await;
    let prompt =
        |at: u64| Prompt::new(format!("pay {}", json!({ "cents": at }))).id(at.to_string());
    for at in (0..17).chain(0..17).chain(17..40) {
        assert_eq!(say(&ada, prompt(at)).await, format!("paid {at}"));
    }
    place.restart().await;
    let (_, ada) = start(place.builder(obedient()), desk()).await;
    assert_eq!(ada.ask(prompt(0)).await.unwrap_err(), AgentError::Forgotten);
    assert_eq!(place.paid(), Vec::from_iter(0..40));
}
