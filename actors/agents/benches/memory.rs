//! The speed and the recall of searches for notes.
//!
//! ```sh
//! cargo bench -p umbel-agents --bench memory                # all parts
//! cargo bench -p umbel-agents --bench memory -- notes scan  # the named parts
//! ```
//!
//! `TEST_DIVISOR=10` divides the sizes. `recall` and `pgvector` need `TEST_VECTORS`, a file that `embed.py` writes.
//! `pgvector` also needs `TEST_PGVECTOR_URL`, a server on which it may create a database with that extension.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::Instant;
use umbel_agents::memory::__private::{Vectors, quantize};
use umbel_agents::memory::Memory;
use umbel_agents::*;
use umbel_database::Database;
use umbel_database::sqlx::{AssertSqlSafe, Executor};
use umbel_testkit::agents::bench::{Done, Stage, first_texts, measure, run_parts, show, size};
use umbel_testkit::agents::needed;

#[tokio::main]
async fn main() -> Done {
    let parts = ["notes", "million", "scan", "recall", "pgvector"];
    run_parts(&parts, async |part, stage| match part {
        "notes" => notes(stage, size(100_000), Noise { dimensions: 384 }).await,
        "million" => notes(stage, size(1_000_000), Noise { dimensions: 1536 }).await,
        "scan" => scan(),
        "recall" => recall(),
        _ => pgvector().await,
    })
    .await
}

async fn notes(stage: &Stage, count: usize, embedder: Noise) -> Done {
    let database =
        Database::open(&format!("sqlite:{}/notes.db", stage.storage.path().display())).await?;
    let (memory, mut random) =
        (Memory::open(&database).await?.embedder(embedder), StdRng::seed_from_u64(1));
    // Zipf's law, without the hundred most frequent words.
    let mut text = |words| {
        String::from_iter(
            (0..words).map(|_| format!("w{:.0} ", 100.0 * 500_f64.powf(random.random()))),
        )
    };
    // One note in ten has the word `often`. The searched note completes the count.
    let often = |at: usize| if at.is_multiple_of(10) { "often" } else { "" };
    let note = |at: usize| Note::new("s", &at.to_string(), text(20) + often(at));
    memory.add(&Vec::from_iter((1..count).map(note))).await?;
    let (spaces, since) = (["s".to_owned()], Instant::now());
    memory.recall(&spaces, &text(5)).await?;
    println!("the first search among {count} notes: {:.1?}", since.elapsed());
    for (case, word) in [("five words", ""), ("five words and a frequent one", "often")] {
        let mut times = Vec::new();
        for _ in 0..50 {
            let note = Note::new("s", "new", text(5) + word);
            memory.remember(note.clone()).await?;
            let since = Instant::now();
            let found = memory.recall(&spaces, &note.text).await?;
            times.push(since.elapsed());
            assert!(found.notes[0] == note && found.warnings.is_empty(), "{found:?}");
        }
        show(&format!("a new note is found by its vector and {case}"), times);
    }
    let agents = stage
        .builder(Script::new().says("hello"), Agent::new("a").recalls("s"))
        .memory(memory)
        .start()
        .await?;
    first_texts("a prompt with notes is ready", &agents, || text(5)).await
}

/// An embedder that costs little and means nothing.
struct Noise {
    dimensions: usize,
}

impl Embedder for Noise {
    fn name(&self) -> &str {
        "noise"
    }

