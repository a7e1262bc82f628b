//! The search by words.

use std::collections::{BTreeMap, BTreeSet};

use umbel_database::__private::Statements;
use umbel_database::DatabaseKind;

use super::Memory;
use crate::memory::operation::fetch;
use crate::memory::schema::Fallible;

const WORDS_MAX: usize = 32;

/// English words that match nearly every note, and would only make a search slow.
const STOP_WORDS: &str = "a an and are as at be by can do does for from how i if in is it me my of on or \
    that the this to was what when where which who why with you";

/// A word is frequent if more than one in this many notes has it. This affects only the speed.
const FREQUENT_ONE_IN: i64 = 100;

/// Number of notes from which a space is large.
const LARGE_NOTES_MIN: i64 = 10_000;

impl Memory {
    /// Returns the numbers of the notes that match best, the best first.
    pub(super) async fn by_words(
        &self,
        space: &str,
        question: &str,
        count: usize,
    ) -> Fallible<Vec<i64>> {
        let question = question.to_lowercase();
        let words = question.split(|it: char| !it.is_alphanumeric());
        let words = words.filter(|it| {
            (1..=128).contains(&it.len()) && !STOP_WORDS.split(' ').any(|stop| stop == *it)
        });
        // Lowercase letters and digits are no operators in either language.
        let words = Vec::from_iter(BTreeSet::from_iter(words.take(WORDS_MAX)));
        if let Some(found) = self.by_shortlist(space, &words, count).await? {
            return Ok(found);
        }
        let (or, sql) = match self.database.kind() {
            _ if words.is_empty() => return Ok(Vec::new()),
            DatabaseKind::Sqlite => (" OR ",
                "SELECT n FROM agent_word CROSS JOIN agent_note ON n = agent_word.rowid
                 WHERE agent_word MATCH $1 AND space = $2 AND ($3 = '' OR marks LIKE $3) ORDER BY rank LIMIT $4"),
            _ => (" | ",
                "SELECT n FROM agent_note, to_tsquery('english', $1) wanted
                 WHERE words @@ wanted AND space = $2 AND ($3 = '' OR marks LIKE $3)
                 ORDER BY ts_rank(words, wanted) DESC, n LIMIT $4"),
        };
        let search = self
            .database
            .query_scalar(sql)
            .bind(words.join(or))
            .bind(space)
            .bind(&self.filter)
            .bind(count as i64);
        fetch(&self.database, async |it| search.fetch_all(it).await).await
    }

    /// Finds the same notes without ranking those that have only one frequent word. SQLite ranks far slower than it matches.
    ///
    /// Returns `None` if that would save nothing, or finds too few notes.
    async fn by_shortlist(
        &self,
        space: &str,
        words: &[&str],
        count: usize,
    ) -> Fallible<Option<Vec<i64>>> {
        if self.database.kind() != DatabaseKind::Sqlite
            || words.len() < 2
            || !self.filter.is_empty()
        {
            return Ok(None);
        }
        let mut frequent = self.frequent(space, words).await?;
        while !frequent.is_empty() {
            let rare =
                words.iter().map(|it| it.to_string()).filter(|it| !frequent.contains_key(it));
            let pairs = any_two(&Vec::from_iter(frequent.keys().cloned()));
            let shortlist = Vec::from_iter(rare.chain(pairs)).join(" OR ");
            // The plus keeps SQLite from repeating the outer match for each note of the shortlist.
            let search = self.database.query_as(
                "SELECT n, -score FROM (
                     SELECT rowid AS found, bm25(agent_word) AS score FROM agent_word WHERE agent_word MATCH $1
                     AND +rowid IN (SELECT rowid FROM agent_word WHERE agent_word MATCH $4)
                     ORDER BY score, found LIMIT 10 * $3
                 ) CROSS JOIN agent_note ON n = found
                 WHERE space = $2 ORDER BY score, n LIMIT $3",
            );
            let search = search.bind(words.join(" OR ")).bind(space);
            let search = search.bind(count as i64).bind(shortlist);
            let found: Vec<(i64, f64)> =
                fetch(&self.database, async |it| search.fetch_all(it).await).await?;
            let Some(&(_, worst)) = found.get(count - 1) else { break };
            if frequent.values().all(|it| *it < worst) {
                return Ok(Some(found.into_iter().map(|it| it.0).collect()));
            }
            // One of the other words alone could beat a found note, so its notes need their ranks too.
            frequent.retain(|_, it| *it < worst);
        }
        Ok(None)
    }

    /// Returns the frequent words, each with the highest score that it can give.
    ///
    /// Returns none for a small space, or a small share of all notes ever written. Other spaces could fill its shortlist.
    async fn frequent(&self, space: &str, words: &[&str]) -> Fallible<BTreeMap<String, f64>> {
        // The highest number is at least the number of all notes, and costs nothing.
        let counts = self.database.query_as(
            "SELECT CAST(value AS TEXT), (SELECT COUNT(*) FROM agent_word WHERE agent_word MATCH value),
                 notes, (SELECT MAX(n) FROM agent_note)
             FROM agent_space CROSS JOIN json_each($1)
             WHERE name = $2 AND notes >= $3 AND 5 * notes >= (SELECT MAX(n) FROM agent_note)",
        );
        let counts = counts.bind(serde_json::to_string(words)?).bind(space).bind(LARGE_NOTES_MIN);
        let mut counts: Vec<(String, i64, i64, i64)> =
            fetch(&self.database, async |it| counts.fetch_all(it).await).await?;
        counts.retain(|(_, matches, in_space, _)| matches * FREQUENT_ONE_IN > *in_space);
        Ok(counts
            .into_iter()
            .map(|(word, matches, _, all)| (word, score_max(matches, all)))
            .collect())
    }
}

/// Returns the bound of one word's part in SQLite's BM25: its inverse document frequency, times `k1 + 1`.
fn score_max(matches: i64, notes: i64) -> f64 {
    2.2 * (((notes - matches) as f64 + 0.5) / (matches as f64 + 0.5)).ln().max(1e-6)
}

/// Returns the alternatives of a query for any two of the words. Each pair by itself would grow with the square.
fn any_two(words: &[String]) -> Vec<String> {
    if words.len() < 2 {
        return Vec::new();
    }
    let (left, right) = words.split_at(words.len() / 2);
    let across = format!("(({}) AND ({}))", left.join(" OR "), right.join(" OR "));
    [vec![across], any_two(left), any_two(right)].concat()
}
