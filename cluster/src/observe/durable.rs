//! Durable actors: the readings of this node, and the requests for dead letters.

mod keys;
mod remedy;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join, join_all};
use umbel_actors::__private::inspect::durable::{DurableView, Lag, Letter, Page, Reading};

pub(crate) use self::remedy::{KEY_CHANGES, Remedy};
use crate::observe::collect::sort;
use crate::observe::observed::Peering;
use crate::observe::observer::Observer;
use crate::observe::options::Permission;
use crate::observe::rules;
use crate::observe::schema::{
    Data, DeadPage, DurableKind, DurableNode, Finding, Projection, Request, StoredLetter, Time,
};
use crate::observe::text::{clean, clean_within};

/// Maximum size of the message and of the error of a dead letter, without the mark for a cut.
const LETTER_TEXT_BYTES_MAX: usize = 1024;

/// Time in which a peer lists dead letters. It waits for its database for 10 s.
const LIST_WITHIN: Duration = Duration::from_secs(11);

/// A view, and the name of a kind in its database.
type Found = (Arc<dyn DurableView>, String);

/// Makes one row of the rows of all nodes on a kind. Kinds that need attention come first.
pub(crate) fn merge(kinds: &mut Vec<DurableKind>) {
    sort(kinds, |it| ([0; 3], &it.name));
    kinds.dedup_by(|next, sum| {
        if next.name == sum.name {
            sum.absorb(next);
        }
        next.name == sum.name
    });
    let is_calm = |it: &DurableKind| it.dead == 0 && !it.is_late() && it.stalled().next().is_none();
    sort(kinds, |it| ([u64::from(!is_calm(it)), 0, 0], &it.name));
}

/// Returns the best node for a request: one that allows it, and among those one that reaches its database.
fn choose<'a>(kind: &'a DurableKind, allows: &dyn Fn(&str) -> bool) -> Option<&'a str> {
    let best = kind.nodes.iter().min_by_key(|it| (!allows(&it.node), it.outage_ms.is_some()));
    best.map(|it| it.node.as_str())
}

fn rows(reading: &Reading, me: &str) -> impl Iterator<Item = DurableKind> {
    reading.kinds.iter().map(move |it| DurableKind {
        name: clean(&it.name),
        dead: it.dead,
        late_ms: it.late_ms,
        surveyed_ms_ago: reading.surveyed_ms_ago,
        turn_within_ms: it.turn_within_ms,
        nodes: vec![DurableNode {
            node: me.to_owned(),
            runs: it.runs,
            shards: it.shards,
            contested: it.contested,
            lost_commits: it.lost_commits,
            failing: it.failing,
            failure: it.failure.as_deref().map(clean),
            outage_ms: reading.outage.as_ref().map(|_| reading.outage_ms),
        }],
        paused: it.paused.iter().map(|it| keys::shown_key(it)).collect(),
        projections: it.projections.iter().map(projection).collect(),
    })
}

fn projection(lag: &Lag) -> Projection {
    let error = lag.error.as_deref().map(clean);
    Projection { name: clean(&lag.name), behind: lag.behind, late_ms: lag.late_ms, error }
}

fn shown(letter: &Letter, has_message: bool, bytes_max: usize) -> StoredLetter {
    StoredLetter {
        id: letter.id.to_string(),
        key: clean_within(&letter.key, LETTER_TEXT_BYTES_MAX / 2),
        reminder: letter.reminder.as_deref().map(clean),
        sent: Time(letter.sent),
        due: letter.due.map(Time),
        attempts: letter.attempts,
        crashes: letter.crashes,
        error: clean_within(&letter.error, bytes_max),
        message: has_message.then(|| clean_within(&letter.message, bytes_max)),
        message_bytes: letter.message.len() as u64,
    }
}

impl Observer {
    fn durable_readings(&self) -> impl Iterator<Item = (Arc<dyn DurableView>, Reading)> + use<> {
        self.system.views().into_iter().filter_map(|(_, view)| view.durable()).map(|view| {
            let reading = view.read();
            (view, reading)
        })
    }

    /// Returns the view that knows a kind, and the kind's name in the database.
    fn durable_view(&self, shown: &str) -> Result<Found, String> {
        let found = self.durable_readings().filter_map(|(view, reading)| {
            Some((view, reading.kinds.into_iter().find(|it| clean(&it.name) == shown)?))
        });
        // A second database may have rows of a kind that does not run on it.
        let found = found.min_by_key(|(_, kind)| !kind.runs).map(|(view, kind)| (view, kind.name));
        found.ok_or_else(|| unknown(&self.me, shown))
    }

