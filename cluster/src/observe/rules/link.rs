//! The rules that a node applies to its links, and the merging of their findings.

use std::collections::BTreeMap;

use crate::observe::collect::sort;
use crate::observe::conduct::{COUNTED_FOR, RESENDS_MAX, Symptoms};
use crate::observe::schema::Finding;
use crate::observe::text::{count, millis, number, some, span};

/// The rules, each with the predicate of a title on several links. An earlier fault causes the later
/// ones, so a link has only the first finding that holds.
const RULES: [(&str, &str); 5] = [
    ("large_packets_dropped", "drop large packets"),
    ("link_lossy", "lose packets"),
    ("lane_stalled", "have had a stalled lane"),
    ("link_flaps", "keep breaking"),
    ("asks_time_out", "are up, but asks on them time out"),
];

/// Number of links with one fault from which they share a finding.
const SHARED_MIN: usize = 3;

/// Number of facts in a merged finding.
const EVIDENCE_MAX: usize = 8;

const CHECK_MTU: &str = "Lower the MTU of tunnels and interfaces on the path, or let firewalls pass the ICMP message \"packet too big\".";

/// Judges the link of `me` with `peer`.
pub(crate) fn link(me: &str, peer: &str, symptoms: &Symptoms) -> Option<Finding> {
    let ends = [me.min(peer), me.max(peer)];
    let between = || format!("between {} and {}", ends[0], ends[1]);
    let finding = match symptoms {
        Symptoms { fallbacks: Some(_), .. } => large_packets_dropped(&between()),
        Symptoms { resent: Some(_), .. } => lossy(&between()),
        Symptoms { stalled: Some((lane, _)), stalls, .. } => {
            let title = format!("The {lane} lane {} has stalled.", between());
            stalled(title, stalls.is_some())
        }
        Symptoms { stalls: Some((times, lane, _)), .. } => {
            let title = format!("The {lane} lane {} stalled, and ended its link.", between());
            stalled(title, *times > 1)
        }
        Symptoms { returns: Some(_), .. } => flaps(&between()),
        Symptoms { expired: Some(_), .. } => asks_time_out(me, peer),
        _ => return None,
    };
    Some(
        Finding { evidence: evidence(me, peer, symptoms), ..finding }
            .about(&ends.join(".."), &ends),
    )
}

fn evidence(me: &str, peer: &str, symptoms: &Symptoms) -> Vec<String> {
    let Symptoms { stalled, stalls, returns, resent, fallbacks, expired } = symptoms;
    let period = span(millis(COUNTED_FOR));
    let facts = [
        fallbacks.map(|times| {
            format!("{times} times in a row, a handshake of {me} with {peer} stalled, and then succeeded with small packets.")
        }),
        resent.map(|(resent, sent)| {
            let (resent, sent) = (number(resent), count(sent, "packet"));
            format!("In {RESENDS_MAX} s, {me} sent {sent} to {peer} on the control lane, and {resent} of them were lost.")
        }),
        stalled.map(|(lane, time)| {
            let time = span(millis(time));
            format!("{me} has seen no progress on the {lane} lane for {time}, although {peer} answers pings.")
        }),
        stalls.map(|(times, lane, age)| {
            let (links, age) = (count(times, "link"), span(millis(age)));
            format!("In the last {period}, {me} lost {links} with {peer} to a stall, most recently {age} ago on the {lane} lane.")
        }),
        returns.as_ref().map(|(times, why)| {
            format!("In the last {period}, {me} lost and regained its link with {peer} {times} times. The last reason: {why}")
        }),
        expired.map(|asks| {
            format!("The last {} from {me} to {peer} timed out, with no answer between them.", count(asks, "ask"))
        }),
    ];
    facts.into_iter().flatten().collect()
}

fn large_packets_dropped(between: &str) -> Finding {
    Finding::warning("large_packets_dropped", "cluster", format!("The path {between} drops large packets."))
        .cause("A tunnel or an interface on the path probably has a smaller MTU than the machines assume.")
        .consequence("Messages pass in packets of 1,200 bytes, which costs some speed. Other programs on this path may hang.")
        .next(CHECK_MTU)
        .next("Find the largest size that passes, from one of the machines: `ping -M do -s 1400 HOST`")
}

fn lossy(between: &str) -> Finding {
    Finding::warning("link_lossy", "cluster", format!("The link {between} loses packets."))
        .cause(
            "The network is congested, or a cable, an interface or a switch on the path is faulty.",
        )
        .consequence(
            "TCP sends lost packets again, so messages arrive late. Heavy loss ends the link.",
        )
        .next("Read the counters of dropped packets on both machines: `ip -s link`")
        .next("Measure the loss at each hop: `mtr HOST`")
}

fn stalled(title: String, is_repeated: bool) -> Finding {
    let finding = Finding::warning("lane_stalled", "cluster", title).consequence(
        "Messages on a stalled lane wait. When the link ends, they are lost and its asks fail. The nodes then link again.",
    );
    let check_firewall =
        "Check firewalls, NAT and proxies on the path for restarts, full tables and idle timeouts.";
    if is_repeated {
        finding
            .cause("New connections stall too, while pings pass. The path probably drops large packets, or a firewall keeps forgetting connections.")
            .next(CHECK_MTU)
            .next(check_firewall)
    } else {
        finding
            .cause("One connection stopped while pings passed on another. A firewall, NAT or proxy may have forgotten it, or the path drops large packets.")
            .next(check_firewall)
            .next(CHECK_MTU)
    }
}

