//! The sentences at the top of the demo's screens, and the wishes of its user.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use umbel_cluster::observe::__private::Director;
use umbel_cluster::observe::text::{count, number, span};
use umbel_cluster::protocol::NodeName;

/// Time before the planned kill at which it is announced.
const WARNING: Duration = Duration::from_secs(5);

/// Time for which a fault is the headline.
const NEWS_FOR: Duration = Duration::from_secs(10);

/// Duration of a pause. It is long enough for the others to declare the node down.
pub(super) const PAUSE: Duration = Duration::from_secs(8);

pub(super) struct Story {
    pub(super) wording: Wording,
    pub(super) plot: Mutex<Plot>,
}

/// The parts of the sentences that depend on the subject.
pub(super) struct Wording {
    /// The work, after "3 nodes".
    pub(super) work: &'static str,
    /// A sentence on how the result is checked.
    pub(super) check: &'static str,
    /// The sign of a failure, before "after 2 ms".
    pub(super) noticed: &'static str,
    pub(super) after_kill: &'static str,
    pub(super) during_pause: &'static str,
    /// The name of [`Progress::hindered`].
    pub(super) hindered: &'static str,
}

/// The work of a subject up to now.
#[derive(Default)]
pub(super) struct Progress {
    pub(super) done: u64,
    /// Number of requests that were repeated or slow.
    pub(super) hindered: u64,
    /// The node whose failure shows most, if the nodes differ.
    pub(super) busiest: Option<NodeName>,
    /// A sentence with `done`.
    pub(super) so_far: String,
    /// The state of the work, after "node-1 was killed, and".
    pub(super) verdict: String,
}

#[derive(Default)]
pub(super) struct Plot {
    /// The nodes that run now.
    pub(super) nodes: Vec<NodeName>,
    pub(super) planned: Option<Fault>,
    pub(super) last: Option<Fault>,
    pub(super) progress: Progress,
    pub(super) is_users_turn: bool,
}

pub(super) struct Fault {
    pub(super) node: NodeName,
    pub(super) is_kill: bool,
    pub(super) at: Instant,
    pub(super) noticed: Option<Duration>,
    /// The node that has taken its place, and the time until then.
    pub(super) recovered: Option<(NodeName, Duration)>,
    pub(super) hindered: u64,
}

impl Plot {
    /// Returns the time that the recovery from the last fault took, if no fault is planned or running.
    pub(super) fn recovered_in(&self) -> Option<Duration> {
        let last = self.last.as_ref().filter(|_| self.planned.is_none())?;
        last.recovered.as_ref().map(|(_, after)| *after)
    }
}

impl Fault {
    pub(super) fn kill(node: NodeName, at: Instant) -> Self {
        Self { node, is_kill: true, at, noticed: None, recovered: None, hindered: 0 }
    }

    fn words(&self, wording: &Wording, verdict: &str) -> [String; 2] {
        let (node, ago) = (&self.node, count(self.at.elapsed().as_secs(), "second"));
        let noticed = self
            .noticed
            .map(|after| format!("{} after {}. ", wording.noticed, brief(after)))
            .unwrap_or_default();
        let hindered = format!("{}: {}.", wording.hindered, number(self.hindered));
        match (self.is_kill, &self.recovered) {
            (true, None) => {
                [format!("{node} was killed, and {verdict}."), noticed + wording.after_kill]
            }
            (true, Some((by, after))) => [
                format!("{node} was killed {ago} ago, and {verdict}."),
                format!("{noticed}{by} replaced it after {}. {hindered}", brief(*after)),
            ],
            (false, None) => [
                format!("{node} was paused {ago} ago, for {} seconds.", PAUSE.as_secs()),
                noticed + wording.during_pause,
            ],
            (false, Some(_)) => {
                [format!("{node} has woken up and joined again."), format!("{noticed}{hindered}")]
            }
        }
    }

    fn is_news(&self) -> bool {
        self.recovered.as_ref().is_none_or(|(_, after)| self.at.elapsed() < *after + NEWS_FOR)
    }
}

fn brief(time: Duration) -> String {
    match time.as_millis() as u64 {
        ms @ 0..1000 => format!("{} ms", ms.max(1)),
        ms => span(ms),
    }
}

impl Director for Story {
    fn story(&self) -> [String; 2] {
        let (plot, wording) = (self.plot.lock(), &self.wording);
        let Progress { done, so_far, verdict, .. } = &plot.progress;
        match (&plot.planned, &plot.last) {
            (Some(next), _) if next.is_kill && next.at <= Instant::now() + WARNING => {
                let left = (next.at - Instant::now()).as_secs() + 1;
                [
                    format!("{} will be killed in {left} s.", next.node),
                    "In the terminal, K does it now, and N spares it.".to_owned(),
                ]
            }
            (_, Some(last)) if last.is_news() => last.words(wording, verdict),
            _ if plot.is_users_turn && *done > 0 => [
                "Your turn: kill a node, or pause one.".to_owned(),
                format!("In the terminal, K kills, P pauses, and w explains. {so_far}"),
            ],
            _ if *done == 0 => {
                ["The nodes are starting.".to_owned(), "Each is a process of its own.".to_owned()]
            }
            _ => [
                format!(
                    "{} {}, linked over mutual TLS.",
                    count(plot.nodes.len() as u64, "node"),
                    wording.work
                ),
                format!("{} {so_far}", wording.check),
            ],
        }
    }

    fn change(&self, change: &str, node: &str) -> Result<String, String> {
        let mut plot = self.plot.lock();
        if change == "spare" {
            (plot.planned, plot.is_users_turn) = (None, true);
            return Ok("No node is killed unless you say so.".to_owned());
        }
        if plot.progress.done == 0
            || plot.last.as_ref().is_some_and(|last| last.recovered.is_none())
        {
            return Err("one fault at a time; wait until all nodes work".to_owned());
        }
        let victim = match node {
            "any" => plot
                .planned
                .as_ref()
                .map(|next| &next.node)
                .or(plot.progress.busiest.as_ref())
                .or(plot.nodes.first()),
            node => plot.nodes.iter().find(|it| it.as_str() == node),
        };
        let victim =
            victim.ok_or("that is no node that does the work; select another one")?.clone();
        let (is_kill, done) =
            (change == "kill", if change == "kill" { "SIGKILL" } else { "SIGSTOP" });
        plot.planned = Some(Fault { is_kill, ..Fault::kill(victim.clone(), Instant::now()) });
        Ok(format!("{victim} gets {done}."))
    }
}
