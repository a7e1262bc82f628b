//! The rules that explain. Each is a pure function from observations to a [`Finding`].
//!
//! A node applies the rules in `node`, `ownership` and `durable` to itself, and those in `link` to its links. The node that an
//! operator asks applies those in `cluster` to the accounts of all.

mod cluster;
pub(crate) mod durable;
mod link;
mod node;
pub(crate) mod ownership;

use std::collections::BTreeMap;

pub(crate) use self::cluster::{SETTLED_MS, Standing, Witnesses, cluster};
pub(crate) use self::link::{link, merge};
pub(crate) use self::node::{
    PAUSE_MS, STUCK_MS, actor, alone, certificate, dead_letters, failing_task, gave_up,
    is_near_limit, late, paused, refused, restarts, same_failure, topic_loses, trouble, unhealthy,
};
use crate::observe::collect::sort;
use crate::observe::schema::{Data, Finding, Severity};

/// Number of findings that one node reports for one rule.
pub(crate) const PER_RULE_MAX: usize = 8;

/// Number of findings of one rule that are made in a sample, in order to count them.
pub(crate) const COUNTED_MAX: usize = 100;

/// The names of all rules.
pub(crate) const NAMES: [&str; 52] = [
    "node_down",
    "suspect_by_all",
    "suspect_by_some",
    "partition",
    "no_answer",
    "large_packets_dropped",
    "link_lossy",
    "lane_stalled",
    "link_flaps",
    "asks_time_out",
    "node_paused",
    "runtime_late",
    "runtime_hung",
    "links_refused",
    "alone",
    "starting",
    "certificate",
    "mixed_versions",
    "mailbox_full",
    "stuck",
    "credit_used_up",
    "restarts_near_limit",
    "same_failure",
    "failing_task",
    "gave_up",
    "unhealthy",
    "topic_loses",
    "dead_letters",
    "voter_disk",
    "no_quorum",
    "no_lease",
    "no_holder",
    "cannot_serve",
    "log_went_back",
    "other_database",
    "database_unchecked",
    "second_quorum",
    "voter_missing",
    "quorum_at_risk",
    "balancing_paused",
    "entity_queue",
    "move_lost",
    "entities_evicted",
    "entities_dropped",
    "default_database",
    "database_outage",
    "database_went_back",
    "shards_contested",
    "stored_dead_letters",
    "failing_mail",
    "late_mail",
    "projection_stalled",
];

/// Keeps the oldest findings of each rule, and notes in them how many others there are.
pub(crate) fn limit(findings: &mut Vec<Finding>) {
    sort(findings, |it| ([!it.since.0, 0, 0], &it.subject));
    let mut counts = BTreeMap::<String, u64>::new();
    findings.retain(|it| {
        let count = counts.entry(it.rule.clone()).or_default();
        *count += 1;
        *count <= PER_RULE_MAX as u64
    });
    for it in findings {
        let all = counts.get(&it.rule).copied().unwrap_or(0);
        it.note_unlisted(all.saturating_sub(PER_RULE_MAX as u64));
    }
}

impl Finding {
    fn warning(rule: &str, view: &str, title: String) -> Self {
        Self {
            rule: rule.to_owned(),
            view: view.to_owned(),
            severity: Severity::Warning,
            title,
            ..Self::default()
        }
    }

    fn critical(rule: &str, view: &str, title: String) -> Self {
        Self { severity: Severity::Critical, ..Self::warning(rule, view, title) }
    }

    fn about(mut self, subject: &str, nodes: &[&str]) -> Self {
        (self.subject, self.nodes) =
            (subject.to_owned(), nodes.iter().map(|it| (*it).to_owned()).collect());
        self
    }

    fn cause(mut self, cause: &str) -> Self {
        cause.clone_into(&mut self.cause);
        self
    }

    fn evidence(mut self, fact: String) -> Self {
        self.evidence.push(fact);
        self
    }

    fn consequence(mut self, consequence: &str) -> Self {
        consequence.clone_into(&mut self.consequence);
        self
    }

