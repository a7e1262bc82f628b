use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{
    ANSWER_BYTES_MAX, Actor, Child, DeadPage, DurableActor, DurableKind, Entities, Event, Figures,
    Finding, Instance, Item, KeyPage, Kind, Letter, Link, Member, OpenApproval, SMALL_CLUSTER,
    Topic, Voter, json,
};
use crate::observe::rules::SETTLED_MS;

/// The tables of an answer. Empty tables are not written, except `attention`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct Data {
    /// The answer in one or two sentences.
    pub summary: String,
    /// The demo's headline and its explanation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub story: Option<[String; 2]>,
    /// The conditions that need attention, the most severe first.
    pub attention: Vec<Finding>,
    /// The nodes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<Member>,
    /// The links, each as one of its ends sees it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<Link>,
    /// The supervision trees, each parent before its children.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tree: Vec<Child>,
    /// The selected actors.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub actors: Vec<Actor>,
    /// The sums over all actors by type.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub kinds: Vec<Kind>,
    /// The registered actors.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub registry: Vec<Instance>,
    /// The topics of each node.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub topics: Vec<Topic>,
    /// The dead letters.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub letters: Vec<Letter>,
    /// The modules, or the singletons, shards and unique names.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub items: Vec<Item>,
    /// The voters and the spares, the leader first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub voters: Vec<Voter>,
    /// The node that leads the ownership, if it has answered. Answers on voters have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// The entities of each type on each node.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub entities: Vec<Entities>,
    /// Whether the moves for balance are paused. Answers on voters, entities and owned names have it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_balancing_paused: bool,
    /// The kinds of durable actors.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub durable: Vec<DurableKind>,
    /// A page of the dead letters of one such kind. Its rows are never cut, because it names the next page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dead: Option<DeadPage>,
    /// A page of the keys of one such kind.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys: Option<KeyPage>,
    /// One durable actor.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub inspected: Option<DurableActor>,
    /// The calls of agents that wait for a person.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub approvals: Vec<OpenApproval>,
    /// The events, the newest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<Event>,
    /// The past figures of nodes, the newest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<Figures>,
    /// The messages that the cluster handled in each second, up to now.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rates: Vec<u64>,
    /// The number of the last event of each node.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub cursors: BTreeMap<String, u64>,
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) left_out: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) refused: Option<String>,
    /// True if the refusal stands for a peer that has not answered in time.
    #[serde(skip)]
    pub(crate) has_timed_out: bool,
    /// The healthy links of a large cluster, between observers: peer, silence in ms, bytes a second.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) plain_links: Vec<(String, u64, u64)>,
}

fn is_zero(value: &u64) -> bool {
    *value == 0
}

trait Table {
    fn rows(&self) -> usize;
    fn keep(&mut self, rows: usize);
}

impl<T> Table for Vec<T> {
    fn rows(&self) -> usize {
        self.len()
    }

    fn keep(&mut self, rows: usize) {
        self.truncate(rows);
    }
}

impl Data {
    pub(crate) fn refusal(why: impl Into<String>) -> Self {
        Self { refused: Some(why.into()), ..Self::default() }
    }

    /// Adds the rows of another node.
    pub(crate) fn merge(&mut self, mut other: Self) {
        self.story = self.story.take().or(other.story);
        self.attention.append(&mut other.attention);
        self.members.append(&mut other.members);
        self.links.append(&mut other.links);
        self.tree.append(&mut other.tree);
        self.actors.append(&mut other.actors);
        self.kinds.append(&mut other.kinds);
        self.registry.append(&mut other.registry);
        self.topics.append(&mut other.topics);
        self.letters.append(&mut other.letters);
        self.items.append(&mut other.items);
        self.voters.append(&mut other.voters);
        self.leader = self.leader.take().or(other.leader);
        self.entities.append(&mut other.entities);
        self.is_balancing_paused |= other.is_balancing_paused;
        self.durable.append(&mut other.durable);
        self.approvals.append(&mut other.approvals);
        self.events.append(&mut other.events);
        self.history.append(&mut other.history);
        self.cursors.extend(other.cursors);
        self.left_out = self.left_out.saturating_add(other.left_out);
    }

    /// Returns the tables: first those that a request limits, and `attention` last.
    fn tables(&mut self) -> [&mut dyn Table; 16] {
        let Self {
            actors,
            kinds,
            registry,
            topics,
            letters,
            items,
            voters,
            entities,
            durable,
            approvals,
            events,
            links,
            tree,
            history,
            members,
            attention,
            ..
        } = self;
        [
            actors, kinds, registry, topics, letters, items, voters, entities, durable, approvals,
            events, history, links, tree, members, attention,
        ]
    }

    /// Cuts the tables of selected rows.
    pub(crate) fn limit(&mut self, rows_max: usize) {
        let mut cut = 0;
        for table in self.tables().into_iter().take(12) {
            cut += table.rows().saturating_sub(rows_max);
            table.keep(rows_max);
        }
        self.left_out = self.left_out.saturating_add(cut as u64);
    }

    /// Cuts a third of the longest table, and returns the number of rows that were cut.
    pub(super) fn shrink(&mut self) -> u64 {
        let longest = self.tables().into_iter().rev().max_by_key(|table| table.rows());
        let longest = longest.expect("there are tables");
        let rows = longest.rows();
        longest.keep(rows * 2 / 3);
        if rows == 0 {
            *self = Self::default();
        }
        (rows - rows * 2 / 3) as u64
    }

    /// Writes this node's part for the observer that asked.
    pub(crate) fn pack(mut self) -> String {
        if !self.members.is_empty() && self.links.len() >= SMALL_CLUSTER {
            let plain = self.links.extract_if(.., |link| {
                link.state == "up" && link.for_ms >= SETTLED_MS && link.paused_actor.is_none()
            });
            self.plain_links = plain
                .map(|link| (link.to, link.heard_ms.unwrap_or(0), link.bytes_per_second))
                .collect();
        }
        loop {
            let text = json(&self);
            if text.len() < ANSWER_BYTES_MAX {
                return text;
            }
            self.left_out += self.shrink();
        }
    }

    pub(crate) fn unpack(from: &str, text: &[u8]) -> Self {
        let read = serde_json::from_str(&String::from_utf8_lossy(text));
        let mut data = read.unwrap_or_else(|_| Self::refusal("unreadable answer"));
        for (to, heard_ms, bytes_per_second) in std::mem::take(&mut data.plain_links) {
            let (from, state, heard_ms) = (from.to_owned(), "up".to_owned(), Some(heard_ms));
            data.links.push(Link {
                from,
                to,
                state,
                for_ms: SETTLED_MS,
                heard_ms,
                bytes_per_second,
                ..Link::default()
            });
        }
        data
    }
}
