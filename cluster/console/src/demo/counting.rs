//! The word count in a terminal. It counts Umbel's own pages again and again.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use umbel_cluster::observe::text::count;
use umbel_cluster::protocol::NodeName;
use umbel_cluster::{Discovery, Node, RoundRobin};

use crate::demo::cluster::{Answer, ask};
use crate::demo::live::{Live, OPEN_MAX, Subject};
use crate::demo::story::{Progress, Wording};
use crate::demo::tally::Tally;
use crate::demo::worker::{COUNTERS, Count, Workers};
use crate::demo::{DemoArgs, Report, Screen, input};
use crate::failure::Failure;

const BATCH_LINES_MAX: u64 = 16;

struct Counting {
    node: Node,
    counters: Discovery<Count>,
    /// Number of counters of all nodes together.
    counters_wanted: usize,
    turns: RoundRobin,
    texts: Vec<Arc<str>>,
    sent: usize,
    asks: JoinSet<Result<Answer, Failure>>,
    report: Report,
    plain: Tally,
}

/// Counts until the user quits.
pub(super) async fn run(args: &DemoArgs, screen: &Screen) -> Result<Report, Failure> {
    let workers = Workers::start(args, screen).await?;
    let mut texts = Vec::new();
    input::read(&[], args.batch_lines.min(BATCH_LINES_MAX), |text| texts.push(text.into()))?;
    let counting = Counting {
        node: workers.node.clone(),
        counters: workers.node.discovery(COUNTERS),
        counters_wanted: usize::from(args.nodes * args.counters),
        turns: RoundRobin::default(),
        texts,
        sent: 0,
        asks: JoinSet::new(),
        report: Report::default(),
        plain: Tally::default(),
    };
    let mut live = Live::new(workers, counting)?;
    live.show(args, live.client()).await?;
    live.finish().await?;
    let Counting { report, plain, sent, texts, .. } = live.subject;
    let files = (sent * input::PAGES.len()).div_ceil(texts.len()) as u64;
    Ok(Report { correct: report.tally == plain, files, ..report })
}

impl Subject for Counting {
    const WORDING: Wording = Wording {
        work: "count words",
        check: "One thread counts the same text, as a check.",
        noticed: "The registry dropped it",
        after_kill: "A new node is starting.",
        during_pause: "Press w to see what the other nodes conclude.",
        hindered: "Batches sent again",
    };

    const PACE: Duration = Duration::from_millis(4);

    async fn prepare(&mut self) -> Result<(), Failure> {
        while self.counters.instances().len() < self.counters_wanted {
            self.counters.changed().await;
        }
        Ok(())
    }

    fn nodes(&self) -> Vec<NodeName> {
        self.node.discover::<Count>(COUNTERS).into_iter().map(|it| it.node.name).collect()
    }

    fn step(&mut self, victim: Option<&NodeName>) -> Result<Progress, Failure> {
        while let Some(answer) = self.asks.try_join_next() {
            self.report.add(answer.map_err(Failure::unexpected)??);
        }
        let counter = match victim {
            // A sender does not know of a failure yet, so this batch goes to the failed node.
            Some(victim) => self.counters.instances().iter().find(|it| it.node.name == *victim),
            None => self.counters.pick(&mut self.turns),
        };
        if self.asks.len() < OPEN_MAX {
            let text = &self.texts[self.sent % self.texts.len()];
            self.plain.add(text);
            let counter = counter.map(|it| it.address.clone());
            self.asks.spawn(ask(self.node.clone(), text.clone(), counter));
            self.sent += 1;
        }
        let words = self.report.words_by_node.values().sum();
        Ok(Progress {
            done: words,
            hindered: self.report.batches_resent as u64,
            busiest: None,
            so_far: format!("{} are counted so far.", count(words, "word")),
            verdict: "the count goes on".to_owned(),
        })
    }

    async fn finish(&mut self) -> Result<(), Failure> {
        while let Some(answer) = self.asks.join_next().await {
            self.report.add(answer.map_err(Failure::unexpected)??);
        }
        Ok(())
    }
}