    fn next(mut self, step: &str) -> Self {
        self.next.push(step.to_owned());
        self
    }

    /// Notes the number of further findings of this rule that the node leaves out.
    fn note_unlisted(&mut self, more: u64) {
        if more > 0 {
            self.unlisted = Some(more);
            self.cause += &format!(" This node has at least {more} more such cases, not listed.");
        }
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.rule == other.rule && self.subject == other.subject
    }
}

impl Data {
    /// Returns the findings on a node, a link `a..b`, a rule, or a name or its beginning. Those on
    /// exactly that subject come first.
    #[must_use]
    pub fn findings_on(&self, name: &str) -> Vec<&Finding> {
        let is_node = self.members.iter().any(|member| member.node == name);
        let is_related = |it: &&Finding| {
            let involves = |node: &str| it.nodes.iter().any(|other| other == node);
            let explains_link = |(a, b)| {
                let is_on_end =
                    |end| it.nodes == [end] || (it.rule == "partition" && involves(end));
                it.view == "cluster"
                    && ((involves(a) && involves(b)) || is_on_end(a) || is_on_end(b))
            };
            let has_name =
                it.subject.starts_with(name) || it.subject.ends_with(&format!("/{name}"));
            // Nodes whose shared log is in a failed database hold no shards, so only their lease names it.
            let is_database_suspected = name == "database" && it.is_database_suspected;
            let names_projection = it.rule == "projection_stalled"
                && self.durable.iter().any(|kind| {
                    kind.name == it.subject && kind.stalled().any(|it| it.name == name)
                });
            involves(name)
                || is_database_suspected
                || names_projection
                || it.rule == name
                || name.split_once("..").is_some_and(explains_link)
                || (!is_node && (has_name || self.stops_holder(it, name)))
        };
        let all = || self.attention.iter();
        all()
            .filter(|it| it.subject == name)
            .chain(all().filter(|it| it.subject != name).filter(is_related))
            .collect()
    }

    /// Returns whether a finding keeps something of this name, or one of its shards, from running.
    fn stops_holder(&self, finding: &Finding, name: &str) -> bool {
        let mut items = self.items.iter().filter(|it| it.name.starts_with(name));
        match finding.rule.as_str() {
            "node_down" | "suspect_by_all" | "no_lease" => {
                items.any(|it| it.holder == finding.subject)
            }
            "no_quorum" => self.entities.iter().any(|it| it.name == name),
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observe::schema::Item;

    #[test]
    fn the_database_leads_to_a_lost_quorum_only_if_the_finding_suspects_it() {
        for (is_database_suspected, cause, found) in [(true, "", 1), (false, "database", 0)] {
            let finding = Finding::critical("no_quorum", "cluster", String::new()).cause(cause);
            let attention = vec![Finding { is_database_suspected, ..finding }];
            let data = Data { attention, ..Data::default() };
            assert_eq!(data.findings_on("database").len(), found, "{is_database_suspected}");
        }
    }

    #[test]
    fn findings_over_the_limit_are_counted_in_the_others() {
        for (more, unlisted) in [(0, None), (3, Some(3))] {
            let finding = Finding::warning("late_mail", "durable", String::new());
            let mut findings = vec![finding; PER_RULE_MAX + more];
            limit(&mut findings);
            assert_eq!((findings.len(), findings[0].unlisted), (PER_RULE_MAX, unlisted));
        }
    }

    #[test]
    fn a_singleton_is_explained_by_the_failure_of_its_holder_and_of_no_other_node() {
        let down =
            |node| Finding::critical("node_down", "cluster", String::new()).about(node, &[node]);
        let item = Item { name: "dispatcher".into(), holder: "a".into(), ..Item::default() };
        let data =
            Data { attention: vec![down("b"), down("a")], items: vec![item], ..Data::default() };
        let subjects: Vec<_> =
            data.findings_on("dispatcher").iter().map(|it| &it.subject).collect();
        assert_eq!(subjects, ["a"]);
    }
}
