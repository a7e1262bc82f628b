//! The parts of a prompt: settings, attachments and earlier messages. Also the events and the transcript of a turn.

use std::convert::Infallible;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use serde_json::json;
use umbel_agents::*;
use umbel_services::ServiceHost;
use umbel_testkit::agents::*;

fn image(bytes: usize) -> Attachment {
    Attachment::new("image/png", &Vec::from_iter(0..=u8::MAX).repeat(bytes / 256 + 1)[..bytes])
        .named("a.png")
}

/// Returns a line that lists the attachments by their message and size.
fn lists(request: &ModelRequest) -> Result<Answer, ModelError> {
    let all = request
        .attachments
        .iter()
        .flat_map(|(at, all)| all.iter().map(move |it| (at, it.to_bytes().len())));
    Ok(Answer::text(format!("{:?}", Vec::from_iter(all))))
}

/// Returns a kind whose tool `pay` returns so many images of 3 MiB, and a text file.
fn camera() -> Agent {
    Agent::new("desk").function("pay", async |Pay { cents }| {
        let output =
            ToolOutput::from("taken").attach(Attachment::new("text/csv", "a,b").named("t.csv"));
        Ok::<_, Infallible>((0..cents).fold(output, |it, _| it.attach(image(3 << 20))))
    })
}

