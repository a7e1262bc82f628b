//! The rules that compare the accounts of several nodes.

use crate::collect::sort;
use crate::schema::{Data, Finding, Link, Missing, Time};
use crate::sorted::SortedMap;
use crate::text::{count, list, quoted, some, span};

/// Time that a node gets to complete its links, and a link to be dialled again: two samples.
pub(crate) const SETTLED_MS: u64 = 2000;

/// Longest time between the silences of two nodes that have one cause.
const TOGETHER_MS: u64 = 3000;

/// The accounts of all answering nodes on one member.
pub(crate) struct Witnesses<'a> {
    pub(crate) node: &'a str,
    pub(crate) links: Vec<&'a Link>,
    has_answered: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Standing {
    Heard,
    Joining,
    Unheard,
    Down,
    Left,
}

impl<'a> Witnesses<'a> {
    pub(crate) fn of(data: &'a Data) -> Vec<Self> {
        let mut by_peer = SortedMap::<&str, Vec<_>>::default();
        data.links.iter().for_each(|link| by_peer.or_default(&link.to).push(link));
        let has_answered = |node| data.members.iter().any(|member| member.node == node);
        by_peer
            .into_iter()
            .map(|(node, links)| Self { node, links, has_answered: has_answered(node) })
            .collect()
    }

    fn any_is(&self, state: &str) -> bool {
        self.links.iter().any(|link| link.state == state)
    }

    pub(crate) fn standing(&self) -> Standing {
        if self.has_answered || self.any_is("up") {
            Standing::Heard
        } else if self.any_is("left") {
            Standing::Left
        } else if self.links.iter().all(|link| link.state == "dialling") {
            Standing::Joining
        } else if self.links.iter().any(|link| link.peer_is_down) {
            Standing::Down
        } else {
            Standing::Unheard
        }
    }

    pub(crate) fn was_closed(&self) -> bool {
        self.any_is("closed") || self.any_is("rejected")
    }

    /// Returns the time since any node heard the member.
    pub(crate) fn silence_ms(&self) -> u64 {
        self.links.iter().filter_map(|link| link.heard_ms).min().unwrap_or(0)
    }

    /// Returns the links on which the member should be heard, but is not.
    fn broken(&self) -> Vec<&'a Link> {
        let is_broken = |link: &&Link| {
            link.state == "quiet"
                || (!["up", "left"].contains(&&*link.state)
                    && (link.state == "silent" || link.for_ms >= SETTLED_MS))
        };
        self.links.iter().copied().filter(is_broken).collect()
    }

    fn address(&self) -> String {
        let known = self.links.iter().find(|link| !link.address.is_empty());
        known.map(|link| format!(" ({})", link.address)).unwrap_or_default()
    }
}

fn observers<'a>(links: &[&'a Link]) -> Vec<&'a str> {
    links.iter().map(|link| link.from.as_str()).collect()
}

/// Returns the facts on links to one node. Each observer is named.
fn testimony(links: &[&Link]) -> Vec<String> {
    let (first, rest) = links.split_at(links.len().min(4));
    let account = |link: &&Link| match link.heard_ms {
        Some(ms) => format!("{} has not heard {} for {}.", link.from, link.to, span(ms)),
        None => format!("{} has never reached {}.", link.from, link.to),
    };
    let mut facts: Vec<_> = first.iter().map(account).collect();
    facts.extend(
        (!rest.is_empty())
            .then(|| format!("It is not heard by {} either.", list(&observers(rest)))),
    );
    facts.extend(links.iter().find_map(|link| {
        Some(format!("The last error on {}: {}", link.from, link.error.as_ref()?))
    }));
    facts
}

