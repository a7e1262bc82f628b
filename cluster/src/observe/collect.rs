//! The answer for the whole cluster, merged from the parts of all nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join};
use futures_util::stream::{FuturesUnordered, StreamExt};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep_until};

use crate::observe::history::FINE_MAX;
use crate::observe::observed::Peering;
use crate::observe::observer::Observer;
use crate::observe::schema::{Answer, Data, Missing, Request, SMALL_CLUSTER, Time};
use crate::observe::text::{clean, clean_within, count, millis, span};
use crate::observe::{actors, durable, members, ownership, rules};

/// Time for which answers are reused. It is a little less than the interval of a viewer.
const ROUND: Duration = Duration::from_millis(950);

/// Number of different requests in one round. Further ones wait for the next.
const REQUESTS_MAX: usize = 32;

const ANSWER_WITHIN: Duration = Duration::from_secs(1);

type Collected = (Data, Vec<Missing>);
type Line = Arc<OnceCell<Arc<str>>>;

/// The answers of one second, which all viewers share.
pub(crate) struct Round {
    began: Instant,
    at: Time,
    overview: OnceCell<Collected>,
    lines: Mutex<BTreeMap<Vec<u8>, Line>>,
}

/// Sorts rows by a rank, the highest first, and then by a name.
pub(crate) fn sort<T>(rows: &mut Vec<T>, key: impl Fn(&T) -> ([u64; 3], &str)) {
    // Sorting the keys needs one copy of the algorithm for all tables.
    let mut keys: Vec<_> = rows
        .iter()
        .map(key)
        .zip(0..)
        .map(|((rank, name), at)| (rank.map(|it| !it), name, at))
        .collect();
    keys.sort_unstable();
    let order: Vec<usize> = keys.iter().map(|(.., at)| *at).collect();
    let mut unsorted: Vec<_> = rows.drain(..).map(Some).collect();
    for at in order {
        rows.extend(unsorted[at].take());
    }
}

/// Orders the tables, rows that need attention first, and cuts them.
pub(crate) fn arrange(data: &mut Data, request: &Request) {
    let first_if = |condition: bool| [u64::from(condition), 0, 0];
    sort(&mut data.actors, |it| {
        (actors::rank(&request.by, [it.waiting, it.senders_waiting, it.rate, it.busy_ms]), &it.name)
    });
    sort(&mut data.kinds, |it| ([0; 3], &it.kind));
    data.kinds.dedup_by(|next, sum| {
        if next.kind == sum.kind {
            sum.actors = sum.actors.saturating_add(next.actors);
            sum.rate = sum.rate.saturating_add(next.rate);
            sum.waiting = sum.waiting.saturating_add(next.waiting);
            if next.rates.len() > sum.rates.len() {
                std::mem::swap(&mut next.rates, &mut sum.rates);
            }
            for (sum, rate) in sum.rates.iter_mut().rev().zip(next.rates.iter().rev()) {
                *sum = sum.saturating_add(*rate);
            }
        }
        next.kind == sum.kind
    });
    sort(&mut data.kinds, |it| ([it.actors, 0, 0], &it.kind));
    sort(&mut data.registry, |it| (first_if(it.health != "healthy"), &it.name));
    sort(&mut data.topics, |it| (first_if(it.lost > 0), &it.topic));
    sort(&mut data.letters, |it| ([it.last.0, 0, 0], &it.to));
    sort(&mut data.items, |it| (first_if(it.state != "running"), &it.name));
    data.items.dedup_by(|one, other| one.name == other.name && one.holder == other.holder);
    ownership::merge_voters(&mut data.voters);
    sort(&mut data.entities, |it| ([0; 3], &it.name));
    durable::merge(&mut data.durable);
    sort(&mut data.approvals, |it| ([0; 3], &it.id));
    sort(&mut data.events, |it| ([it.at.0, it.number, 0], ""));
    sort(&mut data.history, |it| {
        ([if request.at.is_none() { it.at.0 } else { 0 }, 0, 0], &it.node)
    });
    if request.get != "status" {
        sort(&mut data.links, |it| (first_if(it.state != "up"), &it.from));
    }
    data.limit(request.rows_max());
}

impl Observer {
    /// Answers a request in JSON as the socket does, with one line of JSON. Answers are reused for a
    /// second.
    pub fn ask<'a>(&'a self, request: &'a str) -> BoxFuture<'a, Arc<str>> {
        Box::pin(self.metered(Box::pin(self.answer(request.as_bytes(), "the program"))))
    }

