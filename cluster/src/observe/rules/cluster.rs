//! The rules that compare the accounts of several nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::observe::collect::sort;
use crate::observe::schema::{Data, Finding, Link, Missing, Time};
use crate::observe::text::{count, list, millis, quoted, some, span};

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
        let mut by_peer = BTreeMap::<&str, Vec<_>>::new();
        data.links.iter().for_each(|link| by_peer.entry(&link.to).or_default().push(link));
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
        self.links.iter().copied().filter(|link| is_broken(link)).collect()
    }

    fn address(&self) -> String {
        let known = self.links.iter().find(|link| !link.address.is_empty());
        known.map(|link| format!(" ({})", link.address)).unwrap_or_default()
    }
}

fn is_broken(link: &Link) -> bool {
    link.state == "quiet"
        || (!["up", "left"].contains(&&*link.state)
            && (link.state == "silent" || link.for_ms >= SETTLED_MS))
}

/// Returns whether packets of `end` were lost on their way while those of its peer still arrived.
/// `back` is the peer's account of the same link.
fn is_unheard(end: &Link, back: Option<&Link>, quiet_after: Duration) -> bool {
    // After a cut of both directions, the ends differ by less than a ping and the time for answers.
    let has_heard_longer = |back: &Link| {
        let lead = back.heard_ms.zip(end.heard_ms).map(|(back, end)| back.saturating_sub(end));
        is_broken(end)
            && ["quiet", "silent"].contains(&&*back.state)
            && lead.is_some_and(|lead| lead > millis(quiet_after) + 1000)
    };
    back.is_none_or(|back| !back.is_one_way)
        && (end.is_one_way || back.is_some_and(has_heard_longer))
}

/// Returns the sender and the receiver of the direction that has failed, if it is known that only
/// one has.
fn direction<'a>(
    link: &'a Link,
    all: &[Witnesses<'_>],
    quiet_after: Duration,
) -> Option<[&'a str; 2]> {
    let accounts = all.iter().find(|it| it.node == link.from).map_or(&[][..], |it| &it.links);
    let back = accounts.iter().copied().find(|it| it.from == link.to);
    if is_unheard(link, back, quiet_after) {
        return Some([&link.from, &link.to]);
    }
    is_unheard(back?, Some(link), quiet_after).then_some([&link.to, &link.from])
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
pub(crate) fn cluster(
    data: &Data,
    missing: &[Missing],
    now: Time,
    quiet_after: Duration,
) -> Vec<Finding> {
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
    let mut explained = BTreeMap::<&str, Vec<&str>>::new();
    for seen in all.iter().filter(|it| it.standing() == Standing::Heard) {
        let mut broken = seen.broken();
        broken.retain(|link| {
            explained.get(&*link.from).is_none_or(|deaf| !deaf.contains(&seen.node))
        });
        let absence = missing.iter().find(|it| it.node == seen.node && it.has_timed_out);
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
            let finding = suspect_by_some(seen, &broken, &hearing);
            let directions: Vec<_> =
                broken.iter().map(|link| direction(link, &all, quiet_after)).collect();
            findings.push(Finding { since: now.minus(longest), ..one_way(finding, &directions) });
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
        _ if seen.links.iter().any(|link| link.is_one_way) => {
            "Its packets still arrived when it fell silent, but it acknowledged none. So packets to it are lost: check firewalls and routes in that direction."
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
    let title =
        format!("{node} runs and is heard by {}, but not by {}.", some(&hearing), some(&deaf));
    Finding { evidence: testimony(broken), ..Finding::warning("suspect_by_some", "cluster", title) }
        .about(node, &[&[node], &deaf[..]].concat())
        .cause(&format!("{node} runs, so the fault is on the way between it and {}.", some(&deaf)))
        .evidence(format!("It is still heard by {}.", list(&hearing)))
        .consequence(&format!("{node} stays a member, but no message passes on the broken links. Waiting there now: {}.", count(asks, "ask")))
        .next(&format!("Check routes, firewalls and packet loss between {} and {node}{}.", some(&deaf), seen.address()))
        .next(&format!("Compare both ends: `umbel why {}..{node}`", deaf[0]))
}

/// Adds the direction of a cut to its finding, if all broken links have failed towards one node or
/// from one node.
fn one_way(finding: Finding, directions: &[Option<[&str; 2]>]) -> Finding {
    let Some(directions) = directions.iter().copied().collect::<Option<Vec<_>>>() else {
        return finding;
    };
    let [mut from, mut to] =
        [0, 1].map(|end| directions.iter().map(|it| it[end]).collect::<Vec<_>>());
    from.dedup();
    to.dedup();
    if from.len().min(to.len()) != 1 {
        return finding;
    }
    let (from, to) = (some(&from), some(&to));
    finding
        .cause(&format!("The cut began in one direction: packets from {from} did not reach {to}."))
        .evidence(format!("Packets from {to} still reached {from} when the cut had begun."))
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
    let mut senders = BTreeMap::<_, Vec<&str>>::new();
    for link in data.links.iter().filter(|link| link.state == "up") {
        if let Some(actor) = &link.paused_actor {
            senders.entry((&link.to, actor)).or_default().push(&link.from);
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
    let mut nodes = BTreeMap::<&str, Vec<&str>>::new();
    for member in data.members.iter().filter(|member| !member.version.is_empty()) {
        nodes.entry(&member.version).or_default().push(&member.node);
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
