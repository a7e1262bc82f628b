//! The sentences at the top of the demo's screens, and the wishes of its user.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use umbel_observe::__private::Director;
use umbel_observe::text::{count, number, span};
use umbel_protocol::NodeName;

/// Time before the planned kill at which it is announced.
const WARNING: Duration = Duration::from_secs(5);

/// Time for which a fault is the headline.
const NEWS_FOR: Duration = Duration::from_secs(10);

/// Duration of a pause. It is long enough for the others to declare the node down.
pub(super) const PAUSE: Duration = Duration::from_secs(8);

pub(super) struct Story(pub(super) Mutex<Plot>);

#[derive(Default)]
pub(super) struct Plot {
    /// The nodes that count now.
    pub(super) nodes: Vec<NodeName>,
    pub(super) planned: Option<Fault>,
    pub(super) last: Option<Fault>,
    pub(super) words: u64,
    pub(super) is_users_turn: bool,
}

pub(super) struct Fault {
    pub(super) node: NodeName,
    pub(super) is_kill: bool,
    pub(super) at: Instant,
    pub(super) noticed: Option<Duration>,
    /// The node that has taken its place, and the time until then.
    pub(super) recovered: Option<(NodeName, Duration)>,
    pub(super) resent: u64,
}

impl Fault {
    pub(super) fn kill(node: NodeName, at: Instant) -> Self {
        Self { node, is_kill: true, at, noticed: None, recovered: None, resent: 0 }
    }

    fn words(&self) -> [String; 2] {
        let (node, ago) = (&self.node, count(self.at.elapsed().as_secs(), "second"));
        let noticed = self
            .noticed
            .map(|after| format!("The registry dropped it after {}. ", brief(after)))
            .unwrap_or_default();
        let resent = format!("Batches sent again: {}.", number(self.resent));
        match (self.is_kill, &self.recovered) {
            (true, None) => [format!("{node} was killed. A new node is starting."), noticed],
            (true, Some((by, after))) => [
                format!("{node} was killed {ago} ago, and the count goes on."),
                format!("{noticed}{by} replaced it after {}. {resent}", brief(*after)),
            ],
            (false, None) => [
                format!("{node} was paused {ago} ago, for {} seconds.", PAUSE.as_secs()),
                format!("{noticed}Press w to see what the other nodes conclude."),
            ],
            (false, Some(_)) => {
                [format!("{node} has woken up and joined again."), format!("{noticed}{resent}")]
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
        let plot = self.0.lock();
        let words = format!("{} are counted so far.", count(plot.words, "word"));
        match (&plot.planned, &plot.last) {
            (Some(next), _) if next.is_kill && next.at <= Instant::now() + WARNING => {
                let left = (next.at - Instant::now()).as_secs() + 1;
                [
                    format!("{} will be killed in {left} s.", next.node),
                    "In the terminal, K does it now, and N spares it.".to_owned(),
                ]
            }
            (_, Some(last)) if last.is_news() => last.words(),
            _ if plot.is_users_turn && plot.words > 0 => [
                "Your turn: kill a node, or pause one.".to_owned(),
                format!("In the terminal, K kills, P pauses, and w explains. {words}"),
            ],
            _ if plot.words == 0 => {
                ["The nodes are starting.".to_owned(), "Each is a process of its own.".to_owned()]
            }
            _ => [
                format!(
                    "{} count words, linked over mutual TLS.",
                    count(plot.nodes.len() as u64, "node")
                ),
                format!("One thread counts the same text, as a check. {words}"),
            ],
        }
    }

    fn change(&self, change: &str, node: &str) -> Result<String, String> {
        let mut plot = self.0.lock();
        if change == "spare" {
            (plot.planned, plot.is_users_turn) = (None, true);
            return Ok("No node is killed unless you say so.".to_owned());
        }
        if plot.words == 0 || plot.last.as_ref().is_some_and(|last| last.recovered.is_none()) {
            return Err("one fault at a time; wait until all nodes count".to_owned());
        }
        let victim = match node {
            "any" => plot.planned.as_ref().map(|next| &next.node).or(plot.nodes.first()),
            node => plot.nodes.iter().find(|it| it.as_str() == node),
        };
        let victim = victim.ok_or("that is no node that counts; select another one")?.clone();
        let (is_kill, done) =
            (change == "kill", if change == "kill" { "SIGKILL" } else { "SIGSTOP" });
        plot.planned = Some(Fault { is_kill, ..Fault::kill(victim.clone(), Instant::now()) });
        Ok(format!("{victim} gets {done}."))
    }
}
