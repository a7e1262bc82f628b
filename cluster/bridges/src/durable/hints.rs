//! The cluster topics on which holders notify the readers of their actors.

use std::any::Any;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::{BoxStream, select, unfold};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use umbel_actors::{Message, Overflow};
use umbel_durable::__private::{Hint, Received};
use umbel_ownership::{Holder, Ownership};

/// The topic to which each node that sends hints subscribes. Nothing is published on it.
const SENDERS: &str = "$umbel/feeds/1";

/// Maximum number of unread hints of one topic.
const CAPACITY: usize = 64;

/// The waits until all nodes know a subscription. A gap follows each, so a frozen node delays no reader for long.
const KNOWN_WITHIN: [Duration; 2] = [Duration::from_secs(1), Duration::MAX];

/// A hint, and whether it is from this node, whose readers get it directly.
#[derive(Clone, Message, Serialize, Deserialize)]
#[message(remote, name = "umbel.DurableHint")]
struct Publication(Hint, #[serde(skip)] bool);

/// The topics of hints on a node.
pub(crate) struct Hints {
    owned: Ownership,
    /// The subscription to [`SENDERS`].
    announcement: Mutex<Option<Box<dyn Any + Send>>>,
}

impl Hints {
    pub(crate) fn new(owned: Ownership) -> Self {
        Self { owned, announcement: None.into() }
    }

    /// Lets other nodes know that this one sends hints. If that fails, they poll.
    pub(crate) fn announce(&self) {
        if let Ok(subscription) =
            self.owned.node().topic::<Publication>(SENDERS).and_then(|it| it.subscribe())
        {
            *self.announcement.lock() = Some(Box::new(subscription));
        }
    }

    /// Returns a bit for each holder whose hints reach this node.
    pub(crate) fn senders(&self, holders: &[Option<Holder>]) -> u64 {
        let node = self.owned.node();
        // Without a lease, the list of holders may be outdated.
        let Some(topic) =
            node.topic::<Publication>(SENDERS).ok().filter(|_| self.owned.has_lease())
        else {
            return 0;
        };
        let (names, linked) = (topic.subscribed_nodes(), node.linked());
        let sends = |it: &Holder| linked.contains(&it.node) && names.contains(&it.node.name);
        holders.iter().rfold(0, |bits, it| bits << 1 | u64::from(it.as_ref().is_some_and(sends)))
    }

    pub(crate) fn has_subscribers(&self, topic: &str) -> bool {
        self.owned.node().has_remote_subscribers::<Publication>(topic)
    }

    pub(crate) fn publish(&self, topic: &str, hint: Hint) {
        // A node for which the link has no room learns of the gap from the topic.
        if let Ok(topic) = self.owned.node().topic(topic)
            && topic.try_publish(Publication(hint, true)).is_err()
        {
            // The limit for messages is below the size of the hint.
            let _ = topic.try_publish(Publication(Hint::Changed, true));
        }
    }

    pub(crate) fn subscribe(&self, topic: &str) -> Result<BoxStream<'static, Received>, String> {
        let topic = self.owned.node().topic::<Publication>(topic).map_err(|why| why.to_string())?;
        let subscribe =
            || topic.subscribe_with(CAPACITY, Overflow::DropOldest).map_err(|why| why.to_string());
        let hints = subscribe()?;
        let received = unfold(
            (hints.gaps(), hints, 0),
            |(mut gaps, mut hints, mut missing)| async move {
                let received = loop {
                    tokio::select! {
                        biased;
                        gap = gaps.recv() => {
                            gap?;
                            let before = std::mem::replace(&mut missing, hints.missed().saturating_add(hints.lost()));
                            break if missing == before { Received::Interruption } else { Received::Gap };
                        }
                        publication = hints.recv() => if let Publication(hint, false) = publication? {
                            break Received::Hint(hint);
                        },
                    }
                };
                Some((received, (gaps, hints, missing)))
            },
        );
        // The wait borrows a subscription, so it has its own. The box frees its memory afterwards.
        let known = unfold(Some((subscribe()?, 0)), |state| {
            Box::pin(async move {
                let (subscription, waits) = state?;
                let is_known = subscription.wait_until_known(*KNOWN_WITHIN.get(waits)?).await;
                Some((Received::Gap, (!is_known).then_some((subscription, waits + 1))))
            })
        });
        Ok(select(received, known).boxed())
    }
}
