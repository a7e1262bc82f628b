//! The suite that each store of notes passes: SQLite, PostgreSQL with and without pgvector, and Qdrant.

use std::ops::Range;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use umbel_agents::memory::Memory;
use umbel_agents::*;
use umbel_database::Database;
use umbel_database::sqlx::{Executor, query_as};
use umbel_testkit::agents::*;

/// An embedder with this number of dimensions, which knows that a pot is a kettle.
pub(crate) struct Kitchen(pub(crate) usize);

impl Embedder for Kitchen {
    fn name(&self) -> &str {
        "kitchen"
    }

    fn embed<'a>(
        &'a self,
        texts: &'a [String],
    ) -> BoxFuture<'a, Result<Vec<Vec<f32>>, ModelError>> {
        let embed = |it: &String| {
            vec![if it.contains("pot") || it.contains("kettle") { 1.0 } else { -1.0 }; self.0]
        };
        Box::pin(async move { Ok(texts.iter().map(embed).collect()) })
    }
}

/// An embedder that puts the texts `n3x7` and `q3x7`, which share no word, at the point 7 of the cluster 3.
pub(crate) struct Clusters;

impl Embedder for Clusters {
    fn name(&self) -> &str {
        "kitchen"
    }

    fn embed<'a>(
        &'a self,
        texts: &'a [String],
    ) -> BoxFuture<'a, Result<Vec<Vec<f32>>, ModelError>> {
        let embed = |text: &String| {
            let (cluster, point) = text[1..].split_once('x').unwrap_or_default();
            let [cluster, point] = [cluster, point].map(|it| it.parse().unwrap_or(0_u64));
            let [mut centre, mut offset] =
                [cluster, cluster << 32 | point].map(StdRng::seed_from_u64);
            Vec::from_iter(
                (0..70).map(|_| centre.random_range(-2.0..2.0) + offset.random_range(-1.0..1.0)),
            )
        };
        Box::pin(async move { Ok(texts.iter().map(embed).collect()) })
    }
}

/// Returns notes for [`Clusters`], with ids such as `3x7`.
pub(crate) fn notes(space: &str, cluster: u32, points: Range<u32>) -> Vec<Note> {
    let ids = points.map(|it| format!("{cluster}x{it}"));
    ids.map(|id| Note::new(space, &id, format!("n{id}"))).collect()
}

pub(crate) fn ids(found: &Recalled) -> Vec<String> {
    found.notes.iter().map(|it| it.id.clone()).collect()
}

/// Returns the ids that a complete search by meaning finds.
pub(crate) async fn near(memory: &Memory, space: &str, id: &str) -> Vec<String> {
    let found = memory.recall(&[space.into()], &format!("q{id}")).await.unwrap();
    assert_eq!(found.warnings, [""; 0]);
    ids(&found)
}

/// Runs the suite on an empty memory without an embedder. It leaves no note with a vector.
pub(crate) async fn conforms(memory: Memory, database: &Database) {
    words_meaning_tags_and_limits_work_together(&memory).await;
    nearer_notes_of_other_spaces_and_tags_hide_no_result(&memory).await;
    removals_continue_beyond_one_page(&memory, database).await;
}