    pub(crate) async fn answer(&self, line: &[u8], operator: &str) -> Arc<str> {
        let request = match Request::parse(line) {
            Ok(request) => request,
            Err(why) => return self.error_line(&why),
        };
        if !request.change.is_empty() {
            let request = Request {
                get: "change".to_owned(),
                operator: format!("{operator} on {}", self.me),
                ..request
            };
            let outcome = self.change(&request).await;
            self.round.lock().take();
            return self.line(&request, self.now(), (outcome, Vec::new()));
        }
        if request.get == "node" {
            return self.line(&request, self.now(), Collected::default());
        }
        loop {
            let round = self.round();
            let shared = {
                let mut lines = round.lines.lock();
                (lines.len() < REQUESTS_MAX || lines.contains_key(line))
                    .then(|| lines.entry(line.to_vec()).or_default().clone())
            };
            let Some(shared) = shared else {
                sleep_until(round.began + ROUND).await;
                continue;
            };
            let collect =
                async || self.line(&request, round.at, self.collect(&request, &round).await);
            return shared.get_or_init(|| Box::pin(collect())).await.clone();
        }
    }

    /// Frees the answers of a round that has ended.
    pub(crate) fn forget_answers(&self) {
        self.round.lock().take_if(|round| round.began.elapsed() >= ROUND);
    }

    fn round(&self) -> Arc<Round> {
        self.forget_answers();
        let new = || {
            Arc::new(Round {
                began: Instant::now(),
                at: self.now(),
                overview: OnceCell::new(),
                lines: Mutex::default(),
            })
        };
        self.round.lock().get_or_insert_with(new).clone()
    }

    pub(crate) fn error_line(&self, why: &str) -> Arc<str> {
        self.line(&Request::get("error"), self.now(), (Data::refusal(why), Vec::new()))
    }

    fn line(&self, request: &Request, at: Time, (mut data, missing): Collected) -> Arc<str> {
        let (kind, cluster, seen_by) = (request.get.clone(), self.cluster.clone(), self.me.clone());
        let error = data.refused.take().map(|why| clean_within(&why, 1024));
        Answer { kind, cluster, seen_by, at, error, data, missing, ..Answer::default() }
            .into_line(request)
            .into()
    }

