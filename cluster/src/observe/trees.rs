//! The supervision trees of this node, and their failures.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::{Instant, timeout, timeout_at};
use umbel_actors::ractor::{ActorId, ActorStatus};
use umbel_actors::supervision::{ChildKind, SupervisorSnapshot};
use umbel_actors::{Strategy, SupervisorRef};

use crate::observe::observer::Observer;
use crate::observe::rules;
use crate::observe::schema::{Child, Data, Finding, Request, Severity};
use crate::observe::text::{clean, millis, number};

/// Number of trees that are read.
pub(crate) const TREES_MAX: usize = 1024;

/// Number of children that are listed for one supervisor, unless all are requested.
const CHILDREN_MAX: usize = 50;

const ROWS_MAX: usize = 1000;
const DEPTH_MAX: u8 = 32;
const FAILURES_MAX: usize = 256;

/// Time for all supervisors of a request to answer.
const WALK_WITHIN: Duration = Duration::from_millis(600);

/// Time for which a failure that repeats is reported after its last occurrence.
const REPEATS_FOR: Duration = Duration::from_secs(8);

const MINUTE: Duration = Duration::from_secs(60);

/// The failures in all trees.
#[derive(Default)]
pub(crate) struct Failures {
    pub(crate) total: u64,
    /// The time, path and text of the latest failures.
    recent: VecDeque<(Instant, String, String)>,
    /// The supervisors that may be near their limit, from when, and how long.
    strained: BTreeMap<String, (Instant, Duration)>,
    /// The roots that gave up and were not started again, with the reason.
    given_up: BTreeMap<String, (ActorId, String)>,
}

/// A descent through trees.
struct Walk<'a> {
    focus: &'a str,
    children_max: usize,
    deadline: Instant,
    data: Data,
}

/// Returns the rest of `path` below `parent`.
pub(crate) fn below<'a>(path: &'a str, parent: &str) -> Option<&'a str> {
    path.strip_prefix(parent)?.strip_prefix('/')
}

fn strategy(supervisor: &SupervisorSnapshot) -> &'static str {
    match supervisor.strategy {
        _ if supervisor.dynamic => "dynamic",
        Strategy::OneForOne => "one-for-one",
        Strategy::OneForAll => "one-for-all",
        Strategy::RestForOne => "rest-for-one",
    }
}

fn is_running(tree: &SupervisorRef) -> bool {
    tree.cell().get_status() < ActorStatus::Stopping
}

impl Walk<'_> {
    fn concerns(&self, path: &str) -> bool {
        path.starts_with(self.focus) || below(self.focus, path).is_some()
    }

    fn push(&mut self, row: Child) {
        match self.data.tree.len() < ROWS_MAX {
            true => self.data.tree.push(row),
            false => self.data.left_out += 1,
        }
    }

    fn descend<'a>(
        &'a mut self,
        supervisor: &'a SupervisorRef,
        mut row: Child,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if self.data.tree.len() >= ROWS_MAX || row.depth >= DEPTH_MAX {
                return self.push(row);
            }
            let asked = supervisor
                .outline(self.children_max, below(self.focus, &row.path).unwrap_or_default());
            let Ok(Ok(Some(outline))) =
                timeout_at(self.deadline, timeout(WALK_WITHIN / 2, asked)).await
            else {
                return self.push(Child { state: "no answer".to_owned(), ..row });
            };
            let seen = &outline.supervisor;
            (row.kind, row.for_ms) = (strategy(seen).to_owned(), millis(seen.up_for));
            row.restarts_used = Some(outline.restarts_used.into());
            row.restarts_max = Some(seen.intensity.restarts.into());
            row.period_ms = Some(millis(seen.intensity.period));
            let blank = Child {
                node: row.node.clone(),
                path: row.path.clone(),
                depth: row.depth + 1,
                ..Child::default()
            };
            self.push(row);
            for (child, backoff) in seen.children.iter().zip(&outline.backoffs) {
                let name = clean(&child.name);
                let row = Child {
                    path: format!("{}/{name}", blank.path),
                    name,
                    kind: if child.kind == ChildKind::Actor { "actor" } else { "supervisor" }
                        .to_owned(),
                    state: child.state.to_string(),
                    for_ms: millis(child.state_for),
                    restart: format!("{:?}", child.restart).to_lowercase(),
                    backoff_first_ms: millis(backoff.ceiling(1)),
                    backoff_max_ms: millis(backoff.ceiling(u32::MAX)),
                    restarts: child.restarts,
                    waiting: child.mailbox.map(|waiting| waiting as u64),
                    last_failure: child.last_failure.as_deref().map(clean),
                    ..blank.clone()
                };
                match outline.below.iter().find(|it| *it.name() == *child.name) {
                    Some(nested) if self.concerns(&row.path) => self.descend(nested, row).await,
                    _ => self.push(row),
                }
            }
            if outline.others > 0 {
                let state = match outline.others_not_running {
                    0 => "running".to_owned(),
                    some => format!("{} not running", number(some)),
                };
                let (name, kind) =
                    (format!("{} more", number(outline.others)), "others".to_owned());
                self.data.left_out += outline.others;
                self.push(Child { name, kind, state, restarts: outline.others_restarts, ..blank });
            }
        })
    }
}

