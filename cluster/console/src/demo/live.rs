//! The demo in a terminal. It counts at a steady pace behind the dashboards, until the user quits.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval};
use umbel_cluster::{Instance, Observer, RoundRobin};
use umbel_observe::schema::Severity;
use umbel_protocol::NodeName;
use umbel_screens::{Client, Dashboard};

use crate::demo::cluster::{Answer, ask};
use crate::demo::story::{Fault, PAUSE, Plot, Story};
use crate::demo::tally::Tally;
use crate::demo::worker::{COUNTERS, Count, Workers};
use crate::demo::{DemoArgs, Report, Screen, input};
use crate::failure::Failure;

const KILL_AFTER: Duration = Duration::from_secs(15);

/// Interval between two batches. It leaves most of a small machine idle.
const PACE: Duration = Duration::from_millis(4);

const BATCH_LINES_MAX: u64 = 16;

/// Number of batches that may wait for an answer.
const OPEN_MAX: usize = 1024;

struct Live<'a> {
    workers: Workers<'a>,
    observer: Arc<Observer>,
    story: Arc<Story>,
    asks: JoinSet<Result<Answer, Failure>>,
    report: Report,
    plain: Tally,
}

pub(super) async fn run(args: &DemoArgs, screen: &Screen) -> Result<Report, Failure> {
    let mut workers = Workers::start(args, screen).await?;
    workers.reuses_names = true;
    let observer = workers
        .node
        .observer()
        .ok_or_else(|| Failure::unexpected("the demo's node has stopped"))?;
    let victim = workers
        .names()
        .into_iter()
        .rfind(|name| ["auto", name.as_str()].contains(&args.kill.as_str()));
    let planned = victim.map(|node| Fault::kill(node, screen.began + KILL_AFTER));
    let story = Arc::new(Story(
        Plot { is_users_turn: planned.is_none(), planned, ..Plot::default() }.into(),
    ));
    observer.set_director(story.clone());
    let client = Client::of(observer.clone());
    let top = umbel_screens::top(client.clone(), Dashboard::local(client).await.ok());
    let mut live = Live {
        workers,
        observer,
        story,
        asks: JoinSet::new(),
        report: Report::default(),
        plain: Tally::default(),
    };
    tokio::select! {
        quit = top => quit?,
        failed = live.count(args) => failed?,
    }
    live.workers.resume();
    while let Some(answer) = live.workers.replace_during(live.asks.join_next()).await? {
        live.report.add(answer.map_err(Failure::unexpected)??);
    }
    Ok(Report { correct: live.report.tally == live.plain, ..live.report })
}

impl Live<'_> {
    /// Sends batches until it is dropped or fails.
    async fn count(&mut self, args: &DemoArgs) -> Result<(), Failure> {
        let mut texts = Vec::<Arc<str>>::new();
        input::read(&[], args.batch_lines.min(BATCH_LINES_MAX), |text| texts.push(text.into()))?;
        let node = self.workers.node.clone();
        let (mut counters, mut turns) = (node.discovery::<Count>(COUNTERS), RoundRobin::default());
        let (mut pace, mut sent) = (interval(PACE), 0);
        pace.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            self.workers.replace_during(pace.tick()).await?;
            self.merge()?;
            let mut counter = counters.pick(&mut turns).map(|counter| counter.address.clone());
            let found = node.discover::<Count>(COUNTERS);
            if sent == 0 && found.len() < usize::from(args.nodes * args.counters) {
                continue;
            }
            self.follow(&found);
            if let Some(victim) = self.strike() {
                // A sender does not know of a failure yet, so this batch goes to the failed node.
                counter =
                    found.iter().find(|it| it.node.name == victim).map(|it| it.address.clone());
            }
            if self.asks.len() < OPEN_MAX {
                let text = &texts[sent % texts.len()];
                self.plain.add(text);
                self.asks.spawn(ask(node.clone(), text.clone(), counter));
                sent += 1;
                self.report.files = (sent * input::PAGES.len()).div_ceil(texts.len()) as u64;
            }
        }
    }

    fn merge(&mut self) -> Result<(), Failure> {
        while let Some(answer) = self.asks.try_join_next() {
            let (answer, mut plot) = (answer.map_err(Failure::unexpected)??, self.story.0.lock());
            plot.words += answer.0.total();
            plot.last.iter_mut().for_each(|fault| fault.resent += answer.2 as u64);
            self.report.add(answer);
        }
        Ok(())
    }

    /// Causes the planned fault if it is due, and returns its node.
    fn strike(&mut self) -> Option<NodeName> {
        let mut plot = self.story.0.lock();
        let fault = plot.planned.take_if(|fault| fault.at <= Instant::now())?;
        let node = fault.node.clone();
        if fault.is_kill {
            self.workers.kill(&node);
            self.observer.note(Severity::Critical, node.as_str(), "was killed");
        } else {
            self.workers.pause(&node);
            self.observer.note(Severity::Warning, node.as_str(), "was paused");
        }
        (plot.last, plot.is_users_turn) = (Some(Fault { at: Instant::now(), ..fault }), true);
        Some(node)
    }

    /// Measures the recovery from the last fault by the counters that the registry lists.
    fn follow(&mut self, found: &[Instance<Count>]) {
        let Plot { nodes, last, .. } = &mut *self.story.0.lock();
        *nodes = self.workers.names();
        let Some(fault) = last.as_mut().filter(|fault| fault.recovered.is_none()) else { return };
        let (is_listed, elapsed) =
            (|node: &NodeName| found.iter().any(|it| it.node.name == *node), fault.at.elapsed());
        if !is_listed(&fault.node) {
            fault.noticed.get_or_insert(elapsed);
        }
        let has_ended = if fault.is_kill { fault.noticed.is_some() } else { elapsed >= PAUSE };
        if has_ended {
            self.workers.resume();
        }
        if has_ended
            && nodes.iter().all(is_listed)
            && let Some(newest) = nodes.last()
        {
            fault.recovered = Some((newest.clone(), elapsed));
            if fault.is_kill {
                self.observer.note(
                    Severity::Normal,
                    newest.as_str(),
                    &format!("replaced {}", fault.node),
                );
            }
        }
    }
}
