//! Notes whose vectors are in a mock of Qdrant, and disagreements between it and the database.

mod server;

use std::time::Duration;

use umbel::agents::qdrant::Qdrant;
use umbel_agents::memory::Memory;
use umbel_agents::*;
use umbel_database::Database;
use umbel_testkit::agents::*;

use self::server::{Fault, KEY, Server};
use crate::sqlite;
use crate::suite::{Clusters, conforms, ids, near, notes};

struct Setup {
    server: Server,
    /// The memory of a node that knows nothing of the index.
    plain: Memory,
    memory: Memory,
    _place: Place,
}

fn index(server: &Server) -> Qdrant {
    Qdrant::at(&server.url, "notes").unwrap().key(KEY).unwrap().within(2 * MINUTE)
}

async fn setup() -> Setup {
    let (place, server) = (Place::new().await, Server::start().await);
    let plain = Memory::open(&sqlite(&place).await).await.unwrap().embedder(Clusters);
    Setup { memory: plain.clone().index(index(&server)), plain, server, _place: place }
}

#[tokio::test]
async fn qdrant_passes_the_suite() {
    let (place, server) = (Place::new().await, Server::start().await);
    let database = sqlite(&place).await;
    conforms(Memory::open(&database).await.unwrap().index(index(&server)), &database).await;
    assert!(server.state().queries > 0);
    assert_eq!(server.points(), 0);
}

#[tokio::test]
async fn qdrant_gets_no_text_and_keeps_no_point_of_a_replaced_forgotten_or_expired_note() {
    let Setup { server, memory, _place, .. } = setup().await;
    let by = |author: &str, id: &str| Note {
        author: author.into(),
        tags: ["zqxtag".into()].into(),
        ..Note::new("zqxspace", id, "zqxword")
    };
    memory.add(&[by("zqxada", "zqx1"), by("zqxada", "zqx2"), by("bob", "3")]).await.unwrap();
    memory.remember(by("bob", "3")).await.unwrap();
    let points = format!("{:?}", server.state().collection.as_ref().unwrap().points);
    assert!(server.points() == 3 && !points.contains("zqx"), "{points}");
    memory.forget("zqxada").await.unwrap();
    memory.expire(MINUTE).await.unwrap();
    assert_eq!(server.points(), 1);
    memory.expire(Duration::ZERO).await.unwrap();
    assert_eq!(server.points(), 0);
}

#[tokio::test]
async fn during_an_outage_words_find_new_notes_and_forget_fails_until_it_is_repeated() {
    let Setup { server, memory, _place, .. } = setup().await;
    memory.remember(Note { author: "ada".into(), ..Note::new("s", "ada", "tea") }).await.unwrap();
    server.state().fault = Some(Fault::Down);
    memory.add(&notes("s", 1, 0..5)).await.unwrap();
    has(memory.forget("ada").await.unwrap_err(), "Qdrant has failed with Unavailable");
    let found = memory.recall(&["s".into()], "tea n1x3").await.unwrap();
    assert_eq!(ids(&found), ["1x3"]);
    has(&found.warnings[0], "only words were searched: Qdrant");

    server.state().fault = Some(Fault::Slow);
    has(memory.forget("ada").await.unwrap_err(), "WaitTimeout");
    server.state().fault = None;
    memory.forget("ada").await.unwrap();
    assert_eq!(server.points(), 0);
    assert_eq!(near(&memory, "s", "1x3").await[0], "1x3");
    assert_eq!(server.points(), 5);
}

#[tokio::test]
async fn a_silent_server_fails_each_call_at_its_deadline() {
    let Setup { server, plain, _place, .. } = setup().await;
    let memory = plain.index(index(&server).within(Duration::from_millis(50)));
    server.state().fault = Some(Fault::Silent);
    memory.add(&notes("s", 1, 0..1)).await.unwrap();
    has(&memory.recall(&["s".into()], "tea").await.unwrap().warnings[0], "Qdrant");
    for failed in [memory.forget("ada").await, memory.expire(MINUTE).await, memory.reindex().await]
    {
        has(failed.unwrap_err(), "Qdrant");
    }
}

