//! Agents whose sessions are in a database.

use std::time::Duration;

use tokio::task::JoinSet;
use umbel_agents::memory::{DatabaseSessions, Memory};
use umbel_agents::*;
use umbel_database::Database;
use umbel_database::sqlx::Executor;
use umbel_testkit::agents::*;

use crate::{on_postgres, sqlite};

const PAY: &str = r#"pay {"cents": 1}"#;

#[tokio::test]
async fn after_forget_no_word_of_a_person_is_on_disk_and_the_trail_verifies() {
    for in_database in [false, true] {
        let place = Place::new().await;
        let database = sqlite(&place).await;
        let mut builder = place
            .builder(obedient())
            .memory(Memory::open(&database).await.unwrap())
            .agent(Agent::new("clerk"));
        if in_database {
            builder = builder.sessions(DatabaseSessions::open(&database).await.unwrap());
        }
        let (agents, _) =
            start(builder, desk().remembers(OWN_SPACE).recalls(OWN_SPACE).delegates_to("clerk"))
                .await;
        let person = agents.get("desk", "zqxkey").unwrap();
        for prompt in [
            r#"remember_own {"text": "zqxword"}"#,
            r#"ask_clerk {"task": "zqxword"}"#,
            "zqxword {}",
        ] {
            say(&person, Prompt::new(prompt).by("zqxname")).await;
        }
        let is_on_disk = || {
            ["zqxword", "zqxkey", "zqxname"]
                .map(|it| String::from_utf8_lossy(&contents(place.folder.path())).contains(it))
        };
        assert!(is_on_disk()[0]);
        person.forget().await.unwrap();
        assert_eq!(is_on_disk(), [false; 3]);
        assert!(agents.trail().verify().await.unwrap().records > 10);
        assert!(person.messages().await.unwrap().is_empty());
    }
}

#[tokio::test]
async fn the_notes_of_a_guest_are_deleted_with_it() {
    let place = Place::new().await;
    let database = sqlite(&place).await;
    let builder = place.builder(obedient()).memory(Memory::open(&database).await.unwrap());
    let (agents, ada) = start(builder, desk().remembers(OWN_SPACE)).await;
    let guest = agents.get("desk", &(__private::guest_prefix("desk") + "1")).unwrap();
    let answers = [
        say(&ada, r#"remember_own {"text": "tea"}"#).await,
        say(&guest, r#"remember_own {"text": "coffee"}"#).await,
    ];
    assert!(
        answers.iter().all(|it| !it.contains("not executed") && !it.contains("failed")),
        "{answers:?}"
    );
    until(async || database.pool().fetch_all("SELECT 1 FROM agent_note").await.unwrap().len() == 1)
        .await;
}

#[tokio::test]
async fn the_notes_of_a_guest_in_a_shared_space_outlast_it() {
    let place = Place::new().await;
    let database = sqlite(&place).await;
    let builder = place.builder(obedient()).memory(Memory::open(&database).await.unwrap());
    let builder = builder.sessions(DatabaseSessions::open(&database).await.unwrap());
    let (agents, _) = start(builder, desk().remembers("shop")).await;
    let guest = agents.get("desk", &(__private::guest_prefix("desk") + "1")).unwrap();
    say(&guest, r#"remember_shop {"text": "coffee"}"#).await;
    let count = async |sql: &'static str| database.pool().fetch_all(sql).await.unwrap().len();
    until(async || count("SELECT 1 FROM agent_record").await == 0).await;
    assert_eq!(count("SELECT 1 FROM agent_note").await, 1);
}

#[tokio::test]
async fn nodes_that_share_their_sessions_share_at_most() {
    let places = [Place::new().await, Place::new().await];
    let store = DatabaseSessions::open(&sqlite(&places[0]).await).await.unwrap();
    let pay = async |place: &Place, key| {
        let limit = Condition::AtMost { calls: 5, per: 60 * MINUTE };
        let rules = lenient().require(Action::Call, "*", limit);
        let builder = place.builder(obedient()).policy(rules);
        let (agents, _) = start(builder.sessions(store.clone()), desk()).await;
        agents.get("desk", key).unwrap()
    };
    let (ada, bob) = (pay(&places[0], "ada").await, pay(&places[1], "bob").await);
    for _ in 0..4 {
        tokio::join!(say(&ada, PAY), say(&bob, PAY));
    }
    assert_eq!(places[0].paid().len() + places[1].paid().len(), 5);
}

#[tokio::test]
async fn a_burst_of_writes_that_outlasts_the_wait_for_a_connection_fails_none() {
    on_postgres("burst", async |url| {
        let mut options = Database::open(url).await.unwrap().options().clone();
        (options.connections_max, options.acquire_within) = (2, Duration::from_secs(10));
        options.busy_within = options.acquire_within;
        let database = Database::open_with(options).await.unwrap();
        let store = DatabaseSessions::open(&database).await.unwrap();
        let slow = "CREATE FUNCTION slow() RETURNS trigger AS 'BEGIN PERFORM pg_sleep(0.3); RETURN NEW; END' LANGUAGE plpgsql;
            CREATE TRIGGER slow BEFORE INSERT ON agent_record FOR EACH ROW EXECUTE FUNCTION slow()";
        database.pool().execute(slow).await.unwrap();
        let mut writes = JoinSet::new();
        for key in 0..80 {
            let store = store.clone();
            writes.spawn(async move {
                let (mut log, _) = store.open(&format!("desk/{key}")).await.unwrap();
                log.append(vec!["1".into()]).await.unwrap();
            });
        }
        writes.join_all().await;
        assert_eq!(store.busy().await.unwrap().len(), 80);
    })
    .await;
}
