//! The supervision tree of agents, the one writer of their trail, and their traces.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tracing::level_filters::LevelFilter;
use tracing::{Dispatch, Instrument, Span};
use tracing_subscriber::Registry;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;
use umbel_actors::storage::DirStorage;
use umbel_actors::{System, TraceContext, Traces};
use umbel_agents::trail::{Anchor, Checkpoint, TrailError};
use umbel_agents::*;
use umbel_testkit::agents::*;

#[tokio::test]
async fn each_kind_is_in_the_tree_and_its_restart_continues_the_open_turns() {
    let place = Place::new().await;
    let (agents, ada) = start(place.builder(obedient()), desk()).await;
    let tree = place.system.trees(1).0.remove(0);
    let children = tree.which_children().await.unwrap();
    assert_eq!(
        Vec::from_iter(children.iter().map(|it| &*it.name)),
        ["agents/trail", "agents/maintenance", "agents/desk"]
    );

    approval(&mut ada.begin(Prompt::new(r#"pay {"cents":9000}"#).id("1")).await.unwrap()).await;
    tree.terminate_child("agents/desk").await.unwrap();
    assert_eq!(agents.approvals(), []);
    tree.restart_child("agents/desk").await.unwrap();
    until(async || agents.approvals().len() == 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_second_writer_of_one_storage_is_refused_and_another_storage_gets_its_own_tree() {
    let (place, other) = (Place::new().await, Place::new().await);
    let (agents, ada) = start(place.builder(obedient()), desk()).await;
    let same = other.builder(obedient()).storage(Arc::new(DirStorage::clone(&place.storage)));
    assert!(matches!(same.agent(desk()).start().await, Err(StartError::Trail(TrailError::InUse))));
    let (_, second) = start(place.builder(obedient()).storage(other.storage.clone()), desk()).await;
    for agent in [ada, second] {
        assert_eq!(say(&agent, "hello").await, "hello");
    }
    agents.trail().verify().await.unwrap();
}

#[tokio::test]
async fn drained_agents_free_their_folder_when_their_last_reference_is_dropped() {
    let (place, folder) = (Place::new().await, tempfile::tempdir().unwrap());
    let open = async || {
        let storage = Arc::new(DirStorage::open(folder.path()).await.unwrap());
        start(place.builder(obedient()).storage(storage), desk()).await
    };
    let (agents, ada) = open().await;
    assert!(agents.drain(MINUTE).await);
    drop(agents);
    ada.begin(Prompt::new("hello").id("1")).await.unwrap().detach();
    drop(ada);
    until(async || DirStorage::open(folder.path()).await.is_ok()).await;

    let (agents, ada) = open().await;
    assert_eq!(say(&ada, Prompt::new("other").id("1")).await, "hello");
    agents.trail().verify().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_running_tool_keeps_its_place_across_a_reload() {
    let (place, is_running) = (Place::new().await, Arc::new(AtomicBool::new(false)));
    let builder = || {
        let is_running = is_running.clone();
        let train = move |_: Pay| {
            is_running.store(true, Ordering::SeqCst);
            std::future::pending::<Result<String, &'static str>>()
        };
        let all = Resources { memory_mb: 1, ..Resources::default() };
        let desk = Agent::new("desk").function("train", train).needs("train", all);
        place.builder(obedient()).place("gpu", all).agent(desk)
    };
    let control = builder().launch(None).await.unwrap();
    let [ada, bob] = ["ada", "bob"].map(|key| control.agents().get("desk", key).unwrap());
    ada.begin(r#"train {"cents":1}"#).await.unwrap().detach();
    until(async || is_running.load(Ordering::SeqCst)).await;
    control.apply(builder().plan_for(&control).unwrap()).await;
    bob.begin(r#"train {"cents":1}"#).await.unwrap().detach();
    until(async || control.agents().health().waiting_for_place == 1).await;
}

struct PanicsOnce(AtomicBool);

impl Anchor for PanicsOnce {
    fn keep(&self, _: Checkpoint, _: Vec<Checkpoint>) -> BoxFuture<'_, Result<(), TrailError>> {
        assert!(self.0.swap(true, Ordering::SeqCst), "a test");
        Box::pin(async { Ok(()) })
    }

    fn last(&self, _: String) -> BoxFuture<'_, Result<Vec<Checkpoint>, TrailError>> {
        Box::pin(async { Ok(Vec::new()) })
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_panic_of_an_anchor_the_supervisor_restarts_the_writer() {
    let place = Place::new().await;
    let (agents, ada) =
        start(place.builder(obedient()).anchor(PanicsOnce(false.into())), desk()).await;
    until(async || agents.trail().status().anchored > 0).await;
    assert_eq!(place.system.trees(1).0[0].which_children().await.unwrap()[0].restarts, 1);
    assert_eq!(say(&ada, r#"pay {"cents":1}"#).await, "paid 1");
    agents.trail().verify().await.unwrap();
}

/// Traces whose context is stored in the nearest span that has one.
struct InSpans;

impl Traces for InSpans {
    fn current(&self) -> Option<TraceContext> {
        Span::current().with_subscriber(|(id, dispatch)| {
            let span = dispatch.downcast_ref::<Registry>()?.span(id)?;
            span.scope().find_map(|it| it.extensions().get().cloned())
        })?
    }

    fn go_on(&self, span: &Span, with: &TraceContext) {
        span.with_subscriber(|(id, dispatch)| {
            dispatch.downcast_ref::<Registry>()?.span(id)?.extensions_mut().replace(with.clone())
        });
    }
}

#[tokio::test]
async fn the_tool_of_a_queued_turn_runs_in_the_trace_of_its_own_asker() {
    for subscriber in &[LevelFilter::DEBUG, LevelFilter::INFO]
        .map(|it| Dispatch::new(Registry::default().with(it)))
    {
        let _default = tracing::dispatcher::set_default(subscriber);
        let system = System::builder("agents").traces(InSpans).start();
        let place = Place { system, ..Place::new().await };
        let trace =
            async |_: Pay| InSpans.current().map(|it| it.trace().to_string()).ok_or("no trace");
        let (_, ada) =
            start(place.builder(obedient()), Agent::new("desk").function("trace", trace)).await;
        let ask = |trace| {
            let span = tracing::info_span!("request");
            InSpans.go_on(&span, &TraceContext::new(trace, 1, 1).unwrap());
            say(&ada, r#"trace {"cents":1}"#).instrument(span)
        };
        assert_eq!(tokio::join!(ask(1), ask(2)), ("1".into(), "2".into()));
        place.system.shutdown(MINUTE).await;
    }
}
