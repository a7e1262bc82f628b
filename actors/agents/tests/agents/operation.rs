//! Configuration, passivation, HTTP, sandboxes, spans, and the operator's view.

use std::sync::Arc;

use serde_json::{Value, json};
use tracing::field::{Field, Visit};
use tracing::span;
use tracing_subscriber::layer::{self, Layer, SubscriberExt};
use umbel::http::Bearer;
use umbel::sandboxes::{
    Bandwidth, Create, Isolation, PoolOptions, Sandboxes, SandboxesOptions, Template,
};
use umbel_agents::*;
use umbel_testkit::agents::*;
use umbel_testkit::http;
use umbel_testkit::log::Warnings;

fn config(place: &Place, text: &str) -> Result<AgentsConfig, String> {
    std::fs::write(place.path("agents.toml"), format!("[agents]\n{text}")).unwrap();
    AgentsConfig::read(place.path("agents.toml")).map_err(|why| why.to_string())
}

#[tokio::test]
async fn a_wrong_definition_is_refused_at_the_start() {
    let place = Place::new().await;
    let cases = [
        (Agent::new("a/b"), "invalid name"),
        (desk().tool::<Pay>("bank"), "two tools"),
        (desk().model("large"), "no model"),
        (desk().recalls("manual"), "needs a memory"),
        (desk().delegates_to("clerk"), "unknown kind"),
        (desk().sending("pya"), "no such tool"),
        (desk().tools("files.*"), "no source"),
        (desk().budget(Budget { money_micros: 1, ..Budget::default() }), "no prices"),
    ];
    for (agent, reason) in cases {
        has(place.builder(obedient()).agent(agent).start().await.unwrap_err(), reason);
    }
    has(config(&place, "audit_enabled = false").unwrap_err(), "audit_enabled");
    let (agents, ada) = start(
        place.builder(endless()).config(config(&place, "kinds.desk.calls = 2").unwrap()),
        desk(),
    )
    .await;
    assert_eq!(ada.ask("go").await.unwrap().spent.calls, 2);
    has(agents.get("dsek", "ada").unwrap_err(), "[\"desk\"]");
    assert_eq!(["", "../x", "a~b", "\n"].map(|key| agents.get("desk", key).is_err()), [true; 4]);
}