async fn words_meaning_tags_and_limits_work_together(memory: &Memory) {
    let words = memory.clone().notes_max(6);
    let (both, spaces) = (words.clone().embedder(Kitchen(70)), ["shop".to_owned()]);
    let best = async |memory: &Memory, question| {
        memory
            .recall(&spaces, question)
            .await
            .unwrap()
            .notes
            .first()
            .map(|it| it.id.clone())
            .unwrap_or_default()
    };
    let notes = ["green\0 leaves", "a copper kettle", "cups", "spoons", "trays"]
        .map(|it| Note::new("shop", &it[..4], it));
    words.add(&notes).await.unwrap();
    words.add(&[Note::new("other", "hidden", "a pot")]).await.unwrap();
    assert_eq!(
        [
            best(&words, "Which \"cup\" OR (NOT*:'?").await,
            best(&both, "pot").await,
            best(&words, "?").await
        ],
        ["cups", "", ""]
    );
    assert_eq!([both.reembed().await, both.reembed().await], [Ok(6), Ok(0)]);
    assert_eq!(best(&both, "pot").await, "a co");
    // Another node replaces the kettle.
    words
        .clone()
        .embedder(Kitchen(70))
        .add(&[Note::new("shop", "a co", "sold"), Note::new("shop", "new", "a kettle")])
        .await
        .unwrap();
    assert_eq!(best(&both, "pot").await, "new");
    has(words.add(&[Note::new("shop", "seventh", "")]).await.unwrap_err(), "limited to 6");
    has(words.clone().embedder(Kitchen(3)).add(&notes).await.unwrap_err(), "70 dimensions");
    let degraded = words.clone().embedder(Kitchen(0)).recall(&spaces, "cups").await.unwrap();
    assert_eq!((degraded.notes.len(), degraded.warnings.len()), (1, 1));
    let tags = |all: &str| all.split(' ').map(String::from).collect();
    let note = |all| Note { tags: tags(all), ..Note::new("tagged", all, "a kettle") };
    both.add(&["a b c", "a", "A c", "%"].map(note)).await.unwrap();
    for (wanted, found) in [("c a", "a b c"), ("%", "%")] {
        for (memory, question) in [(&words, "kettle"), (&both, "pot")] {
            let recalled = memory.recall_tagged(&["tagged".into()], question, tags(wanted)).await;
            assert_eq!(recalled.unwrap().notes, [note(found)]);
        }
    }
    words.remove_older(Duration::ZERO).await.unwrap();
    assert_eq!(best(&both, "kettle").await, "");
}

async fn nearer_notes_of_other_spaces_and_tags_hide_no_result(memory: &Memory) {
    let memory = memory.clone().embedder(Clusters);
    let rare = |it| Note { tags: ["rare".into()].into(), author: "ada".into(), ..it };
    let rare = Vec::from_iter(notes("large", 2, 0..12).into_iter().map(rare));
    memory
        .add(&[notes("small", 3, 0..4), rare, notes("large", 1, 0..1100)].concat())
        .await
        .unwrap();
    for id in ["1x0", "1x555", "1x1099"] {
        assert_eq!(near(&memory, "large", id).await[0], id);
    }
    assert_eq!(near(&memory, "small", "1x0").await.len(), 4);
    assert_eq!(near(&memory, "unknown", "1x0").await.len(), 0);
    let spaces = ["large".to_owned()];
    let tagged = async || memory.recall_tagged(&spaces, "q1x0", ["rare".into()].into()).await;
    assert_eq!(ids(&tagged().await.unwrap()).iter().filter(|it| it.starts_with("2x")).count(), 10);

    memory.remember(Note::new("large", "1x555", "n4x0")).await.unwrap();
    assert!(!near(&memory, "large", "1x555").await.contains(&"1x555".into()));
    memory.forget("ada").await.unwrap();
    assert_eq!(tagged().await.unwrap().notes, []);
    memory.reindex().await.unwrap();
    assert_eq!(near(&memory, "large", "1x7").await[0], "1x7");
    memory.expire(Duration::ZERO).await.unwrap();
    assert_eq!(near(&memory, "large", "1x7").await.len(), 0);
}

async fn removals_continue_beyond_one_page(memory: &Memory, database: &Database) {
    // The first 1,100 notes are new, and are by ada. Of the next 1,100, only the last one is new.
    let fill = "INSERT INTO agent_space VALUES ('many', 2200);
        WITH RECURSIVE x (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM x WHERE i < 2200)
        INSERT INTO agent_note (space, id, author, source, labels, time_ms, embedder, body, vector)
        SELECT 'many', CAST(i AS TEXT), CASE WHEN i <= 1100 THEN 'ada' ELSE '' END, '', '[]',
            CASE WHEN i <= 1100 OR i = 2200 THEN 9000000000000 ELSE 1 END, '', '', '' FROM x";
    database.pool().execute(fill).await.unwrap();
    let left = async || {
        let left = "SELECT notes, (SELECT COUNT(*) FROM agent_note) FROM agent_space";
        query_as::<_, (i64, i64)>(left).fetch_all(database.pool()).await.unwrap()
    };
    memory.remove_older(MINUTE).await.unwrap();
    assert_eq!(left().await, [(1101, 1101)]);
    memory.forget("ada").await.unwrap();
    assert_eq!(left().await, [(1, 1)]);
}