#[tokio::test]
async fn an_agent_in_a_folder_calls_a_function_and_a_method_without_a_rule() {
    let (folder, shop) = (tempfile::tempdir().unwrap(), Shop::default());
    let half = async |Pay { cents }| if cents % 2 == 0 { Ok(cents / 2) } else { Err("it is odd") };
    let builder = Agents::in_folder(folder.path().join("new"))
        .model(obedient())
        .service(ServiceHost::new("shop", move || shop.clone()));
    let (agents, ada) = start(builder, desk().function("half", half)).await;
    assert_eq!(say(&ada, r#"half {"cents": 8}"#).await, "4");
    assert_eq!(say(&ada, r#"half {"cents": 7}"#).await, "failed: it is odd");
    has(say(&ada, r#"half {"cents": "x"}"#).await, "invalid arguments: cents");
    assert_eq!(say(&ada, r#"pay {"cents": 8}"#).await, "paid 8");
    agents.system().shutdown(MINUTE).await;
    assert_eq!(ada.ask("hello").await, Err(AgentError::Stopped));
}

#[tokio::test]
async fn the_settings_of_a_prompt_hold_for_its_turn_alone() {
    let shows = |it: &ModelRequest| {
        let tools = Vec::from_iter(it.tools.iter().map(|it| &it.name));
        format!("{} {tools:?} {:?} {:?}", it.messages[0].text(), it.tool_choice, it.temperature)
    };
    let model = Script::new()
        .then(move |it| Ok(Answer { text: shows(it), ..Answer::call("pay", r#"{"cents": 1}"#) }))
        .then(move |it| Ok(Answer::text(shows(it))));
    let place = Place::new().await;
    let (_, ada) = start(place.builder(model), desk().instructions("Help.")).await;
    let prompt = Prompt::new("go").instructions("Be brief.").tools(["ec*"]).temperature(0.5);
    let last = say(&ada, prompt.tool_choice(ToolChoice::Required)).await;
    assert_eq!(last, "Help.\n\nBe brief. [\"echo\"] Auto Some(0.5)");
    has(ada.transcript().await.unwrap().messages[1].text(), "Required");
    assert!(place.paid().is_empty());
    assert_eq!(say(&ada, "go").await, r#"Help. ["echo", "pay"] Auto None"#);
    assert_eq!(place.paid(), [1]);
}

#[tokio::test]
async fn a_second_restriction_of_tools_keeps_the_first() {
    let names = |it: &ModelRequest| {
        Ok(Answer::text(format!("{:?}", Vec::from_iter(it.tools.iter().map(|it| &it.name)))))
    };
    let place = Place::new().await;
    let (_, ada) = start(place.builder(Script::new().then(names)), desk()).await;
    for (first, second, offered) in
        [("ec*", "*", r#"["echo"]"#), ("*", "pay", r#"["pay"]"#), ("echo", "pay", "[]")]
    {
        assert_eq!(say(&ada, Prompt::new("go").tools([first]).tools([second])).await, offered);
    }
}

#[tokio::test]
async fn a_second_budget_keeps_the_limits_of_the_first() {
    let place = Place::new().await;
    let (_, ada) = start(place.builder(Script::new().then(lists)), desk()).await;
    let prompt = Prompt::new("go").budget(Budget { tokens: 0, ..Budget::UNLIMITED });
    let end = ada.ask(prompt.budget(Budget::UNLIMITED)).await.unwrap().end;
    assert!(matches!(end, End::OutOfBudget(_)), "{end:?}");
}

#[tokio::test]
async fn attachments_reach_the_model_whole_also_after_a_restart() {
    let (mut place, model) = (Place::new().await, Script::new().then(lists));
    let (_, ada) = start(place.builder(model.clone()), desk()).await;
    say(&ada, "hello").await;
    assert_eq!(say(&ada, Prompt::new("look").attach(image(1000))).await, "[(2, 1000)]");
    place.restart().await;
    let (_, ada) = start(place.builder(model), desk()).await;
    assert_eq!(ada.transcript().await.unwrap().attachments[&2], [image(1000)]);
}

#[tokio::test]
async fn a_prompt_may_have_8_mib_of_attachments() {
    let place = Place::new().await;
    let (_, ada) = start(place.builder(Script::new().says("seen")), desk()).await;
    let full = Prompt::new("look").attach(image(8 << 20));
    assert_eq!(ada.ask(full.clone().attach(image(0))).await, Err(AgentError::TooLarge));
    assert_eq!(say(&ada, full).await, "seen");
}

#[tokio::test]
async fn the_results_of_a_step_show_8_mib_of_attachments_and_report_the_rest() {
    let (place, model) = (Place::new().await, Script::new().calls(Pay { cents: 3 }).then(lists));
    let (_, ada) = start(place.builder(model), camera()).await;
    let outcome = ada.ask("go").await.unwrap();
    assert_eq!(outcome.text, "[(2, 3145728), (2, 3145728)]");
    has(&outcome.warnings[0], "1 of 4 attachments are left out");
    has(ada.messages().await.unwrap()[2].text(), "taken\n[the file \"t.csv\"]\na,b");
}

#[tokio::test]
async fn a_result_that_must_be_redacted_shows_no_attachment() {
    let (place, model) = (Place::new().await, Script::new().calls(Pay { cents: 1 }).then(lists));
    let rules = lenient().require(Action::Call, "pay", Condition::Redact(vec!["iban".into()]));
    let (_, ada) = start(place.builder(model).policy(rules), camera()).await;
    assert_eq!(say(&ada, "go").await, "[]");
    assert!(!ada.messages().await.unwrap()[2].text().contains("a,b"));
}

#[tokio::test]
async fn the_events_have_the_arguments_and_the_result_of_each_call() {
    let calls =
        ["pay", "steal"].into_iter().flat_map(|it| Answer::call(it, r#"{"cents":5}"#).calls);
    let usage = Some(Usage { input: 70, output: 7 });
    let first =
        Answer { calls: calls.collect(), reasoning: "hmm".into(), usage, ..Answer::default() };
    let model = Script::new().answers(first).answers(Answer { usage, ..Answer::text("done") });
    let (place, mut seen) = (Place::new().await, Vec::new());
    let mut turn =
        start(place.builder(model), desk()).await.1.begin("go").await.unwrap().with_details();
    while let Some(event) = turn.next().await {
        seen.push(match event {
            Event::Reasoning(text) | Event::Text(text) | Event::ToolStarted(text) => text,
            Event::Usage(it) | Event::Ended(Outcome { usage: it, .. }) => {
                format!("{}+{}", it.input, it.output)
            }
            Event::ToolCalled(it) => format!("{} {} {}", it.id, it.name, it.arguments),
            Event::ToolFinished { id, result, .. } => format!("{id} {:?}", result.ok()),
            other => panic!("{other:?}"),
        });
    }
    let expected = [
        "hmm",
        "70+7",
        r#"u00000001 pay {"cents":5}"#,
        r#"u00000002 steal {"cents":5}"#,
        "pay",
        "u00000002 None",
        r#"u00000001 Some("paid 5")"#,
        "done",
        "70+7",
        "140+14",
    ];
    assert_eq!(seen, expected);
}

#[tokio::test]
async fn a_kept_transcript_is_whole_after_summaries_and_a_restart() {
    let about = About { window_tokens: 1000, ..About::default() };
    for (kind, is_whole) in [(desk().keeps_transcript(), true), (desk(), false)] {
        let (mut place, model) =
            (Place::new().await, Script::new().says("fine").limits(about.clone()));
        let (_, ada) = start(place.builder(model.clone()), kind.clone()).await;
        for at in 0..30 {
            say(&ada, format!("{at:400}")).await;
        }
        place.restart().await;
        let transcript = start(place.builder(model), kind).await.1.transcript().await.unwrap();
        assert_eq!((transcript.is_whole, &*transcript.summary), (is_whole, "fine"));
        assert_eq!(transcript.messages.len() == 60, is_whole);
        assert_eq!(transcript.messages[0].text().trim() == "0", is_whole);
    }
}

#[tokio::test]
async fn an_imported_transcript_arrives_once_and_none_of_its_calls_runs() {
    let place = Place::new().await;
    let (agents, ada) = start(place.builder(obedient()), desk()).await;
    say(&ada, r#"pay {"cents": 1}"#).await;
    let mut messages = ada.transcript().await.unwrap().messages;
    messages.push(ChatMessage::Assistant(Answer::call("pay", r#"{"cents": 2}"#)));
    let (bob, prompt) =
        (agents.get("desk", "bob").unwrap(), Prompt::new("hi").id("1").after(messages.clone()));
    assert_eq!([say(&bob, prompt.clone()).await, say(&bob, prompt).await], ["hi"; 2]);
    let imported = bob.transcript().await.unwrap().messages;
    assert_eq!((&imported[..4], imported.len(), place.paid()), (&messages[..4], 8, vec![1]));
    has(imported[5].text(), "outcome unknown");
    let too_many = Prompt::new("hi").after(vec![ChatMessage::User("x".into()); 4097]);
    assert_eq!(bob.ask(too_many).await, Err(AgentError::TooLarge));
}

#[tokio::test]
async fn every_message_of_a_long_import_is_read_for_a_summary() {
    let numbers = |it: &ModelRequest| {
        let words = it.messages.iter().flat_map(|it| it.text().split_whitespace());
        Ok(Answer::text(words.filter_map(|it| it.parse::<u64>().ok()).sum::<u64>().to_string()))
    };
    let model =
        Script::new().then(numbers).limits(About { window_tokens: 1000, ..About::default() });
    let history = (1..=100).map(|at| ChatMessage::User(format!("{0} {at} {0}", "x".repeat(200))));
    let place = Place::new().await;
    let (_, ada) = start(place.builder(model), desk()).await;
    assert_eq!(say(&ada, Prompt::new("sum").after(history)).await, "5050");
}

#[tokio::test]
async fn the_default_budget_covers_fifty_reads_of_8_kb() {
    let reads = AtomicUsize::new(0);
    let model = Script::new().when("echo(", Script::new().says("read")).then(move |_| {
        Ok(match reads.fetch_add(1, SeqCst) {
            at @ ..50 => Answer::call("echo", json!(echo(&format!("{at:02}"), 4000))),
            _ => Answer::text("done"),
        })
    });
    let place = Place::new().await;
    assert_eq!(say(&start(place.builder(model), desk()).await.1, "go").await, "done");
}

#[tokio::test]
async fn the_approval_of_a_call_says_that_an_equal_one_may_have_run() {
    let pay = || Answer::call("pay", r#"{"cents": 4000}"#);
    let (place, model) = (Place::new().await, Script::new().answers(pay()));
    let (_, ada) = start(place.builder(model), desk()).await;
    let mut turn = ada.begin("go").await.unwrap();
    let (first, stuck) = (approval(&mut turn).await, place.shop.receipts.lock().await);
    first.grant("eve").await.unwrap();
    until(async || !place.paid().is_empty()).await;
    ada.cancel().await.unwrap();
    drop(stuck);
    let second = approval(&mut ada.begin("again").await.unwrap()).await;
    assert_eq!(
        second.reason,
        format!("{}; an equal call may already have taken effect", first.reason)
    );
}

#[tokio::test]
async fn the_configuration_defines_a_kind_with_its_instructions_model_tools_and_limits() {
    let mut place = Place::new().await;
    let start = async |place: &Place, keys: &str| {
        std::fs::write(place.path("agents.toml"), format!("[agents.kinds.clerk]\n{keys}")).unwrap();
        let config = AgentsConfig::read(place.path("agents.toml")).unwrap();
        let builder = place.builder(Script::new().says("wrong")).named_model("small", obedient());
        builder.tool::<Pay>("shop").tool::<Echo>("shop").config(config).start().await
    };
    has(start(&place, "tools = ['pay']").await.unwrap_err(), "no agent can run");
    let clerk =
        "instructions = 'You pay.'\nmodel = 'small'\ntokens = 5000\nlabels.private = ['pay']\n";
    has(
        start(&place, &format!("{clerk}tools = ['pay', 'ehco']")).await.unwrap_err(),
        "lists \"ehco\"",
    );
    place.restart().await;

    let agents = start(&place, &format!("{clerk}tools = ['pay']")).await.unwrap();
    let ada = agents.get("clerk", "ada").unwrap();
    let outcome = ada.ask(r#"pay {"cents": 5}"#).await.unwrap();
    assert_eq!((&*outcome.text, outcome.labels.contains(PRIVATE)), ("paid 5", true));
    has(say(&ada, r#"echo {"text": "x", "times": 1}"#).await, "there is no tool");
    assert_eq!(ada.ask("x".repeat(100_000)).await.unwrap().end, End::OutOfBudget(Limit::Tokens));
}
