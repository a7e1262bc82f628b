//! Changes by operators. The node that would be changed decides whether they are allowed.

use std::sync::Arc;
use std::time::Duration;

use futures_util::TryFutureExt;
use futures_util::future::BoxFuture;
use umbel_actors::supervision::ChildError;

use crate::observe::approvals::is_decision;
use crate::observe::durable::{KEY_CHANGES, Remedy};
use crate::observe::observed::Peering;
use crate::observe::observer::Observer;
use crate::observe::options::Permission;
use crate::observe::ownership::Steering;
use crate::observe::schema::{Data, Request, Severity};
use crate::observe::text::{clean, list};
use crate::observe::trees::{TREES_MAX, below};

/// Time for which the caller waits. A change that takes longer goes on.
const CHANGE_WITHIN: Duration = Duration::from_secs(30);

/// Time between the decision to leave and its start, in which the answer is written.
const LEAVE_AFTER: Duration = Duration::from_millis(100);

/// The demo, which tells a story and controls the processes that it has started.
pub trait Director: Send + Sync {
    /// Returns a headline and its explanation.
    fn story(&self) -> [String; 2];
    /// Carries out `kill`, `pause` or `spare`.
    fn change(&self, change: &str, node: &str) -> Result<String, String>;
}

impl Observer {
    /// Lets the demo add its story and its changes.
    #[doc(hidden)]
    pub fn set_director(&self, director: Arc<dyn Director>) {
        let _ = self.director.set(director);
    }

    /// Finds the node of a change, and has it made there.
    pub(crate) async fn change(&self, request: &Request) -> Data {
        let Request { change, name, .. } = request;
        if request.confirm != *name {
            return Data::refusal(format!(
                "nothing was changed: confirm with the full name, {name:?}"
            ));
        }
        let Some(peering) = self.node.peering().await else {
            return Data::refusal("the node is stopping");
        };
        let node = match (change.as_str(), self.director.get()) {
            ("kill" | "pause" | "spare", Some(director)) => {
                return outcome(director.change(change, name));
            }
            ("leave", _) => name.clone(),
            ("restart" | "reload", _) if !request.node.is_empty() => request.node.clone(),
            ("restart" | "reload", _) => {
                let kind = if change == "restart" { "tree" } else { "modules" };
                let (found, missing) = self.gather(&Request::get(kind).named(name), &peering).await;
                let children =
                    found.tree.iter().filter(|it| it.path == *name).map(|it| it.node.as_str());
                let mut nodes: Vec<_> = children
                    .chain(
                        found
                            .items
                            .iter()
                            .filter(|it| it.name == *name)
                            .map(|it| it.holder.as_str()),
                    )
                    .collect();
                nodes.dedup();
                match (&nodes[..], missing.first()) {
                    (_, Some(absent)) => {
                        return Data::refusal(format!(
                            "{} did not say whether it has {name:?}; choose a node with --node",
                            absent.node
                        ));
                    }
                    ([only], _) => (*only).to_owned(),
                    ([], _) => {
                        return Data::refusal(format!(
                            "no node has {name:?}; `umbel {kind}` shows the names"
                        ));
                    }
                    _ => {
                        return Data::refusal(format!(
                            "{name:?} is on {}; choose one with --node",
                            list(&nodes)
                        ));
                    }
                }
            }
            _ if Steering::of(request).is_some() => match self.find_leader(&peering).await {
                Ok(leader) => leader,
                Err(why) => return Data::refusal(why),
            },
            (change, _)
                if ["retry", "discard"].contains(&change) || KEY_CHANGES.contains(&change) =>
            {
                match self.find_durable(request, &peering, Remedy::permission(change)).await {
                    Ok(node) => node,
                    Err(why) => return Data::refusal(format!("nothing was changed: {why}")),
                }
            }
            _ if is_decision(request) => match self.find_approval(request, &peering).await {
                Ok(node) => node,
                Err(why) => return Data::refusal(format!("nothing was decided: {why}")),
            },
            _ => {
                return Data::refusal(
                    "`change` must be leave, restart, reload, retry, discard, pause_mail, resume_mail, cancel_mail, purge, grant or refuse, or a change of the voters or of balancing",
                );
            }
        };
        let within = CHANGE_WITHIN + Duration::from_secs(1);
        let answer = self.ask_node((&node, &peering), request, within).await;
        if change == "leave" && answer.refused.is_none() {
            // The event is recorded here, because a node that leaves takes its events with it.
            self.record_change(request);
        }
        answer
    }

    /// Returns the answer of one node, which may be this one.
    pub(crate) async fn ask_node(
        &self,
        (node, peering): (&str, &Peering),
        request: &Request,
        within: Duration,
    ) -> Data {
        match peering.links.iter().find(|link| link.peer.name.as_str() == node) {
            _ if node == self.me => Box::pin(self.local(request)).await,
            Some(link) => self.ask_peer(&link.peer, request, within).await,
            None => Data::refusal(format!(
                "{} is not linked with a node {node:?}; see `umbel members`",
                self.me
            )),
        }
    }

