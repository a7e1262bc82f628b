//! The topics of agents with their audiences, and the rate of each sender.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use umbel_actors::Topic;

use crate::definition::agent::check_key;
use crate::{Action, Agent, Labels};

/// The words by which a model recognises the sender of a message.
pub(crate) const FROM: &str = "[from the agent";

/// The time whose messages an agent may send at once.
const BURST: Duration = Duration::from_secs(2);

pub(crate) struct Bus {
    pub(crate) topics: BTreeMap<String, Audience>,
    interval: Duration,
    pace: Mutex<Pace>,
}

/// A message on a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Publication {
    /// The sender, as `kind/key`. The runtime of its node sets it.
    pub from: String,
    /// The text.
    pub text: String,
    /// The sender's labels, and [`UNTRUSTED`](crate::UNTRUSTED).
    pub labels: Labels,
}

/// The receivers of a topic.
pub(crate) struct Audience {
    pub(crate) subscribers: Vec<String>,
    /// The listeners, unless a cluster has them.
    pub(crate) listeners: Topic<Publication>,
}

/// The time up to which each recent sender has used its rate.
#[derive(Default)]
struct Pace {
    used: BTreeMap<Arc<str>, Instant>,
    prune_at: usize,
}

impl Bus {
    pub(crate) fn new(kinds: &[Agent], messages_per_second: u32) -> Result<Self, String> {
        let audience = |topic: &str| {
            (topic.to_owned(), Audience { subscribers: Vec::new(), listeners: Topic::new(topic) })
        };
        let mut topics = BTreeMap::from_iter(
            kinds.iter().flat_map(|it| it.reached(Action::Publish)).map(audience),
        );
        for Agent { name, subscriptions, is_single_turn, .. } in kinds {
            for (topic, key) in subscriptions {
                let invalid =
                    |why: &str| format!("the kind {name:?} cannot subscribe to {topic:?}: {why}");
                check_key(key).map_err(|why| invalid(&why.to_string()))?;
                if *is_single_turn {
                    return Err(invalid("replace its `single_turn` by `keep(0)`"));
                }
                let audience = topics.get_mut(topic).ok_or(invalid("no kind publishes to it"))?;
                audience.subscribers.push(format!("{name}/{key}"));
            }
        }
        let interval = Duration::from_secs(1).checked_div(messages_per_second);
        let interval = interval.ok_or("keep `messages_per_second` above 0")?;
        Ok(Self { topics, interval, pace: Mutex::default() })
    }

    /// Takes over the listeners of the bus that this one replaces.
    pub(crate) fn inherit(&mut self, former: &Self) {
        for (name, audience) in &mut self.topics {
            if let Some(former) = former.topics.get(name) {
                audience.listeners = former.listeners.clone();
            }
        }
    }

    /// Counts a message, or returns the time to wait.
    pub(crate) fn pace(&self, sender: &Arc<str>, now: Instant) -> Result<(), Duration> {
        let mut pace = self.pace.lock();
        if pace.used.len() >= pace.prune_at {
            pace.used.retain(|_, it| *it > now);
            pace.prune_at = 64 + 2 * pace.used.len();
        }
        let used = pace.used.entry(sender.clone()).or_insert(now);
        let next = now.max(*used) + self.interval;
        if next > now + BURST {
            return Err(next - (now + BURST));
        }
        *used = next;
        Ok(())
    }
}

/// Returns the actions that the receiver of a message needs.
pub(crate) fn receipt<'a>(sender: &'a str, topic: Option<&'a str>) -> Vec<(Action, &'a str)> {
    let kind = sender.split_once('/').map_or(sender, |it| it.0);
    topic.map(|it| (Action::Subscribe, it)).into_iter().chain([(Action::Receive, kind)]).collect()
}
