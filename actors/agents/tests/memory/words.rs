//! The search by words in a large space.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use umbel_agents::memory::Memory;
use umbel_agents::{Note, Recall};
use umbel_database::Database;
use umbel_database::sqlx::query_scalar;

#[tokio::test]
async fn a_large_space_yields_the_notes_that_a_ranking_of_all_would() {
    let database = Database::open("sqlite::memory:").await.unwrap();
    let (memory, mut random) = (Memory::open(&database).await.unwrap(), StdRng::seed_from_u64(1));
    let mut word = || format!("w{:.0} ", 500_f64.powf(random.random()));
    let note = |at: usize| {
        let topic = if at.is_multiple_of(5) { "refund" } else { "customer order" };
        let text = String::from_iter((0..at % 13).map(|_| word())) + topic;
        let space = if at.is_multiple_of(20) { "other" } else { "large" };
        let tags = at.is_multiple_of(7).then(|| "late".into()).into_iter().collect();
        Note { tags, ..Note::new(space, &at.to_string(), text) }
    };
    memory.add(&Vec::from_iter((0..10_600).map(note))).await.unwrap();

    let fixed = ["customer order refund", "refund 2027", "refund"].map(String::from);
    let count = umbel_testkit::size(6, 30);
    let others = (0..count).map(|at| String::from_iter((0..2 + at % 6).map(|_| word())));
    for question in fixed.into_iter().chain(others) {
        let words = std::collections::BTreeSet::from_iter(question.split_whitespace());
        for tag in [None, Some("late")] {
            let all = query_scalar(
                "SELECT id FROM agent_word CROSS JOIN agent_note ON n = agent_word.rowid
                 WHERE agent_word MATCH $1 AND space = 'large' AND instr(tags, $2) ORDER BY rank, n LIMIT 10",
            );
            let all = all.bind(Vec::from_iter(words.clone()).join(" OR ")).bind(tag.unwrap_or("["));
            let best: Vec<String> = all.fetch_all(database.pool()).await.unwrap();
            let tags = tag.into_iter().map(String::from).collect();
            let found = memory.recall_tagged(&["large".into()], &question, tags).await.unwrap();
            assert!(!best.is_empty());
            assert_eq!(
                Vec::from_iter(found.notes.into_iter().map(|it| it.id)),
                best,
                "{question} {tag:?}"
            );
        }
    }
}