/// Returns the findings on the cluster. `data` has the summaries of the nodes that answered.
pub(crate) fn cluster(data: &Data, missing: &[Missing], now: Time) -> Vec<Finding> {
    let (mut all, mut findings) = (Witnesses::of(data), Vec::new());
    let is_lost = |it: &&Witnesses<'_>| matches!(it.standing(), Standing::Down | Standing::Unheard);
    let silent: Vec<_> = all.iter().filter(is_lost).filter(|it| !it.was_closed()).collect();
    let has_company = |one: &&Witnesses<'_>| {
        silent.iter().any(|other| {
            other.node != one.node && other.silence_ms().abs_diff(one.silence_ms()) <= TOGETHER_MS
        })
    };
    let far_side: Vec<_> = silent.iter().copied().filter(has_company).collect();
    findings.extend(partition(data, &far_side, now));
    let single =
        all.iter().filter(is_lost).filter(|it| far_side.iter().all(|far| far.node != it.node));
    findings.extend(single.map(|seen| lost(seen, now)));

    // A broken link has two ends. Blame the one with more broken links, and report the link once.
    sort(&mut all, |it| ([it.broken().len() as u64, u64::from(!it.has_answered), 0], it.node));
    let mut explained = SortedMap::<&str, Vec<&str>>::default();
    for seen in all.iter().filter(|it| it.standing() == Standing::Heard) {
        let mut broken = seen.broken();
        broken.retain(|link| {
            explained.get(&*link.from).is_none_or(|deaf| !deaf.contains(&seen.node))
        });
        let absence =
            missing.iter().find(|it| it.node == seen.node && it.why.starts_with("no answer"));
        // When a node stops, its links fall quiet within a second of each other.
        let longest =
            broken.iter().map(|link| link.heard_ms.unwrap_or(link.for_ms)).max().unwrap_or(0);
        let vouches = |link: &&Link| {
            link.state == "up"
                && link.for_ms >= SETTLED_MS
                && longest.saturating_sub(link.heard_ms.unwrap_or(0)) > 1000
        };
        let hearing: Vec<_> = seen.links.iter().copied().filter(vouches).collect();
        if !broken.is_empty() && !hearing.is_empty() {
            explained.insert(seen.node, observers(&broken));
            findings.push(Finding {
                since: now.minus(longest),
                ..suspect_by_some(seen, &broken, &hearing)
            });
        } else if absence.is_some()
            || (!broken.is_empty() && !seen.has_answered && seen.any_is("quiet"))
        {
            findings.push(Finding { since: now, ..no_answer(seen) });
        }
    }
    findings.extend(
        credit(data).into_iter().chain(versions(data)).map(|it| Finding { since: now, ..it }),
    );
    findings
}

fn lost(seen: &Witnesses<'_>, now: Time) -> Finding {
    let node = seen.node;
    let finding = match seen.standing() {
        Standing::Down => Finding::critical("node_down", "cluster", format!("{node} is down: no node hears it."))
            .consequence("Its actors have left the registry, and asks to them fail. It joins again when it returns."),
        _ => Finding::warning("suspect_by_all", "cluster", format!("{node} is suspect: no node hears it."))
            .consequence("Unless a node hears it within seconds, it is declared down."),
    };
    let cause = match (seen.was_closed(), seen.links.len()) {
        _ if seen.any_is("rejected") => {
            "Its links were closed on purpose, because of a certificate or a violation of the protocol."
        }
        (true, _) => {
            "Its connections were closed without a goodbye, as when a process is killed or crashes."
        }
        (false, 1) => {
            "It fell silent. With only one observer, it is unknown whether the node or the network has failed."
        }
        (false, _) => {
            "It fell silent for all nodes at once. Its process is paused, or its machine is off or disconnected."
        }
    };
    Finding { since: now.minus(seen.silence_ms()), evidence: testimony(&seen.links), ..finding }
        .about(node, &[node])
        .cause(cause)
        .next(&format!(
            "Check that the process of {node}{} runs, and read the end of its log.",
            seen.address()
        ))
        .next("If it runs, ask on its machine: `umbel status`")
}