#[tokio::test]
async fn a_write_that_reaches_only_one_shard_is_completed_by_the_next_search() {
    let Setup { server, memory, _place, .. } = setup().await;
    server.state().fault = Some(Fault::LostShard);
    memory.add(&notes("s", 1, 0..5)).await.unwrap();
    assert_eq!(server.points(), 1);
    server.state().fault = None;
    assert_eq!(near(&memory, "s", "1x0").await.len(), 5);
}

#[tokio::test]
async fn a_collection_that_is_lost_or_restored_fills_again_and_searches_stay_complete() {
    let Setup { server, memory, _place, .. } = setup().await;
    memory.add(&notes("s", 1, 0..10)).await.unwrap();
    let backup = server.state().collection.clone();
    memory.add(&notes("s", 1, 10..300)).await.unwrap();
    for collection in [backup, None] {
        server.state().collection = collection;
        for _ in 0..3 {
            assert_eq!(near(&memory, "s", "1x299").await[0], "1x299");
        }
        assert_eq!(server.points(), 300);
    }
}

#[tokio::test]
async fn notes_that_another_node_has_removed_are_never_found_and_reindex_removes_their_points() {
    let Setup { server, plain, memory, _place } = setup().await;
    let by_ada = |it| Note { author: "ada".into(), ..it };
    for space in ["s", "never searched"] {
        memory.add(&Vec::from_iter(notes(space, 1, 0..600).into_iter().map(by_ada))).await.unwrap();
    }
    memory.add(&notes("s", 2, 0..2)).await.unwrap();
    plain.forget("ada").await.unwrap();
    assert_eq!(near(&memory, "s", "1x0").await.len(), 2);
    assert!((1100..1202).contains(&server.points()));
    memory.reindex().await.unwrap();
    assert_eq!(server.points(), 2);
}

#[tokio::test]
async fn after_a_restore_of_the_database_no_search_finds_a_note_of_another_space() {
    let Setup { server, memory, _place, .. } = setup().await;
    memory.add(&notes("open", 1, 0..3)).await.unwrap();
    // This database gives the same numbers to other notes.
    let restored = Database::open("sqlite::memory:").await.unwrap();
    let restored = Memory::open(&restored).await.unwrap().embedder(Clusters);
    restored.add(&[notes("closed", 1, 0..2), notes("open", 2, 0..1)].concat()).await.unwrap();
    let restored = restored.index(index(&server));
    assert_eq!(near(&restored, "open", "1x0").await, ["2x0"]);
    restored.reindex().await.unwrap();
    assert_eq!(near(&restored, "closed", "1x1").await, ["1x1", "1x0"]);
}

#[tokio::test]
async fn bad_settings_are_refused_and_no_error_repeats_the_key() {
    let Setup { server, plain, _place, .. } = setup().await;
    let host = server.url.strip_prefix("http://").unwrap();
    for url in [
        host.into(),
        format!("ftp://{host}"),
        format!("http://a:zqx@{host}"),
        format!("http://{host}/a"),
    ] {
        has(Qdrant::at(&url, "notes").unwrap_err(), "the URL must have");
    }
    has(Qdrant::at(&server.url, "a/b").unwrap_err(), "the collection needs");
    has(index(&server).key("zqx\nkey").unwrap_err(), "visible ASCII");
    let index = index(&server).key("zqxwrong").unwrap();
    let shown =
        format!("{index:?} {}", plain.index(index.clone()).forget("ada").await.unwrap_err());
    assert!(shown.contains("Unauthenticated") && !shown.contains("zqx"), "{shown}");
}

#[tokio::test]
async fn https_to_a_server_without_tls_is_an_error_and_no_panic_for_want_of_a_provider() {
    let Setup { server, plain, _place, .. } = setup().await;
    let index = Qdrant::at(&server.url.replace("http", "https"), "notes").unwrap();
    has(plain.index(index).forget("ada").await.unwrap_err(), "Qdrant");
}