    /// Asks this node and all linked ones, or only the node of the request.
    pub(crate) async fn gather(&self, request: &Request, peering: &Peering) -> Collected {
        let is_wanted = |node: &str| request.node.is_empty() || request.node == node;
        let mut theirs = request.clone();
        if request.node.is_empty() {
            // Each node sees the same members come and go, so one account of that is enough.
            let is_asked = |kind: &String| request.kinds.is_empty() || request.kinds.contains(kind);
            theirs.kinds = Request::EVENT_KINDS
                .map(str::to_owned)
                .into_iter()
                .filter(|it| it != "member" && is_asked(it))
                .collect();
        }
        let has_question = !theirs.kinds.is_empty() || !request.node.is_empty();
        let (theirs, asked) = (&theirs, FuturesUnordered::<BoxFuture<'_, (&str, Data)>>::new());
        for link in
            peering.links.iter().filter(|link| has_question && is_wanted(link.peer.name.as_str()))
        {
            asked.push(Box::pin(async move {
                let part = match link.heard_at.elapsed() {
                    silence if silence >= self.quiet_after => {
                        Data::refusal(format!("silent for {}", span(millis(silence))))
                    }
                    _ => self.ask_peer(&link.peer, theirs, ANSWER_WITHIN).await,
                };
                (link.peer.name.as_str(), part)
            }));
        }
        if is_wanted(&self.me) {
            asked.push(Box::pin(async { (self.me.as_str(), self.local(request).await) }));
        }
        let (mut parts, (mut data, mut missing)) =
            (asked.collect::<Vec<_>>().await, Collected::default());
        sort(&mut parts, |(node, _)| ([0; 3], node));
        for (node, part) in parts {
            match part.refused {
                Some(why) => missing.push(Missing {
                    node: node.to_owned(),
                    why: clean(&why),
                    has_timed_out: part.has_timed_out,
                }),
                None => data.merge(part),
            }
        }
        for member in &peering.view.members {
            let name = &member.member.node.name;
            let is_expected = request.node == name.as_str()
                || (request.node.is_empty() && !member.state.is_over());
            if is_expected && peering.links.iter().all(|link| link.peer.name != *name) {
                missing.push(Missing {
                    node: name.to_string(),
                    why: format!("not linked with {}", self.me),
                    has_timed_out: false,
                });
            }
        }
        arrange(&mut data, request);
        (data, missing)
    }

    /// Collects the summaries of all nodes, and applies the rules on the cluster.
    async fn overview_of_all(&self, peering: &Peering) -> Collected {
        let (mut data, missing) = self.gather(&Request::get("status"), peering).await;
        data.rates = self.cluster_rates(&data);
        rules::merge(&mut data.attention);
        rules::ownership::merge(&mut data.attention);
        rules::durable::merge(&mut data);
        data.durable.clear();
        data.attention.extend(rules::cluster(&data, &missing, self.now(), self.quiet_after));
        sort(&mut data.attention, |it| {
            (
                [!(it.severity as u64), u64::from(it.view == "cluster"), it.since.0 / 10_000],
                &it.subject,
            )
        });
        members::complete(&mut data, &missing, (peering, self.now()));
        data.summary = members::summary(&data);
        data.actors.truncate(8);
        data.events.truncate(14);
        if data.members.len() > SMALL_CLUSTER {
            data.links.clear();
        }
        (data, missing)
    }

    /// Returns the sum of all rates. The past is kept, so it still includes nodes that have ended.
    fn cluster_rates(&self, data: &Data) -> Vec<u64> {
        let mut sums = Vec::new();
        for member in &data.members {
            sums.resize(sums.len().max(member.rates.len()).min(FINE_MAX), 0_u64);
            sums.iter_mut()
                .zip(member.rates.iter().rev())
                .for_each(|(sum, rate)| *sum = sum.saturating_add(*rate));
        }
        let (now, rates) =
            (self.uptime_ms() / 1000 + FINE_MAX as u64, &mut self.state.lock().cluster_rates);
        rates.retain(|second, _| now - second < FINE_MAX as u64);
        for (sum, second) in sums.into_iter().zip((0..=now).rev()) {
            rates.entry(second).or_insert(sum);
        }
        let mut known: Vec<_> =
            (0..=now).rev().map_while(|second| rates.get(&second).copied()).collect();
        known.reverse();
        known
    }

    async fn collect(&self, request: &Request, round: &Round) -> Collected {
        let refuse = |why: String| (Data::refusal(why), Vec::new());
        let Some(peering) = self.node.peering().await else {
            return refuse("the node is stopping".to_owned());
        };
        let kind = request.get.as_str();
        let rows = async {
            match kind {
                "status" | "cluster" | "members" => None,
                "dead" | "keys" | "inspect" => {
                    Some((Box::pin(self.read_store(request, &peering)).await, Vec::new()))
                }
                _ => Some(self.gather(request, &peering).await),
            }
        };
        let ((all, absent), rows) =
            join(round.overview.get_or_init(|| self.overview_of_all(&peering)), rows).await;
        let node = &request.node;
        if !node.is_empty() && all.members.iter().all(|member| member.node != *node) {
            return refuse(format!(
                "{} has no node {node:?}; `umbel members` lists them",
                self.cluster
            ));
        }
        let (mut data, missing) = rows.unwrap_or_else(|| (Data::default(), absent.clone()));
        if kind == "cluster" {
            return (Data { left_out: 0, ..all.clone() }, missing);
        }
        (data.summary, data.attention) = (all.summary.clone(), all.attention.clone());
        // The summary counts all findings, so the status lists all.
        data.attention
            .retain(|finding| node.is_empty() || kind == "status" || finding.nodes.contains(node));
        if request.whole || ["members", "why"].contains(&kind) {
            data.members.clone_from(&all.members);
            data.members
                .retain(|member| kind != "members" || node.is_empty() || member.node == *node);
            data.members
                .iter_mut()
                .for_each(|member| (member.rates, member.traffic) = Default::default());
        }
        if kind == "history" {
            data.rates.clone_from(&all.rates);
        }
        if kind == "why" && !request.name.is_empty() {
            // The findings quote the links of the overview, so the table must have the same figures.
            for link in &mut data.links {
                if let Some(quoted) =
                    all.links.iter().find(|it| it.from == link.from && it.to == link.to)
                {
                    link.silences_ms = std::mem::replace(link, quoted.clone()).silences_ms;
                }
            }
            explain(&mut data, request);
        }
        (data, missing)
    }
}

/// Sums up the evidence on one subject.
fn explain(data: &mut Data, request: &Request) {
    let (name, shown) = (&request.name, clean(&request.name));
    let member = data.members.iter().find(|member| member.node == *name);
    let rows = [
        data.links.len(),
        data.actors.len(),
        data.tree.len(),
        data.registry.len(),
        data.topics.len(),
        data.letters.len(),
        data.items.len(),
        data.voters.len(),
        data.entities.len(),
        data.durable.len(),
        data.events.len(),
    ];
    let findings = data.findings_on(name);
    data.summary = match (findings.first(), member) {
        (Some(finding), _) => finding.title.clone(),
        (None, Some(member)) if member.state == "up" => format!(
            "{shown} is up, and heard by {}.",
            count(data.links.iter().filter(|it| it.state == "up").count() as u64, "node")
        ),
        (None, Some(member)) => format!("{shown} needs no attention: {}.", member.reason),
        (None, None) if rules::NAMES.contains(&name.as_str()) => {
            format!("The rule {name} holds nowhere now.")
        }
        (None, None) if rows == [0; 11] => {
            *data = Data::refusal(match shown.split_once("..") {
                Some((from, to)) => format!("{from} has no link with {to:?}; see `umbel links`"),
                None => format!(
                    "no node, actor, name or topic is called {shown:?}; `umbel status` lists all that needs attention"
                ),
            });
            return;
        }
        (None, None) => format!("Nothing about {shown} needs attention."),
    };
    if !request.whole {
        data.attention = data.findings_on(name).into_iter().cloned().collect();
        data.members.retain(|member| member.node == *name);
    }
}
