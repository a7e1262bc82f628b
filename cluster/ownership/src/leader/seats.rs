//! The leader's care for the voters: it changes them, hands over the lead, and lets leaving nodes go.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;
use umbel_actors::__private::task;
use umbel_cluster::protocol::NodeName;

use super::{Leader, Log};
use crate::grants::{Electorate, Poll, Refusal, Settings, Step, Voters};
use crate::holding::shared::Shared;
use crate::log::quorum::{Quorum, Voter};
use crate::probe::Safeguard;
use crate::table::links::Links;
use crate::table::packet::{Answer, Status};
use crate::table::replicated::Replicated;

/// Time for a new voter to get the table. A repeated change goes on where the last one has stopped.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// A leader that has voters.
pub(super) struct Seats<'a> {
    leader: &'a Leader<'a>,
    links: &'a Links,
    quorum: &'a Arc<Quorum<Replicated>>,
}

impl<'a> Seats<'a> {
    pub(super) fn of(leader: &'a Leader<'a>) -> Option<Self> {
        let Log::Voters(quorum) = leader.log else { return None };
        Some(Self { leader, links: leader.links, quorum })
    }

    /// Carries out the steps of the electorate, for ever.
    pub(super) async fn keep(&self, shared: &Shared) {
        let me = self.links.me.clone();
        let mut electorate = match shared.first_voters.len() {
            0 => Electorate::temporary(me),
            first_voters => Electorate::durable(me, first_voters, self.links.absences()),
        };
        let mut attempts = BTreeMap::new();
        loop {
            let poll = self.poll();
            let step = match electorate.step(self.leader.since.elapsed(), &poll) {
                Step::Resign(_) if shared.omits(Safeguard::Succession) => Step::Keep,
                Step::Change(_)
                    if !poll.leaving.is_empty() && shared.omits(Safeguard::Resignation) =>
                {
                    Step::Keep
                }
                step => step,
            };
            // In whole seconds, because each change is announced.
            let away = electorate.away().iter().map(|(node, away)| (node.clone(), away.as_secs()));
            self.links.update(|status| {
                status.voters = poll.voters.keys().cloned().collect();
                status.away_seconds = away.collect();
            });
            match step {
                Step::Keep => *self.leader.dismissed.lock() = poll.leaving,
                Step::Change(voters) => self.change(&poll, &voters).await,
                Step::Resign(successors) => {
                    if let Some(next) = self.best_of(successors, &attempts) {
                        *attempts.entry(next.1).or_default() += 1;
                        self.resign(next).await;
                    }
                }
            }
            self.leader.tick().await;
        }
    }

    /// Hands the lead to this voter, or to the best one. The leader epoch may end before the answer.
    pub(super) async fn abdicate(&self, to: Option<NodeName>) -> Answer {
        let poll = self.poll();
        let mut successors = poll.voters.clone();
        successors.retain(|node, id| {
            let is_meant = to.as_ref().map_or(*node != self.links.me, |to| to == node);
            is_meant && poll.stays(node) && poll.present.get(node) == Some(id)
        });
        match self.best_of(successors, &BTreeMap::new()) {
            Some(next) => self.resign(next).await,
            None => Answer::Refused(Refusal::Invalid),
        }
    }

    fn poll(&self) -> Poll {
        // This is read before and after the voters, so that a joint group never counts as complete.
        let is_changing = self.quorum.is_changing();
        let voter = |Voter { id, node }| Some((node.parse().ok()?, id));
        let voters: Voters = self.quorum.voters().into_iter().filter_map(voter).collect();
        let (floor, mut poll) = self.quorum.read(|table| {
            let table = &table.grants;
            let Settings { removed, preferred, floor, .. } = table.settings().clone();
            let poll = Poll { removed, preferred, count: table.voter_count(), ..Poll::default() };
            (floor, poll)
        });
        // After a recovery, the log of any earlier voter can conflict with the group's.
        let is_clean = |node: &NodeName, status: &Status| {
            status.floor == floor || status.disk == voters.get(node).copied()
        };
        for (node, status) in self.links.present() {
            if status.group == Some(self.leader.leader_epoch.group) && is_clean(&node, &status) {
                poll.present.extend(status.disk.map(|disk| (node.clone(), disk)));
            }
            if status.leaves() {
                poll.leaving.insert(node);
            }
        }
        Poll { voters, is_changing: is_changing || self.quorum.is_changing(), ..poll }
    }

    async fn change(&self, poll: &Poll, wanted: &Voters) {
        let voter = |(node, id): (&NodeName, &u64)| Voter { id: *id, node: node.to_string() };
        let change = self.quorum.change_voters(wanted.iter().map(voter).collect::<Vec<_>>());
        let mut newcomers: BTreeSet<_> = wanted.iter().collect();
        newcomers.retain(|(node, id)| poll.voters.get(*node) != Some(*id));
        let is_here = |(node, id): &(&NodeName, &u64)| {
            self.links.status(node).is_some_and(|it| it.disk == Some(**id))
        };
        let newcomer_is_lost = async {
            while newcomers.iter().all(is_here) {
                self.leader.tick().await;
            }
        };
        let is_done = tokio::select! {
            biased;
            outcome = timeout(CHANGE_TIMEOUT, change) => outcome == Ok(Ok(())),
            () = newcomer_is_lost => false,
        };
        if is_done {
            let voters: Vec<_> = wanted.keys().map(NodeName::as_str).collect();
            tracing::info!(target: "umbel", ?voters, "the voters have changed");
        }
    }

    /// Returns the voter that is best suited to lead. A voter that was tried comes after the others.
    fn best_of(&self, voters: Voters, attempts: &BTreeMap<u64, u32>) -> Option<(NodeName, u64)> {
        let followers = self.quorum.followers();
        voters.into_iter().min_by_key(|(_, id)| {
            let lag = followers.iter().find(|it| it.voter.id == *id).map(|it| it.lag);
            (attempts.get(id), lag.unwrap_or(u64::MAX))
        })
    }

    async fn resign(&self, (node, id): (NodeName, u64)) -> Answer {
        tracing::info!(target: "umbel", successor = %node, "this node hands over the lead");
        // The leader epoch ends in the middle of the transfer, which therefore needs a task of its own.
        let quorum = self.quorum.clone();
        match task::spawn(Box::pin(async move { quorum.transfer_lead(id).await })).await {
            Ok(Ok(())) => Answer::Done(0),
            Ok(Err(why)) => {
                tracing::warn!(target: "umbel", successor = %node, %why, "the lead was not handed over");
                Answer::NotExecuted
            }
            Err(_) => Answer::Unknown,
        }
    }
}