#[tokio::test]
async fn idle_agents_stop_or_make_room_and_keep_their_sessions() {
    let mut place = Place::new().await;
    let (agents, ada) = start(
        place.builder(obedient()).config(config(&place, "idle_after = '1ms'").unwrap()),
        desk(),
    )
    .await;
    say(&ada, "one").await;
    until(async || agents.health().active == 0).await;
    place.restart().await;
    let (agents, ada) =
        start(place.builder(obedient()).config(config(&place, "active_max = 1").unwrap()), desk())
            .await;
    let bob = agents.get("desk", "bob").unwrap();
    say(&bob, "two").await;
    assert_eq!(ada.messages().await.unwrap()[0].text(), "one");
    let _waiting = ada.begin(r#"pay {"cents": 4000}"#).await.unwrap();
    assert!(matches!(bob.ask("three").await, Err(AgentError::Busy { .. })));
}

#[tokio::test]
async fn an_agent_for_a_single_turn_leaves_no_session() {
    let place = Place::new().await;
    let (agents, ada) = start(place.builder(obedient()), desk().single_turn()).await;
    assert_eq!([say(&ada, "one").await, say(&ada, "two").await], ["one", "two"]);
    until(async || agents.health().active == 0).await;
    assert!(contents(&place.path("sessions")).is_empty());
}

#[tokio::test]
async fn a_turn_streams_over_http_and_operators_see_its_approval() {
    let (place, bearer) = (Place::new().await, |token: &str| Bearer::new(token.into()).unwrap());
    let (agents, _) = start(place.builder(obedient()), desk()).await;
    let url =
        http::serve(agents.routes(bearer("user")).merge(agents.approval_routes(bearer("boss"))))
            .await;
    let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).build().unwrap();
    let send = async |route: &str, token: &str, body: Value| {
        let (method, path) = route.split_once(' ').unwrap();
        client
            .request(method.parse().unwrap(), format!("{url}{path}"))
            .bearer_auth(token)
            .json(&body)
            .send()
            .await
            .unwrap()
    };
    let events = send(
        "POST /agents/desk/ada",
        "user",
        json!({ "text": r#"pay {"cents": 4000}"#, "details": true }),
    )
    .await;
    until(async || !agents.approvals().is_empty()).await;
    let mut rows = String::new();
    place.system.views()[0]
        .1
        .rows(&mut |it| rows += &format!("{} {} {}\n", it.name, it.state, it.reason));
    has(rows, "agents/desk/ada suspended waits for approval desk/ada/");
    let open: Value = send("GET /approvals", "boss", json!({})).await.json().await.unwrap();
    let grant = json!({ "id": open[0]["id"], "verdict": { "grant": { "name": "eve" } } });
    for (token, status) in [("user", 401), ("boss", 204), ("boss", 404)] {
        assert_eq!(send("POST /approvals", token, grant.clone()).await.status(), status);
    }
    let events = events.text().await.unwrap();
    let names = Vec::from_iter(events.lines().filter_map(|it| it.strip_prefix("event: ")));
    assert_eq!(
        names,
        ["usage", "call", "approval", "tool", "result", "text", "text", "usage", "ended"]
    );
    has(events, "event: text\ndata: \"4000\"");
    has(send("GET /agents/desk/ada", "user", json!({})).await.text().await.unwrap(), "paid 4000");
    for (token, status) in [("boss", 401), ("user", 204)] {
        assert_eq!(send("DELETE /agents/desk/ada", token, json!({})).await.status(), status);
    }
}

#[tokio::test]
async fn each_agent_has_its_own_sandbox_and_private_data_demands_a_stronger_one() {
    let (place, mut options, folder) =
        (Place::new().await, SandboxesOptions::from_env().unwrap(), tempfile::tempdir().unwrap());
    options.host.directory = folder.path().join("sandboxes");
    let sandboxes = Sandboxes::start(&place.system, options).await.unwrap();
    sandboxes
        .templates()
        .register("small", Template::from_toml("resources.memory_gb = 0.25").unwrap())
        .unwrap();
    let (agents, ada) = start(
        place.builder(obedient()).tools(Commands::new(&sandboxes, &["small"]).unwrap()),
        desk().tools("run"),
    )
    .await;
    say(&ada, r#"run {"command": "echo $((6 * 7))tea > note"}"#).await;
    let read = r#"run {"command": "cat note"}"#;
    has(say(&ada, read).await, "42tea");
    has(say(&agents.get("desk", "bob").unwrap(), read).await, "No such file");
    // Such a sandbox can stem from an earlier version of the template.
    let owner = format!("{}-0", ada.status().await.unwrap().id);
    let looser = Create::new(owner).template("small").allow("git.example.org:443");
    sandboxes.create(looser).await.unwrap().run(["touch", "note"]).await.unwrap();
    has(say(&ada, read).await, "No such file");
    has(say(&ada, Prompt::new(read).label(PRIVATE)).await, "isolated enough");
    ada.forget().await.unwrap();
    until(async || sandboxes.list().len() == 1).await;
    sandboxes.shutdown().await;
}

#[tokio::test]
async fn a_command_runs_on_runc_until_private_data_demands_gvisor() {
    let place = Place::new().await;
    let options = SandboxesOptions::from_env().unwrap();
    let sandboxes = Sandboxes::start(&place.system, options).await.unwrap();
    for (name, need) in [("runc", "runc"), ("gvisor", "container")] {
        let text = format!("isolation = 'container'\nruntime = '{name}'");
        let template = Template::from_toml(&text).unwrap();
        if let Err(why) = sandboxes.host_support().runtime(template.runtime.unwrap()) {
            return umbel_testkit::skip(need, &why.to_string());
        }
        sandboxes.templates().register(name, template).unwrap();
    }
    let commands = Commands::new(&sandboxes, &["runc", "gvisor"]).unwrap();
    let (_agents, ada) =
        start(place.builder(obedient()).tools(commands), desk().tools("run")).await;
    let run = r#"run {"command": "uname -n"}"#;
    has(say(&ada, run).await, "runc-");
    let stricter = ada.ask(Prompt::new(run).label(PRIVATE)).await.unwrap();
    has(stricter.text, "gvisor-");
    has(stricter.warnings.concat(), "it runs in another sandbox");
    assert_eq!(ada.ask(run).await.unwrap().warnings, [""; 0]);
    sandboxes.shutdown().await;
}

#[tokio::test]
async fn booked_bandwidth_limits_a_sandbox_where_it_can_and_never_stops_a_command() {
    for (isolation, disk_mb_per_s, sandboxes_max) in [
        (Isolation::Strongest, 3, 9),
        (Isolation::Strongest, 0, 9),
        (Isolation::Strongest, 3, 1),
        (Isolation::Reduced, 3, 9),
    ] {
        let (place, mut options) = (Place::new().await, SandboxesOptions::from_env().unwrap());
        (options.host.isolation, options.sandboxes_max) = (isolation, sandboxes_max);
        let sandboxes = Sandboxes::start(&place.system, options).await.unwrap();
        sandboxes.templates().register("plain", Template::default()).unwrap();
        sandboxes.pool("plain", PoolOptions::min(1)).await.unwrap();
        let limit = Bandwidth::default().disk_mb_per_s(disk_mb_per_s.into());
        let trial = sandboxes.create(Create::new("trial").template("plain").bandwidth(limit)).await;
        let needs = Resources { disk_mb_per_s, network_mb_per_s: 2, ..Resources::default() };
        let commands = Commands::new(&sandboxes, &["plain"]).unwrap();
        let builder = place.builder(obedient()).place("host", needs).tools(commands);
        let (_agents, ada) = start(builder, desk().tools("run").needs("run", needs)).await;
        // Without namespaces, the shell starts but cannot fork.
        has(say(&ada, r#"run {"command": "true"}"#).await, "duration_ms");
        let sandbox = sandboxes.of_agent(&format!("{}-0", ada.status().await.unwrap().id)).unwrap();
        let wanted = if trial.is_ok() { limit } else { Bandwidth::default() };
        assert_eq!(sandboxes.template_of(sandbox.id()).unwrap().bandwidth, wanted);
        sandboxes.shutdown().await;
    }
}

#[tokio::test]
async fn on_gvisor_a_booking_limits_the_network_and_keeps_the_hibernation_with_memory() {
    let (place, options) = (Place::new().await, SandboxesOptions::from_env().unwrap());
    let sandboxes = Sandboxes::start(&place.system, options).await.unwrap();
    let template = Template::from_toml("isolation = 'container'\nnetwork = 'restricted'").unwrap();
    if let Err(why) = sandboxes.host_support().level(template.isolation) {
        umbel_testkit::skip("container", &why.to_string());
        return;
    }
    sandboxes.templates().register("online", template).unwrap();
    let needs = Resources { disk_mb_per_s: 3, network_mb_per_s: 2, ..Resources::default() };
    let commands = Commands::new(&sandboxes, &["online"]).unwrap();
    let builder = place.builder(obedient()).place("host", needs).tools(commands);
    let (_agents, ada) = start(builder, desk().tools("run").needs("run", needs)).await;
    has(say(&ada, r#"run {"command": "true"}"#).await, "duration_ms");
    let own = sandboxes.template_of(&sandboxes.list()[0].id).unwrap();
    assert_eq!(own.bandwidth, Bandwidth::default().network_mb_per_s(2.0));
    sandboxes.shutdown().await;
}

#[tokio::test]
async fn an_agent_without_work_rests_although_its_status_is_polled() {
    let place = Place::new().await;
    let (agents, ada) = start(place.builder(obedient()), desk()).await;
    say(&ada, "one").await;
    until(async || ada.status().await.is_ok() && agents.unfinished().await.unwrap().is_empty())
        .await;
}

/// Returns the first block of TOML after a heading, in a page of the manual.
fn example(page: &str, heading: &str) -> String {
    let path = format!("{}/../../docs/{page}", env!("CARGO_MANIFEST_DIR"));
    let text = std::fs::read_to_string(path).expect(page);
    let (_, section) = text.split_once(heading).expect(heading);
    section.split_once("```toml\n").unwrap().1.split_once("```").unwrap().0.into()
}

#[tokio::test]
async fn the_rules_and_the_configuration_of_the_manual_are_valid() {
    assert!(Rules::from_toml(&example("reference/agents.md", "\n## Rules\n")).is_ok());
    let (place, text) =
        (Place::new().await, example("reference/agents.md", "\n## Configuration\n"));
    std::fs::write(place.path("agents.toml"), text).unwrap();
    assert!(AgentsConfig::read(place.path("agents.toml")).unwrap().trail_keep.is_some());
}

#[tokio::test]
async fn an_approval_id_that_no_agent_can_have_starts_no_agent() {
    let place = Place::new().await;
    let (agents, _) = start(place.builder(obedient()), desk()).await;
    for id in ["desk/\0/1", "desk/x/\0"] {
        let decided = agents.decide(id, Verdict::Grant("eve".into())).await;
        assert_eq!((decided, agents.health().active), (Err(AgentError::NoSuchApproval), 0));
    }
}

/// The fields of all spans, as text. Of a signed number, only the type is kept.
#[derive(Clone, Default)]
struct Fields(Arc<parking_lot::Mutex<Vec<String>>>);

impl Visit for Fields {
    fn record_i64(&mut self, field: &Field, _: i64) {
        self.0.lock().push(format!("{field}=i64"));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        self.0.lock().push(format!("{field}={value:?}"));
    }
}

impl<S: tracing::Subscriber> Layer<S> for Fields {
    fn on_new_span(&self, span: &span::Attributes<'_>, _: &span::Id, _: layer::Context<'_, S>) {
        span.record(&mut self.clone());
    }

    fn on_record(&self, _: &span::Id, values: &span::Record<'_>, _: layer::Context<'_, S>) {
        values.record(&mut self.clone());
    }
}

#[tokio::test]
async fn a_model_call_begins_in_the_span_chat_which_has_its_tokens_as_numbers_and_no_prompt() {
    // A process of its own, because tracing caches for all threads whether a span is wanted.
    if std::env::var_os("TEST_CHILD").is_none() {
        return assert!(child("".as_ref()).status().await.unwrap().success());
    }
    let fields = Fields::default();
    let subscriber = tracing_subscriber::registry().with(fields.clone());
    tracing::subscriber::set_global_default(subscriber).unwrap();
    let span = || tracing::Span::current().metadata().map_or("none", |it| it.name());
    let (place, model) =
        (Place::new().await, Script::new().then(move |_| Ok(Answer::text(span()))));
    assert_eq!(say(&start(place.builder(model), desk()).await.1, "secret").await, "chat");
    let fields = fields.0.lock().join(" ");
    has(&fields, "gen_ai.usage.input_tokens=i64 gen_ai.usage.output_tokens=i64");
    assert!(!fields.contains("secret") && !fields.contains("error"), "{fields}");
}

#[tokio::test]
async fn spans_are_named_by_the_conventions_of_opentelemetry_and_show_a_failure() {
    if std::env::var_os("TEST_CHILD").is_none() {
        return assert!(child("".as_ref()).status().await.unwrap().success());
    }
    let fields = Fields::default();
    let subscriber = tracing_subscriber::registry().with(fields.clone());
    tracing::subscriber::set_global_default(subscriber).unwrap();
    let refuses =
        |_: &ModelRequest| Err(ModelError::Refused { status: 400, text: "secret".into() });
    let (place, model) = (Place::new().await, Script::new().calls(echo("fail", 1)).then(refuses));
    start(place.builder(model), desk()).await.1.ask("go").await.unwrap();
    let fields = fields.0.lock().join(" ");
    for name in ["invoke_agent desk", "chat script otel.kind=\"client\"", "execute_tool echo"] {
        has(&fields, &format!("otel.name={name}"));
    }
    for error in ["failed", "refused", "model_failed"] {
        has(&fields, &format!("otel.status_code=\"error\" error.type={error:?}"));
    }
    assert!(fields.contains("gen_ai.provider.name") && !fields.contains("secret"), "{fields}");
}

#[tokio::test]
async fn a_store_that_ignores_grants_and_a_doubtful_label_are_each_logged_once() {
    let place = Place::new().await;
    let warnings = Warnings::record();
    let count = |text| warnings.text().matches(text).count();
    let (agents, ada) = start(place.builder(obedient()), desk().label("pay", "Private")).await;
    say(&ada, r#"pay {"cents": 1}"#).await;
    assert_eq!(count("is not fenced"), 0);
    for key in ["bob", "eve"] {
        let agent = agents.get("desk", key).unwrap().under(Some(Grant::new(1, async || Ok(true))));
        say(&agent, Prompt::new(r#"pay {"cents": 1}"#).label("untrsuted")).await;
        agent.forget().await.unwrap();
    }
    assert_eq!(["is not fenced", "Private", "untrsuted"].map(count), [1; 3]);
}

#[tokio::test]
async fn one_token_for_conversations_and_approvals_logs_a_warning() {
    let place = Place::new().await;
    let warnings = Warnings::record();
    let count = |text| warnings.text().matches(text).count();
    let (agents, _) = start(place.builder(obedient()), desk()).await;
    let bearer = |token: &str| Bearer::new(token.into()).unwrap();
    drop(agents.routes(bearer("sesame")).merge(agents.approval_routes(bearer("boss"))));
    assert_eq!(count("the same token"), 0);
    drop(agents.approval_routes(bearer("sesame")));
    drop(agents.routes(bearer("sesame")));
    assert_eq!(["the same token", "sesame"].map(count), [2, 0]);
}
