//! A subject at a steady pace, under faults. In a terminal it runs behind the dashboards.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, Interval, MissedTickBehavior, interval};
use umbel_cluster::Observer;
use umbel_cluster::observe::schema::Severity;
use umbel_cluster::protocol::NodeName;

use crate::demo::DemoArgs;
use crate::demo::story::{Fault, PAUSE, Plot, Progress, Story, Wording};
use crate::demo::worker::Workers;
use crate::failure::Failure;
use crate::screens::{Client, Dashboard};

const KILL_AFTER: Duration = Duration::from_secs(15);

/// Number of requests that may wait for an answer.
pub(super) const OPEN_MAX: usize = 1024;

/// The work that the nodes do while they are killed and paused.
pub(super) trait Subject {
    const WORDING: Wording;

    /// The interval between two requests. It leaves most of a small machine idle.
    const PACE: Duration;

    /// Waits until requests can be sent. It may be cancelled, and called again.
    async fn prepare(&mut self) -> Result<(), Failure>;

    /// Returns the nodes that requests reach now.
    fn nodes(&self) -> Vec<NodeName>;

    /// Returns whether some work still waits for a node that was killed.
    fn misses(&self, _killed: &NodeName) -> bool {
        false
    }

    /// Collects the answers, and sends the next request. `victim` has failed just now.
    fn step(&mut self, victim: Option<&NodeName>) -> Result<Progress, Failure>;

    /// Waits for all answers.
    async fn finish(&mut self) -> Result<(), Failure>;
}

pub(super) struct Live<'a, S> {
    pub(super) workers: Workers<'a>,
    pub(super) subject: S,
    pub(super) story: Arc<Story>,
    observer: Arc<Observer>,
    pace: Interval,
}

impl<'a, S: Subject> Live<'a, S> {
    pub(super) fn new(workers: Workers<'a>, subject: S) -> Result<Self, Failure> {
        let observer = workers.node.observer();
        let observer =
            observer.ok_or_else(|| Failure::unexpected("the demo's node has stopped"))?;
        let story = Arc::new(Story { wording: S::WORDING, plot: Default::default() });
        let mut pace = interval(S::PACE);
        pace.set_missed_tick_behavior(MissedTickBehavior::Skip);
        Ok(Self { workers, subject, story, observer, pace })
    }

    pub(super) fn client(&self) -> Client {
        Client::of(self.observer.clone())
    }

    /// Shows the dashboards of `client`, kills a node, and obeys the user until they quit.
    pub(super) async fn show(&mut self, args: &DemoArgs, client: Client) -> Result<(), Failure> {
        self.workers.reuses_names = true;
        let victim = self.workers.names().into_iter().rfind(|name| args.may_kill(name));
        let planned = victim.map(|node| Fault::kill(node, Instant::now() + KILL_AFTER));
        *self.story.plot.lock() =
            Plot { is_users_turn: planned.is_none(), planned, ..Plot::default() };
        self.observer.set_director(self.story.clone());
        let top = crate::screens::top(client.clone(), Dashboard::local(client).await.ok());
        tokio::select! {
            quit = top => Ok(quit?),
            failed = self.run_until(|_| false) => failed,
        }
    }

    /// Sends requests, and causes the planned faults, until the plot has reached a point.
    pub(super) async fn run_until(
        &mut self,
        is_reached: impl Fn(&Plot) -> bool,
    ) -> Result<(), Failure> {
        self.workers.replace_during(self.subject.prepare()).await??;
        while !is_reached(&self.story.plot.lock()) {
            self.workers.replace_during(self.pace.tick()).await?;
            self.follow();
            let victim = self.strike();
            let progress = self.subject.step(victim.as_ref())?;
            let mut plot = self.story.plot.lock();
            let hindered = progress.hindered - plot.progress.hindered;
            plot.last.iter_mut().for_each(|fault| fault.hindered += hindered);
            plot.progress = progress;
        }
        Ok(())
    }

    /// Ends a pause, and waits for all answers.
    pub(super) async fn finish(&mut self) -> Result<(), Failure> {
        self.workers.resume();
        self.workers.replace_during(self.subject.finish()).await?
    }

    /// Causes the planned fault if it is due, and returns its node.
    fn strike(&mut self) -> Option<NodeName> {
        let mut plot = self.story.plot.lock();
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

    /// Measures the recovery from the last fault by the nodes that requests reach.
    fn follow(&mut self) {
        let found = self.subject.nodes();
        let Plot { nodes, last, .. } = &mut *self.story.plot.lock();
        *nodes = self.workers.names();
        let Some(fault) = last.as_mut().filter(|fault| fault.recovered.is_none()) else { return };
        let elapsed = fault.at.elapsed();
        if !found.contains(&fault.node) {
            fault.noticed.get_or_insert(elapsed);
        }
        let has_ended = match fault.is_kill {
            true => fault.noticed.is_some() && !self.subject.misses(&fault.node),
            false => elapsed >= PAUSE,
        };
        if has_ended {
            self.workers.resume();
        }
        if has_ended
            && nodes.iter().all(|node| found.contains(node))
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