    /// Returns the same, also for a kind that only a database knows. The future must run on the application's runtime.
    fn find_view(&self, shown: &str) -> BoxFuture<'static, Result<Found, String>> {
        let listed = self.durable_view(shown);
        let views = Vec::from_iter(self.durable_readings().map(|(view, _)| view));
        let kind = shown.to_owned();
        Box::pin(async move {
            if listed.is_err() {
                for view in views {
                    if view.stores(&kind).await? {
                        return Ok((view, kind));
                    }
                }
            }
            listed
        })
    }

    pub(crate) fn sample_durable(&self) -> Vec<Finding> {
        let (me, mut findings) = (self.me.as_str(), Vec::new());
        for (_, reading) in self.durable_readings() {
            let cause = reading.outage.as_deref().map(clean);
            findings.extend(cause.map(|it| rules::durable::outage(me, &it, reading.outage_ms)));
            let of_kinds = rows(&reading, me).flat_map(|kind| rules::durable::of_node(&kind));
            findings.extend(of_kinds.take(rules::COUNTED_MAX));
        }
        findings
    }

    /// Returns this node's rows of the kinds whose names begin with `name`, or that have such a projection.
    pub(crate) fn durable(&self, name: &str) -> Data {
        let mut data = Data::default();
        for (_, reading) in self.durable_readings() {
            data.durable.extend(rows(&reading, &self.me).filter(|kind| {
                kind.name.starts_with(name) || kind.projections.iter().any(|it| it.name == name)
            }));
        }
        data
    }

    /// Returns the node that should carry out a request for the dead letters of a kind.
    pub(crate) async fn find_durable(
        &self,
        request: &Request,
        peering: &Peering,
        permission: Permission,
    ) -> Result<String, String> {
        let Request { name, node, .. } = request;
        let (rows, status) = (Request::get("durable").named(name).on(node), Request::get("status"));
        let ((mut found, missing), (all, _)) =
            join(self.gather(&rows, peering), self.gather(&status, peering)).await;
        if !node.is_empty() && missing.is_empty() && all.members.iter().all(|it| it.node != *node) {
            return Err(format!(
                "{} has no node {node:?}; `umbel members` lists them",
                self.cluster
            ));
        }
        let allows = |node: &str| {
            let member = all.members.iter().find(|it| it.node == node);
            member.is_some_and(|it| it.allows.iter().any(|it| it == permission.name()))
        };
        let mut kind = found.durable.iter_mut().find(|it| it.name == *name);
        if let Some(kind) = kind.as_mut().filter(|_| keys::is_about_keys(request)) {
            sort(&mut kind.nodes, |it| ([u64::from(it.runs), 0, 0], &it.node));
        }
        let mut chosen = kind.and_then(|kind| choose(kind, &allows)).map(str::to_owned);
        if chosen.is_none() && missing.is_empty() && keys::is_about_keys(request) {
            // No node lists a kind that has only states. The nodes that can read its keys have its database.
            let probe = Request::get("keys").named(name);
            let mut nodes = Vec::from_iter(all.members.iter().map(|it| it.node.as_str()));
            nodes.retain(|it| node.is_empty() || *it == node.as_str());
            let mut asked = Vec::new();
            for &node in &nodes {
                asked.push(self.ask_node((node, peering), &probe, LIST_WITHIN));
            }
            let answers = join_all(asked).await;
            let able = nodes.iter().zip(&answers).filter(|(_, it)| it.keys.is_some());
            chosen = able.map(|(node, _)| *node).min_by_key(|it| !allows(it)).map(str::to_owned);
        }
        match (chosen, missing.first()) {
            (Some(node), _) => Ok(node),
            (None, Some(absent)) => Err(format!(
                "no node that answers knows durable actors {name:?}, and {} does not answer ({}); see `umbel durable`",
                absent.node, absent.why
            )),
            (None, None) => Err(unknown(if node.is_empty() { &self.cluster } else { node }, name)),
        }
    }

    /// Has one node read dead letters, keys or an actor.
    pub(crate) async fn read_store(&self, request: &Request, peering: &Peering) -> Data {
        let wanted =
            if request.get == "inspect" { Permission::States } else { Permission::Messages };
        let node = match self.find_durable(request, peering, wanted).await {
            Ok(node) => node,
            Err(why) => return Data::refusal(why),
        };
        let mut data = self.ask_node((&node, peering), request, LIST_WITHIN).await;
        let aim = match request.get.as_str() {
            "keys" => "list the keys",
            "inspect" => "read the actor",
            _ => "list the dead letters",
        };
        data.refused = data.refused.map(|why| format!("{node} cannot {aim}: {why}"));
        data
    }

    /// Reads a page of dead letters. This node decides whether their messages leave it.
    pub(crate) async fn dead_here(&self, request: &Request) -> Data {
        let has_messages = self.options.allowed.contains(&Permission::Messages);
        let list = async {
            let (view, kind) = self.durable_view(&request.name)?;
            let page = request.page.clone();
            self.on_application(Box::pin(async move { view.dead(&kind, &page).await })).await
        };
        match list.await {
            Ok(Page { letters, next_page }) => {
                let letters = letters
                    .iter()
                    .map(|it| shown(it, has_messages, LETTER_TEXT_BYTES_MAX))
                    .collect();
                let page = DeadPage { node: self.me.clone(), letters, next_page };
                Data { dead: Some(page), ..Data::default() }
            }
            Err(why) => Data::refusal(clean_within(&why, LETTER_TEXT_BYTES_MAX)),
        }
    }
}

fn unknown(place: &str, kind: &str) -> String {
    format!("{place} knows no durable actors {kind:?}; `umbel durable` lists the kinds")
}