fn flaps(between: &str) -> Finding {
    Finding::warning("link_flaps", "cluster", format!("The link {between} keeps breaking."))
        .cause("The network fails again and again, a device on the path resets connections, or one of the nodes keeps pausing.")
        .consequence("Each time, waiting asks fail and messages on their way are lost.")
        .next("Read the reason of each loss, and look for pauses: `umbel watch link attention --since 10m`")
        .next("Check proxies and load balancers on the path for a limit on the age of connections.")
}

fn asks_time_out(me: &str, peer: &str) -> Finding {
    Finding::warning("asks_time_out", "cluster", format!("The link is up, but asks from {me} to {peer} keep timing out."))
        .cause("No lane is known to have stalled. The actors are stuck or overloaded, the asks wait behind more messages than the network carries, or the deadlines are too short.")
        .consequence("Each caller waits for its whole deadline, and does not learn whether its request was handled.")
        .next("Look for actors that stay in one message: `umbel actors --by stuck`")
        .next("Look for unsent bytes and a long round trip: `umbel links`")
}

/// Leaves one finding for each link, although both its ends report. Many links with the same fault
/// then share one.
pub(crate) fn merge(findings: &mut Vec<Finding>) {
    let rank = |it: &Finding| RULES.iter().position(|(rule, _)| it.rule == *rule);
    let mut links: Vec<_> = findings.extract_if(.., |it| rank(it).is_some()).collect();
    sort(&mut links, |it| ([!rank(it).unwrap_or(0) as u64, 0, 0], &it.subject));
    let mut by_link = BTreeMap::<String, Finding>::new();
    for finding in links {
        match by_link.get_mut(&finding.subject) {
            Some(first) => first.absorb(finding),
            None => _ = by_link.insert(finding.subject.clone(), finding),
        }
    }
    let mut links: Vec<_> = by_link.into_values().collect();
    for (rule, predicate) in RULES {
        let same: Vec<_> = links.extract_if(.., |it| it.rule == rule).collect();
        match same.len() {
            ..SHARED_MIN => findings.extend(same),
            _ => findings.extend(share(same, predicate)),
        }
    }
}

/// Returns one finding for several links. If they have one end in common, it is the subject.
fn share(mut same: Vec<Finding>, predicate: &str) -> Option<Finding> {
    let mut ends = BTreeMap::<String, usize>::new();
    for node in same.iter().flat_map(|it| &it.nodes) {
        *ends.entry(node.clone()).or_default() += 1;
    }
    let common =
        ends.iter().find(|(_, links)| **links == same.len()).map(|(node, _)| node.as_str());
    let nodes: Vec<_> = ends.keys().map(String::as_str).collect();
    let (links, subject) =
        (count(same.len() as u64, "link"), common.unwrap_or(&same.first()?.rule).to_owned());
    let title = match common {
        Some(node) => format!("{links} of {node} {predicate}."),
        None => format!("{links} among {} {predicate}.", some(&nodes)),
    };
    // The first fact of each link is enough.
    same.iter_mut().for_each(|it| it.evidence.truncate(1));
    let mut shared = same.into_iter().reduce(|mut first, other| {
        first.absorb(other);
        first
    })?;
    if let Some(node) = common {
        shared.cause += &format!(" All these links end at {node}, so look there first.");
    }
    Some(Finding { title, ..shared }.about(&subject, &nodes))
}

impl Finding {
    fn absorb(&mut self, other: Self) {
        self.since = self.since.min(other.since);
        self.evidence.extend(other.evidence);
        self.evidence.truncate(EVIDENCE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::protocol::Lane;

    use super::*;

    fn lossy() -> Symptoms {
        Symptoms { resent: Some((9, 90)), ..Symptoms::default() }
    }

    fn merged(ends: &[(&str, &str, Symptoms)]) -> Vec<Finding> {
        let mut findings = ends.iter().filter_map(|(me, peer, it)| link(me, peer, it)).collect();
        merge(&mut findings);
        findings
    }

    #[test]
    fn when_the_ends_of_a_link_see_a_cause_and_its_effect_the_cause_is_reported_once() {
        let stalled =
            Symptoms { stalled: Some((Lane::Data, Duration::ZERO)), ..Symptoms::default() };
        let found =
            merged(&[("a", "b", stalled), ("b", "a", lossy()), ("a", "c", Symptoms::default())]);
        let [finding] = &found[..] else { panic!("{found:?}") };
        assert_eq!(
            (&*finding.rule, &*finding.subject, finding.evidence.len()),
            ("link_lossy", "a..b", 2)
        );
    }

    #[test]
    fn many_links_with_one_fault_share_a_finding_that_names_their_common_end() {
        let found = merged(&[("a", "d", lossy()), ("b", "d", lossy()), ("d", "c", lossy())]);
        let [finding] = &found[..] else { panic!("{found:?}") };
        assert_eq!((&*finding.title, &*finding.subject), ("3 links of d lose packets.", "d"));
        let found = merged(&[("a", "b", lossy()), ("b", "c", lossy()), ("a", "c", lossy())]);
        assert_eq!(found[0].title, "3 links among a, b and c lose packets.");
    }
}
