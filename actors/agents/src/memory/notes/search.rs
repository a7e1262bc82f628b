//! The search by words and by vectors, merged by rank.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::RwLock;
use tokio::time::{Instant, timeout};
use umbel_database::__private::Statements;
use umbel_database::sqlx::AssertSqlSafe;

use super::Memory;
use crate::memory::embedding::{Embedding, embed};
use crate::memory::operation::fetch;
use crate::memory::schema::Fallible;
use crate::memory::vectors::Vectors;
use crate::{Note, Recalled};

const FOUND_MAX: usize = 10;
const CACHED_SPACES_MAX: usize = 1024;
const EMBED_WITHIN: Duration = Duration::from_secs(10);

/// The vectors of recently searched spaces, by space and filter. They are derived from the database.
pub(super) type Cache =
    parking_lot::Mutex<BTreeMap<(String, String), (Instant, Arc<RwLock<Vectors>>)>>;

impl Memory {
    pub(super) async fn search(&self, spaces: &[String], question: &str) -> Fallible<Recalled> {
        let by_words = async {
            let mut rankings = Vec::new();
            for space in spaces {
                rankings.push(self.by_words(space, question, 2 * FOUND_MAX).await?);
            }
            Fallible::Ok(rankings)
        };
        let mut warnings = Vec::new();
        let (by_words, by_meaning) =
            tokio::join!(by_words, self.by_meaning(spaces, question, &mut warnings));
        let mut rankings = by_words?;
        match by_meaning {
            Ok(more) => rankings.extend(more),
            Err(why) => warnings.push(format!("only words were searched: {why}")),
        }
        // Reciprocal rank fusion, with its usual constant.
        let mut scores = BTreeMap::<i64, f64>::new();
        for (rank, number) in rankings.iter().flat_map(|it| it.iter().enumerate()) {
            *scores.entry(*number).or_default() += 1.0 / (60 + rank) as f64;
        }
        let mut best: Vec<_> = scores.keys().copied().collect();
        best.sort_by(|a, b| scores[b].total_cmp(&scores[a]));
        best.truncate(FOUND_MAX);
        let mut notes = self.fetch(&best).await?;
        Ok(Recalled { notes: best.iter().filter_map(|it| notes.remove(it)).collect(), warnings })
    }

    async fn by_meaning(
        &self,
        spaces: &[String],
        question: &str,
        warnings: &mut Vec<String>,
    ) -> Fallible<Vec<Vec<i64>>> {
        let mut rankings = Vec::new();
        let Some(embedder) = self.embedder.as_deref() else { return Ok(rankings) };
        let embedding = timeout(EMBED_WITHIN, embed(embedder, &[question])).await??.pop().flatten();
        let Embedding { vector: wanted, is_partial } =
            embedding.ok_or("the embedder refuses the question")?;
        if is_partial {
            warnings.push("only the beginning of the question was searched by meaning".into());
        }
        if self.lacks_vectors(spaces).await? {
            warnings.push(
                "some notes have no vector, so only their words were searched; call `reembed`"
                    .into(),
            );
        }
        for space in spaces {
            rankings.push(match self.by_index(space, &wanted, 2 * FOUND_MAX).await? {
                Some(found) => found,
                None => self.by_scan(space, &wanted).await?,
            });
        }
        Ok(rankings)
    }

    async fn by_scan(&self, space: &str, wanted: &[u8]) -> Fallible<Vec<i64>> {
        let vectors = self.vectors(space).await?;
        loop {
            let (read, wanted) = (vectors.clone().read_owned().await, wanted.to_vec());
            let found =
                tokio::task::spawn_blocking(move || read.nearest(&wanted, 2 * FOUND_MAX)).await??;
            // Any node may have removed or replaced notes.
            let notes = self.fetch(&found).await?;
            if notes.len() == found.len() {
                return Ok(found);
            }
            let mut vectors = vectors.write().await;
            found.iter().filter(|it| !notes.contains_key(it)).for_each(|it| vectors.remove(*it));
        }
    }

    /// Returns whether a note that is not empty has no vector of the current embedder.
    async fn lacks_vectors(&self, spaces: &[String]) -> Fallible<bool> {
        for space in spaces {
            // The ends of two ranges of the index. A condition with `<>` would read the whole space.
            let any = self.database.query(
                "SELECT n FROM (SELECT n FROM agent_note WHERE space = $1 AND embedder < $2 AND body <> ''
                     ORDER BY embedder, n LIMIT 1) below
                 UNION ALL SELECT n FROM (SELECT n FROM agent_note WHERE space = $1 AND embedder > $2
                     ORDER BY embedder, n LIMIT 1) above",
            );
            let any = any.bind(space).bind(self.embedder_name());
            if !fetch(&self.database, async |it| any.fetch_all(it).await).await?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the vectors of a space, after it has read the new ones.
    async fn vectors(&self, space: &str) -> Fallible<Arc<RwLock<Vectors>>> {
        let shared = self.cached(space);
        let notes =
            self.database.query_scalar("SELECT notes FROM agent_space WHERE name = $1").bind(space);
        let notes: i64 =
            fetch(&self.database, async |it| notes.fetch_optional(it).await).await?.unwrap_or(0);
        let mut vectors = shared.clone().write_owned().await;
        if vectors.count() as i64 > notes + notes / 4 {
            *vectors = Vectors::default();
        }
        loop {
            let new = self.database.query_as(
                "SELECT n, vector FROM agent_note WHERE space = $1 AND embedder = $2 AND n > $3
                 AND ($4 = '' OR marks LIKE $4) ORDER BY n LIMIT 4096",
            );
            let new =
                new.bind(space).bind(self.embedder_name()).bind(vectors.last()).bind(&self.filter);
            let new: Vec<(i64, Vec<u8>)> =
                fetch(&self.database, async |it| new.fetch_all(it).await).await?;
            if new.is_empty() {
                return Ok(shared);
            }
            new.iter().try_for_each(|(number, vector)| vectors.add(*number, vector))?;
        }
    }

    fn cached(&self, space: &str) -> Arc<RwLock<Vectors>> {
        let (mut cache, key) = (self.cache.lock(), (space.to_owned(), self.filter.clone()));
        let vectors = cache.remove(&key).map(|it| it.1).unwrap_or_default();
        if cache.len() >= CACHED_SPACES_MAX {
            let oldest = cache.values().map(|it| it.0).min();
            cache.retain(|_, it| Some(it.0) != oldest);
        }
        cache.insert(key, (Instant::now(), vectors.clone()));
        vectors
    }

    pub(super) async fn fetch(&self, numbers: &[i64]) -> Fallible<BTreeMap<i64, Note>> {
        let list: String = numbers.iter().map(|it| format!(",{it}")).collect();
        let sql = format!(
            "SELECT n, space, id, body, source, author, labels, tags FROM agent_note WHERE n IN (0{list})"
        );
        let read = self.database.query_as(AssertSqlSafe(sql)).persistent(false);
        let rows: Vec<(i64, _, _, _, _, _, String, String)> =
            fetch(&self.database, async |it| read.fetch_all(it).await).await?;
        let notes =
            rows.into_iter().map(|(number, space, id, text, source, author, labels, tags)| {
                Ok((
                    number,
                    Note {
                        space,
                        id,
                        text,
                        source,
                        author,
                        labels: serde_json::from_str(&labels)?,
                        tags: serde_json::from_str(&tags)?,
                    },
                ))
            });
        notes.collect()
    }
}