    fn record_change(&self, request: &Request) {
        let Request { change, name, operator, .. } = request;
        let verb = Steering::of(request).map(|it| it.verb());
        let verb = verb.or(is_decision(request).then(|| format!("{change} its call")));
        let change = verb.or(Remedy::of(request).map(|it| it.verb())).unwrap_or(change.clone());
        self.record(
            ("operator", Severity::Normal),
            [name, &format!("was asked to {change} by {operator}"), ""],
        );
    }

    pub(crate) async fn change_here(&self, request: &Request) -> Data {
        let (me, Request { change, name, .. }) = (&self.me, request);
        let (steering, remedy) = (Steering::of(request), Remedy::of(request));
        let needed = match (&steering, &remedy) {
            (Some(steering), _) => steering.permission().name(),
            (_, Some(_)) => Remedy::permission(change).name(),
            _ if is_decision(request) => Permission::Approvals.name(),
            _ => change,
        };
        if !self.options.allowed.iter().any(|allowed| allowed.name() == needed) {
            return Data::refusal(format!(
                "{me} does not allow {needed:?}; add it to `observe.allow` in that node's configuration, or call `Observe::allow`"
            ));
        }
        tracing::warn!(target: "umbel", change, name = clean(name), letter = remedy.as_ref().map(|_| &request.letter), key = remedy.as_ref().map(|_| clean(&request.key)), operator = clean(&request.operator), "change by an operator");
        if change == "leave" {
            if std::mem::replace(&mut self.state.lock().is_asked_to_leave, true) {
                return Data::refusal(format!(
                    "{me} is already leaving; follow it with `umbel watch`"
                ));
            }
            self.node.leave(LEAVE_AFTER);
            return outcome(Ok(format!("{me} is leaving the cluster.")));
        }
        self.record_change(request);
        let done = |verb| {
            let summary = format!("{} on {me} was {verb}.", clean(name));
            |()| summary
        };
        let work: BoxFuture<'static, _> = match (steering, remedy, change.as_str()) {
            (Some(steering), ..) => self.steer(steering),
            (_, Some(remedy), _) => self.remedy(name, remedy),
            _ if is_decision(request) => self.decide(request),
            (.., "restart") => Box::pin(
                restart(self.system.trees(TREES_MAX).0, name.clone()).map_ok(done("restarted")),
            ),
            (.., "reload") => {
                match self.system.views().into_iter().find_map(|(_, view)| view.reload(name)) {
                    Some(reloading) => Box::pin(reloading.map_ok(done("reloaded"))),
                    None => {
                        return Data::refusal(format!(
                            "{me} has no module {name:?}; see `umbel modules`"
                        ));
                    }
                }
            }
            _ => return Data::refusal(format!("{change:?} is a permission, not a change")),
        };
        // A task of its own, so that a child is never left stopped because the operator went away.
        let (finished, result) = tokio::sync::oneshot::channel();
        self.node.application().spawn(
            Box::pin(async move { drop(finished.send(work.await)) }) as BoxFuture<'static, ()>
        );
        outcome(match tokio::time::timeout(CHANGE_WITHIN, result).await {
            Ok(Ok(result)) => result,
            _ => Err("the change has not finished; follow it with `umbel watch`".to_owned()),
        })
    }
}

fn outcome(result: Result<String, String>) -> Data {
    result.map_or_else(
        |why| Data::refusal(crate::observe::text::clean_within(&why, 1024)),
        |summary| Data { summary, ..Data::default() },
    )
}

/// Stops and starts the child at `path`. Names can contain `/`, so several supervisors may match.
async fn restart(trees: Vec<umbel_actors::SupervisorRef>, path: String) -> Result<(), String> {
    let mut open: Vec<_> = trees.into_iter().map(|tree| (tree, path.as_str())).collect();
    while let Some((supervisor, rest)) = open.pop() {
        let Some(rest) = below(rest, supervisor.name()) else { continue };
        let Some(outline) = supervisor.outline(8, rest).await else { continue };
        if outline.supervisor.children.iter().any(|child| *child.name == *rest) {
            let restarted = supervisor.stop_and_start_child(rest).await;
            return restarted.map(drop).map_err(|why| match why {
                ChildError::NotStarted { .. } => {
                    format!("its supervisor tries again, because {}", why.reason())
                }
                _ => why.to_string(),
            });
        }
        for nested in outline.below {
            open.push((nested, rest));
        }
    }
    Err(format!("{path:?} is no child of a supervisor; write TREE/CHILD as `umbel tree` shows it"))
}
