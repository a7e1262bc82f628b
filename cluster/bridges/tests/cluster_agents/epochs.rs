//! Sessions under the grants of a cluster.

use std::sync::{Arc, Mutex};

use futures_util::future::join_all;
use umbel::database::Database;
use umbel::memory::DatabaseSessions;
use umbel_agents::*;
use umbel_bridges::agents::ClusterAgents;
use umbel_cluster::protocol::Identity;
use umbel_cluster::{MemoryNetwork, Node};
use umbel_ownership::Ownership;
use umbel_testkit::agents::*;

type Stored<'a, T> = BoxFuture<'a, Result<T, StoreError>>;

/// A store that keeps each name and grant of `open_under`, so that a test can repeat the call too late.
#[derive(Clone)]
struct Recording(DatabaseSessions, Arc<Mutex<Vec<(String, Grant)>>>);

impl Recording {
    async fn new(place: &Place) -> Self {
        let database = Database::open(&place.database_url()).await.unwrap();
        Self(DatabaseSessions::open(&database).await.unwrap(), Arc::default())
    }

    fn grants(&self, agent: &str) -> Vec<Grant> {
        self.1.lock().unwrap().iter().filter(|it| it.0 == agent).map(|it| it.1.clone()).collect()
    }
}

impl SessionStore for Recording {
    fn open_under<'a>(&'a self, agent: &'a str, grant: &'a Grant) -> Stored<'a, OpenSession> {
        self.1.lock().unwrap().push((agent.into(), grant.clone()));
        self.0.open_under(agent, grant)
    }

    fn remove_under<'a>(&'a self, agent: &'a str, grant: &'a Grant) -> Stored<'a, ()> {
        self.0.remove_under(agent, grant)
    }

    fn open<'a>(&'a self, agent: &'a str) -> Stored<'a, OpenSession> {
        Box::pin(
            async move { Err(StoreError::Failed(format!("{agent} is opened without a grant"))) },
        )
    }

    fn remove<'a>(&'a self, agent: &'a str) -> Stored<'a, ()> {
        Box::pin(
            async move { Err(StoreError::Failed(format!("{agent} is removed without a grant"))) },
        )
    }

    fn busy(&self) -> Stored<'_, Vec<String>> {
        self.0.busy()
    }

    fn dated(&self, until_ms: u64) -> Stored<'_, Vec<(String, u64)>> {
        self.0.dated(until_ms)
    }
}

/// Starts a node of a cluster whose only voter is `a`.
async fn node(name: &str, network: &MemoryNetwork, store: &Recording) -> (ClusterAgents, Place) {
    let identity = Identity::new("dev".parse().unwrap(), name.parse().unwrap());
    let node = Node::builder().transport(network.transport(identity)).listen(name);
    let node = node.join(["a"].into_iter().filter(|it| *it != name)).start().await.unwrap();
    let place = Place { system: node.system().clone(), ..Place::new().await };
    let ownership = Ownership::builder(&node).voters(["a"]).storage(place.storage.clone());
    let ownership = ownership.start().await.unwrap();
    let builder = place.builder(obedient()).sessions(store.clone());
    let builder = builder.agent(desk().delegates_to("clerk")).agent(Agent::new("clerk"));
    (ClusterAgents::start(&node, &ownership, builder).await.unwrap(), place)
}

#[tokio::test]
async fn after_a_move_the_late_calls_of_the_former_holder_leave_the_session_alone() {
    let (shared, network) = (Place::new().await, MemoryNetwork::new());
    let store = Recording::new(&shared).await;
    let (first, _place) = node("a", &network, &store).await;
    let keys = Vec::from_iter((0..32).map(|it| it.to_string()));
    let wake_all = async || {
        join_all(keys.iter().map(async |it| first.get("desk", it).unwrap().status().await)).await
    };
    wake_all().await;
    let (second, _place) = node("b", &network, &store).await;
    let has_moved = |key: &&String| {
        let grants = store.grants(&format!("desk/{key}"));
        grants.iter().any(|it| it.epoch() > grants[0].epoch())
    };
    until(async || {
        wake_all().await;
        keys.iter().any(|it| has_moved(&it))
    })
    .await;
    let key = keys.iter().find(has_moved).unwrap();
    let (agent, name) = (first.get("desk", key).unwrap(), format!("desk/{key}"));

    let prompt = Prompt::new(r#"pay {"cents": 4000}"#).id("pay");
    agent.send(prompt.clone()).await.unwrap();
    until(async || !second.local().approvals().is_empty()).await;
    let opens = store.grants(&name);
    assert_eq!(store.0.open_under(&name, &opens[0]).await.err(), Some(StoreError::Fenced));
    assert_eq!(store.0.remove_under(&name, &opens[0]).await, Err(StoreError::Fenced));

    let approval = second.local().approvals().remove(0);
    first.decide(&approval.id, Verdict::Grant("eve".into())).await.unwrap();
    assert_eq!(agent.ask(prompt).await.unwrap().text, "paid 4000");
    assert_eq!(store.grants(&name).len(), opens.len());
}

#[tokio::test]
async fn a_cluster_whose_epochs_begin_anew_continues_and_forgets_sessions_with_higher_ones() {
    let shared = Place::new().await;
    let store = Recording::new(&shared).await;
    let task = r#"ask_clerk {"task": "tea"}"#;
    let (agents, place) = node("a", &MemoryNetwork::new(), &store).await;
    let first = agents.get("desk", "ada").unwrap().ask(Prompt::new(task).id("1")).await.unwrap();
    place.system.shutdown(MINUTE).await;
    let names = ["desk/ada", "clerk/ada~desk"];
    for name in names {
        store.0.open_under(name, &Grant::new(1 << 50, async || Ok(true))).await.unwrap();
    }

    let (agents, _place) = node("a", &MemoryNetwork::new(), &store).await;
    let ada = agents.get("desk", "ada").unwrap();
    assert_eq!(ada.ask(Prompt::new("other").id("1")).await.unwrap(), first);
    assert_eq!(ada.ask(task).await.unwrap().text, first.text);
    ada.forget().await.unwrap();
    for name in names {
        assert!(store.0.open(name).await.unwrap().1.is_empty());
    }
}
