//! Notes and sessions, on SQLite and on PostgreSQL.

use std::fs::File;
use std::path::Path;

use umbel_agents::memory::{DatabaseSessions, Memory};
use umbel_agents::*;
use umbel_database::Database;
use umbel_database::sqlx::Executor;
use umbel_testkit::agents::*;

use crate::suite::{Kitchen, conforms};
use crate::{on_postgres, sqlite};

async fn sessions_conform(store: &impl SessionStore) {
    let (mut log, records) = store.open("desk/é").await.unwrap();
    assert!(records.is_empty() && store.busy().await.unwrap().is_empty());
    log.append(vec!["a".into(), "b".into()]).await.unwrap();
    log.rest(Some(7)).await.unwrap();
    assert_eq!(
        [store.dated(6).await, store.dated(7).await],
        [Ok(vec![]), Ok(vec![("desk/é".into(), 7)])]
    );
    assert!(store.busy().await.unwrap().is_empty());
    log.append(vec!["c".into()]).await.unwrap();
    assert_eq!(store.busy().await.unwrap(), ["desk/é"]);
    let (mut log, records) = store.open("desk/é").await.unwrap();
    assert_eq!(records, ["a", "b", "c"]);
    log.replace("d".into()).await.unwrap();
    log.append(vec!["e".into()]).await.unwrap();
    assert_eq!(store.open("desk/é").await.unwrap().1, ["d", "e"]);
    for _ in 0..2 {
        store.remove("desk/é").await.unwrap();
        assert_eq!(store.dated(7).await, Ok(vec![]));
        assert!(
            store.open("desk/é").await.unwrap().1.is_empty()
                && store.busy().await.unwrap().is_empty()
        );
    }
}

async fn database_conforms(database: &Database) {
    let store = DatabaseSessions::open(database).await.unwrap();
    sessions_conform(&store).await;
    for _ in 0..2 {
        let (mut former, mut latest) =
            (store.open("a/b").await.unwrap().0, store.open("a/b").await.unwrap().0);
        latest.append(vec!["new".into()]).await.unwrap();
        assert_eq!(former.append(vec!["old".into()]).await, Err(StoreError::Fenced));
    }

    conforms(Memory::open(database).await.unwrap(), database).await;
    filled_tables_without_dates_and_tags_are_migrated(database).await;
}

async fn filled_tables_without_dates_and_tags_are_migrated(database: &Database) {
    let open = async || {
        let sessions = DatabaseSessions::open(database).await.unwrap();
        (sessions, Memory::open(database).await.unwrap().embedder(Kitchen(70)))
    };
    let ((sessions, memory), note) = (open().await, Note::new("old", "1", "a kettle"));
    sessions.open("desk/old").await.unwrap().0.append(vec!["a".into()]).await.unwrap();
    memory.remember(note.clone()).await.unwrap();
    let undo = "DROP INDEX agent_session_dated;
        ALTER TABLE agent_session DROP COLUMN dated_ms;
        ALTER TABLE agent_note DROP COLUMN tags;
        ALTER TABLE agent_note DROP COLUMN marks;
        DELETE FROM umbel_migrations WHERE name IN ('dates', 'tags')";
    database.pool().execute(undo).await.unwrap();
    let ((sessions, memory), spaces) = (open().await, ["old".to_owned()]);
    assert_eq!(sessions.open("desk/old").await.unwrap().1, ["a"]);
    assert_eq!(sessions.dated(1 << 60).await, Ok(vec![]));
    assert_eq!(memory.recall(&spaces, "pot").await.unwrap().notes, [note]);
    let tagged = memory.recall_tagged(&spaces, "kettle", ["a".into()].into());
    assert_eq!(tagged.await.unwrap().notes, []);
}

#[tokio::test]
async fn files_and_sqlite_pass_the_suite() {
    let place = Place::new().await;
    sessions_conform(&FileSessions::new(place.storage.clone()).await.unwrap()).await;
    database_conforms(&sqlite(&place).await).await;
}

#[tokio::test]
async fn postgresql_passes_the_suite() {
    on_postgres("suite", async |url| database_conforms(&Database::open(url).await.unwrap()).await)
        .await;
}

#[tokio::test]
async fn after_any_sigkill_each_stored_note_is_found_and_has_its_vector() {
    let open = async |folder: &Path| {
        let database =
            Database::open(&format!("sqlite:{}/notes.db", folder.display())).await.unwrap();
        (Memory::open(&database).await.unwrap().embedder(Kitchen(8)), database)
    };
    // The length of this file is the number of confirmed notes.
    let confirmed = |folder: &Path| contents(&folder.join("confirmed")).len();
    let note = |at: usize| Note::new("s", &at.to_string(), format!("word{at}"));
    if let Some(folder) = std::env::var_os("TEST_CHILD").as_deref().map(Path::new) {
        let (memory, _) = open(folder).await;
        let file =
            File::options().create(true).append(true).open(folder.join("confirmed")).unwrap();
        for at in (confirmed(folder)..).take(10_000) {
            memory.remember(note(at)).await.unwrap();
            file.set_len(at as u64 + 1).unwrap();
        }
        return;
    }
    let (folder, kills) = (tempfile::tempdir().unwrap(), size("TEST_KILLS", 5));
    let folder = folder.path();
    for kill in 0..kills {
        let (before, mut victim) = (confirmed(folder), child(folder).spawn().unwrap());
        until(async || confirmed(folder) > before + kill % 4).await;
        victim.kill().await.unwrap();
    }
    let (memory, database) = open(folder).await;
    assert_eq!(memory.reembed().await, Ok(0));
    let words = Memory::open(&database).await.unwrap();
    for note in (0..confirmed(folder)).map(note) {
        assert_eq!(words.recall(&["s".into()], &note.text).await.unwrap().notes, [note]);
    }
    assert!(!memory.recall(&["s".into()], "other").await.unwrap().notes.is_empty());
    println!("{kills} kills, {} notes", confirmed(folder));
}