fn partition(data: &Data, far_side: &[&Witnesses<'_>], now: Time) -> Option<Finding> {
    let silence = far_side.first()?.silence_ms();
    let far: Vec<_> = far_side.iter().map(|it| it.node).collect();
    let near: Vec<_> = data.members.iter().map(|it| it.node.as_str()).collect();
    let finding = Finding::critical("partition", "cluster", format!("The cluster may be split: {} fell silent together.", some(&far)))
        .about(far[0], &far)
        .cause("Either the network between the two sides has failed, or those machines have failed together.")
        .evidence(format!("This side has {}.", list(&near)))
        .evidence(format!("{} were last heard about {} ago.", list(&far), span(silence)))
        .consequence("Each side goes on alone. Owned actors run only on a side with a majority of the voters.")
        .next(&format!("Ask on the machine of {}: `umbel status`", far[0]))
        .next("If it answers, check the routes and firewalls between the sides.");
    Some(Finding { since: now.minus(silence), ..finding })
}

fn suspect_by_some(seen: &Witnesses<'_>, broken: &[&Link], hearing: &[&Link]) -> Finding {
    let (node, deaf, hearing) = (seen.node, observers(broken), observers(hearing));
    let asks = broken.iter().fold(0_u64, |sum, link| sum.saturating_add(link.open_asks));
    let title = format!(
        "{node} is suspect: it is heard by {}, but not by {}.",
        some(&hearing),
        some(&deaf)
    );
    Finding { evidence: testimony(broken), ..Finding::warning("suspect_by_some", "cluster", title) }
        .about(node, &[&[node], &deaf[..]].concat())
        .cause(&format!("{node} runs, so the fault is on the way between it and {}.", some(&deaf)))
        .evidence(format!("It is still heard by {}.", list(&hearing)))
        .consequence(&format!("{node} stays a member, but no message passes on the broken links. Waiting there now: {}.", count(asks, "ask")))
        .next(&format!("Check routes, firewalls and packet loss between {} and {node}{}.", some(&deaf), seen.address()))
        .next(&format!("Compare both ends: `umbel why {}..{node}`", deaf[0]))
}

fn no_answer(seen: &Witnesses<'_>) -> Finding {
    let node = seen.node;
    Finding::warning("no_answer", "cluster", format!("{node} is linked, but does not answer."))
        .about(node, &[node])
        .cause("The cause is not known yet. The node may be paused or overloaded, or its link may be slow.")
        .evidence(format!("It was last heard {} ago.", span(seen.silence_ms())))
        .consequence("Its figures are missing. If it stays silent, it becomes suspect.")
        .next(&format!("Ask again in a few seconds: `umbel why {node}`"))
}

fn credit(data: &Data) -> Vec<Finding> {
    let mut senders = SortedMap::<_, Vec<&str>>::default();
    for link in data.links.iter().filter(|link| link.state == "up") {
        if let Some(actor) = &link.paused_actor {
            senders.or_default((&link.to, actor)).push(&link.from);
        }
    }
    let finding = |((node, id), senders): ((&String, &String), Vec<&str>)| {
        let actor = data.actors.iter().find(|actor| actor.node == *node && actor.id == *id);
        let name = actor.map_or_else(|| format!("actor {id}"), |actor| actor.name.clone());
        Finding::warning(
            "credit_used_up",
            "actors",
            format!("{name} on {node} has used up its credit with {}.", some(&senders)),
        )
        .about(&name, &[node])
        .cause("Messages from other nodes arrive faster than it handles them.")
        .evidence(format!("{node} has asked {} to stop sending to it.", list(&senders)))
        .consequence("Senders to this actor wait. Messages to other actors still pass.")
        .next(&format!("Compare its queue with its rate: `umbel actors --node {}`", quoted(node)))
    };
    senders.into_iter().map(finding).collect()
}

fn versions(data: &Data) -> Option<Finding> {
    let mut nodes = SortedMap::<&str, Vec<&str>>::default();
    for member in data.members.iter().filter(|member| !member.version.is_empty()) {
        nodes.or_default(&member.version).push(&member.node);
    }
    let versions: Vec<_> = nodes.keys().copied().collect();
    let evidence = nodes
        .iter()
        .map(|(version, nodes)| format!("{version} runs on {}.", list(nodes)))
        .collect();
    let finding = Finding {
        evidence,
        ..Finding::warning(
            "mixed_versions",
            "members",
            format!("The nodes run different versions: {}.", some(&versions)),
        )
    }
    .about("versions", &[])
    .cause("An upgrade is in progress, or has stopped half-way.")
    .consequence("Nodes exchange a message only if both define it in the same way.")
    .next("Finish the upgrade or roll it back: `umbel members` shows each node's version.");
    (versions.len() > 1).then_some(finding)
}