    fn embed<'a>(
        &'a self,
        texts: &'a [String],
    ) -> BoxFuture<'a, Result<Vec<Vec<f32>>, ModelError>> {
        let embed = |text| {
            let seed = BuildHasherDefault::<DefaultHasher>::new().hash_one(text);
            let mut bytes = vec![0_i8; self.dimensions];
            StdRng::seed_from_u64(seed).fill(&mut bytes[..]);
            Vec::from_iter(bytes.into_iter().map(f32::from))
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

/// The vectors of a real embedder. The text `q7` is question 7, and `n7` is note 7.
#[derive(Clone)]
struct Recorded {
    questions: Vec<[f32; 384]>,
    notes: Vec<[f32; 384]>,
}

impl Recorded {
    /// Reads the file in `TEST_VECTORS`, whose first 100 vectors are the questions.
    fn read() -> Done<Option<Self>> {
        let Some(file) = needed("TEST_VECTORS") else { return Ok(None) };
        let floats: Vec<_> =
            std::fs::read(file)?.as_chunks().0.iter().copied().map(f32::from_le_bytes).collect();
        let (questions, notes) =
            floats.as_chunks().0.split_at_checked(100).ok_or("too few vectors")?;
        Ok(Some(Self { questions: questions.into(), notes: notes.into() }))
    }

    /// Returns the numbers of all notes, the nearest to a question first.
    fn exact(&self, question: &[f32]) -> Vec<i64> {
        let cosine = |it: &[f32; 384]| it.iter().zip(question).map(|(a, b)| a * b).sum::<f32>();
        let mut exact = Vec::from_iter(self.notes.iter().map(cosine).zip(0..));
        exact.sort_by(|a, b| b.0.total_cmp(&a.0));
        exact.into_iter().map(|it| it.1).collect()
    }
}

impl Embedder for Recorded {
    fn name(&self) -> &str {
        "recorded"
    }

    fn embed<'a>(
        &'a self,
        texts: &'a [String],
    ) -> BoxFuture<'a, Result<Vec<Vec<f32>>, ModelError>> {
        let embed = |text: &String| {
            let vectors = if text.starts_with('q') { &self.questions } else { &self.notes };
            vectors[text[1..].parse::<usize>().unwrap()].to_vec()
        };
        Box::pin(async move { Ok(texts.iter().map(embed).collect()) })
    }
}

/// Compares the scan with an exact search.
fn recall() -> Done {
    let Some(recorded) = Recorded::read()? else { return Ok(()) };
    let (mut vectors, mut hits) = (Vectors::default(), 0);
    (0..).zip(&recorded.notes).try_for_each(|(at, it)| vectors.add(at, &quantize(it)))?;
    for question in &recorded.questions {
        let found = vectors.nearest(&quantize(question), 10)?;
        hits += recorded.exact(question).iter().take(10).filter(|it| found.contains(it)).count();
    }
    println!("recall@10 among {} real vectors: {}", recorded.notes.len(), hits as f64 / 1000.0);
    Ok(())
}

/// Compares the scan and pgvector with an exact search, on the same notes in one database.
async fn pgvector() -> Done {
    let Some((recorded, url)) = Recorded::read()?.zip(needed("TEST_PGVECTOR_URL")) else {
        return Ok(());
    };
    let (server, name) =
        (Database::open(&url).await?, format!("umbel_recall_{}", std::process::id()));
    server.pool().execute(AssertSqlSafe(format!("CREATE DATABASE {name}"))).await?;
    let mut url = url::Url::parse(&url)?;
    url.set_path(&name);
    let compared = async { compare(&Database::open(url.as_str()).await?, recorded).await }.await;
    server.pool().execute(AssertSqlSafe(format!("DROP DATABASE {name} WITH (FORCE)"))).await?;
    compared
}

async fn compare(database: &Database, recorded: Recorded) -> Done {
    // A note has the tag `10` if its number is a multiple of 10.
    const SHARES: [i64; 3] = [1, 10, 100];
    let note = |at: i64| Note {
        tags: SHARES.iter().filter(|it| at % **it == 0).map(i64::to_string).collect(),
        ..Note::new("s", &at.to_string(), format!("n{at}"))
    };
    let (count, spaces) = (recorded.notes.len() as i64, ["s".to_owned()]);
    let scan = Memory::open(database).await?.embedder(recorded.clone());
    scan.add(&Vec::from_iter((0..count).map(note))).await?;
    database.pool().execute("CREATE EXTENSION vector").await?;
    let (index, since) = (Memory::open(database).await?.embedder(recorded.clone()), Instant::now());
    index.reindex().await?;
    println!("indexing {count} real vectors: {:.1?}", since.elapsed());

    let exact = Vec::from_iter(recorded.questions.iter().map(|it| recorded.exact(it)));
    for (share, (name, memory)) in
        SHARES.into_iter().flat_map(|it| [(it, ("scan", &scan)), (it, ("pgvector", &index))])
    {
        let (mut hits, mut times) = (0, Vec::new());
        for (at, exact) in exact.iter().enumerate() {
            let (question, since) = (format!("q{at}"), Instant::now());
            let found =
                memory.recall_tagged(&spaces, &question, [share.to_string()].into()).await?;
            times.push(since.elapsed());
            assert!(found.warnings.is_empty(), "{:?}", found.warnings);
            let best = exact.iter().filter(|it| *it % share == 0).take(10);
            hits += best.filter(|at| found.notes.iter().any(|it| it.id == at.to_string())).count();
        }
        show(
            &format!("{name}, tag on 1 of {share} notes: recall@10 {}", hits as f64 / 1000.0),
            times,
        );
    }
    Ok(())
}
