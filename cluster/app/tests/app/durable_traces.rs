//! One trace covers the durable calls and the mail that a request causes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tracing::span::{Attributes, Id};
use tracing::{Dispatch, Instrument, Span, info_span};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::{Layer, Registry};
use umbel::actors::{TraceContext, Traces};
use umbel::database::Database;
use umbel::durable::{Actors, Durables, Failure, Options, SqlStore, StoreLog, Turn, When};
use umbel::modules::DatabaseConfig;
use umbel::ownership::Ownership;
use umbel::{Node, System};
use umbel_testkit::postgres::Server;
use umbel_testkit::until;

use crate::fixture::{self, LEASE, PATIENCE};

/// A tracer that gives each span a new trace, unless it continues one.
#[derive(Clone, Default)]
struct Tracer(Arc<Mutex<Records>>);

#[derive(Default)]
struct Records {
    traces: u128,
    spans: BTreeMap<u64, TraceContext>,
    seen: BTreeMap<String, Option<u128>>,
}

impl Layer<Registry> for Tracer {
    fn on_new_span(&self, _: &Attributes<'_>, id: &Id, _: Context<'_, Registry>) {
        let records = &mut *self.0.lock();
        records.traces += 1;
        records.spans.insert(id.into_u64(), TraceContext::new(records.traces, 1, 1).unwrap());
    }
}

impl Traces for Tracer {
    fn current(&self) -> Option<TraceContext> {
        self.0.lock().spans.get(&Span::current().id()?.into_u64()).cloned()
    }

    fn go_on(&self, span: &Span, with: &TraceContext) {
        self.0.lock().spans.extend(span.id().map(|id| (id.into_u64(), with.clone())));
    }
}

impl Tracer {
    fn install(&self) -> impl Sized + use<> {
        // With only one dispatcher, the thread of another test could disable a span for all.
        let second = Dispatch::new(Registry::default().with(LevelFilter::INFO));
        (
            second,
            tracing::subscriber::set_default(
                Registry::default().with(self.clone()).with(LevelFilter::INFO),
            ),
        )
    }

    fn system(&self, name: &str) -> System {
        System::builder(name).traces(self.clone()).start()
    }

    fn options(&self) -> Options {
        Options::new()
            .resource(self.clone())
            .pauses(Duration::from_millis(1), Duration::from_millis(1))
    }

    fn note(&self, place: &str) {
        let trace = self.current().map(|it| it.trace());
        self.0.lock().seen.insert(place.into(), trace);
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Witness;

#[umbel::actor(durable)]
impl Witness {
    pub fn look(&self, turn: &mut Turn<Self>) {
        turn.resource::<Tracer>().unwrap().note(turn.key());
    }

    pub async fn retry(&self, turn: &mut Turn<Self>) -> Result<(), Failure> {
        if turn.attempt() == 1 {
            return Err("not yet".into());
        }
        turn.send(turn.to::<Self>("sent by a retry").look());
        turn.remind("look", When::After(Duration::ZERO), turn.me().look());
        Ok(())
    }

    pub fn refuse(&self) -> Result<(), String> {
        Err("no".into())
    }
}

async fn open(url: &str) -> SqlStore {
    let config = fixture::database(DatabaseConfig::new(url.parse().unwrap()));
    SqlStore::new(Database::open_with(config.options()).await.unwrap()).await.unwrap()
}

async fn check(tracer: &Tracer, store: &SqlStore, witnesses: &Actors<Witness>) {
    let request = async {
        tracer.note("request");
        witnesses.get("ask").look().once("1").await.unwrap();
        witnesses.get("tell").look().tell().await.unwrap();
        witnesses.get("reminder").retry().tell().await.unwrap();
        witnesses.get("dead").refuse().tell().await.unwrap();
        let mut transaction = store.database().begin().await.unwrap();
        store.tell_in(&mut transaction, witnesses.get("tell_in").look()).await.unwrap();
        transaction.commit().await.unwrap();
    };
    request.instrument(info_span!("request")).await;
    let repetition = async { witnesses.get("ask").look().once("1").await };
    repetition.instrument(info_span!("another request")).await.unwrap();

    until(PATIENCE, "all turns", async || tracer.0.lock().seen.len() == 6).await;
    let mut seen = tracer.0.lock().seen.clone();
    assert_ne!(seen.remove("reminder").unwrap().unwrap(), seen["request"].unwrap());
    assert!(seen.values().all(|it| *it == seen["request"]), "{seen:?}");

    until(PATIENCE, "a dead letter", async || !witnesses.dead(None).await.unwrap().is_empty())
        .await;
    assert!(!witnesses.dead(None).await.unwrap()[0].message.contains('\n'));
}

#[tokio::test]
async fn on_postgres_calls_and_mail_continue_a_trace_and_a_reminder_begins_its_own() {
    let Some(server) = Server::start() else { return };
    let tracer = Tracer::default();
    let _installed = tracer.install();
    let store = open(server.url("postgres").as_str()).await;
    let durables = Durables::start(&tracer.system("site"), store.clone()).await.unwrap();
    check(&tracer, &store, &durables.run_with(tracer.options()).await.unwrap()).await;
}

#[tokio::test]
async fn a_trace_continues_on_the_node_that_holds_the_actor() {
    let folder = tempfile::tempdir().unwrap();
    let url = format!("sqlite:{}", folder.path().join("site.db").display());
    let tracer = Tracer::default();
    let _installed = tracer.install();
    let start = async |name: &str, seeds: Vec<String>| {
        let node = Node::dev(name).system(tracer.system(name)).listen("127.0.0.1:0");
        let node = fixture::node(node).join(seeds).start().await.unwrap();
        let store = open(&url).await;
        let owned = Ownership::builder(&node).shared_log(StoreLog::new(store.clone()));
        let owned = owned.lease(LEASE).start_within(PATIENCE).start().await.unwrap();
        let durables = Durables::start(&owned, store.clone()).await.unwrap();
        (node, store, durables)
    };
    let (first, _, holder) = start("holder", Vec::new()).await;
    holder.run_with::<Witness>(tracer.options()).await.unwrap();
    let (_second, store, caller) = start("caller", vec![first.address().unwrap()]).await;
    check(&tracer, &store, &caller.actors()).await;
}
