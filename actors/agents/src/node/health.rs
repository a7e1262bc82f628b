//! The agents as operators see them: health checks, `umbel why` and the dashboard.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use tokio::time::Instant;
use umbel_actors::__private::inspect::{Trouble, View, ViewRow};

use crate::decision::outage::RECOVERY_OF;
use crate::definition::restrictions;
use crate::model::pool::FAILURE_SHOWN;
use crate::node::console;
use crate::runtime::Runtime;
use crate::{Agents, BoxFuture, State, Status};

/// Time after which an open approval needs attention.
const OVERDUE: Duration = Duration::from_secs(15 * 60);

/// The health of a node's agents. Reading it calls no model.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Health {
    /// The unhealthy parts among `model`, `policy`, `sessions`, `cleanup`, `tools`, `trail` and `anchors`.
    pub problems: BTreeMap<&'static str, String>,
    /// The labels that may be misspelt, each with the reason. A restriction may be off because of them.
    ///
    /// They are no `problems`, because a correct program has them until it [declares](crate::AgentsBuilder::labels)
    /// the labels of its prompts and notes.
    pub doubtful_labels: BTreeMap<String, String>,
    /// Number of agents with an actor.
    pub active: usize,
    /// Number of turns that wait for a free model.
    pub waiting_for_model: usize,
    /// Number of tool calls that wait for a place.
    pub waiting_for_place: usize,
    /// The version of the policy.
    pub policy: String,
}

impl Agents {
    /// Returns the health of this node's agents.
    pub fn health(&self) -> Health {
        let (problems, waiting_for_model) =
            (self.0.problems(), self.0.setup().pools.values().map(|it| it.places.waiting()).sum());
        let doubtful_labels = self.0.enforcer.spelling.lock().doubts();
        Health {
            problems,
            doubtful_labels,
            waiting_for_model,
            waiting_for_place: self.0.setup().places.waiting(),
            policy: self.0.enforcer.version(),
            active: self.0.active.lock().len(),
        }
    }
}

impl Runtime {
    fn problems(&self) -> BTreeMap<&'static str, String> {
        let trail = self.enforcer.trail.status();
        let setup = self.setup();
        let model = setup
            .pools
            .values()
            .find_map(|it| it.failure.lock().clone().filter(|it| Instant::now() < it.0));
        let marks = setup.kinds.iter().filter_map(|(name, it)| {
            Some(format!("the kind {name:?} {}", it.check_marks().err()?))
        });
        let rule = restrictions::check(&*self.enforcer.policy(), &setup.kinds, |_| false).err();
        let sources = setup.sources.iter().flat_map(|it| it.problems());
        let awaited: BTreeSet<_> = self
            .active
            .lock()
            .values()
            .flat_map(|it| &it.status.waits_for)
            .filter(|it| it.starts_with(RECOVERY_OF))
            .map(|it| format!("turns wait for {it}"))
            .collect();
        let tools: Vec<_> =
            sources.chain(marks).chain(rule.map(|it| it.0)).chain(awaited).take(8).collect();
        let sessions = self.active.lock().values().find_map(|it| it.status.failure.clone());
        let tally = self
            .enforcer
            .tallies
            .lock()
            .values()
            .filter_map(|it| it.failure())
            .find(|it| it.at.elapsed() < FAILURE_SHOWN);
        let cleanup =
            [Vec::from_iter(self.sweep_error.lock().clone()), self.store.problems()].concat();
        let parts = [
            ("model", model.map(|it| it.1)),
            ("policy", self.policy_error.lock().clone().map(|it| it.0)),
            ("sessions", sessions.or(tally.map(|it| it.reason))),
            ("cleanup", (!cleanup.is_empty()).then(|| cleanup.join("; "))),
            ("tools", (!tools.is_empty()).then(|| tools.join("; "))),
            ("trail", trail.write_error.map(|it| it.to_string())),
            ("anchors", trail.anchor_error.map(|it| it.to_string())),
        ];
        parts.into_iter().filter_map(|(part, problem)| Some((part, problem?))).collect()
    }
}

impl View for Runtime {
    fn rows(&self, visit: &mut dyn FnMut(ViewRow)) {
        let trail = self.enforcer.trail.status();
        visit(ViewRow {
            name: format!("{}/trail", self.name),
            elsewhere: None,
            state: if trail.write_error.is_some() { "failed" } else { "running" }.into(),
            epoch: 0,
            reason: format!(
                "{} records, anchored up to {}; policy {}",
                trail.durable.count,
                trail.anchored,
                self.enforcer.version()
            ),
        });
        for (name, active) in
            self.active.lock().iter().filter(|(_, it)| it.status.state != State::Ready)
        {
            let Status { state, waits_for, approvals, failure, .. } = &active.status;
            let approvals = approvals.iter().map(|it| format!("approval {} of {}", it.id, it.tool));
            let waits: Vec<_> = waits_for
                .iter()
                .cloned()
                .chain(approvals)
                .chain(active.status.is_day_spent.then(|| "the next day's budget".into()))
                .map(|it| format!("waits for {it}"))
                .collect();
            let (state, reason) =
                (format!("{state:?}").to_lowercase(), failure.clone().unwrap_or(waits.join("; ")));
            visit(ViewRow {
                name: format!("{}/{name}", self.name),
                elsewhere: None,
                state,
                epoch: 0,
                reason,
            });
        }
    }

    fn request(self: Arc<Self>, json: &str) -> Option<BoxFuture<'static, Result<String, String>>> {
        Some(Box::pin(console::serve(self, json.into())))
    }

    fn troubles(&self) -> Vec<Trouble> {
        let mut problems = self.problems();
        let overdue = self
            .active
            .lock()
            .values()
            .filter(|it| !it.status.approvals.is_empty() && it.changed.elapsed() > OVERDUE)
            .count();
        if overdue > 0 {
            problems.insert(
                "approvals",
                format!("{overdue} agents have waited for more than 15 minutes"),
            );
        }
        let doubts = Vec::from_iter(self.enforcer.spelling.lock().doubts().into_values().take(8));
        if !doubts.is_empty() {
            problems.insert("labels", doubts.join("; "));
        }
        // A mere doubt must not hide the cause of a failure.
        let Some(first) = problems.keys().min_by_key(|it| **it == "labels") else {
            return Vec::new();
        };
        let (cause, consequence) = match *first {
            "approvals" => ("No person has decided.", "The calls are refused when they expire."),
            "cleanup" => ("A store has failed.", "Old sessions or notes are kept too long."),
            "labels" => ("A label may be misspelt.", "Its restrictions would not apply."),
            "model" => (
                "The model's server has failed or refused.",
                "Turns wait, or end without an answer.",
            ),
            "policy" => ("The new policy is invalid.", "The former policy still applies."),
            "sessions" => ("A session cannot be read or written.", "Its agent keeps trying."),
            "tools" => ("A server has failed, or has changed a tool.", "Agents cannot use it."),
            "trail" => ("The disk is full or has failed.", "No tool runs."),
            _ => ("An anchor has failed or refused.", "New records could be removed unnoticed."),
        };
        let (parts, facts): (Vec<_>, Vec<_>) = problems.into_iter().unzip();
        vec![Trouble {
            rule: "agents",
            is_database_suspected: false,
            title: format!("Agents have a problem with their {}.", parts.join(" and ")),
            cause,
            evidence: format!(
                "The node reports: {}.",
                facts.join("; ").replace(char::is_control, " ")
            ),
            consequence,
            next: "Remove the cause. The agents need no restart.",
        }]
    }
}
