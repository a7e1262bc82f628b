//! Counts and logs publications that did not reach a subscribed node.

use std::fmt;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use umbel_actors::__private::LogThrottle;

/// Minimum time between two log entries for the same loss. A rolling update takes less.
const PERIOD: Duration = Duration::from_secs(60 * 60);

/// A topic if the cause lies in its messages, a node and a cause.
type LossKey = (Option<Box<str>>, Box<str>, &'static str);

/// Counts publications that did not reach a subscribed node. Logs at most one per [`LossKey`]
/// and [`PERIOD`].
#[derive(Debug)]
pub(crate) struct Losses(Mutex<LogThrottle<LossKey>>);

/// The reason why a publication did not reach a subscriber.
pub(crate) enum Loss {
    /// The two nodes have different definitions of the message.
    OtherMessages,
    /// The publication cannot be decoded.
    Undecodable(String),
    /// This number of publications was lost with a link, or skipped by their publisher.
    Missing(u64),
    /// The other node had no room, and the publisher did not wait any longer.
    Skipped,
}

impl Default for Losses {
    fn default() -> Self {
        Self(Mutex::new(LogThrottle::new(PERIOD)))
    }
}

impl Losses {
    /// Records that a publication to `topic` was lost between this node and `peer`.
    pub(crate) fn note(&self, topic: &str, peer: &str, loss: Loss) {
        let (cause, count) = match loss {
            Loss::OtherMessages => ("other-messages", 1),
            Loss::Undecodable(_) => ("undecodable", 1),
            Loss::Missing(count) => ("missing", count),
            Loss::Skipped => ("skipped", 1),
        };
        metrics::counter!("umbel_publications_lost_total", "cause" => cause).increment(count);
        let is_of_topic = matches!(loss, Loss::OtherMessages | Loss::Undecodable(_));
        let key = (is_of_topic.then(|| topic.into()), peer.into(), cause);
        if let Some(unsaid) = self.0.lock().note(key, Instant::now()) {
            tracing::warn!(target: "umbel", topic, peer, unsaid, "publications were lost: {loss}");
        }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OtherMessages => f.write_str(
                "the two nodes have different definitions of the topic's message: run the same \
                 version on both, or give the new message a topic of its own",
            ),
            Self::Undecodable(why) => write!(f, "one cannot be decoded: {why}"),
            Self::Missing(count) => write!(
                f,
                "{count} did not arrive because a link was lost, this node had no room, or the two nodes define the \
                 message differently"
            ),
            Self::Skipped => f.write_str(
                "the node has no room for them and is skipped: check its link, and look for actors \
                 there that do not read their mailboxes",
            ),
        }
    }
}
