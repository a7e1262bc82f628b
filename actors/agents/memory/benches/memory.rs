//! The speed and the recall of searches for notes.
//!
//! ```sh
//! cargo bench -p umbel-memory --bench memory                # all parts
//! cargo bench -p umbel-memory --bench memory -- notes scan  # the named parts
//! ```
//!
//! `TEST_DIVISOR=10` divides the sizes. `recall` needs `TEST_VECTORS`, a file that `embed.py` writes.

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::time::Instant;
use umbel_agents::__private::digest;
use umbel_agents::*;
use umbel_memory::__private::{Vectors, quantize};
use umbel_memory::Memory;
use umbel_testkit::agents::bench::{Done, Stage, first_texts, measure, run_parts, show, size};

#[tokio::main]
async fn main() -> Done {
    run_parts(&["notes", "scan", "recall"], async |part, stage| match part {
        "notes" => notes(stage).await,
        "scan" => scan(),
        _ => recall(),
    })
    .await
}

async fn notes(stage: &Stage) -> Done {
    let database = umbel_database::Database::open(&format!(
        "sqlite:{}/notes.db",
        stage.storage.path().display()
    ))
    .await?;
    let (memory, mut random) =
        (Memory::open(&database).await?.embedder(Noise), StdRng::seed_from_u64(1));
    // Zipf's law, without the hundred most frequent words.
    let mut text = |words| {
        String::from_iter(
            (0..words).map(|_| format!("w{:.0} ", 100.0 * 500_f64.powf(random.random()))),
        )
    };
    let (count, mut times) = (size(100_000), Vec::new());
    memory
        .add(&Vec::from_iter((0..count).map(|at| Note::new("s", &at.to_string(), text(20)))))
        .await?;
    for _ in 0..50 {
        let note = Note::new("s", "new", text(5));
        memory.remember(note.clone()).await?;
        let since = Instant::now();
        assert_eq!(memory.recall(&["s".into()], &note.text).await?.notes[0], note);
        times.push(since.elapsed());
    }
    show(&format!("a new note is found among {count}, by words and vectors"), times);
    let agents = stage
        .builder(Script::new().says("hello"), Agent::new("a").recalls("s"))
        .memory(memory)
        .start()
        .await?;
    first_texts("a prompt with notes is ready", &agents, || text(5)).await
}

/// An embedder that costs little and means nothing.
struct Noise;

impl Embedder for Noise {
    fn name(&self) -> &str {
        "noise"
    }

    fn embed<'a>(
        &'a self,
        texts: &'a [String],
    ) -> BoxFuture<'a, Result<Vec<Vec<f32>>, ModelError>> {
        let embed = |text| {
            Vec::from_iter(digest::plain(text).bytes().map(|it| f32::from(it) - 55.5)).repeat(6)
        };
        Box::pin(async move { Ok(texts.iter().map(embed).collect()) })
    }
}

fn scan() -> Done {
    let (count, mut vectors) = (size(1_000_000), Vectors::default());
    let mut noise = vec![0; count + 1536];
    StdRng::seed_from_u64(1).fill(&mut noise[..]);
    (0..count).try_for_each(|at| vectors.add(at as i64, &noise[at..at + 1536]))?;
    let search =
        |at: usize| assert_eq!(vectors.nearest(&noise[at..at + 1536], 10).unwrap()[0], at as i64);
    measure(&format!("a search in {count} vectors of 1,536 dimensions"), 21, search);
    Ok(())
}

/// Compares the search with an exact one. The first 100 vectors are the questions.
fn recall() -> Done {
    let Some(file) = std::env::var_os("TEST_VECTORS") else {
        println!("recall: skipped, because TEST_VECTORS is not set");
        return Ok(());
    };
    let floats: Vec<_> =
        std::fs::read(file)?.as_chunks().0.iter().copied().map(f32::from_le_bytes).collect();
    let (questions, all) =
        floats.as_chunks::<384>().0.split_at_checked(100).ok_or("too few vectors")?;
    let (mut vectors, mut hits) = (Vectors::default(), 0);
    (0..).zip(all).try_for_each(|(at, it)| vectors.add(at, &quantize(it)))?;
    for question in questions {
        let cosines = all.iter().map(|it| it.iter().zip(question).map(|(a, b)| a * b).sum::<f32>());
        let (mut exact, found) =
            (Vec::from_iter(cosines.zip(0..)), vectors.nearest(&quantize(question), 10)?);
        exact.sort_by(|a, b| b.0.total_cmp(&a.0));
        hits += exact.iter().take(10).filter(|it| found.contains(&it.1)).count();
    }
    println!("recall@10 among {} real vectors: {}", all.len(), hits as f64 / 1000.0);
    Ok(())
}
