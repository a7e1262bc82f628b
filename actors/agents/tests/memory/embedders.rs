//! Embedders that refuse some texts, or all.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use umbel_agents::memory::Memory;
use umbel_agents::*;
use umbel_testkit::agents::*;

use crate::sqlite;

/// An embedder that fails a whole request for one text that is too long or has the word "taboo". It knows that a pot
/// is a kettle, and counts its requests.
#[derive(Clone, Default)]
struct Picky {
    bytes_max: usize,
    requests: Arc<AtomicUsize>,
}

impl Embedder for Picky {
    fn name(&self) -> &str {
        "picky"
    }

    fn embed<'a>(
        &'a self,
        texts: &'a [String],
    ) -> BoxFuture<'a, Result<Vec<Vec<f32>>, ModelError>> {
        self.requests.fetch_add(1, Ordering::Relaxed);
        let embed = |it: &String| match it {
            _ if it.len() > self.bytes_max => Err(ModelError::Unavailable {
                why: "status 500".into(),
                status: Some(500),
                retry_after: None,
            }),
            _ if it.contains("taboo") => {
                Err(ModelError::Refused { status: 400, text: "no".into() })
            }
            _ if it.contains("pot") || it.contains("kettle") => Ok(vec![1.0, -1.0]),
            _ => Ok(vec![-1.0, 1.0]),
        };
        Box::pin(async move { texts.iter().map(embed).collect() })
    }
}

fn picky(bytes_max: usize) -> Picky {
    Picky { bytes_max, ..Picky::default() }
}

async fn found(memory: &Memory, question: &str) -> (Vec<String>, Vec<String>) {
    let Recalled { notes, warnings } = memory.recall(&["s".into()], question).await.unwrap();
    (notes.into_iter().map(|it| it.id).collect(), warnings)
}

fn notes() -> [Note; 3] {
    let long = format!("a kettle {}", "é".repeat(30_000));
    [("cups", "cups"), ("long", &long), ("short", "a kettle")].map(|it| Note::new("s", it.0, it.1))
}

#[tokio::test]
async fn a_long_note_gets_the_vector_of_its_beginning_and_costs_its_batch_none() {
    let place = Place::new().await;
    let memory = Memory::open(&sqlite(&place).await).await.unwrap().embedder(picky(500));
    memory.add(&notes()).await.unwrap();
    let (ids, warnings) = found(&memory, "pot").await;
    assert_eq!(ids, ["long", "short", "cups"]);
    assert!(warnings.is_empty());
}

#[tokio::test]
async fn reembed_passes_a_note_that_is_always_refused_and_searches_warn_while_it_exists() {
    let place = Place::new().await;
    let words = Memory::open(&sqlite(&place).await).await.unwrap();
    words.add(&[Note { author: "eve".into(), ..Note::new("s", "odd", "taboo") }]).await.unwrap();
    words.add(&notes()).await.unwrap();
    let memory = words.embedder(picky(500));
    assert_eq!([memory.reembed().await, memory.reembed().await], [Ok(3), Ok(0)]);
    let (ids, warnings) = found(&memory, "pot").await;
    assert_eq!(ids, ["long", "short", "cups"]);
    has(&warnings[0], "no vector");
    memory.forget("eve").await.unwrap();
    assert!(found(&memory, "pot").await.1.is_empty());
}

#[tokio::test]
async fn a_long_question_is_searched_by_its_beginning_with_a_warning() {
    let place = Place::new().await;
    let memory = Memory::open(&sqlite(&place).await).await.unwrap().embedder(picky(500));
    memory.add(&[Note::new("s", "short", "a kettle")]).await.unwrap();
    let (ids, warnings) = found(&memory, &"pot ".repeat(100_000)).await;
    assert_eq!(ids, ["short"]);
    has(&warnings[0], "beginning of the question");
}

#[tokio::test]
async fn an_embedder_that_refuses_everything_is_not_asked_for_each_note() {
    let (place, broken) = (Place::new().await, picky(0));
    let memory = Memory::open(&sqlite(&place).await).await.unwrap().embedder(broken.clone());
    memory.add(&notes()).await.unwrap();
    assert_eq!(broken.requests.load(Ordering::Relaxed), 2);
    has(memory.reembed().await.unwrap_err(), "status 500");
    has(&found(&memory.embedder(picky(500)), "pot").await.1[0], "no vector");
}