impl Observer {
    /// Returns the supervisors on and below the requested path, with their children.
    pub(crate) async fn trees(&self, request: &Request) -> Data {
        let children_max = if request.all { ROWS_MAX } else { CHILDREN_MAX };
        let mut walk = Walk {
            focus: &request.name,
            children_max,
            deadline: Instant::now() + WALK_WITHIN,
            data: Data::default(),
        };
        let (trees, all) = self.system.trees(TREES_MAX);
        walk.data.left_out = (all - trees.len()) as u64;
        for tree in trees.iter().filter(|tree| is_running(tree)) {
            let name = clean(tree.name());
            if walk.concerns(&name) {
                let (node, state, kind) =
                    (self.me.clone(), "running".to_owned(), "supervisor".to_owned());
                walk.descend(
                    tree,
                    Child { node, path: name.clone(), name, state, kind, ..Child::default() },
                )
                .await;
            }
        }
        let recent = self.state.lock().failures.recent.clone();
        for row in walk.data.tree.iter_mut().filter(|row| row.last_failure.is_some()) {
            row.recent_failures =
                recent.iter().filter(|(_, path, _)| *path == row.path).count() as u64;
        }
        walk.data
    }

    /// Turns the new failures of all trees into events.
    pub(crate) fn take_failures(&self) {
        for tree in self.system.trees(TREES_MAX).0 {
            let (count, incidents) = tree.take_incidents();
            let state = &mut *self.state.lock();
            let Failures { total, recent, strained, given_up } = &mut state.failures;
            *total += count;
            // A tree of the same name replaces one that gave up.
            given_up.retain(|name, (id, _)| {
                *id == tree.cell().get_id() || !is_running(&tree) || *name != clean(tree.name())
            });
            for incident in incidents {
                let (supervisor, text) = (clean(&incident.supervisor), clean(&incident.text));
                let at = self.now().minus(millis(incident.at.elapsed()));
                let Some(child) = incident.child else {
                    state.events.push(
                        at,
                        ("tree", Severity::Critical),
                        [&supervisor, "gave up", &text],
                    );
                    if *incident.supervisor == *tree.name() && given_up.len() < rules::PER_RULE_MAX
                    {
                        given_up.insert(supervisor, (tree.cell().get_id(), text));
                    }
                    continue;
                };
                let path = format!("{supervisor}/{}", clean(&child));
                let (what, reason) = text.split_once(": ").unwrap_or((&text, ""));
                state.events.push(at, ("tree", Severity::Warning), [&path, what, reason]);
                recent.push_front((incident.at, path, text));
                recent.truncate(FAILURES_MAX);
                if rules::is_near_limit(
                    u64::from(incident.restarts_used) + 1,
                    incident.intensity.restarts.into(),
                ) && (strained.len() < rules::PER_RULE_MAX || strained.contains_key(&supervisor))
                {
                    strained.insert(supervisor, (incident.at, incident.intensity.period));
                }
            }
        }
    }

    /// Applies the rules on trees. It asks only supervisors that have had failures.
    pub(crate) async fn sample_trees(&self) -> Vec<Finding> {
        self.take_failures();
        let mut findings = Vec::new();
        let strained: Vec<_> = {
            let Failures { recent, strained, given_up, .. } = &mut self.state.lock().failures;
            recent.retain(|(at, ..)| at.elapsed() < MINUTE);
            strained.retain(|_, (at, period)| at.elapsed() <= *period);
            let mut repeats = BTreeMap::new();
            for (at, path, text) in &*recent {
                let (_, latest, times) = repeats.entry(path).or_insert((at, text, 0));
                *times += u64::from(*latest == text);
            }
            let current = repeats.into_iter().filter(|(_, (at, ..))| at.elapsed() < REPEATS_FOR);
            findings.extend(
                current
                    .filter_map(|(path, (_, text, times))| {
                        rules::same_failure(&self.me, path, (text, times))
                    })
                    .take(rules::COUNTED_MAX),
            );
            findings.extend(
                given_up.iter().map(|(tree, (_, why))| rules::gave_up(&self.me, tree, why)),
            );
            strained.keys().cloned().collect()
        };
        for path in strained {
            findings.extend(rules::restarts(
                &self.trees(&Request::get("tree").named(&path)).await.tree,
                &path,
            ));
        }
        findings
    }
}
