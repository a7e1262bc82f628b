use std::collections::{BTreeMap, BTreeSet};

use umbel_sims::__private::Recorded;
use umbel_sims::Snapshot;

use super::{Findings, Invariant};
use crate::observation::Observation;

pub(crate) const NAME: &str = "silence";

/// A subscriber receives nothing before its subscription, and nothing after the confirmed end of
/// it. It receives the messages of each publisher at most once and in order. At the end, no message
/// was received that was never published.
#[derive(Default)]
pub(super) struct Silence {
    open: BTreeSet<String>,
    /// The last number of each publisher that each subscription has received.
    heard: BTreeMap<(String, String), u64>,
    published: BTreeMap<String, u64>,
}

impl Invariant for Silence {
    fn happened(&mut self, what: &Recorded, findings: &mut Findings<'_>) {
        let Some(observation) = Observation::of(&what.record) else { return };
        match observation {
            Observation::Published { publisher, number } => {
                let last = self.published.entry(publisher.clone()).or_default();
                *last = (*last).max(*number);
            }
            Observation::Subscribed { subscription } => {
                self.open.insert(subscription.clone());
            }
            Observation::Unsubscribed { subscription } => {
                self.open.remove(subscription);
            }
            Observation::Heard { subscription, publisher, number } => {
                if !self.open.contains(subscription) {
                    let what = format!("{subscription} hears number {number} of {publisher}");
                    findings.report(NAME, format!("{what}, and is no subscription"));
                }
                let key = (subscription.clone(), publisher.clone());
                let last = self.heard.entry(key).or_default();
                if *number <= *last {
                    let what = format!("{subscription} hears number {number} of {publisher}");
                    findings.report(NAME, format!("{what} after {last}"));
                }
                *last = (*last).max(*number);
            }
            _ => {}
        }
    }

    fn settled(&mut self, _: &Snapshot<'_>, findings: &mut Findings<'_>) {
        for ((subscription, publisher), heard) in &self.heard {
            let published = self.published.get(publisher).copied().unwrap_or(0);
            if *heard > published {
                let what = format!("{subscription} has heard number {heard} of {publisher}");
                findings.report(NAME, format!("{what}, who published {published}"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{found, settled};
    use super::*;

    fn published(number: u64) -> Observation {
        Observation::Published { publisher: "p".into(), number }
    }

    fn subscribed() -> Observation {
        Observation::Subscribed { subscription: "s".into() }
    }

    fn heard(number: u64) -> Observation {
        Observation::Heard { subscription: "s".into(), publisher: "p".into(), number }
    }

    #[test]
    fn messages_before_or_after_a_subscription_and_repeated_ones_are_found() {
        let over = Observation::Unsubscribed { subscription: "s".into() };
        let well = [published(1), published(2), subscribed(), heard(2), over];
        assert_eq!(settled::<Silence>(&well), 0);
        assert_eq!(found::<Silence>(&[&well[..], &[heard(3)]].concat()), 1);
        assert_eq!(found::<Silence>(&[heard(1), subscribed()]), 1);
        assert_eq!(found::<Silence>(&[subscribed(), heard(2), heard(2)]), 1);
        assert_eq!(found::<Silence>(&[subscribed(), heard(2), heard(1)]), 1);
    }

    #[test]
    fn at_the_end_a_message_that_was_never_published_is_found() {
        assert_eq!(settled::<Silence>(&[published(1), subscribed(), heard(2)]), 1);
    }
}
